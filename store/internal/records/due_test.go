package records

import (
	"testing"
	"time"
)

func TestLargeLedgerOnlyPostponesAPass(t *testing.T) {
	u := storeUsage{garbageBytes: 400 << 10, neededBytes: 700 << 10, rowsBytes: 30 << 20, minBytes: minReclaim * postingBytes, headroom: 1}
	for sincePass, want := range map[time.Duration]bool{time.Minute: false, time.Hour: true} {
		u.sincePass = sincePass
		if got := u.isReclaimDue(); got != want {
			t.Errorf("%v after the last pass: got due = %v, want %v", sincePass, got, want)
		}
	}
}
