package diskwatch

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	psdisk "github.com/shirou/gopsutil/v4/disk"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/growth"
	"github.com/signpost-index/signpost/store"
)

const gib = 1 << 30

// fakeStore is a store that only supports freezing and reporting its size.
type fakeStore struct {
	mu     sync.Mutex
	frozen time.Time
	why    string
	fails  int // the number of upcoming freezes that fail
	stored int64
	ledger int64
}

func (f *fakeStore) Frozen() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.frozen.IsZero()
}

func (f *fakeStore) FrozenSince() (time.Time, string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.frozen, f.why
}

func (f *fakeStore) FreezeFor(at time.Time, why string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.fails > 0 {
		f.fails--
		return errors.New("disk failed")
	}
	f.frozen, f.why = at, why
	return nil
}

func (f *fakeStore) Unfreeze() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.frozen, f.why = time.Time{}, ""
	return nil
}

func (f *fakeStore) SetFreezeReason(why string) error { return f.FreezeFor(f.frozen, why) }

func (f *fakeStore) Quota() store.Quota { return fakeQuota{store: f} }

// fakeQuota reports the size of a fakeStore, and enforces nothing.
type fakeQuota struct {
	store.Quota
	store *fakeStore
}

func (fakeQuota) SetLimits(store.QuotaLimits) {}

func (q fakeQuota) LedgerBytes() int64 { return q.store.ledger }

func (q fakeQuota) Usage() (needed, reserved int64) { return q.store.stored, q.store.stored / 8 }

// testWatch returns a Watch for a simulated 100 GiB disk. The used callback returns the disk's current usage in percent.
func testWatch(limit float64, used func() float64, volumes ...*volume) (*Watch, *fakeStore, *strings.Builder) {
	log := &strings.Builder{}
	l := &fakeStore{}
	if len(volumes) == 0 {
		volumes = []*volume{{dirs: []string{"/data"}, minFree: gib}}
	}
	w := &Watch{
		store: l, inventory: l, limit: limit, volumes: volumes, log: slog.New(slog.NewTextHandler(log, nil)),
		stat: func(string) (*psdisk.UsageStat, error) {
			u := uint64(used() * gib)
			return &psdisk.UsageStat{Used: u, Free: 100*gib - u, Total: 100 * gib}, nil
		},
		metrics: newMetrics(prometheus.NewRegistry()),
	}
	w.last.Store(&report{percent: -1, limit: limit})
	w.recordDecision()
	return w, l, log
}

// watched runs the watch for d of virtual time.
func watched(t *testing.T, w *Watch, d time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	if err := w.Run(ctx); err != nil {
		t.Error(err)
	}
}

// TestDiskThatFillsFastFreezesTheNodeInTime fills a disk from 60 % to 97 %, in 20 s and in 200 s. The node must freeze within a second of
// crossing the limit. The test tries many start times, spread over the interval between two disk checks.
func TestDiskThatFillsFastFreezesTheNodeInTime(t *testing.T) {
	for quiet := time.Minute; quiet < time.Minute+checkInterval; quiet += 70 * time.Millisecond {
		for _, fill := range []time.Duration{20 * time.Second, 200 * time.Second} {
			synctest.Test(t, func(t *testing.T) {
				begin := time.Now().Add(quiet)
				w, l, log := testWatch(95, func() float64 {
					grown := 37 * time.Since(begin).Seconds() / fill.Seconds()
					return 60 + max(grown, 0)
				})
				watched(t, w, quiet+fill)
				crossed := begin.Add(fill * 35 / 37)
				if !l.Frozen() || l.frozen.Before(crossed) || l.frozen.Sub(crossed) > time.Second {
					t.Errorf("frozen %v after crossing the limit, want within a second", l.frozen.Sub(crossed))
				}
				if !strings.HasPrefix(l.why, "percent: /data is 95.") {
					t.Errorf("why: %q", l.why)
				}
				if n := strings.Count(log.String(), "frozen: no new content"); n != 1 {
					t.Errorf("%d lines of the freeze in the log:\n%s", n, log)
				}
			})
		}
	}
}

func TestIdleDiskIsNotFrozen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, l, log := testWatch(95, func() float64 { return 60 })
		watched(t, w, 10*time.Minute)
		if l.Frozen() || log.Len() > 0 {
			t.Errorf("frozen %v, log %q", l.Frozen(), log)
		}
		if left := testutil.ToFloat64(w.metrics.left); !math.IsInf(left, 1) {
			t.Errorf("forecast of a disk that does not grow: %v seconds", left)
		}
	})
}

