package tracker

import (
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// This file applies the rules of stale.go, which keep removed content out of answers.

// Stale returns the sorted names of the backends that may return removed content. The caller must not modify the result.
func (c *Coverage) Stale() []string { return c.stale }

// DispensableStale returns the names of as many stale backends as lookups can do without, in addition to the failing ones. poolSize is the
// number of members.
func (c *Coverage) DispensableStale(failing []string, poolSize int, now time.Time) (dispensable []string) {
	for _, name := range c.stale {
		trial := SortedUnion(c.silent, failing, dispensable, []string{name})
		if len(trial) < poolSize && c.CompleteWithout(trial, now) {
			dispensable = append(dispensable, name)
		}
	}
	return dispensable
}

// ReplacementFor returns the replacement of a backend's replica, if that is stale and the replacement covers the advertisement at the given
// height. Otherwise it returns nil.
func (c *Coverage) ReplacementFor(backend string, publisher peer.ID, height uint64) *Replacement {
	if len(c.stale) == 0 {
		return nil
	}
	shard := c.shards[shardOf(publisher)]
	if shard == nil {
		return nil
	}
	r := shard.replacements[replicaKey{backend, publisher}]
	if r == nil || !r.extent.includes(height) {
		return nil
	}
	if !r.stale.OffChain && height > max(holdings.Progress(r.stale.CoveredPublisher), r.stale.AboveHeight) {
		return nil // the advertisement is newer than the report, so the current replicas may not have it yet
	}
	return r
}

// Awaits reports whether a writable backend stores content that the publisher's advertisement at the given height may remove. A height of 0
// means unknown. The checkpoint of a backend that is reapplying older removals does not show which of them it has applied.
func (c *Coverage) Awaits(backend string, publisher peer.ID, height uint64, change segment.Name) bool {
	shard := c.shards[shardOf(publisher)]
	return shard != nil && !slices.Contains(c.unwritable, backend) && slices.ContainsFunc(shard.supply[publisher], func(h holding) bool {
		if h.Log != nil {
			return h.backend == backend && h.Log.Awaits(change)
		}
		return h.backend == backend && (h.Following || holdings.MustProcess(h.Ranges, h.Height, height))
	})
}
