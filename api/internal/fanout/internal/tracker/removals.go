package tracker

import (
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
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

// logKey is like replicaKey, for the name that a result has for its publisher.
type logKey struct {
	backend string
	log     segment.Log
}

// Distrusted returns a backend's replica of a log if lookups drop its results, and otherwise nil.
func (c *Coverage) Distrusted(backend string, log segment.Log) *Distrusted {
	return c.distrusted[logKey{backend, log}]
}

// DistrustedOfUnknownLog is like Distrusted for a result that does not name its log. That may be any log of the backend, although it is
// usually the provider's own.
func (c *Coverage) DistrustedOfUnknownLog(backend string, provider peer.ID) *Distrusted {
	if replica := c.unremoved[backend]; replica != nil {
		return replica
	}
	return c.Distrusted(backend, segment.LogOf(provider))
}

// collectDistrusted sets c.distrusted and c.unremoved from the distrusted replicas of all shards.
func (c *Coverage) collectDistrusted() {
	c.distrusted = make(map[logKey]*Distrusted)
	c.unremoved = make(map[string]*Distrusted)
	for _, shard := range c.shards {
		if shard == nil {
			continue
		}
		for key, replica := range shard.distrusted {
			c.distrusted[logKey{key.backend, segment.LogOf(key.publisher)}] = replica
			if replica.hasKilledItems {
				c.unremoved[key.backend] = replica
			}
		}
	}
}

// Awaits reports whether a writable backend keeps the publisher, and is not known to have applied the given entry of its log.
func (c *Coverage) Awaits(backend string, publisher peer.ID, change segment.Name) bool {
	shard := c.shards[shardOf(publisher)]
	return shard != nil && !slices.Contains(c.unwritable, backend) && slices.ContainsFunc(shard.supply[publisher], func(h holding) bool {
		return h.backend == backend && (h.Log == nil || h.Log.Awaits(change))
	})
}
