package fanout

import (
	"context"
	"fmt"
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/content/selection"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// positioned is an actor whose results are from the advertisement at a given height.
type positioned struct {
	*actor
	height uint64
}

func (p positioned) Find(ctx context.Context, key multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	return func(yield func(find.ProviderResult, error) bool) {
		for r, err := range p.actor.Find(ctx, key) {
			r.Position.Height = p.height
			if !yield(r, err) {
				return
			}
		}
	}
}

// TestLookupWithANeededBackendThatLags looks up a record that backend b returns. That backend has read less of p's chain than a, but has
// the only replica of q.
func TestLookupWithANeededBackendThatLags(t *testing.T) {
	const record, long = "p/context/metadata", holdings.StaleAfter
	type outcome struct{ found, partial bool }
	for _, c := range []struct {
		name   string
		lag    time.Duration
		a, c   string   // the reports of the other backends
		atA    []string // the response of a
		height uint64   // of b's result
		above  uint64   // the number of advertisements that b has applied beyond its checkpoint
		want   outcome
	}{
		{name: "b has just joined", a: "p[..]@5", want: outcome{found: true}},
		{name: "a has removed the record", lag: long, a: "p[..]@5", height: 5, want: outcome{partial: true}},
		{name: "a has the record", lag: long, a: "p[..]@5", atA: []string{record}, want: outcome{found: true}},
		{name: "a fails", lag: long, a: "p[..]@5", atA: []string{"fail"}, want: outcome{found: true}},
		{name: "a has only the newer content", lag: long, a: "p[x..]@5", want: outcome{found: true}},
		{name: "b has applied more", lag: long, a: "p[..]@5", above: 1, want: outcome{found: true}},
		{name: "the record is newer than the reports", lag: long, a: "p[..]@5", height: 6, want: outcome{found: true}},
		{name: "a is left out, and has the record", lag: long, a: "p[..]@5 r[..]@1", c: "r[..]@1", atA: []string{record},
			want: outcome{found: true}},
		{name: "a is left out, and has removed the record", lag: long, a: "p[..]@5 r[..]@1", c: "r[..]@1", want: outcome{partial: true}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := New(Config{Backends: []Backend{
					{Name: "a", Finder: &actor{steps: c.atA}},
					{Name: "b", Finder: positioned{&actor{steps: []string{record}}, c.height}},
					{Name: "c", Finder: &actor{}},
				}})
				for _, pause := range []time.Duration{0, c.lag} {
					time.Sleep(pause)
					now := time.Now()
					all := []Holdings{replica("a", now, c.a), replica("b", now, "p[..]@5 q[..]@1"), replica("c", now, c.c)}
					atA, atB := &all[0].Coverage.Publishers[0], &all[1].Coverage.Publishers[0]
					atA.Publisher, atB.Publisher = peerNamed("p"), peerNamed("p") // the provider of the record
					atA.Ahead, atB.Above = 2, c.above
					if c.c != "" {
						all[2].Coverage.Publishers[0].Ahead = 1
					}
					f.SetHoldings(all)
				}

				var got outcome
				for _, err := range f.Find(t.Context(), mh) {
					got.found, got.partial = got.found || err == nil, err != nil
				}
				if got != c.want {
					t.Errorf("Find: got %+v, want %+v", got, c.want)
				}
				batch, err := f.FindBatch(t.Context(), []multihash.Multihash{mh})
				if got = (outcome{len(batch.Results) > 0, len(batch.Missing) > 0}); err != nil || got != c.want {
					t.Errorf("FindBatch: got %+v and %v, want %+v", got, err, c.want)
				}
			})
		})
	}
}

