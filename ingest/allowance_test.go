package ingest

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestQuotaIsAnAverage checks that a publisher may use one hour's quota in a burst, and then cannot exceed the average rate.
func TestQuotaIsAnAverage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAllowances(Allowance{AdsAnHour: 3600})
		start, ads := time.Now(), 0
		for time.Since(start) < time.Hour {
			err := a.charge("greedy", 1, 1<<20)
			ads++
			var over *overAllowance
			if errors.As(err, &over) {
				if d := time.Until(over.until); d < minQuotaPause || d > 2*minQuotaPause {
					t.Fatalf("held for %v", d)
				}
				time.Sleep(time.Until(over.until))
			}
			if err := a.charge("other", 1, 0); err != nil && ads < 60 {
				t.Fatalf("another publisher pays too: %v", err)
			}
		}
		// The bounds allow for the initial burst, and for one extra ad per pause.
		if ads < 2*3600-20 || ads > 2*3600+400 {
			t.Errorf("%d ads in an hour, want about 7200", ads)
		}
	})
}

func TestQuotaOfBytesAdmitsCompleteBlock(t *testing.T) {
	a := newAllowances(Allowance{BytesAnHour: 1000})
	if err := a.charge("p", 0, 8<<20); err != nil {
		t.Errorf("one block: %v", err)
	}
	if err := a.charge("p", 0, 100); !errors.Is(err, errOverBudget) || !strings.Contains(err.Error(), "1000 bytes per hour") {
		t.Errorf("after it: %v, want over budget with the limit named", err)
	}
}

// TestQuotaPausesPublisherWithReason checks that a publisher over its quota is paused, with the reason as its last error.
// The ads within the quota are indexed, and announces do not end the pause.
func TestQuotaPausesPublisherWithReason(t *testing.T) {
	c, ads := longChain(t, 40)
	n := openNode(t, vfs.NewMem(), c)
	n.i.allowances = newAllowances(Allowance{AdsAnHour: 10})
	n.know(c)
	n.notify(c, c.head)
	n.until("the pause has a reason", func() bool {
		text, _ := n.store.PublisherError(c.id())
		return strings.Contains(text, "exceeded its quota of 10 ads per hour")
	})
	for range 5 {
		n.notify(c, c.head)
	}
	asked := 0
	for _, ad := range ads {
		if c.timesAsked(ad) > 0 {
			asked++
		}
	}
	if asked < 10 || asked > 12 {
		t.Errorf("%d ads were fetched, want some 10", asked)
	}
	scans, err := n.store.Scans(c.id())
	if err != nil || len(scans) != 1 || !scans[0].Trouble.IsZero() {
		t.Errorf("walks %+v, %v; want one that goes on, without trouble", scans, err)
	}
	if st, ok, err := n.store.AdState(ads[0]); err != nil || ok {
		t.Errorf("the oldest ad is %v, %v", st.Verdict, err)
	}
	if p := n.store.ProgressSummary(c.id()); p.Pending != 0 || p.AppliedCount != 10 {
		t.Errorf("got %d applied and %d pending ads, want all 10 within the quota applied", p.AppliedCount, p.Pending)
	}
}

func TestPublisherWithinItsHourlyQuotaIsNotPaused(t *testing.T) {
	c, _ := longChain(t, 40)
	n := openNode(t, vfs.NewMem(), c)
	n.i.allowances = newAllowances(Allowance{AdsAnHour: 40})
	n.sync(c)
	if mark := n.store.ProgressSummary(c.id()).Mark.Ad; mark != c.head {
		t.Errorf("the checkpoint is %v, want the head", mark)
	}

	a := newAllowances(Allowance{BytesAnHour: 100 << 20})
	for used := range 100 {
		if err := a.charge("p", 0, 1<<20); err != nil {
			t.Fatalf("after %d of 100 MiB: %v", used, err)
		}
	}
}
