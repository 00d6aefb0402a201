package poolpolicy

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
	"github.com/signpost-index/signpost/internal/content/selection"
)

var provider, _ = peer.Decode("12D3KooWA9dDd3UYmBzXhAKW6YV5j6Y9qSSSmQ4LVZsLsDhr3SZk")

// report tells the tracker of a daemon that has one version of the provider's entry.
func report(t *testing.T, tracker *Tracker, daemon string, stamp uint64, value string) {
	t.Helper()
	p := Of(poolstate.Set{BlockPrefix + provider.String(): {Stamp: stamp, Value: value}})
	listener := httptest.NewServer(Handler(func() *Policy { return p }))
	defer listener.Close()
	server, _ := fetch.At(listener.URL, listener.Client(), "")
	if err := tracker.Observe(t.Context(), daemon, p.Digest(), server); err != nil {
		t.Fatal(err)
	}
}

func TestTrackerUsesTheNewestRuleOfCurrentMembers(t *testing.T) {
	tracker := NewTracker()
	check := func(when string, want bool) {
		t.Helper()
		if got := tracker.Current().Blocks(provider); got != want {
			t.Errorf("%s, Blocks = %t, want %t", when, got, want)
		}
	}
	report(t, tracker, "a", 2, Hide)
	report(t, tracker, "b", 1, "")
	check("while one daemon has missed the block", true)
	report(t, tracker, "b", 3, "")
	check("while one daemon has missed its end", false)
	report(t, tracker, "c", 4, Delete)
	tracker.KeepOnly([]string{"a", "b"})
	check("after the only daemon with the block has left", false)
}

func TestHandlerOmitsOtherIntents(t *testing.T) {
	p := Of(poolstate.Set{"add secret": {Stamp: 1, Value: "add secret"}, "block secret": {Stamp: 1, Value: Hide}})
	w := httptest.NewRecorder()
	Handler(func() *Policy { return p }).ServeHTTP(w, httptest.NewRequest(http.MethodGet, Path, nil))
	if w.Code != http.StatusOK || strings.Contains(w.Body.String(), "secret") {
		t.Errorf("got %d %s, want an empty policy", w.Code, w.Body)
	}
}

// truncating returns one result of the provider, and reports that there are more.
type truncating struct {
	find.Finder
}

func (truncating) Select(
	_ context.Context, _ multihash.Multihash, _ selection.Query, yield func(find.ProviderResult) bool,
) (selection.Omitted, error) {
	yield(find.ProviderResult{Provider: &peer.AddrInfo{ID: provider}})
	return selection.Truncated, nil
}

func TestBlockedResultsDoNotTurnATruncatedAnswerIntoAMiss(t *testing.T) {
	tracker := NewTracker()
	source := find.SourceOf(tracker.Finder(truncating{}))
	before := source.CacheState()
	report(t, tracker, "a", 1, Hide)
	if source.CacheState() == before {
		t.Error("cached answers are still valid after a block")
	}
	key, _ := multihash.Sum(nil, multihash.SHA2_256, -1)
	_, err := source.Select(t.Context(), key, selection.Query{}, func(r find.ProviderResult) bool {
		t.Errorf("got the result %v, want none", r)
		return true
	})
	if _, partial := errors.AsType[*find.PartialError](err); !partial {
		t.Errorf("got %v, want a partial answer", err)
	}
	b, err := source.SelectBatch(t.Context(), []multihash.Multihash{key}, selection.Query{})
	if err != nil || len(b.Results) > 0 || len(b.Unknown) != 1 {
		t.Errorf("got the batch %+v, %v; want an inconclusive key", b, err)
	}
}
