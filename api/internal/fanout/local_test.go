package fanout

import (
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/api/internal/direct"
	"github.com/signpost-index/signpost/internal/content/selection"
	"github.com/signpost-index/signpost/internal/network/fair"
)

// newAlone returns a Finder whose only backend is in this process, and performs the given steps for each lookup.
func newAlone(running int, steps ...string) *Finder {
	reader := direct.NewReader(&actor{steps: steps}, func() string { return "a" })
	f := New(Config{Backends: []Backend{{"a", &actor{steps: []string{"fail"}}, localTeller{reader: reader}}}})
	f.localQueue = newLocalQueue(running, f.metrics)
	return f
}

func TestMachineAloneAnswersWhatHasPiledUpInAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newAlone(64, "wait 1ms")
		var lookups sync.WaitGroup
		for range 2 { // the second pause must not count as a continuation of the first
			for range 2 * maxQueued {
				lookups.Go(func() {
					if _, missing := oneFind(t, f); len(missing) > 0 {
						t.Errorf("a lookup lacked %v, want a complete answer", missing)
					}
				})
			}
			lookups.Wait()
			time.Sleep(maxBurst)
		}
	})
}

func TestMachineAloneRefusesOnlyTheClientThatOverloadsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newAlone(64, "wait 10ms")
		greedy := fair.WithClient(t.Context(), netip.MustParseAddr("192.0.2.1"))
		var lookups sync.WaitGroup
		var refused atomic.Int64
		start := time.Now()
		for range maxQueued + 200 {
			lookups.Go(func() {
				for time.Since(start) < 3*maxBurst {
					asked := time.Now()
					for _, err := range f.Find(greedy, mh) {
						refused.Add(1)
						if took := time.Since(asked); took > 200*time.Millisecond {
							t.Errorf("got %v after %v, want a prompt refusal", err, took)
						}
					}
				}
			})
		}
		time.Sleep(2 * maxBurst)
		if took, missing := oneFind(t, f); took > 50*time.Millisecond || len(missing) > 0 {
			t.Errorf("the other client's lookup took %v and lacked %v, want a prompt answer", took, missing)
		}
		lookups.Wait()
		if refused.Load() == 0 {
			t.Error("got no refusal, want some")
		}
	})
}

func TestMachineAloneRefusesLookupsWhileItsDiskHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newAlone(1, "wait 1m")
		var first sync.WaitGroup
		first.Go(func() { oneFind(t, f) })
		synctest.Wait()
		if took, missing := oneFind(t, f); took != maxQueueTime || !slices.Equal(missing, []string{selection.Overloaded}) {
			t.Errorf("a lookup took %v and lacked %v, want a refusal after %v", took, missing, maxQueueTime)
		}
		first.Wait()
	})
}

// Each lookup that runs without a place would block a thread for as long as the disk hangs.
func TestMachineAloneStopsAdmittingABurstWhileItsDiskHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newAlone(1, "wait 1m")
		var lookups sync.WaitGroup
		defer lookups.Wait()
		for start := time.Now(); time.Since(start) < maxBurst*3/2; time.Sleep(maxBurst / (2 * maxQueued)) {
			lookups.Go(func() { oneFind(t, f) })
		}
		if took, missing := oneFind(t, f); took > maxQueueTime || !slices.Equal(missing, []string{selection.Overloaded}) {
			t.Errorf("a lookup took %v and lacked %v, want a refusal within %v", took, missing, maxQueueTime)
		}
	})
}

func TestMachineAloneDoesNotWaitForASlowConsumer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newAlone(1, "p/context/metadata")
		for range f.Find(t.Context(), mh) {
			if took, missing := oneFind(t, f); took > 0 || len(missing) > 0 {
				t.Errorf("the other lookup took %v and lacked %v", took, missing)
			}
			return
		}
		t.Error("got no result")
	})
}
