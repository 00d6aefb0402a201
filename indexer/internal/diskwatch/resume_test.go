package diskwatch

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shirou/gopsutil/v4/disk"

	"github.com/signpost-index/signpost/api/admin"
)

// resumesWithin checks the disk and calls Resume every second, as an indexer does. It reports whether that ended a freeze.
func resumesWithin(t *testing.T, w *Watch, d time.Duration) bool {
	t.Helper()
	for start := time.Now(); time.Since(start) < d; time.Sleep(time.Second) {
		w.check()
		resumed, err := w.Resume()
		if err != nil {
			t.Fatal(err)
		}
		if resumed {
			return true
		}
	}
	return false
}

// The stored reasons are those of an earlier process.
func TestOnlyAFreezeForLackOfSpaceEndsWithRoom(t *testing.T) {
	for stored, want := range map[string]bool{
		"percent: test": true, "free: test": true, "quota: test": true,
		"request: test": false, "": false, "no cause": false, "future: test": false,
	} {
		synctest.Test(t, func(t *testing.T) {
			w, store, _ := testWatch(95, func() float64 { return 80 })
			store.frozen, store.why = time.Now(), stored
			if got := resumesWithin(t, w, time.Minute); got != want || store.Frozen() == want {
				t.Errorf("frozen for %q: resumed is %v and frozen is %v, want resumed to be %v", stored, got, store.Frozen(), want)
			}
		})
	}
}

func TestFreezeOutlastsUnreliableRoom(t *testing.T) {
	for name, tc := range map[string]struct {
		used  func(second int) float64
		after func(*Watch) error // runs after the freeze
	}{
		"a little room":       {used: func(int) float64 { return 86 }},
		"room comes and goes": {used: func(second int) float64 { return []float64{20, 90}[second/10%2] }},
		"operator's freeze":   {after: (*Watch).Freeze},
		"maintenance hold":    {after: func(w *Watch) error { return w.HoldFor(time.Hour, "test") }},
		"unmeasured disk": {after: func(w *Watch) error {
			w.check()
			w.SetStat(func(string) (*disk.UsageStat, error) { return nil, errors.New("gone") })
			return nil
		}},
	} {
		dir := t.TempDir()
		synctest.Test(t, func(t *testing.T) {
			start, full := time.Now(), true
			w, store, _ := testWatch(95, func() float64 {
				switch {
				case full:
					return 96
				case tc.used == nil:
					return 20
				}
				return tc.used(int(time.Since(start).Seconds()))
			})
			w.hold.path = dir + "/" + holdFile
			w.check()
			full = false
			if tc.after != nil {
				if err := tc.after(w); err != nil {
					t.Fatal(err)
				}
			}
			if resumesWithin(t, w, 10*time.Minute) || !store.Frozen() {
				t.Errorf("%s: the freeze has ended", name)
			}
		})
	}
}

func TestFreezeEndsOnlyWhenAllVolumesHaveRoom(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		used := 96.0
		quota := &volume{dirs: []string{dir}, quota: true}
		w, store, _ := testWatch(95, func() float64 { return used }, &volume{dirs: []string{"/data"}}, quota)
		w.quota = newQuotaMeter(Config{Inventory: store, DataDir: dir, QuotaBytes: 10 * gib})
		store.stored = 9 * gib
		w.check()
		used = 50
		if resumesWithin(t, w, time.Minute) {
			t.Error("resumed with a nearly full quota")
		}
		if by := w.Frozen().By; by != admin.FrozenByQuota {
			t.Errorf("frozen by %q while only the quota lacks room, want %q", by, admin.FrozenByQuota)
		}
		store.stored = 8 * gib
		if !resumesWithin(t, w, time.Minute) {
			t.Error("not resumed with room on the disk and in the quota")
		}
	})
}
