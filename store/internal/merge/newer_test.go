package merge_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

// The target cannot read a section of the chain. Both replicas ingest new ads between all steps of the merge.
func TestMergeFinishesWhileThePublisherIsBusy(t *testing.T) {
	seeds := uint64(60)
	if testing.Short() {
		seeds = 5
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 3))
			chain := randomChain(rng, 28)
			source, target := newReplica(t, chain), newReplica(t, chain)
			head := 15
			source.syncTo(head)
			target.syncTo(rng.IntN(8))
			target.walk(head, 1+rng.IntN(4))
			target.applyPending(func() bool { return true })
			target.meanwhile = func() {
				head += 1 + rng.IntN(4)
				if rng.IntN(3) > 0 {
					source.syncTo(head)
				}
				target.walk(head, len(chain))
				target.applyPending(func() bool { return rng.IntN(4) > 0 })
			}

			target.merge(source, true)
			target.applyPending(func() bool { return true })
			source.syncTo(head)
			target.check(source.applied())
			target.verify()
		})
	}
}
