package engine

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/signpost-index/signpost/internal/testutil/seedtest"
)

func TestDeadSet(t *testing.T) {
	var d deadSet
	rng := seeded(t)
	want := make(map[uint64]bool)
	id := func() uint64 { return uint64(rng.IntN(5))*deadPageIDs*uint64(rng.IntN(3))/2 + uint64(rng.IntN(200)) }
	for range 4000 {
		n := id()
		if rng.IntN(3) > 0 {
			epoch := d.epoch.Load()
			d.add([]uint64{n})
			if d.epoch.Load() == epoch {
				t.Fatal("an ID became dead in the same epoch")
			}
			want[n] = true
		} else {
			d.Forget([]uint64{n})
			delete(want, n)
		}
		probe := id()
		if d.has(probe) != want[probe] || d.alive(probe) == want[probe] {
			t.Fatalf("ID %d: dead %v, want %v", probe, d.has(probe), want[probe])
		}
	}
	d.Forget(slices.Collect(func(yield func(uint64) bool) {
		for n := range want {
			if !yield(n) {
				return
			}
		}
	}))
	for i := range *d.pages.Load() {
		if d.page(uint64(i)) != nil {
			t.Errorf("page %d is kept although it is empty", i)
		}
	}
}

// TestRetryUnderEndlessRemovals marks a record ID as dead (removed) during each attempt of a read, which forces the read to retry. The read
// must still succeed, because no ID can be marked as dead during its last attempt.
func TestRetryUnderEndlessRemovals(t *testing.T) {
	var d deadSet
	attempts := 0
	err := d.Retry(func(a Attempt) (bool, error) {
		attempts++
		if attempts > maxAttempts {
			t.Fatalf("got more than %d attempts", maxAttempts)
		}
		if a.First != (attempts == 1) {
			t.Errorf("attempt %d: First is %v", attempts, a.First)
		}
		if d.additions.TryLock() { // the read holds this lock during its last attempt, when calling add would deadlock
			d.additions.Unlock()
			d.add([]uint64{uint64(attempts)})
		}
		return a.Valid(), nil
	})
	if err != nil || attempts != maxAttempts {
		t.Errorf("got %d attempts and error %v, want %d and nil", attempts, err, maxAttempts)
	}
	if !d.additions.TryLock() {
		t.Error("IDs are still kept from becoming dead after Retry")
	}
}

// seeded returns a random source. Set SIGNPOST_SEED to repeat a run.
func seeded(t *testing.T) *rand.Rand {
	seed := seedtest.Seed(t)
	return rand.New(rand.NewPCG(seed, 1))
}
