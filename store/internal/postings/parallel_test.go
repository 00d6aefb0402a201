package postings

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// overlap measures how many operations run concurrently in virtual time.
type overlap struct{ running, most atomic.Int64 }

func (o *overlap) operation() {
	running := o.running.Add(1)
	for most := o.most.Load(); running > most; most = o.most.Load() {
		o.most.CompareAndSwap(most, running)
	}
	time.Sleep(time.Microsecond)
	o.running.Add(-1)
}

// TestMaintenanceUsesAllCPUs checks that flushes and compactions into pages run on several goroutines, and that no posting is lost,
// even if one of the goroutines fails. With three CPUs and five tasks, the ranges are unequal and end within regions.
func TestMaintenanceUsesAllCPUs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const cpus, entries = 3, 5 * taskEntries
		var creates, reads overlap
		var untilWriteFails, untilReadFails atomic.Int64
		fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			switch {
			case op.Kind == errorfs.OpCreate && strings.Contains(op.Path, "ingest"):
				creates.operation()
			case op.Kind == errorfs.OpFileWrite && strings.HasSuffix(op.Path, ".sst") && untilWriteFails.Add(-1) == 0:
				return errorfs.ErrInjected
			case op.Kind == errorfs.OpFileReadAt && strings.Contains(op.Path, "pages-"):
				reads.operation()
				if untilReadFails.Add(-1) == 0 {
					return errorfs.ErrInjected
				}
			}
			return nil
		}))
		x := openTest(t, Config{FS: fs, Dir: "data", Processors: cpus})
		put(t, x, 1, 7, testHashes(0, entries)...)

		for _, step := range []struct {
			name      string
			countdown *atomic.Int64
			run       func() error
		}{
			{"Flush", &untilWriteFails, func() error { return x.Flush(t.Context()) }},
			{"Compact", &untilWriteFails, func() error { return x.Compact(t.Context()) }},
			{"Reclaim", &untilReadFails, func() error {
				_, err := x.Reclaim(t.Context(), 0)
				return err
			}},
		} {
			step.countdown.Store(2)
			if err := step.run(); !errors.Is(err, errorfs.ErrInjected) {
				t.Fatalf("%s on a failing disk: got %v, want the disk's error", step.name, err)
			}
			if left, err := fs.List(x.ingestDir()); err != nil || len(left) > 0 {
				t.Errorf("%s on a failing disk: got the tables %v and error %v, want none", step.name, left, err)
			}
			if err := step.run(); err != nil || x.Entries() != entries {
				t.Fatalf("%s: got %d entries and error %v, want %d", step.name, x.Entries(), err, entries)
			}
		}
		if creates.most.Load() != cpus || reads.most.Load() != cpus {
			t.Errorf("flushes used %d goroutines and compactions %d, want %d", creates.most.Load(), reads.most.Load(), cpus)
		}
		x = anew(t, x)
		for n := uint64(0); n < entries; n += 61 {
			wantIDs(t, x, testHash(n), 7)
		}
	})
}