// TestForecastWarnsHoursBeforeDiskIsFull checks the warning for a disk that will be full within hours. It must appear once the
// growth has been observed for ten minutes.
func TestForecastWarnsHoursBeforeDiskIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begin := time.Now()
		w, _, _ := testWatch(95, func() float64 { return 60 + 15*time.Since(begin).Hours() })
		watched(t, w, 5*time.Minute)
		if r := w.last.Load(); r.near {
			t.Errorf("near after 5 minutes, with %v left", r.left)
		}
		watched(t, w, 6*time.Minute)
		if r := w.last.Load(); !r.near {
			t.Errorf("not near with %v left", r.left)
		}
	})
}

// TestForecastIsShownBeforeTheFreeze fills a disk at 1 GiB per minute, which reaches the limit in 35 minutes. The forecast and
// the warning must both appear before the freeze.
func TestForecastIsShownBeforeTheFreeze(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begin := time.Now()
		w, l, _ := testWatch(95, func() float64 { return 60 + time.Since(begin).Minutes() })
		watched(t, w, 5*time.Minute)
		r := w.last.Load()
		if !r.growing || (r.left-30*time.Minute).Abs() > time.Minute || r.near {
			t.Errorf("after 5 minutes: %v left (foreseen %v), near %v; want 30 minutes", r.left, r.growing, r.near)
		}
		if got := testutil.ToFloat64(w.metrics.left); got != r.left.Seconds() {
			t.Errorf("metric says %v seconds, the report %v", got, r.left)
		}
		if used := testutil.ToFloat64(w.metrics.used.WithLabelValues("/data")); math.Abs(used-65*gib) > gib {
			t.Errorf("used metric is %v", used)
		}
		watched(t, w, 22*time.Minute)
		if !w.last.Load().near || testutil.ToFloat64(w.metrics.near) != 1 || l.Frozen() {
			t.Errorf("at %v %%: near %v, frozen %v", w.Percent(), w.last.Load().near, l.Frozen())
		}
		watched(t, w, 10*time.Minute)
		if !l.Frozen() {
			t.Errorf("not frozen at %v %%", w.Percent())
		}
	})
}

// TestFreezeAtEachLimit covers each limit that makes a node freeze.
func TestFreezeAtEachLimit(t *testing.T) {
	disk := func(minFree uint64) *volume {
		return &volume{dirs: []string{"/data", "/data/store"}, minFree: minFree}
	}
	quota := func(q uint64) *volume {
		return &volume{dirs: []string{"/data"}, quota: true, usage: psdisk.UsageStat{Total: q}}
	}
	for _, tc := range []struct {
		name    string
		limit   float64
		used    float64
		stored  int64
		volumes []*volume
		want    string // empty if the node must not freeze
	}{
		{"below all", 95, 94.9, 9 * gib, []*volume{disk(gib), quota(10 * gib)}, ""},
		{"percent", 95, 95, 0, []*volume{disk(gib)}, "percent: /data is 95.0 % full with 5.0 GiB free, and the limit is 95 %"},
		{"free bytes", 95, 90, 0, []*volume{disk(11 * gib)}, "free: /data has 10 GiB free, and the reserve is 11 GiB"},
		{"quota", 95, 10, 96 * gib / 10, []*volume{disk(gib), quota(10 * gib)},
			"quota: 8.4 GiB of data and 1.2 GiB reserved for compactions are 96.0 % of the 10 GiB quota, and the limit is 95 %"},
		{"another file system", 50, 60, 0, []*volume{{dirs: []string{"/mirror"}}}, "percent: /mirror is 60.0 % full with 40 GiB free, and the limit is 50 %"},
		{"never by itself", -1, 100, 20 * gib, []*volume{disk(gib), quota(10 * gib)}, ""},
		{"at all of it", 100, 99.99, 0, []*volume{disk(0)}, ""},
		{"all of it", 100, 100, 0, []*volume{disk(0)}, "percent: /data is 100.0 % full with 0 B free, and the limit is 100 %"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			w, l, _ := testWatch(tc.limit, func() float64 { return tc.used }, tc.volumes...)
			l.stored = tc.stored
			w.quota = newQuotaMeter(Config{Inventory: l, DataDir: t.TempDir(), QuotaBytes: 10 * gib})
			w.check()
			if diff := cmp.Diff(tc.want, l.why); diff != "" {
				t.Errorf("why (-want +got):\n%s", diff)
			}
			if l.Frozen() != (tc.want != "") {
				t.Errorf("frozen: %v", l.Frozen())
			}
		})
	}
}

