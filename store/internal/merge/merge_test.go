package merge_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store"
)

// TestMergeOfRandomReplicas lets two stores read and apply random parts of a chain, and merges them in both directions. Some merges
// are abandoned. Finally both stores sync with the publisher, and must then have exactly the chain's content.
func TestMergeOfRandomReplicas(t *testing.T) {
	seeds, decided := slowtest.Size[uint64](8, 150), 0
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			chain := randomChain(rng, 5+rng.IntN(25))
			a, b := newReplica(t, chain), newReplica(t, chain)
			for head := rng.IntN(6); head < len(chain)-1; head += 1 + rng.IntN(6) {
				for _, r := range []*replica{a, b} {
					r.syncPartly(rng, head)
				}
				if rng.IntN(4) == 0 {
					a.merge(b, rng.IntN(2) == 0)
					a, b = b, a
				}
			}

			applied := a.applied()
			maps.Copy(applied, b.applied())
			obstacle := ""
			for range 2 {
				obstacle = a.merge(b, true).Obstacle + b.merge(a, true).Obstacle
			}
			if obstacle == "" {
				decided++
				a.check(applied)
				b.check(applied)
				if own, other := a.summary(), b.summary(); own != other {
					t.Errorf("the replicas differ: %+v and %+v", own, other)
				}
			}

			for _, r := range []*replica{a, b} {
				r.syncFully()
				r.check(r.applied())
				if got := r.summary(); got.Mark != chain[len(chain)-1].cid || got.Above+got.Pending > 0 {
					t.Errorf("after a full sync: got %+v, want the mark at the head", got)
				}
				r.checkSections(rng)
				r.verify()
			}
		})
	}
	if decided < int(seeds)*3/4 {
		t.Errorf("%d of %d pairs were merged completely, want at least three quarters", decided, seeds)
	}
}

func TestMergeKeepsContentThatTheSourceNeverHad(t *testing.T) {
	chain := newChain(change{add, 0}, change{add, 1}, change{add, 2}, change{remove, 2})
	source, target := newReplica(t, chain), newReplica(t, chain)
	source.givesUp = 0
	source.syncFully()
	target.walk(2, len(chain))
	target.applyPending(func() bool { return true })

	result := target.merge(source, true)
	if result.Kept != 1 {
		t.Errorf("got %+v, want one kept record", result)
	}
	target.check(map[int]bool{0: true, 1: true, 2: true, 3: true})
}

func TestMergeAppliesOnlyRemovalsToAFrozenStore(t *testing.T) {
	chain := newChain(change{add, 0}, change{add, 1}, change{remove, 0}, change{add, 2}, change{update, 1})
	source, target := newReplica(t, chain), newReplica(t, chain)
	source.syncFully()
	target.walk(1, len(chain))
	target.applyPending(func() bool { return true })
	target.must(target.Freeze(testTime))

	target.merge(source, true)
	if got := slices.Sorted(maps.Keys(target.content())); !slices.Equal(got, []int{1}) {
		t.Errorf("the frozen store has the content of the ads %v, want only that of ad 1", got)
	}

	target.must(target.Unfreeze())
	target.merge(source, true)
	target.check(source.applied())
	if _, pending, _ := target.Revisit(publisher); pending || target.summary().Stand != chain[4].cid {
		t.Errorf("after the unfreeze: got %+v and a reprocessing request (%v), want a complete replica", target.summary(), pending)
	}
	target.verify()
}

// A store that has been frozen, for example by a restart, assumes that it has skipped the ads after its checkpoint. This test unfreezes
// such a store, and merges the missing ads into it from another replica. No ads may then be left to reprocess.
func TestMergeOfTheTailCompletesAnUnfrozenStore(t *testing.T) {
	chain := newChain(change{add, 0}, change{add, 1}, change{add, 2}, change{add, 3})
	source, target := newReplica(t, chain), newReplica(t, chain)
	for missing, r := range map[int]*replica{1: source, 2: target} {
		r.walk(3, len(chain))
		index := -1
		r.applyPending(func() bool {
			index++
			return index != missing
		})
	}
	target.must(target.Freeze(testTime))
	target.must(target.Unfreeze())

	target.merge(source, true)
	target.check(map[int]bool{0: true, 1: true, 2: true, 3: true})
	if _, pending, _ := target.Revisit(publisher); pending || target.summary().Stand != chain[3].cid {
		t.Errorf("got %+v and a reprocessing request (%v), want a complete replica", target.summary(), pending)
	}
	target.verify()
}

