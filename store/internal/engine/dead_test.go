package engine

import (
	"context"
	"math/rand/v2"
	"testing"

	"github.com/signpost-index/signpost/internal/testutil/seedtest"
)

func TestDeadSet(t *testing.T) {
	var d deadSet
	rng := seeded(t)
	want := make(map[uint64]bool)
	id := func() uint64 { return uint64(rng.IntN(5))*deadPageIDs*uint64(rng.IntN(3))/2 + uint64(rng.IntN(200)) }
	add := func() uint64 {
		n, epoch := id(), d.epoch.Load()
		d.add([]uint64{n})
		if d.epoch.Load() == epoch {
			t.Fatal("an ID became dead in the same epoch")
		}
		return n
	}
	for range 20 {
		for range 100 {
			want[add()] = true
		}
		loading, fails := rng.IntN(4) == 0, rng.IntN(4) == 0
		d.SetLoading("copy", loading)
		var late uint64 // becomes dead while the postings are being dropped
		err := d.Drain(func() error {
			late = add()
			if fails {
				return context.Canceled
			}
			return nil
		})
		if (err != nil) != fails {
			t.Fatalf("got error %v, want one: %v", err, fails)
		}
		keepsLate := !want[late] || loading || fails
		if !loading && !fails {
			clear(want)
		}
		want[late] = keepsLate
		for range 200 {
			if probe := id(); d.has(probe) != want[probe] || d.alive(probe) == want[probe] || d.has(late) != keepsLate {
				t.Fatalf("IDs %d and %d: dead %v and %v, want %v and %v", probe, late, d.has(probe), d.has(late), want[probe], keepsLate)
			}
		}
	}
	d.SetLoading("copy", false)
	if err := d.Drain(func() error { return nil }); err != nil {
		t.Fatal(err)
	}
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