// TestReportsNameTheReserveAndCurrentFigures uses a free-space reserve that freezes the indexer at 9 % usage, long before the configured
// limit of 95 %. The warning and the reason for the freeze must state the reserve and the current free space.
func TestReportsNameTheReserveAndCurrentFigures(t *testing.T) {
	used := 5.0
	w, _, _ := testWatch(95, func() float64 { return used }, &volume{dirs: []string{"/data"}, minFree: 91 * gib})
	w.check()
	if got := testutil.ToFloat64(w.metrics.limit); got != 9 {
		t.Errorf("the limit metric is %v, want 9", got)
	}
	if got, want := w.last.Load().nearest, "/data has 95 GiB free, and the reserve is 91 GiB"; got != want {
		t.Errorf("the warning is %q, want %q", got, want)
	}
	for _, step := range []struct {
		used float64
		want string
	}{
		{10, "/data has 90 GiB free, and the reserve is 91 GiB"},
		{30, "/data has 70 GiB free, and the reserve is 91 GiB"},
		{2, "it was full; now /data has 98 GiB free, and the reserve is 91 GiB"},
	} {
		used = step.used
		w.check()
		if s := w.Frozen(); s.By != admin.FrozenByFree || s.Why != step.want {
			t.Errorf("at %v %%: frozen by %q because %q, want %q", used, s.By, s.Why, step.want)
		}
		if left := testutil.ToFloat64(w.metrics.left); (left == 0) != (used > 9) {
			t.Errorf("at %v %%: the forecast is %v seconds, want 0 only while the disk is full", used, left)
		}
	}
}

// TestFreezeLimitChangeAppliesWithinTenSeconds checks that a changed limit takes effect within ten seconds, and that it never lifts
// a freeze.
func TestFreezeLimitChangeAppliesWithinTenSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, l, _ := testWatch(95, func() float64 { return 60 })
		w.SetLimit(90)
		if r := w.last.Load(); r.percent != -1 || len(r.volumes) > 0 {
			t.Error("something is reported before anything was measured")
		}
		watched(t, w, time.Minute)
		if got := w.last.Load().limit; got != 90 || l.Frozen() {
			t.Errorf("limit %v, frozen %v, at 60 %% of 90", got, l.Frozen())
		}
		w.SetLimit(50)
		watched(t, w, checkInterval+time.Second)
		if !l.Frozen() || !strings.Contains(l.why, "the limit is 50 %") {
			t.Errorf("frozen %v at 60 %% of 50: %q", l.Frozen(), l.why)
		}
		w.SetLimit(-1)
		watched(t, w, time.Minute)
		if !l.Frozen() {
			t.Error("a freeze was lifted")
		}
	})
}

// TestFreezeIsRetriedAfterFailure makes the store's freeze fail three times, and makes the disk measurement fail in between. The watch must
// keep retrying until the store is frozen.
func TestFreezeIsRetriedAfterFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, l, _ := testWatch(95, func() float64 { return 96 })
		l.fails = 3
		watched(t, w, time.Second/2)
		if l.Frozen() || testutil.ToFloat64(w.metrics.failed) != 1 {
			t.Errorf("frozen %v by a latch that fails, metric %v", l.Frozen(), testutil.ToFloat64(w.metrics.failed))
		}
		good := w.stat
		w.stat = func(string) (*psdisk.UsageStat, error) { return nil, errors.New("gone") }
		watched(t, w, time.Second/2) // the disk cannot be measured now, so the watch uses its previous measurement
		w.stat = good
		watched(t, w, 5*time.Second)
		if !l.Frozen() || testutil.ToFloat64(w.metrics.failed) != 0 {
			t.Errorf("frozen %v once the latch works, metric %v", l.Frozen(), testutil.ToFloat64(w.metrics.failed))
		}
		l.fails = 1
		if err := errors.Join(w.store.Unfreeze()); err != nil {
			t.Fatal(err)
		}
		if err := w.Freeze(); err == nil || l.Frozen() {
			t.Errorf("freeze on request by a latch that fails: %v", err)
		}
		if err := w.Freeze(); err != nil || !l.Frozen() || !strings.HasPrefix(l.why, "request: ") {
			t.Errorf("freeze on request again: %v, why %q", err, l.why)
		}
	})
}

