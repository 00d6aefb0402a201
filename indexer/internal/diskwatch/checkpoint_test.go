package diskwatch

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/shirou/gopsutil/v4/disk"
)

// fakeCheckpoints is the directory of a checkpoint.
type fakeCheckpoints string

func (c fakeCheckpoints) Dir() string     { return string(c) }
func (c fakeCheckpoints) RevokeForSpace() { _ = os.RemoveAll(string(c)) }

func TestCheckpointNeitherFreezesNorFills(t *testing.T) {
	for name, tc := range map[string]struct {
		quota           bool
		stored, pinned  int64 // in GiB, of 100; a file system has a reserve of 2
		frozen, revoked bool
	}{
		"disk beyond the limit":  {stored: 80, pinned: 17},
		"disk at its reserve":    {stored: 80, pinned: 19, revoked: true},
		"disk full of content":   {stored: 96, pinned: 1, frozen: true},
		"quota beyond the limit": {quota: true, stored: 80, pinned: 17},
		"quota exceeded":         {quota: true, stored: 80, pinned: 26, revoked: true},
		"quota full of content":  {quota: true, stored: 96, pinned: 1, frozen: true},
	} {
		t.Run(name, func(t *testing.T) {
			dir, store := t.TempDir(), &fakeStore{stored: tc.stored * gib}
			table := filepath.Join(dir, "checkpoints", "replaced.sst")
			cfg := Config{
				Store: store, Inventory: store, Checkpoints: fakeCheckpoints(filepath.Dir(table)), DataDir: dir,
				ReserveBytes: 2 * gib, FreezePercent: 95, Log: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry(),
			}
			used := uint64(tc.stored+tc.pinned) * gib
			usage := &disk.UsageStat{Used: used, Free: 100*gib - used}
			if tc.quota {
				cfg.QuotaBytes, usage.Free = 100*gib, 1000*gib
			}
			filesErr := errors.Join(
				os.Mkdir(filepath.Join(dir, "store"), 0o700), os.Mkdir(filepath.Dir(table), 0o700),
				os.WriteFile(table, nil, 0o600), os.Truncate(table, tc.pinned*gib),
			)
			w, err := Open(cfg)
			if err := errors.Join(filesErr, err); err != nil {
				t.Fatal(err)
			}
			w.SetStat(func(string) (*disk.UsageStat, error) { return usage, nil })
			w.check()
			w.check() // the file system has not freed the space of a revoked checkpoint yet
			_, err = os.Stat(table)
			if revoked := err != nil; store.Frozen() != tc.frozen || revoked != tc.revoked {
				t.Errorf("got frozen %v and revoked %v, want %v and %v", store.Frozen(), revoked, tc.frozen, tc.revoked)
			}
		})
	}
}
