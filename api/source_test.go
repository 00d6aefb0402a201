package api_test

import (
	"context"
	"iter"
	"testing"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/content/selection"
)

// hideAll overrides the public lookup methods of a Finder, and hides all results.
type hideAll struct{}

func (hideAll) Find(context.Context, multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	return func(func(find.ProviderResult, error) bool) {}
}

func (hideAll) FindBatch(context.Context, []multihash.Multihash) (find.Batch, error) {
	return find.Batch{}, nil
}

// TestSourceOfKeepsTheOverridesOfWrappers checks that SourceOf passes a selection.Query on to each of our Finders. A wrapper
// that embeds a Client must instead be called through its own Find and FindBatch, so that its overrides are not bypassed.
func TestSourceOfKeepsTheOverridesOfWrappers(t *testing.T) {
	t.Parallel()
	store := storeOf(deals(providerNumber(0), 200)...)
	client := indexerOf(t, store)
	pool := poolOf(0, store)
	shared := pool.Share()

	// This type embeds the Client one level deeper than the wrapper below embeds hideAll, so the methods of hideAll take precedence.
	type embedsClient struct{ *find.Client }
	for _, tc := range []struct {
		name   string
		finder find.Finder
		want   int
	}{
		{"client", client, 100},
		{"pool", pool, 100},
		{"shared", shared, 100},
		{"wrapped client", struct {
			hideAll
			embedsClient
		}{embedsClient: embedsClient{client}}, 0},
	} {
		source := find.SourceOf(tc.finder)
		q := selection.Query{Limit: 100}
		got := 0
		_, err := source.Select(t.Context(), popularKey, q, func(find.ProviderResult) bool {
			got++
			return true
		})
		if err != nil || got != tc.want {
			t.Errorf("%s: Select: got %d results and error %v, want %d results", tc.name, got, err, tc.want)
		}

		b, err := source.SelectBatch(t.Context(), []multihash.Multihash{popularKey}, q)
		got = 0
		for _, r := range b.Results {
			got += len(r.ProviderResults)
		}
		if err != nil || got != tc.want {
			t.Errorf("%s: SelectBatch: got %d results and error %v, want %d results", tc.name, got, err, tc.want)
		}
	}
}