// TestUnfreezeIsRefusedWhileTheDiskIsFull checks that the error states the usage, the limit and the remedy.
func TestUnfreezeIsRefusedWhileTheDiskIsFull(t *testing.T) {
	used := 96.0
	w, l, log := testWatch(95, func() float64 { return used })
	w.check()
	err := w.Unfreeze()
	if !errors.Is(err, admin.ErrDiskFull) || !l.Frozen() {
		t.Fatalf("unfreeze at 96 %%: %v, frozen %v", err, l.Frozen())
	}
	for _, part := range []string{"96.0 %", "the limit is 95 %", "freeze again", "free disk space"} {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("%q does not say %q", err, part)
		}
	}
	good := w.stat
	w.stat = func(string) (*psdisk.UsageStat, error) { return nil, errors.New("gone") }
	if err := w.Unfreeze(); !errors.Is(err, admin.ErrUnavailable) || !l.Frozen() {
		t.Errorf("unfreeze of a disk that cannot be measured: %v", err)
	}
	w.stat, used = good, 90
	if err := errors.Join(w.Unfreeze(), w.Unfreeze()); err != nil || l.Frozen() {
		t.Errorf("unfreeze at 90 %%: %v, frozen %v", err, l.Frozen())
	}
	w.check()
	if l.Frozen() {
		t.Error("frozen again below the limit")
	}
	used = 95
	w.check()
	if !l.Frozen() {
		t.Errorf("not frozen again at the limit:\n%s", log)
	}
}

func TestDirectoriesAreGroupedByFileSystem(t *testing.T) {
	device := func(dir string) (string, error) {
		if dir == "/gone" {
			return "", errors.New("gone")
		}
		return dir[:2], nil // the first letter of the path identifies the device
	}
	on := func(dir string, minFree uint64) *volume {
		return &volume{dirs: []string{dir}, minFree: minFree}
	}
	got, err := groupByDevice([]*volume{on("/data", 5*gib), on("/data/store", 5*gib), on("/mirror", mirrorMinFree), on("/dmirror", mirrorMinFree)}, device)
	want := []*volume{
		{dirs: []string{"/data", "/data/store", "/dmirror"}, minFree: 5 * gib},
		{dirs: []string{"/mirror"}, minFree: mirrorMinFree},
	}
	diff := cmp.Diff(want, got, cmp.AllowUnexported(volume{}, pinned{}), cmpopts.EquateComparable(growth.Forecast{}))
	if diff != "" || err != nil {
		t.Error(err, diff)
	}
	if _, err := groupByDevice([]*volume{on("/gone", 0)}, device); err == nil {
		t.Error("a directory that is not there is on a file system")
	}
	dir := t.TempDir()
	if a, err := deviceOf(dir); err != nil || a == "" {
		t.Errorf("device %q, %v", a, err)
	}
}

func TestMirrorStallDoesNotDelayFreeze(t *testing.T) {
	const stall = 10 * time.Minute
	for name, fullAfter := range map[string]time.Duration{"during the stall": stall / 2, "after the stall": stall + time.Minute} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start := time.Now()
				w, latch, _ := testWatch(95, nil, &volume{dirs: []string{"/data"}}, &volume{dirs: []string{"/mirror"}})
				var stalledCalls atomic.Int32
				w.stat = func(dir string) (*psdisk.UsageStat, error) {
					if left := stall - time.Since(start); dir == "/mirror" && left > 0 {
						stalledCalls.Add(1)
						time.Sleep(left)
					}
					if dir == "/data" && time.Since(start) >= fullAfter {
						return &psdisk.UsageStat{Used: 99 * gib, Free: gib}, nil
					}
					return &psdisk.UsageStat{Used: gib, Free: 99 * gib}, nil
				}
				watched(t, w, 2*stall)
				if late := latch.frozen.Sub(start) - fullAfter; !latch.Frozen() || late > time.Second {
					t.Errorf("frozen: %v, %v after the disk was full; want within a second", latch.Frozen(), late)
				}
				if n := stalledCalls.Load(); n != 1 {
					t.Errorf("%d calls waited for the mirror, want 1: each blocks a thread", n)
				}
				if err := w.last.Load().trouble; err != nil {
					t.Errorf("still reported after the stall: %v", err)
				}
			})
		})
	}
}

// slowStore takes a minute to store a freeze.
type slowStore struct{ *fakeStore }

func (s slowStore) FreezeFor(at time.Time, why string) error {
	time.Sleep(time.Minute)
	return s.fakeStore.FreezeFor(at, why)
}

func TestSlowFreezeDoesNotBlockReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, st, _ := testWatch(90, func() float64 { return 95 })
		w.store = slowStore{st}
		start := time.Now()
		go w.check()
		synctest.Wait()
		if state := w.Frozen(); state.Frozen || time.Since(start) > 0 {
			t.Errorf("got %+v after %v, want the previous state at once", state, time.Since(start))
		}
		time.Sleep(2 * time.Minute)
		if !w.Frozen().Frozen {
			t.Error("the stored freeze is not reported")
		}
	})
}
