package tracker

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
)

// traits are the properties of a report, apart from its publishers, on which the evaluation of a shard depends.
type traits struct {
	backend, process string
	id               peer.ID

	frozen, replicated, unwritable, incomplete bool
	silent, expired                            bool
}

func (h Holdings) traits() traits {
	c := h.Coverage
	return traits{
		backend: h.Backend, process: h.process, id: c.ID,
		frozen: c.Frozen, replicated: c.Replicas > 1, unwritable: c.Unwritable, incomplete: c.Incomplete,
		silent: h.silent, expired: h.expired,
	}
}

// changedShards reports which shards must be evaluated again. Both lists of sharded reports must be sorted by backend.
func changedShards(before, after []Holdings) (changed [shardCount]bool) {
	comparable := slices.EqualFunc(before, after, func(a, b Holdings) bool {
		return a.traits() == b.traits() && a.baseline().traits() == b.baseline().traits()
	})
	if !comparable {
		return [shardCount]bool(slices.Repeat([]bool{true}, shardCount))
	}
	for i, b := range after {
		a := before[i]
		markDifferences(&changed, a.shards, b.shards)
		markDifferences(&changed, a.baseline().shards, b.baseline().shards)
	}
	return changed
}

// markDifferences marks the shards in which a and b differ.
func markDifferences(changed *[shardCount]bool, a, b *shards) {
	if a == b {
		return
	}
	for n := range changed {
		changed[n] = changed[n] || a[n] != b[n]
	}
}
