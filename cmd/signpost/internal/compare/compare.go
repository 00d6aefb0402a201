// Package compare implements signpost compare. It samples multihashes, looks them up in several indexes, and reports
// how the results differ.
package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/content/selection"
)

const (
	// compareBatchSize is the number of keys in one request.
	compareBatchSize = 200
	// maxProviderRequests limits concurrent requests for single providers.
	maxProviderRequests = 32
	// maxExamples limits the number of multihashes that a comparison lists as examples of differences.
	maxExamples = 5
	// answerTooLarge appears in Batch.Missing if some results did not fit into the response.
	answerTooLarge = "too-many-results"
)

// Result is the result that signpost compare prints with --json. URLs lists the compared indexes. Other slices with
// one element per index, such as FoundBy, are in the same order.
type Result struct {
	URLs      []string
	Asked     int   // multihashes that were looked up
	Found     int   // multihashes that at least one index found
	FoundBy   []int // multihashes that each index found
	Different int   // multihashes whose results differ
	// Equal is true if something was found, no lookup was inconclusive, and there is no difference.
	Equal     bool
	Undecided []int      // inconclusive lookups at each index
	Providers []Provider // providers for which the indexes differ
	Examples  []Example
}

// Provider describes how the indexes differ for one provider.
type Provider struct {
	ID peer.ID
	// Lacks has one count per index: the number of multihashes for which this provider is missing from that index's
	// results, although another index returns the provider.
	Lacks []int
	// Unlisted has one element per index. The element is true if the provider is missing from that index's list of
	// providers.
	Unlisted []bool
	// Contexts, Metadata and Addresses count the multihashes for which several indexes return this provider, but with
	// different results. Contexts counts differences in the context IDs or in the number of results. Each multihash is
	// counted only in the first field that applies.
	Contexts, Metadata, Addresses int
}

// total returns the provider's number of differences. The output is sorted by this number.
func (p Provider) total() int {
	return slices.Max(p.Lacks) + p.Contexts + p.Metadata + p.Addresses
}

// Example is a multihash whose results differ.
type Example struct {
	Multihash  string // in base58
	Provider   peer.ID
	Difference difference
}

// difference names the way in which the results of one provider differ.
type difference string

const (
	noDifference       difference = ""
	providerMissing    difference = "missing"
	differentContexts  difference = "contexts"
	differentMetadata  difference = "metadata"
	differentAddresses difference = "addresses"
)

// comparer accumulates a comparison.
type comparer struct {
	indexes   []*find.Client
	result    Result
	providers map[peer.ID]*Provider
}

// Indexes compares the provider lists of the indexes and their results for keys, which must be distinct.
// It shows its progress if progress is a terminal.
func Indexes(ctx context.Context, indexes []*find.Client, keys []multihash.Multihash, progress io.Writer) (Result, error) {
	cr := comparer{indexes: indexes, providers: make(map[peer.ID]*Provider)}
	cr.result = Result{
		URLs:      text.All(indexes),
		Asked:     len(keys),
		FoundBy:   make([]int, len(indexes)),
		Undecided: make([]int, len(indexes)),
	}
	if err := cr.compareProviderLists(ctx); err != nil {
		return Result{}, err
	}
	defer screen.Progress(progress, "")
	done := 0
	for batch := range slices.Chunk(keys, compareBatchSize) {
		if err := cr.compareBatch(ctx, batch); err != nil {
			return Result{}, err
		}
		done += len(batch)
		screen.Progress(progress, fmt.Sprintf("%d of %d multihashes", done, len(keys)))
	}
	r := cr.result
	for _, p := range cr.providers {
		r.Providers = append(r.Providers, *p)
	}
	slices.SortFunc(r.Providers, func(a, b Provider) int {
		return cmp.Or(cmp.Compare(b.total(), a.total()), cmp.Compare(a.ID, b.ID))
	})
	r.Equal = r.Found > 0 && len(r.Providers) == 0 && slices.Max(r.Undecided) == 0
	return r, nil
}

// provider returns the record of differences for a provider, and creates the record if necessary.
func (cr *comparer) provider(id peer.ID) *Provider {
	if cr.providers[id] == nil {
		cr.providers[id] = &Provider{ID: id, Lacks: make([]int, len(cr.indexes)), Unlisted: make([]bool, len(cr.indexes))}
	}
	return cr.providers[id]
}

// compareProviderLists records the providers that only some of the indexes know.
func (cr *comparer) compareProviderLists(ctx context.Context) error {
	listedBy := make(map[peer.ID][]bool)
	for n, ix := range cr.indexes {
		infos, err := ix.Providers(ctx)
		if err != nil {
			return fmt.Errorf("ask %s for its providers: %w", ix, err)
		}
		for _, info := range infos {
			id := info.AddrInfo.ID
			if listedBy[id] == nil {
				listedBy[id] = make([]bool, len(cr.indexes))
			}
			listedBy[id][n] = true
		}
	}
	// The provider list of indexstar, storetheindex's frontend, is incomplete shortly after it starts. If a provider is
	// missing from a list, confirm that with a direct request for the provider.
	var g errgroup.Group
	g.SetLimit(maxProviderRequests)
	for id, listed := range listedBy {
		for n, ix := range cr.indexes {
			if listed[n] {
				continue
			}
			g.Go(func() error {
				_, err := ix.Provider(ctx, id)
				listed[n] = err == nil
				if errors.Is(err, find.ErrNotFound) {
					return nil
				}
				return err
			})
		}
	}
	if err := g.Wait(); err != nil {
		return fmt.Errorf("ask for a provider: %w", err)
	}
	for id, listed := range listedBy {
		for n := range listed {
			if !listed[n] {
				cr.provider(id).Unlisted[n] = true
			}
		}
	}
	return nil
}