// The target has skipped ads during a freeze, and has queued them after it. The merge must leave each ad that it does not supply either
// queued or skipped. Otherwise the target would never fetch that content.
func TestMergeKeepsTheSkippedAdsThatItDoesNotSupply(t *testing.T) {
	chain := newChain(change{add, 0}, change{add, 1}, change{add, 2}, change{add, 3}, change{add, 4})
	queueSkipped := func(r *replica, indexes ...int) {
		r.must(r.Unfreeze())
		for _, i := range indexes {
			st, _, err := r.AdState(chain[i].cid)
			r.must(err)
			r.must(r.AddAgain(publisher, []store.AdRef{{Ad: chain[i].cid, Prev: chain[i-1].cid, Pos: st.Pos}}, true))
		}
	}
	wantVerdict := func(r *replica, index int, want store.Verdict) {
		r.t.Helper()
		if st, _, err := r.AdState(chain[index].cid); err != nil || st.Verdict != want {
			r.t.Errorf("ad %d: got %v, %v; want %v", index, st.Verdict, err, want)
		}
	}
	newPair := func(t *testing.T) (source, target *replica) {
		source, target = newReplica(t, chain), newReplica(t, chain)
		source.syncTo(2)
		target.syncTo(0)
		target.must(target.Freeze(testTime))
		target.syncTo(1)
		return source, target
	}

	t.Run("newer than the source's checkpoint", func(t *testing.T) {
		source, target := newPair(t)
		target.walk(4, 1)
		target.applyPending(func() bool { return true })
		queueSkipped(target, 4, 1)

		target.merge(source, true)
		wantVerdict(target, 1, store.Applied)
		wantVerdict(target, 4, store.Pending)
		target.verify()
	})
	t.Run("frozen again", func(t *testing.T) {
		source, target := newPair(t)
		queueSkipped(target, 1)
		target.must(target.Freeze(testTime))

		target.merge(source, true)
		wantVerdict(target, 1, store.SkippedFrozen)
		target.verify()
	})
}

func TestMergeLeavesDifferentBranchesAlone(t *testing.T) {
	older := newChain(change{add, 0}, change{add, 1})
	newer := append(slices.Clone(older[:1]), testAd{change: change{remove, 0}, cid: cidOf("other branch")})
	a, b := newReplica(t, older), newReplica(t, newer)
	a.syncFully()
	b.syncFully()

	for _, pair := range [][2]*replica{{a, b}, {b, a}} {
		if result := pair[0].merge(pair[1], true); result.Obstacle == "" || result.Ads > 0 {
			t.Errorf("got %+v, want an obstacle", result)
		}
		pair[0].check(map[int]bool{0: true, 1: true})
	}
}

// The chain forks after an ad that nobody can read. The source has both branches, and the target has read only the new one.
func TestMergeInsertsAnAbandonedBranch(t *testing.T) {
	const lost = 1
	for seed := range slowtest.Size[uint64](5, 40) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 1))
			shared, abandoned, added := lost+1+rng.IntN(4), 1+rng.IntN(4), 1+rng.IntN(6)
			all := randomChain(rng, shared+abandoned+added)
			older, newer := all[:shared+abandoned], slices.Concat(all[:shared], all[shared+abandoned:])
			read := func(r *replica, chain []testAd, head int, applies func() bool) {
				r.chain = chain
				r.walk(head, head-lost)
				r.chain = all
				r.applyPending(applies)
			}
			always, sometimes := func() bool { return true }, func() bool { return rng.IntN(3) > 0 }
			source, target := newReplica(t, all), newReplica(t, all)
			source.syncTo(0)
			read(source, older, len(older)-1, always)
			read(source, newer, len(newer)-1, always)
			target.syncTo(0)
			read(target, newer, lost+1+rng.IntN(len(newer)-lost-1), sometimes)
			read(target, newer, len(newer)-1, sometimes)

			before := target.content()
			if target.tryMerge(source, true).Err != nil && !maps.Equal(target.content(), before) {
				t.Errorf("making room has changed the content from %v to %v", before, target.content())
			}
			target.verify()
			target.applyPending(sometimes)
			if result := target.merge(source, true); result.Obstacle != "" {
				t.Fatalf("got %+v, want no obstacle", result)
			}
			target.check(source.applied())

			for _, r := range []*replica{source, target} { // the publisher serves the lost ad again
				r.resumeWalks(func() int { return 1 })
				r.applyPending(always)
				r.check(r.applied())
				r.verify()
			}
			if own, other := target.summary(), source.summary(); own != other || own.Mark != all[len(all)-1].cid {
				t.Errorf("got %+v and %+v, want equal replicas with the mark at the head", own, other)
			}
		})
	}
}

