package lookup

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sort"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/content/selection"
	"github.com/signpost-index/signpost/store"
)

// This file answers lookups of popular multihashes without reading all of their records.
//
// The store divides the records into groups. All records of a group lead to the same providers and protocols, so the
// newest record shows whether the group is visible and matches the query. The store keeps that record in memory. A
// lookup:
//
//  1. applies the policy and the filters of the query to each group;
//  2. ranks the providers, including extended ones, and drops those that do not fit in the answer;
//  3. computes the depth, which is the number of records per provider that fills the answer;
//  4. reads the newest records of each group down to that depth.
//
// The result contains what selection.Choose would pick from all records. Among records whose heights are equal or
// unknown, the lookup prefers the records that this indexer received last. Nothing is cached here, so changes to the
// policy and to publishers take effect immediately.

const (
	// maxPopularReads limits the number of records that one lookup reads, which matters if providers have very many
	// groups of records. The newest record of each group is used regardless of the limit.
	maxPopularReads = 2 * selection.MaxLimit
	// maxPopularTries limits the attempts of a lookup whose records are modified while it reads them. The last attempt
	// omits those records and reports truncation.
	maxPopularTries = 3
)

// selectPopular looks up a popular multihash, which has many records. It returns only the results that the query q may
// select, and reports what it has omitted.
func (f Finder) selectPopular(
	ctx context.Context, mh multihash.Multihash, q selection.Query,
) ([]find.ProviderResult, selection.Omitted, error) {
	for try := 1; ; try++ {
		records, err := f.records.FindPopular(ctx, mh)
		if err != nil {
			return nil, selection.Nothing, err
		}
		l := &popularLookup{finder: f, query: &q, records: records}
		if err := l.filterGroups(); err != nil {
			return nil, selection.Nothing, err
		}
		l.chooseProviders()
		results, complete, err := l.read(l.depth())
		if err != nil {
			return nil, selection.Nothing, err
		}
		if !complete && try < maxPopularTries {
			continue
		}
		if !complete {
			l.omit(selection.Truncated)
		}
		if len(results) > 2*q.Max() {
			var omitted selection.Omitted
			results, omitted = selection.Choose(results, q)
			l.omit(omitted)
		}
		return results, l.omitted, nil
	}
}

// popularLookup is one attempt to select results of a popular multihash.
type popularLookup struct {
	finder  Finder
	query   *selection.Query
	records store.Popular
	omitted selection.Omitted

	groups    []wantedGroup
	providers []wantedProvider
	indexOf   map[peer.ID]int // index of each provider in the providers slice
	sources   []resultSource
}

// wantedGroup is a visible group of records with at least one result that passes the query's filters.
type wantedGroup struct {
	*store.Group
	origin recordOrigin
	refs   []store.Ref // the records that may match the query, newest first
	needed int         // how many of these records can yield results for the chosen providers
}

// wantedProvider is a provider or extended provider with at least one result that passes the query's filters.
type wantedProvider struct {
	rank    int
	tie     uint64
	chosen  bool
	results int // a lower bound on the number of its results
}

// resultSource links a group of records to a provider: each record in the group yields one result for the provider. The
// fields group and provider are indexes into the slices of the popularLookup.
type resultSource struct {
	group, provider int
	// sameMetadata is true if all these results carry the extended provider's own metadata, instead of the metadata of
	// each record.
	sameMetadata bool
}

func (l *popularLookup) omit(o selection.Omitted) { l.omitted = max(l.omitted, o) }

// filterGroups fills in l.groups and l.providers. A group is a set of records that have the same provider, publisher,
// protocols and extended providers. A group is kept only if some of its results pass both the policy and the query's
// filters. The providers of those results are added to l.providers.
func (l *popularLookup) filterGroups() error {
	groups := l.records.Groups()
	l.groups = make([]wantedGroup, 0, len(groups))
	l.providers = make([]wantedProvider, 0, len(groups))
	l.sources = make([]resultSource, 0, len(groups))
	l.indexOf = make(map[peer.ID]int, len(groups))
	anyContext := *l.query // omit the context filter: a group's records differ in context ID
	anyContext.Contexts = nil
	contexts := contextFingerprints(l.query)

	var results []find.ProviderResult
	for i := range groups {
		g := wantedGroup{Group: &groups[i]}
		var err error
		if g.origin, err = l.finder.originOf(&g.Newest); err != nil {
			return err
		}
		if !g.origin.visible {
			continue
		}
		g.origin.contextual = g.Extended
		if results, err = l.finder.appendResults(results[:0], &g.Newest, g.origin); err != nil {
			return err
		}
		all := len(results)
		results = slices.DeleteFunc(results, func(r find.ProviderResult) bool { return !anyContext.Wants(r.Item()) })
		if len(results) > 0 {
			g.refs = wantedRefs(g.Refs, contexts, l.query)
		}
		if len(results) < all || len(g.refs) < len(g.Refs) {
			l.omit(selection.Unwanted)
		}
		if len(g.refs) > 0 {
			l.addGroup(g, results)
		}
	}
	return nil
}

// addGroup adds a group of records and its providers to the lookup. The providers are taken from the given results,
// which belong to the group's newest record and have passed the query's filters.
func (l *popularLookup) addGroup(g wantedGroup, results []find.ProviderResult) {
	for i := range results {
		r := &results[i]
		rank := r.Item().Rank()
		n, ok := l.indexOf[r.Provider.ID]
		if !ok {
			n = len(l.providers)
			l.indexOf[r.Provider.ID] = n
			l.providers = append(l.providers, wantedProvider{rank: rank, tie: uint64(n), chosen: true})
			if l.query.Seed != 0 {
				l.providers[n].tie = selection.Tie(l.query.Seed, r.Provider.ID)
			}
		}
		l.providers[n].rank = min(l.providers[n].rank, rank)
		l.sources = append(l.sources, resultSource{len(l.groups), n, !bytes.Equal(r.Metadata, g.Newest.Metadata)})
	}
	l.groups = append(l.groups, g)
}

