package fanout

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/content/selection"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// TestLookupWithANeededBackendThatLags looks up a record that backend b returns. That backend has applied less of p's log than a, but has
// the only replica of q.
func TestLookupWithANeededBackendThatLags(t *testing.T) {
	const record, long = "p/context/metadata", holdings.StaleAfter
	type outcome struct{ found, partial bool }
	for _, c := range []struct {
		name string
		lag  time.Duration
		a, c string   // the reports of the other backends
		atA  []string // the response of a
		// releasing is the publisher that a is about to release, or has released since its report.
		releasing string
		want      outcome
	}{
		{name: "b has just joined", a: "p:x5+2", want: outcome{found: true}},
		{name: "a has removed the record", lag: long, a: "p:x5+2", want: outcome{partial: true}},
		{name: "a has the record", lag: long, a: "p:x5+2", atA: []string{record}, want: outcome{found: true}},
		{name: "a fails", lag: long, a: "p:x5+2", atA: []string{"fail"}, want: outcome{found: true}},
		{name: "a has only the newer content", lag: long, a: "p:x0/5,y2", want: outcome{found: true}},
		{name: "a has only the older content", lag: long, a: "p:x4/5+2", want: outcome{found: true}},
		{name: "a has only the log, in which all items are killed", lag: long, a: "p:x0+7", want: outcome{partial: true}},
		{name: "a has released its replica", lag: long, a: "p:x5+2", releasing: "p", want: outcome{found: true}},
		{name: "a releases another publisher", lag: long, a: "p:x5+2 r:x1", releasing: "r", want: outcome{partial: true}},
		{name: "a is left out, and has the record", lag: long, a: "p:x5+2 r:x1", c: "r:x1+1", atA: []string{record},
			want: outcome{found: true}},
		{name: "a is left out, and has removed the record", lag: long, a: "p:x5+2 r:x1", c: "r:x1+1", want: outcome{partial: true}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := New(Config{Backends: []Backend{
					{Name: "a", Finder: &actor{steps: c.atA}},
					{Name: "b", Finder: &actor{steps: []string{record}}},
					{Name: "c", Finder: &actor{}},
				}})
				for _, pause := range []time.Duration{0, c.lag} {
					time.Sleep(pause)
					now := time.Now()
					all := []Holdings{replica("a", now, c.a), replica("b", now, "p:x5 q:x1"), replica("c", now, c.c)}
					atA, atB := &all[0].Coverage.Publishers[0], &all[1].Coverage.Publishers[0]
					atA.Publisher, atB.Publisher = peerNamed("p"), peerNamed("p") // the provider of the record
					all[0].Coverage.Releasing, atA.Releasing = c.releasing != "", c.releasing == "p"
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
					all := []Holdings{replica("a", time.Now(), "p:x5+2"), replica("b", time.Now(), "p:x5 q:x1")}
					atA, atB := &all[0].Coverage.Publishers[0], &all[1].Coverage.Publishers[0]
					atA.Publisher, atB.Publisher = peerNamed("p"), peerNamed("p")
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

// TestStaleBackendsReturnNoRemovedContent checks lookups while a has killed all items of p, and the other backends have not.
func TestStaleBackendsReturnNoRemovedContent(t *testing.T) {
	var popular []string
	for n := range selection.MaxLimit {
		popular = append(popular, fmt.Sprintf("p/%d/metadata", n))
	}
	for name, records := range map[string][]string{
		"more records than a lookup can withhold":   popular,
		"a result of another provider, with no log": {"q/context/metadata"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := New(Config{Backends: []Backend{
					{Name: "a", Finder: &actor{}},
					{Name: "b", Finder: &actor{steps: records}},
					{Name: "c", Finder: &actor{steps: records}},
				}})
				for _, pause := range []time.Duration{0, holdings.StaleAfter} {
					time.Sleep(pause)
					now := time.Now()
					all := []Holdings{replica("a", now, "p:x0+7"), replica("b", now, "p:x5 q:x1"), replica("c", now, "p:x5 r:x1")}
					for i := range all {
						all[i].Coverage.Publishers[0].Publisher = peerNamed("p")
					}
					f.SetHoldings(all)
				}
				found := 0
				_, err := f.Select(t.Context(), mh, selection.Query{}, func(find.ProviderResult) bool {
					found++
					return true
				})
				if found > 0 || err == nil {
					t.Errorf("got %d results and the error %v, want none and an inconclusive answer", found, err)
				}
			})
		})
	}
}
