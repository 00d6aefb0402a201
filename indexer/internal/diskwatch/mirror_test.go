package diskwatch

import (
	"io/fs"
	"testing"

	"github.com/shirou/gopsutil/v4/disk"
)

func TestMirrorDiskNeverKeepsTheIndexerFrozen(t *testing.T) {
	for _, mirrorErr := range []error{nil, fs.ErrNotExist} {
		w, store, _ := testWatch(90, nil, &volume{dirs: []string{"/data"}}, &volume{dirs: []string{"/mirror"}, mirror: true})
		var used uint64 = 99
		w.stat = func(dir string) (*disk.UsageStat, error) {
			if dir == "/mirror" {
				return &disk.UsageStat{Used: gib}, mirrorErr
			}
			return &disk.UsageStat{Used: used * gib, Free: (100 - used) * gib}, nil
		}
		w.check()
		used = 50
		err := w.Unfreeze()
		w.check()
		if err != nil || store.Frozen() || w.last.Load().percent != 50 {
			t.Errorf("got frozen=%v at %v%% (error %v), want unfrozen at 50%%", store.Frozen(), w.last.Load().percent, err)
		}
		if room, full := w.MirrorLimits(); room != 40*gib || (full != nil) != (mirrorErr == nil) {
			t.Errorf("got limits %d and %v, want 40 GiB, and an error for the full disk only", room, full)
		}
	}
}