// contextFingerprints returns the set of fingerprints of q.Contexts.
func contextFingerprints(q *selection.Query) map[uint32]bool {
	set := make(map[uint32]bool, len(q.Contexts))
	for _, id := range q.Contexts {
		set[store.Fingerprint(id)] = true
	}
	return set
}

// maxDepth returns the number of records per group that is enough to answer q. This is normally q's result limit. If q
// sets both Contexts and Distinct, any number of the matching records may be duplicates, so all of them are needed to
// tell whether the answer is truncated.
func maxDepth(q *selection.Query) int {
	if len(q.Contexts) > 0 && q.Distinct {
		return selection.MaxLimit
	}
	return q.Max()
}

// wantedRefs applies q.Contexts and q.Distinct to the records of a group. It may stop once it has more than maxDepth(q)
// records. It does not modify refs, but may return it.
func wantedRefs(refs []store.Ref, contexts map[uint32]bool, q *selection.Query) []store.Ref {
	if len(contexts) == 0 && (!q.Distinct || len(refs) == 1) {
		return refs
	}
	var wanted []store.Ref
	seen := make(map[uint32]bool)
	limit := maxDepth(q)
	for i := 0; i < len(refs) && len(wanted) <= limit; i++ {
		ref := &refs[i]
		if len(contexts) > 0 {
			// The fingerprint of a context ID can match by accident, so this record may not be wanted after all. Do not
			// deduplicate by metadata yet, because that could keep this record and drop a wanted one.
			if contexts[ref.Context] {
				wanted = append(wanted, *ref)
			}
		} else if i == 0 || ref.Metadata != refs[i-1].Metadata && !seen[ref.Metadata] {
			seen[ref.Metadata] = true
			wanted = append(wanted, *ref)
		}
	}
	return wanted
}

// chooseProviders drops the providers that do not fit in the answer, and counts the results of the others.
func (l *popularLookup) chooseProviders() {
	q := l.query
	if room := min(cmp.Or(q.MaxProviders, q.Max()), q.Max()); len(l.providers) > room {
		l.omit(selection.Truncated)
		order := make([]*wantedProvider, len(l.providers))
		for i := range order {
			order[i] = &l.providers[i]
		}
		slices.SortFunc(order, func(a, b *wantedProvider) int { return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(a.tie, b.tie)) })
		for _, p := range order[room:] {
			p.chosen = false
		}
	}
	for _, s := range l.sources {
		g, p := &l.groups[s.group], &l.providers[s.provider]
		if !p.chosen {
			continue
		}
		n := len(g.refs)
		switch {
		case !q.Distinct:
			p.results += n
		case len(q.Contexts) > 0: // the records may all be duplicates, so count only one
			p.results = 1
		case s.sameMetadata:
			n = 1
			fallthrough
		default: // two groups may yield the same results, so count only the largest group
			p.results = max(p.results, n)
		}
		g.needed = max(g.needed, n)
		if g.needed < len(g.refs) {
			l.omit(selection.Unwanted)
		}
	}
	l.groups = slices.DeleteFunc(l.groups, func(g wantedGroup) bool { return g.needed == 0 })
}

// depth returns the smallest number of records to read per group so that the answer is full. It returns maxDepth if
// there are too few records to fill the answer.
func (l *popularLookup) depth() int {
	limit := maxDepth(l.query)
	return 1 + sort.Search(limit-1, func(i int) bool {
		depth := i + 1
		results, reads := 0, 0
		for j := range l.providers {
			results += min(l.providers[j].results, depth)
		}
		for j := range l.groups {
			reads += min(l.groups[j].needed, depth)
		}
		return results >= limit || reads >= maxPopularReads
	})
}

// read reads up to depth records of each group, newest first, and returns the results that match the query. complete is
// false if any of these records has been modified since the store built the groups.
func (l *popularLookup) read(depth int) (results []find.ProviderResult, complete bool, err error) {
	var unread []store.Ref
	for i := range l.groups {
		g := &l.groups[i]
		if g.needed > depth {
			l.omit(selection.Truncated)
		}
		g.refs = g.refs[:min(g.needed, depth)]
		for _, ref := range g.refs {
			if ref != g.Refs[0] {
				unread = append(unread, ref)
			}
		}
	}
	values, err := l.records.Read(unread)
	if err != nil {
		return nil, false, err
	}
	complete = !slices.Contains(values, nil)
	results = make([]find.ProviderResult, 0, len(l.groups)+len(values))
	for i := range l.groups {
		g := &l.groups[i]
		for _, ref := range g.refs {
			v := &g.Newest
			if ref != g.Refs[0] {
				v, values = values[0], values[1:]
			}
			if v == nil {
				continue
			}
			first := len(results)
			if results, err = l.finder.appendResults(results, v, g.origin); err != nil {
				return nil, false, err
			}
			results = results[:first+len(slices.DeleteFunc(results[first:], l.unwanted))]
		}
	}
	return results, complete, nil
}

// unwanted reports whether a result fails the filters or belongs to a provider that was dropped.
func (l *popularLookup) unwanted(r find.ProviderResult) bool {
	if n, ok := l.indexOf[r.Provider.ID]; ok && !l.providers[n].chosen {
		return true
	}
	if l.query.Wants(r.Item()) {
		return false
	}
	l.omit(selection.Unwanted)
	return true
}
