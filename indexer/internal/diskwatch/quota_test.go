package diskwatch

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/shirou/gopsutil/v4/disk"

	"github.com/signpost-index/signpost/api/admin"
)

// startWithQuota opens a Watch on an empty disk, and does what an indexer does after its start.
func startWithQuota(t *testing.T, store *fakeStore, quota int64) *Watch {
	t.Helper()
	dir := t.TempDir()
	mkdirErr := os.Mkdir(filepath.Join(dir, "store"), 0o700)
	w, err := Open(Config{
		Store: store, Inventory: store, DataDir: dir, QuotaBytes: quota, FreezePercent: 95,
		Log: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry(),
	})
	if err := errors.Join(mkdirErr, err); err != nil {
		t.Fatal(err)
	}
	w.SetStat(func(string) (*disk.UsageStat, error) { return &disk.UsageStat{Free: 1000 * gib}, nil })
	w.check()
	_, _ = w.Resume() // the callers check the frozen state
	return w
}

func TestRestartEndsOnlyAFreezeForASmallerQuota(t *testing.T) {
	for name, tc := range map[string]struct {
		before string // the reason for a freeze that precedes the full quota
		manual bool   // an operator also freezes the full indexer
		quota  int64
		frozen bool
	}{
		"larger":           {quota: 101 * gib},
		"none":             {},
		"same":             {quota: 100 * gib, frozen: true},
		"smaller":          {quota: 50 * gib, frozen: true},
		"manual before":    {before: "request: test", quota: 200 * gib, frozen: true},
		"manual afterward": {manual: true, quota: 200 * gib, frozen: true},
		"full disk before": {before: "free: test", quota: 200 * gib},
		"full in a hold":   {before: "maintenance: test", quota: 100 * gib, frozen: true},
	} {
		store := &fakeStore{stored: 96 * gib}
		if tc.before != "" {
			store.frozen, store.why = time.Now(), tc.before
		}
		if w := startWithQuota(t, store, 100*gib); tc.manual {
			if err := w.Freeze(); err != nil {
				t.Fatal(err)
			}
		}
		store.stored = 94 * gib // a compaction has freed a little
		startWithQuota(t, store, tc.quota)
		if store.Frozen() != tc.frozen {
			t.Errorf("%s: frozen is %v (%s), want %v", name, store.Frozen(), store.why, tc.frozen)
		}
	}
}

// TestOperatorsFreezeOutlastsAFullDisk freezes an indexer that is already frozen. The disk then gets room, so that only the quota is
// full, and the indexer restarts with a larger one.
func TestOperatorsFreezeOutlastsAFullDisk(t *testing.T) {
	for _, before := range []string{"percent: test", "free: test", "quota: test", "maintenance: test", ""} {
		w, store, _ := testWatch(95, func() float64 { return 96 })
		store.frozen, store.why, store.stored = time.Now(), before, 96*gib
		if err := w.Freeze(); err != nil {
			t.Fatal(err)
		}
		startWithQuota(t, store, 100*gib)
		if got := startWithQuota(t, store, 200*gib).Frozen(); got.By != admin.FrozenByRequest {
			t.Errorf("after %q: got %+v, want frozen on request", before, got)
		}
	}
}

func TestQuotaCountsOtherFilesButNotCaches(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"store", "recent", "quarantine"} {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.Mkdir(path, 0o700), os.WriteFile(filepath.Join(path, "file"), make([]byte, 1<<20), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Link(filepath.Join(dir, "store", "file"), filepath.Join(dir, "checkpoint")); err != nil {
		t.Fatal(err)
	}
	m := newQuotaMeter(Config{Inventory: &fakeStore{}, DataDir: dir, CacheDirs: []string{filepath.Join(dir, "recent")}, QuotaBytes: gib})
	if used := m.measure(95, 0).Used; used>>20 != 1 {
		t.Errorf("got %d bytes, want about 1 MiB", used)
	}
}
