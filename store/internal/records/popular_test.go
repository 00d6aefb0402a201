package records_test

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// makePopular adds the multihashes to more than store.MaxFew records of one provider, so that lookups treat them as popular.
func makePopular(t *testing.T, s *open.Layers, mhs ...multihash.Multihash) {
	t.Helper()
	c := storetest.NewChain("filler", "filler")
	for i := range store.MaxFew + 1 {
		storetest.Write(t, s, c.Next(fmt.Sprint("filler ", i), bitswap), storetest.Content, mhs...)
	}
}

// checkPopular compares the result of FindPopular, which uses a cached summary of the multihash's records, with the result of reading
// each record separately.
func checkPopular(t *testing.T, s *open.Layers, lookups *records.Lookups, mh multihash.Multihash) {
	t.Helper()
	popular, err := lookups.FindPopular(t.Context(), mh)
	storetest.Must(t, err)
	var got []records.Value
	for _, g := range popular.Groups() {
		values, err := popular.Read(g.Refs)
		storetest.Must(t, err)
		if slices.Contains(values, nil) || !sameValue(*values[0], g.Newest) {
			t.Fatalf("the group of %+v is outdated", g.Newest)
		}
		for i, v := range values {
			if v.Provider != g.Newest.Provider || v.Publisher != g.Newest.Publisher || i > 0 && v.Pos > values[i-1].Pos {
				t.Fatalf("%+v does not belong at index %d in the group of %+v", *v, i, g.Newest)
			}
			got = append(got, *v)
		}
	}
	want, err := records.FindInRows(s.State, mh)
	storetest.Must(t, err)
	for _, values := range [][]records.Value{got, want} {
		slices.SortFunc(values, func(a, b records.Value) int {
			return cmp.Or(cmp.Compare(a.Provider, b.Provider), slices.Compare(a.ContextID, b.ContextID), cmp.Compare(a.Pos, b.Pos))
		})
	}
	if !slices.EqualFunc(got, want, sameValue) {
		t.Fatalf("the summary has %d records, which differ from the %d in the rows", len(got), len(want))
	}
}

func sameValue(a, b records.Value) bool {
	return a.Provider == b.Provider && a.Publisher == b.Publisher && a.Pos == b.Pos && a.Relayed == b.Relayed &&
		slices.Equal(a.ContextID, b.ContextID) && slices.Equal(a.Metadata, b.Metadata)
}

func TestSummaryFollowsEveryChange(t *testing.T) {
	t.Parallel()
	rng := storetest.Rand(t)
	s := storetest.Open(t, vfs.NewMem())
	lookups := records.NewLookups(s.State)
	mh, other := storetest.MH(1), storetest.MH(2)
	makePopular(t, s, mh)

	stop := make(chan struct{})
	var reader sync.WaitGroup
	defer reader.Wait()
	defer close(stop)
	step := make(chan struct{}, 1)
	reader.Go(func() { // runs a lookup, which refreshes the cached summary, concurrently with each change
		for {
			select {
			case <-stop:
				return
			case <-step:
			}
			if _, err := lookups.FindPopular(t.Context(), mh); err != nil {
				t.Error(err)
			}
		}
	})

	// The publishers "pub" and "pub2" write the same records. Such a record has several generations: separate sets of postings, each with
	// its own record ID.
	chains := []*storetest.Chain{storetest.NewChain("pub", "prov"), storetest.NewChain("pub2", "prov"), storetest.NewChain("pub3", "prov3")}
	for range slowtest.Size(150, 400) {
		select {
		case step <- struct{}{}:
		default:
		}
		c := chains[rng.IntN(len(chains))]
		context := fmt.Sprint(rng.IntN(6))
		md := []string{bitswap, gateway, bitswap + gateway, "unreadable"}[rng.IntN(4)]
		var err error
		switch rng.IntN(16) {
		case 0, 1, 2:
			storetest.Write(t, s, c.Next(context, ""), storetest.Removal)
		case 3, 4:
			storetest.Write(t, s, c.Next(context, md), storetest.Metadata)
		case 5:
			_, err = s.Chains.RemoveProvider("prov")
		case 6:
			err = s.Sync()
		case 7:
			_, err = records.On(s.State).Relay(c.Provider, []byte(context), []byte(md), []multihash.Multihash{mh})
		case 8:
			_, err = records.On(s.State).RemoveRelayed(c.Provider, []byte(context))
		case 9:
			storetest.Write(t, s, c.Next(context, md), storetest.Content, other)
		case 10: // look up the multihash after its postings are written, but before the ad is committed
			w, err := storetest.Begin(s, c.Next(context, md))
			storetest.Must(t, err, w.Put([]multihash.Multihash{mh}))
			checkPopular(t, s, lookups, mh)
			storetest.Must(t, w.Commit())
		default:
			storetest.Write(t, s, c.Next(context, md), storetest.Content, mh)
		}
		storetest.Must(t, err)
		if rng.IntN(3) > 0 {
			checkPopular(t, s, lookups, mh)
		}
	}
}

// A bulk load adds postings without modifying any row. The cached summary of a multihash's records must still reflect those postings.
func TestSummaryFollowsLoadedPostings(t *testing.T) {
	t.Parallel()
	s := storetest.Open(t, vfs.NewMem())
	lookups := records.NewLookups(s.State)
	mh := storetest.MH(1)
	storetest.Write(t, s, storetest.NewChain("pub", "prov").Next("loaded", bitswap), storetest.Content, storetest.MH(2))
	makePopular(t, s, mh)
	checkPopular(t, s, lookups, mh)
	_, err := s.LoadPostings([]postings.Posting{{Hash: s.Index.HashOf(mh), ID: 1}})
	storetest.Must(t, err)
	checkPopular(t, s, lookups, mh)
}

