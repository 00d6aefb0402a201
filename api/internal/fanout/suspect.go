package fanout

import (
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/internal/fanout/internal/tracker"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/content/selection"
)

// Lookups may need a stale backend for other publishers (see package tracker). The results of its distrusted replicas are suspect, and are
// dropped: a current replica that has the same record returns it, unless it has been removed.
//
// A record that no other backend returns may also be newer than the stale backend's report, or have no other replica. That backend then
// is treated as unresponsive, so that "not found" stays true.

// suspect is a result of a distrusted replica.
type suspect struct {
	backend string
	result  find.ProviderResult
	replica *tracker.Distrusted
}

// distrustedSource returns the replica that a backend's result is from if that is distrusted, and otherwise nil.
func distrustedSource(c *tracker.Coverage, backend string, result *find.ProviderResult) *tracker.Distrusted {
	switch {
	case len(c.Stale()) == 0 || result.Provider == nil:
		return nil
	case result.Position.Height == 0:
		return c.DistrustedOfUnknownLog(backend, result.Provider.ID)
	}
	return c.Distrusted(backend, segment.LogOfChain(result.Position.Chain))
}

// resolveSuspects decides about the suspect results of one key, given the other results and the backends whose requests have failed.
// It returns the results that must be used because the current replicas have failed, and the backends to treat as unresponsive.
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
		case len(failed) > 0 && s.replica.IsNeededWithout(failed):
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