// Making room for an abandoned branch queues applied ads again. While the target repeats them, no removed content may return, no live
// content may disappear, and no borrowed content may be stored.
func TestMovedAdsChangeNoContent(t *testing.T) {
	const lost, abandoned, borrowed = 1, 3, 9
	all := newChain(
		change{add, 0}, change{add, 0}, change{add, 0}, change{add, 0},
		change{add, 1}, change{remove, 1}, change{add, 1}, change{remove, 1}, change{add, 1}, change{add, 2},
	)
	older, newer := all[:abandoned+1], slices.Concat(all[:abandoned], all[abandoned+1:])
	read := func(r *replica, chain []testAd) {
		r.chain = chain
		r.walk(len(chain)-1, len(chain)-1-lost)
		r.chain = all
		r.applyPending(func() bool { return true })
	}
	source, target := newReplica(t, all), newReplica(t, all)
	source.syncTo(0)
	read(source, older)
	read(source, newer)
	target.must(target.TakeOver([]store.Takeover{{
		Publisher: publisher, From: "previous owner", Mark: store.AdRef{Ad: all[0].cid, Pos: 1 << 32}, Height: 1,
		Spans: []store.Range{{From: all[borrowed-1].cid, To: all[borrowed].cid}},
	}})[0])
	read(target, newer)

	check := func(when string, want ...int) {
		if got := slices.Sorted(maps.Keys(target.content())); !slices.Equal(got, want) {
			t.Errorf("%s, got the content of the ads %v, want %v", when, got, want)
		}
	}
	check("before the merge", 2, 8)
	if result := target.tryMerge(source, true); result.Err == nil {
		t.Fatalf("got %+v, want a merge that only makes room", result)
	}
	moved, err := target.Backlog(publisher, 0, len(all))
	target.must(err)
	for _, ad := range moved {
		target.apply(ad.AdRef)
		check(fmt.Sprint("after ad ", target.indexOf(ad.Ad)), 2, 8)
	}
	target.merge(source, true)
	check("after the second merge", 2, abandoned, 8)
	target.verify()
}

func TestMergeRespectsThePolicy(t *testing.T) {
	chain := newChain(change{add, 0}, change{add, 1})
	source, target := newReplica(t, chain), newReplica(t, chain)
	source.syncFully()
	target.blocks = true

	result := target.merge(source, true)
	if result.Obstacle == "" || len(target.content()) > 0 || target.ProgressSummary(publisher).Mark != (store.AdRef{}) {
		t.Errorf("got %+v with the content %v, want an obstacle and no change", result, target.content())
	}
}

// TestMergeAfterASkipLoadsNothingThatTheTargetHas gives two stores the same ads on both sides of a gap. One skips the gap, and the other
// merges from it.
func TestMergeAfterASkipLoadsNothingThatTheTargetHas(t *testing.T) {
	for seed := range slowtest.Size[uint64](4, 20) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			chain := randomChain(rng, 25)
			gap, head := rng.IntN(10), 19
			source, target := newReplica(t, chain), newReplica(t, chain)
			for _, r := range []*replica{source, target} {
				if gap > 0 {
					r.syncTo(gap - 1)
				}
				r.walk(head, head-gap)
				r.applyPending(func() bool { return true })
			}
			applied := target.applied()
			source.skipGaps()
			result := target.merge(source, true)
			if target.loaded > 0 || result.Obstacle != "" || result.Kept > 0 {
				t.Errorf("got %+v after loading %d postings, want a complete merge without any", result, target.loaded)
			}
			if got, want := target.summary(), source.summary(); got != want || got.Mark != chain[head].cid {
				t.Errorf("got %+v, want %+v with the mark at the head", got, want)
			}
			target.check(applied)
			target.verify()

			// Later ads must find the content where they expect it, whether they are fetched or merged.
			source.syncFully()
			if seed%2 == 0 {
				target.syncFully()
			}
			target.merge(source, true)
			target.check(source.applied())
			target.verify()
		})
	}
}