func TestRemovalTakesEffectAfterManyOtherChanges(t *testing.T) {
	t.Parallel()
	s := storetest.Open(t, vfs.NewMem())
	lookups := records.NewLookups(s.State)
	mh := storetest.MH(1)
	makePopular(t, s, mh)
	c := storetest.NewChain("pub", "prov")
	storetest.Write(t, s, c.Next("a", bitswap), storetest.Content, mh)
	checkPopular(t, s, lookups, mh)
	storetest.Write(t, s, c.Next("a", ""), storetest.Removal)
	_, err := s.Update(func(tx *state.Tx) error {
		for id := range uint64(20_000) { // more changes than the store tracks for updating summaries
			storetest.Must(t, tx.Delete(rows.IDKey(rows.PrefixRecord, 1<<20+id)))
		}
		return nil
	})
	storetest.Must(t, err)
	checkPopular(t, s, lookups, mh)
}

func TestSummaryIsSharedAndSurvivesUnrelatedIngest(t *testing.T) {
	t.Parallel()
	s := storetest.Open(t, vfs.NewMem())
	lookups := records.NewLookups(s.State)
	mh := storetest.MH(1)
	makePopular(t, s, mh)
	c := storetest.NewChain("pub", "filler")
	groups := make([]*store.Group, 8)
	lookUp := func(i int) {
		popular, err := lookups.FindPopular(t.Context(), mh)
		if err != nil {
			t.Error(err)
			return
		}
		groups[i] = &popular.Groups()[0]
	}
	var concurrent sync.WaitGroup
	for i := 1; i < len(groups); i++ {
		concurrent.Go(func() { lookUp(i) })
	}
	concurrent.Wait()
	storetest.Write(t, s, c.Next("unrelated", bitswap), storetest.Content, storetest.MHs(2, 1000)...)
	storetest.Write(t, s, c.Next("unrelated", ""), storetest.Removal)
	storetest.Must(t, s.Sync())
	lookUp(0)
	if n := len(slices.Compact(groups)); n != 1 {
		t.Errorf("the lookups made %d summaries, want 1", n)
	}
}

func TestCacheOfSummariesIsBounded(t *testing.T) {
	t.Parallel()
	s := storetest.Open(t, vfs.NewMem())
	lookups := records.NewLookups(s.State)
	mhs := storetest.MHs(1, 200) // their summaries need 2.5 MiB, and the cache has 1 MiB
	makePopular(t, s, mhs...)
	cached := 0
	for _, mh := range mhs {
		_, err := lookups.FindPopular(t.Context(), mh)
		storetest.Must(t, err)
	}
	for _, mh := range mhs {
		if s.Watches.Has(new(s.Index.HashOf(mh))) {
			cached++
		}
	}
	if cached < 50 || cached > 100 {
		t.Errorf("%d summaries are cached, want about 80", cached)
	}
	storetest.Write(t, s, storetest.NewChain("pub", "prov").Next("a", bitswap), storetest.Content, mhs...)
	checkPopular(t, s, lookups, mhs[len(mhs)-1])
	checkPopular(t, s, lookups, mhs[0])
}

// A provider moves a multihash from one record to the next, and always adds it to the new record before removing the old one. Every
// concurrent lookup must find the provider, and no lookup may find a record whose removal has completed.
func TestPopularLookupsDuringChanges(t *testing.T) {
	t.Parallel()
	s := storetest.Open(t, vfs.NewMem())
	lookups := records.NewLookups(s.State)
	mh := storetest.MH(1)
	makePopular(t, s, mh)
	c := storetest.NewChain("pub", "prov")
	storetest.Write(t, s, c.Next("0", bitswap), storetest.Content, mh)

	var oldest atomic.Uint64 // position of the oldest record that has not been removed
	var stop atomic.Bool
	var readers sync.WaitGroup
	defer readers.Wait()
	defer stop.Store(true)
	for range 2 {
		readers.Go(func() {
			for !stop.Load() {
				least := oldest.Load()
				popular, err := lookups.FindPopular(t.Context(), mh)
				if err != nil {
					t.Error(err)
					return
				}
				groups := popular.Groups()
				i := slices.IndexFunc(groups, func(g store.Group) bool { return g.Newest.Provider == peer.ID("prov") })
				if i < 0 {
					t.Error("the provider is missing")
					return
				}
				if refs := groups[i].Refs; len(refs) > 2 || refs[len(refs)-1].Pos < least {
					t.Errorf("got the records %v, want one or two from position %d on", refs, least)
					return
				}
			}
		})
	}
	for i := range 200 {
		storetest.Write(t, s, c.Next(fmt.Sprint(i+1), bitswap), storetest.Content, mh, storetest.MH(uint64(2+i)))
		storetest.Write(t, s, c.Next(fmt.Sprint(i), ""), storetest.Removal)
		values, err := records.On(s.State).Find(storetest.MH(uint64(2 + i)))
		storetest.Must(t, err)
		oldest.Store(uint64(values[0].Pos))
		if i%10 == 0 {
			storetest.Must(t, s.Sync())
		}
	}
}