// TestPopularLookupWithANeededBackendThatLags checks that an answer is complete if the current replica has all records of the stale one,
// even if it returns many others first, or omits those that the query excludes.
func TestPopularLookupWithANeededBackendThatLags(t *testing.T) {
	var records []string
	for n := range 2 * checkedResults {
		records = append(records, fmt.Sprintf("p/%d/metadata", n))
	}
	distinct := selection.Query{Distinct: true}
	bitswap := selection.Query{Filter: selection.Filter{Protocols: []string{"transport-bitswap"}}}
	for _, c := range []struct {
		name     string
		atA, atB []string
		query    selection.Query
		partial  bool
	}{
		{name: "all records", atA: records, atB: []string{records[0], records[len(records)-1]}},
		{name: "distinct records", atA: records[:1], atB: records[7:8], query: distinct},
		{name: "filtered records", atA: []string{"p/new/\x80\x12"}, atB: records[:1], query: bitswap},
		{name: "a removed record", atA: records, atB: []string{"p/removed/metadata"}, partial: true},
		{name: "a removed distinct record", atA: records[:1], atB: []string{"p/removed/other"}, query: distinct, partial: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := New(Config{Backends: []Backend{{Name: "a", Finder: &actor{steps: c.atA}}, {Name: "b", Finder: &actor{steps: c.atB}}}})
				for _, pause := range []time.Duration{0, holdings.StaleAfter} {
					time.Sleep(pause)
					all := []Holdings{replica("a", time.Now(), "p[..]@5"), replica("b", time.Now(), "p[..]@5 q[..]@1")}
					atA, atB := &all[0].Coverage.Publishers[0], &all[1].Coverage.Publishers[0]
					atA.Publisher, atB.Publisher = peerNamed("p"), peerNamed("p")
					atA.Ahead = 2
					f.SetHoldings(all)
				}
				_, err := f.Select(t.Context(), mh, c.query, func(find.ProviderResult) bool { return true })
				if (err != nil) != c.partial {
					t.Errorf("got the error %v, want a partial answer: %t", err, c.partial)
				}
			})
		})
	}
}

// TestLookupWithAStaleReplicaThatHasNewerContent models a full pool. Backend b has the chain up to height 8, and then applies nothing for
// minutes. Backend a has stored the chain only up to height 5, but keeps applying removals.
func TestLookupWithAStaleReplicaThatHasNewerContent(t *testing.T) {
	const record = "p/context/metadata"
	type outcome struct{ found, partial bool }
	for _, c := range []struct {
		name   string
		a      string   // the report of a
		atA    []string // the response of a
		height uint64   // of b's result
		// releasing is the publisher that a is about to release, or has released since its report.
		releasing string
		want      outcome
	}{
		{name: "a frozen owner has removed the record", a: "p[..m]@5", height: 5, want: outcome{partial: true}},
		{name: "a holder has removed the record", a: "p[..m]", height: 3, want: outcome{partial: true}},
		{name: "a has the record", a: "p[..m]", atA: []string{record}, height: 3, want: outcome{found: true}},
		{name: "a fails", a: "p[..m]", atA: []string{"fail"}, height: 3, want: outcome{found: true, partial: true}},
		{name: "only b has the record", a: "p[..m]", height: 6, want: outcome{found: true}},
		{name: "the height is unknown", a: "p[..m]", want: outcome{found: true}},
		{name: "a has released its replica", a: "p[..m]", height: 3, releasing: "p", want: outcome{found: true}},
		{name: "a releases another publisher", a: "p[..m] q[..m]", height: 3, releasing: "q", want: outcome{partial: true}},
		{name: "a lacks the start of the chain", a: "p[k..m]", height: 5, want: outcome{found: true}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := New(Config{Backends: []Backend{
					{Name: "a", Finder: &actor{steps: c.atA}},
					{Name: "b", Finder: positioned{&actor{steps: []string{record}}, c.height}},
				}})
				for range 3 {
					time.Sleep(time.Minute)
					all := []Holdings{replica("a", time.Now(), c.a), replica("b", time.Now(), "p[..]@8")}
					atA, atB := &all[0].Coverage.Publishers[0], &all[1].Coverage.Publishers[0]
					atA.Publisher, atB.Publisher = peerNamed("p"), peerNamed("p")
					atA.Mark, atA.Passed, atA.ExactHeight = "m", "removal", true
					atB.Mark, atB.ExactHeight = "n", true
					all[0].Coverage.Releasing, atA.Releasing = c.releasing != "", c.releasing == "p"
					if atA.Role == admin.RoleHolder {
						atA.Height, atA.Layout = 9, &admin.Layout{Complete: true, Heights: map[string]uint64{"m": 5}}
					} else {
						all[0].Coverage.Frozen, atA.Ahead = true, 4
					}
					f.SetHoldings(all)
				}

				var got outcome
				for _, err := range f.Find(t.Context(), mh) {
					got.found, got.partial = got.found || err == nil, err != nil
				}
				if got != c.want {
					t.Errorf("Find: got %+v, want %+v", got, c.want)
				}
				batch, err := f.FindBatch(t.Context(), []multihash.Multihash{mh})
				if got = (outcome{len(batch.Results) > 0, len(batch.Missing) > 0}); err != nil || got != c.want {
					t.Errorf("FindBatch: got %+v and %v, want %+v", got, err, c.want)
				}
			})
		})
	}
}
