package store

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// failFrom injects an error into the n-th read or write operation. If all is set, every later one fails too.
type failFrom struct {
	n       int64
	kind    errorfs.OpReadWrite
	all     bool
	count   atomic.Int64
	hit     atomic.Bool
	stopped atomic.Bool // set if the injected error made the store stop accepting writes
}

func (f *failFrom) String() string { return fmt.Sprintf("fail from %d", f.n) }

func (f *failFrom) MaybeError(op errorfs.Op) error {
	if op.Kind.ReadOrWrite() != f.kind || op.Kind == errorfs.OpLock {
		return nil
	}
	n := f.count.Add(1)
	if n == f.n || (f.all && n > f.n) {
		f.hit.Store(true)
		if *verbose {
			fmt.Fprintf(os.Stderr, "FAIL %d %v %s\n", n, op.Kind, op.Path)
		}
		return errorfs.ErrInjected
	}
	return nil
}

// TestFailedWriteNeverLeadsToAWrongState runs a sequence of operations many times, and fails a different disk write in each run. After a
// restart, and after a power loss, the store must match the model and contain every durable operation.
func TestFailedWriteNeverLeadsToAWrongState(t *testing.T) {
	slowtest.Mark(t)
	for _, all := range []bool{false, true} {
		t.Run(fmt.Sprintf("all-after=%v", all), func(t *testing.T) {
			seed := storetest.Rand(t).Uint64()
			if env, err := strconv.ParseUint(os.Getenv("RUN"), 10, 64); err == nil {
				seed = env
			}
			stride := int64(7)
			if *soak {
				stride = 1
			}
			stride = spread(t, seed, errorfs.OpIsWrite, stride)
			n := 1 + int64(seed%uint64(stride))
			runs, stopped := 0, 0
			for ; ; n += stride {
				f := &failFrom{n: n, kind: errorfs.OpIsWrite, all: all}
				if runWithErrors(t, seed, f, 120); !f.hit.Load() {
					break
				}
				runs++
				if f.stopped.Load() {
					stopped++
				}
			}
			t.Logf("%d writes, failed %d of them, which stopped %d stores", n, runs, stopped)
		})
	}
}

// TestFailedReadChangesNothing fails a different disk read in each run. An operation may return the injected error, and Progress may
// return the zero value, as documented. No other error is allowed, lookups must keep working, and the data on disk must remain complete.
func TestFailedReadChangesNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("much data, and one goroutine")
	}
	seed := storetest.Rand(t).Uint64()
	stride := int64(5)
	if *soak {
		stride = 1
	}
	stride = spread(t, seed, errorfs.OpIsRead, stride)
	n := 1 + int64(seed%uint64(stride))
	for ; ; n += stride {
		f := &failFrom{n: n, kind: errorfs.OpIsRead}
		if runWithErrors(t, seed, f, 120); !f.hit.Load() {
			break
		}
	}
	t.Logf("%d reads", n)
}

// failures returns the approximate number of disk operations at which a test injects an error, unless -soak is set. With some seeds a
// run has thousands of operations, which is too many to try them all.
func failures() int64 {
	if testing.Short() {
		return 2
	}
	return 10
}

// spread returns the distance between the disk operations at which errors are injected. It is at least stride, and large enough to
// spread about failures() errors evenly over the run. With -soak, it is always stride.
func spread(t *testing.T, seed uint64, kind errorfs.OpReadWrite, stride int64) int64 {
	t.Helper()
	if *soak {
		return stride
	}
	f := &failFrom{n: math.MaxInt64, kind: kind}
	runWithErrors(t, seed, f, 120)
	return max(stride, f.count.Load()/failures())
}

// runWithErrors runs a random workload until it ends or f makes it fail. It then compares the store with the model, both after a restart
// and after a power loss.
func runWithErrors(t *testing.T, seed uint64, f *failFrom, steps int) {
	t.Helper()
	mem := vfs.NewCrashableMem()
	rng := rand.New(rand.NewPCG(seed, 2))
	r := &runner{world: newWorld(rng), cfg: testConfig(errorfs.Wrap(mem, f))}
	metrics := prometheus.NewRegistry()
	r.cfg.Registerer = metrics
	fatal := func(what string, err error) {
		t.Helper()
		t.Fatalf("SIGNPOST_SEED=%d, operation %d failed, %s after %d operations, %d durable: %v", seed, f.n, what, len(r.ops), r.durable, err)
	}
	s, err := Open(r.cfg)
	if err == nil {
		err = r.recovered(s)
		if err == nil {
			err = r.steps(steps)
		}
		if f.kind == errorfs.OpIsRead && errors.Is(err, errWrongProgress) && storetest.Metric(t, metrics, "read_errors_total") > 0 {
			// Progress cannot return an error, so it counts the failed read and returns the zero value. Only one read fails, so the store
			// must now match the model.
			err = r.current().verify(s)
		}
		if err != nil && !errors.Is(err, errorfs.ErrInjected) {
			fatal("unexpected error", err)
		}
		if s.state.Disk.Err() != nil {
			f.stopped.Store(true)
		}
		// The log opens its directory to create a segment, so even a failed read can stop the store.
		if err := r.sync(); err != nil && f.kind == errorfs.OpIsRead && !errors.Is(err, errorfs.ErrInjected) {
			fatal("sync", err)
		}
		_, err := s.Find(storetest.MH(1)) // lookups must still work
		if err != nil && !errors.Is(err, errorfs.ErrInjected) {
			fatal("find", err)
		}
	}
	lost := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: rng.IntN(2) * 50, RNG: rng})
	if s != nil {
		if err := s.Close(); err == nil {
			r.durable = r.certain
		}
	} else if !errors.Is(err, errorfs.ErrInjected) {
		fatal("open", err)
	}
	ops, durable := r.ops, r.durable
	for what, fs := range map[string]vfs.FS{"restart": mem, "power loss": lost} {
		r.ops, r.durable = slices.Clone(ops), durable
		r.cfg = testConfig(fs)
		s, err := Open(r.cfg)
		if err != nil {
			fatal("open after "+what, err)
		}
		err = r.recovered(s)
		if err == nil {
			err = r.steps(20)
		}
		if err == nil {
			err = r.current().verify(s)
		}
		if err = errors.Join(err, s.Close()); err != nil {
			fatal(what, err)
		}
	}
}

func (r *runner) steps(n int) error {
	for range n {
		if err := r.step(); err != nil {
			return err
		}
	}
	return nil
}
