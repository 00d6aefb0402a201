package fanout

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/coverage/holdings"
)

// Lookups may need a stale backend for other publishers (see stale.go). If current replicas have all content of a stale replica, its
// results are suspect, and are dropped: a current replica returns the same records, unless they have been removed.
//
// Results name only their provider, so this works only for a provider that is its own publisher. For the same reason, a record that no
// other backend returns may be from another publisher. The stale backend then counts as unresponsive, so that "not found" stays true.

// replacement is a stale replica, and the current replicas of the same publisher.
type replacement struct {
	stale   holdings.Replica
	current []holding
}

// suspect is a result of a stale replica that has a replacement.
type suspect struct {
	backend     string
	result      find.ProviderResult
	replacement *replacement
}

// isCompleteWithout reports whether the current replicas have all the content of the stale one, even without the named backends.
func (r *replacement) isCompleteWithout(absent []string) bool {
	var others []holdings.Replica
	for _, h := range r.current {
		if !slices.Contains(absent, h.backend) {
			others = append(others, h.Replica)
		}
	}
	return len(others) > 0 && holdings.Compare(others, r.stale, holdings.ReportedContent, 1).Enough()
}

// findReplacements returns the replacement of each stale replica that has one.
func (c *contents) findReplacements(all []Holdings) map[replicaKey]*replacement {
	if len(c.lags) == 0 {
		return nil
	}
	replacements := make(map[replicaKey]*replacement)
	for _, h := range all {
		for _, needed := range h.baselineContent() {
			key := replicaKey{h.Backend, needed.Publisher}
			if !c.lags[key].stale {
				continue
			}
			r := &replacement{stale: needed}
			for _, other := range c.supply[needed.Publisher] {
				if !c.lags[replicaKey{other.backend, needed.Publisher}].stale && !other.incomplete {
					r.current = append(r.current, other)
				}
			}
			if r.isCompleteWithout(nil) {
				replacements[key] = r
			}
		}
	}
	return replacements
}

// replacementFor returns the replacement that makes a backend's result suspect, or nil.
func (c *coverage) replacementFor(backend string, result *find.ProviderResult) *replacement {
	if len(c.stale) == 0 || result.Provider == nil {
		return nil
	}
	shard := c.shards[shardOf(result.Provider.ID)]
	if shard == nil {
		return nil
	}
	r := shard.replacements[replicaKey{backend, result.Provider.ID}]
	if r != nil && !r.stale.OffChain && result.Position.Height > max(holdings.Progress(r.stale.CoveredPublisher), r.stale.AboveHeight) {
		return nil // the result is newer than the report, so the current replicas may not have it yet
	}
	return r
}

// resolveSuspects decides about the suspect results of one key, given the other results and the backends whose requests have failed.
// It returns the results that must be used after all, because their replacement has failed, and the backends that count as unresponsive.
// A truncated answer does not claim to have all records, so a dropped one does not make it partial.
func resolveSuspects(
	suspects []suspect, trusted []find.ProviderResult, failed []string, truncated bool,
) (needed []find.ProviderResult, unconfirmed []string) {
	type record struct {
		provider peer.ID
		context  string
	}
	confirmed := make(map[record]bool)
	for _, r := range trusted {
		if r.Provider != nil {
			confirmed[record{r.Provider.ID, string(r.ContextID)}] = true
		}
	}
	for _, s := range suspects {
		switch {
		case len(failed) > 0 && !s.replacement.isCompleteWithout(failed):
			needed = append(needed, s.result)
		case truncated && len(trusted) > 0:
		case !confirmed[record{s.result.Provider.ID, string(s.result.ContextID)}]:
			unconfirmed = append(unconfirmed, s.backend)
		}
	}
	return needed, sortedUnion(unconfirmed)
}
