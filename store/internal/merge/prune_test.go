package merge_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store"
	"github.com/signpost-index/signpost/store/internal/postings"
)

// applyWhere applies the pending ads that a function selects by their index in the backlog.
func (r *replica) applyWhere(selects func(index int) bool) {
	index := -1
	r.applyPending(func() bool {
		index++
		return selects(index)
	})
}

// checkKept checks that the replica still has some earlier content, unless the chain removes it.
func (r *replica) checkKept(earlier map[int]int) {
	r.t.Helper()
	now := r.content()
	for i := range earlier {
		removes := func(ad testAd) bool { return ad.change == change{remove, r.chain[i].context} }
		if _, kept := now[i]; !kept && !slices.ContainsFunc(r.chain[i:], removes) {
			r.t.Errorf("the content of ad %d was deleted, although no ad removes it", i)
		}
	}
}

// The source describes its chain relative to the target's checkpoint. That checkpoint then passes the ad at which it was stuck.
func TestMergeKeepsContentIfTheCheckpointMovesAfterTheDescription(t *testing.T) {
	chain := newChain(change{add, 0}, change{add, 1}, change{add, 2}, change{add, 3})
	source, target := newReplica(t, chain), newReplica(t, chain)
	source.syncFully()
	target.walk(3, len(chain))
	target.applyWhere(func(index int) bool { return index != 1 })
	target.must(target.Freeze(testTime))
	before := target.content()

	target.meanwhile = target.syncFully
	target.tryMerge(source, true)
	target.checkKept(before)
}

// An earlier merge has put the source's content of ad 0 above its ledger entry of ad 1, which is the checkpoint of the target.
func TestMergeKeepsContentThatTheSourceHasAtAHigherPosition(t *testing.T) {
	chain := newChain(change{add, 0}, change{add, 1}, change{add, 2}, change{add, 3})
	origin, source, target := newReplica(t, chain), newReplica(t, chain), newReplica(t, chain)
	for _, r := range []*replica{origin, source, target} {
		r.givesUp = 1
	}
	origin.syncFully()
	source.walk(3, len(chain))
	source.applyWhere(func(index int) bool { return index == 1 })
	source.merge(origin, true)
	target.syncTo(1)
	target.must(target.Freeze(testTime))
	before := target.content()

	target.merge(source, true)
	target.checkKept(before)
}

// The target has an off-chain copy of ad 1, which is beyond its checkpoint. It is frozen, so the merge cannot load that content again.
func TestMergeKeepsTheOffChainCopyOfAFrozenStore(t *testing.T) {
	chain := newChain(change{add, 0}, change{add, 1}, change{add, 2})
	source, target := newReplica(t, chain), newReplica(t, chain)
	source.syncTo(0)
	source.syncFully()
	target.syncTo(0)
	source.copyOffChain()
	target.copyOffChain(1)
	target.must(target.Freeze(testTime))

	if result := target.merge(source, true); result.Obstacle != "" {
		t.Fatalf("got %+v, want no obstacle", result)
	}
	target.checkKept(map[int]int{0: 0, 1: 1})
}

// copyOffChain loads the content of some ads as an off-chain part, which always has the same name.
func (r *replica) copyOffChain(indexes ...int) {
	bulk, top := r.Store.Bulk, r.summary().Mark
	r.must(bulk.BackfillByCopy([]peer.ID{publisher})[0])
	load, err := bulk.Loader("copy")
	r.must(err)
	for _, i := range indexes {
		ad := r.chain[i]
		ids, err := load.Add([]store.LoadRecord{{
			Publisher: publisher, Provider: publisher, ContextID: []byte{byte(ad.context)}, Metadata: []byte{byte(i)},
			Multihashes: 1, Top: top,
		}})
		r.must(err)
		r.must(load.Put([]postings.Posting{{Hash: load.Hash(ad.cid.Hash()), ID: ids[0]}}, nil))
	}
	r.must(load.End())
	r.must(bulk.Filled(publisher, top, store.ChainPart{Left: 1, LeftNames: [][16]byte{{7}}}, cid.Undef, 0))
}

// Three stores merge from each other, while they ingest and freeze between the steps of each merge.
func TestMergeDuringIngestDeletesOnlyRemovedContent(t *testing.T) {
	for seed := range slowtest.Size[uint64](8, 100) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 2))
			chain := randomChain(rng, 8+rng.IntN(16))
			all := []*replica{newReplica(t, chain), newReplica(t, chain), newReplica(t, chain)}
			for _, r := range all {
				r.givesUp = rng.IntN(2 * len(chain))
			}
			for head := rng.IntN(4); head < len(chain); head += 1 + rng.IntN(4) {
				rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
				for _, r := range all {
					r.syncPartly(rng, head)
				}
				source, target := all[0], all[1]
				before := target.content()
				target.meanwhile = func() {
					target.checkKept(before)
					r := all[rng.IntN(len(all))]
					if rng.IntN(12) == 0 {
						r.must(r.Freeze(testTime))
					}
					r.syncPartly(rng, head)
					before = target.content()
				}
				target.tryMerge(source, true)
				target.checkKept(before)
			}
		})
	}
}

// A holder has handed the publisher off at the target's checkpoint. It has since read ads that the target cannot get.
func TestMergeAppliesTheRemovalsThatOnlyAHolderHasRead(t *testing.T) {
	for seed := range slowtest.Size[uint64](8, 40) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 4))
			chain, handoff := randomChain(rng, 16), 3+rng.IntN(6)
			holder, target := newReplica(t, chain), newReplica(t, chain)
			holder.syncTo(handoff)
			_, err := holder.CloseRoles([]peer.ID{publisher}, testTime)
			holder.must(err)
			holder.syncFully()
			target.syncTo(handoff)
			target.walk(len(chain)-1, 1+rng.IntN(4))
			target.applyPending(func() bool { return true })
			before := target.content()

			target.merge(holder, true)
			target.checkKept(before)
			kept := holder.content()
			for i := range target.content() {
				if _, isLive := kept[i]; !isLive && i <= handoff {
					t.Errorf("the target has the content of ad %d, want it removed as in the holder", i)
				}
			}
			target.resumeWalks(func() int { return len(chain) })
			target.applyPending(func() bool { return true })
			reference := newReplica(t, chain)
			reference.syncFully()
			target.check(reference.applied())
			target.verify()
		})
	}
}
