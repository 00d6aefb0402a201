package fanout

import (
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/internal/fanout/internal/tracker"
	"github.com/signpost-index/signpost/internal/content/selection"
)

// Lookups may need a stale backend for other publishers (see package tracker). A result of a stale replica is suspect if current replicas
// have stored that content too. It is dropped: a current replica returns the same record, unless that has been removed.
//
// Results name only their provider, so this works only for a provider that is its own publisher. For the same reason, a record that no
// other backend returns may be from another publisher. It may also be newer than the stale backend's report. That backend then counts as
// unresponsive, so that "not found" stays true.

// suspect is a result of a stale replica that has a replacement.
type suspect struct {
	backend     string
	result      find.ProviderResult
	replacement *tracker.Replacement
}

// replacementFor returns the replacement that makes a backend's result suspect, or nil.
func replacementFor(c *tracker.Coverage, backend string, result *find.ProviderResult) *tracker.Replacement {
	if result.Provider == nil {
		return nil
	}
	return c.ReplacementFor(backend, result.Provider.ID)
}

// resolveSuspects decides about the suspect results of one key, given the other results and the backends whose requests have failed.
// It returns the results that must be used after all, because their replacement has failed, and the backends that count as unresponsive.
// A truncated answer does not claim to have all records, so a dropped one does not make it partial. Neither does a record that q
// excludes or considers a duplicate. Only the backends with many records apply q, so the others can return more.
func resolveSuspects(
	q *selection.Query, suspects []suspect, trusted []find.ProviderResult, failed []string, truncated bool,
) (needed []find.ProviderResult, unconfirmed []string) {
	type record struct {
		provider peer.ID
		context  string
	}
	type offer struct {
		provider peer.ID
		metadata string
	}
	confirmed, offered := make(map[record]bool), make(map[offer]bool)
	for _, r := range trusted {
		if r.Provider != nil {
			confirmed[record{r.Provider.ID, string(r.ContextID)}] = true
			offered[offer{r.Provider.ID, string(r.Metadata)}] = true
		}
	}
	for _, s := range suspects {
		switch {
		case len(failed) > 0 && !s.replacement.CoversWithout(failed):
			needed = append(needed, s.result)
		case truncated && len(trusted) > 0:
		case !q.Wants(s.result.Item()):
		case q.Distinct && offered[offer{s.result.Provider.ID, string(s.result.Metadata)}]:
		case !confirmed[record{s.result.Provider.ID, string(s.result.ContextID)}]:
			unconfirmed = append(unconfirmed, s.backend)
		}
	}
	return needed, tracker.SortedUnion(unconfirmed)
}
