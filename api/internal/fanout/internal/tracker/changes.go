package tracker

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
)

// traits are the properties of a report, apart from its publishers, on which the evaluation of a shard depends.
type traits struct {
	backend, process, zone string
	id                     peer.ID

	frozen, replicated, unwritable, incomplete bool
	rough, silent, expired, hasBranches        bool
}

func (h Holdings) traits() traits {
	c := h.Coverage
	return traits{
		backend: h.Backend, process: h.process, zone: c.Zone, id: c.ID,
		frozen: c.Frozen, replicated: c.Replicas > 1, unwritable: c.Unwritable, incomplete: c.Incomplete,
		rough: h.Rough, silent: h.silent, expired: h.expired, hasBranches: h.branches != nil,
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
		markDifferences(&changed, (*[shardCount]*shard)(a.shards), (*[shardCount]*shard)(b.shards))
		markDifferences(&changed, (*[shardCount]*shard)(a.baseline().shards), (*[shardCount]*shard)(b.baseline().shards))
		markDifferences(&changed, a.branches, b.branches)
	}
	return changed
}

// markDifferences marks the shards in which a and b differ. Either both are nil, or neither is.
func markDifferences[T any](changed *[shardCount]bool, a, b *[shardCount]*T) {
	if a == b {
		return
	}
	for n := range changed {
		changed[n] = changed[n] || a[n] != b[n]
	}
}
