package diskwatch

import (
	"strings"
	"testing"
	"time"
)

func TestFullQuotaNamesALargeLedger(t *testing.T) {
	for _, tc := range []struct {
		ledger       int64
		named, fills bool
	}{
		{ledger: 10 * gib},
		{ledger: 25 * gib, named: true},
		{ledger: 70 * gib, named: true, fills: true},
	} {
		w := startWithQuota(t, &fakeStore{stored: 96 * gib, ledger: tc.ledger}, 100*gib)
		if detail := w.checkFrozen(time.Now()); strings.Contains(detail, "GiB of the data is the ledger") != tc.named {
			t.Errorf("ledger of %d GiB: got the detail %q, want the ledger named = %v", tc.ledger/gib, detail, tc.named)
		}
		if err := w.Unfreeze(); err == nil || strings.Contains(err.Error(), "store compact") == tc.fills {
			t.Errorf("ledger of %d GiB: got %v, want an error that suggests a compaction = %v", tc.ledger/gib, err, !tc.fills)
		}
	}
}
