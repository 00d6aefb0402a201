package copies

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/store"
)

func TestProgressHasNoEstimateUnlessTheCopyAdvances(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewProgress("from", "to", 1)
		expect := func(when string, secondsLeft float64) {
			t.Helper()
			if got := p.Now().SecondsLeft; got != secondsLeft {
				t.Errorf("%s: got %v seconds left, want %v", when, got, secondsLeft)
			}
		}
		time.Sleep(25 * time.Second)
		expect("before any postings", 0)
		p.add(1, store.Hash{0x40})
		time.Sleep(5 * time.Second)
		p.add(1, store.Hash{0x80})
		expect("after a quarter in 5 seconds", 10)
		time.Sleep(time.Minute)
		expect("during a stall", 0)
		p.add(1, store.Hash{0xc0})
		expect("after the stall", 32.5)
	})
}