// compareBatch looks up keys in every index. Keys that are inconclusive at any index are counted but not compared.
func (cr *comparer) compareBatch(ctx context.Context, keys []multihash.Multihash) error {
	batches := make([]find.Batch, len(cr.indexes))
	for n, ix := range cr.indexes {
		batch, err := find.SourceOf(ix).SelectBatch(ctx, keys, selection.Query{LocalOnly: true})
		if err != nil {
			return fmt.Errorf("ask %s: %w", ix, err)
		}
		if len(keys) > 1 && slices.Contains(batch.Missing, answerTooLarge) {
			half := len(keys) / 2
			if err := cr.compareBatch(ctx, keys[:half]); err != nil {
				return err
			}
			return cr.compareBatch(ctx, keys[half:])
		}
		if slices.Equal(batch.Missing, []string{selection.Incomplete}) {
			batch.Missing, batch.Unknown = nil, nil // what a follower lacks is the difference to report
		}
		batches[n] = batch
	}

	results := make(map[string][][]find.ProviderResult) // by key, then by index
	inconclusive := make(map[string]bool)
	for n, batch := range batches {
		for _, found := range batch.Results {
			key := string(found.Multihash)
			if results[key] == nil {
				results[key] = make([][]find.ProviderResult, len(batches))
			}
			results[key][n] = found.ProviderResults
			if len(batch.Missing) > 0 { // The backend that did not answer may have more results.
				batch.Unknown = append(batch.Unknown, found.Multihash)
			}
		}
		for _, mh := range batch.Unknown {
			inconclusive[string(mh)] = true
		}
		cr.result.FoundBy[n] += len(batch.Results)
		cr.result.Undecided[n] += len(batch.Unknown)
	}
	cr.result.Found += len(results)
	for _, mh := range keys {
		if !inconclusive[string(mh)] {
			cr.compareKey(mh, results[string(mh)])
		}
	}
	return nil
}

// compareKey records the differences between the results that each index returned for mh.
func (cr *comparer) compareKey(mh multihash.Multihash, byIndex [][]find.ProviderResult) {
	byProvider := make(map[peer.ID][][]find.ProviderResult)
	for n, results := range byIndex {
		for _, r := range results {
			id := r.Provider.ID
			if byProvider[id] == nil {
				byProvider[id] = make([][]find.ProviderResult, len(byIndex))
			}
			byProvider[id][n] = append(byProvider[id][n], r)
		}
	}
	var example Example
	for _, id := range slices.Sorted(maps.Keys(byProvider)) {
		diff := cr.compareProvider(id, byProvider[id])
		if diff != noDifference && example.Difference == noDifference {
			example = Example{Multihash: mh.B58String(), Provider: id, Difference: diff}
		}
	}
	if example.Difference == noDifference {
		return
	}
	cr.result.Different++
	if len(cr.result.Examples) < maxExamples {
		cr.result.Examples = append(cr.result.Examples, example)
	}
}

// compareProvider records and returns how one provider's results for one key differ between the indexes.
func (cr *comparer) compareProvider(id peer.ID, byIndex [][]find.ProviderResult) difference {
	var present [][]find.ProviderResult
	for n, results := range byIndex {
		if len(results) == 0 {
			cr.provider(id).Lacks[n]++
			continue
		}
		present = append(present, results)
	}
	switch {
	case !sameResults(present, contextOf):
		cr.provider(id).Contexts++
		return differentContexts
	case !sameResults(present, contextAndMetadataOf):
		cr.provider(id).Metadata++
		return differentMetadata
	case !sameResults(present, fullResultKey):
		cr.provider(id).Addresses++
		return differentAddresses
	case len(present) < len(byIndex):
		return providerMissing
	}
	return noDifference
}

// sameResults reports whether all lists contain the same results, in any order. Two results are the same if resultKey
// returns the same string for both.
func sameResults(lists [][]find.ProviderResult, resultKey func(find.ProviderResult) string) bool {
	var first []string
	for n, list := range lists {
		described := make([]string, len(list))
		for i, r := range list {
			described[i] = resultKey(r)
		}
		slices.Sort(described)
		if n == 0 {
			first = described
		} else if !slices.Equal(first, described) {
			return false
		}
	}
	return true
}

func contextOf(r find.ProviderResult) string { return string(r.ContextID) }

func contextAndMetadataOf(r find.ProviderResult) string {
	return fmt.Sprintf("%x %x", r.ContextID, r.Metadata)
}

// fullResultKey returns a string for comparing entire results. It ignores the order of addresses, and duplicate
// addresses.
func fullResultKey(r find.ProviderResult) string {
	addrs := text.All(r.Provider.Addrs)
	slices.Sort(addrs)
	return contextAndMetadataOf(r) + " " + strings.Join(slices.Compact(addrs), " ")
}
