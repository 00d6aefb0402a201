package mix

import (
	"bytes"
	"maps"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/signpost-index/signpost/ingest/schema"
)

func checkNear(t *testing.T, what string, got, want, tolerance float64) {
	t.Helper()
	if math.Abs(got-want) > tolerance {
		t.Errorf("%s: got %.4g, want %.4g ± %.2g", what, got, want, tolerance)
	}
}

func ratio(a, b int) float64 { return float64(a) / float64(b) }

func TestProductionPublishers(t *testing.T) {
	t.Parallel()
	w := planProduction(1, 20_000)
	health := make(map[Health]int)
	for _, p := range w.Publishers {
		health[p.Health]++
	}
	if want := map[Health]int{Healthy: 667, Slow: 167, Dead: 166}; !maps.Equal(health, want) {
		t.Errorf("got publishers by health %v, want %v", health, want)
	}
	ads := make([]int, len(w.Publishers))
	churned, others := make(map[Kind]int), make(map[Kind]int)
	for _, ad := range w.Ads {
		ads[ad.Publisher]++
		if ad.Publisher == churner {
			churned[ad.Kind]++
		} else {
			others[ad.Kind]++
		}
	}
	checkNear(t, "Zipf exponent of chain lengths", math.Log10(ratio(ads[1], ads[19])), 1.2, 0.01)
	checkNear(t, "share of removals", ratio(others[Removal], len(w.Ads)), 0.02, 0.001)
	checkNear(t, "share of updates", ratio(others[Update], len(w.Ads)), 0.03, 0.001)
	checkNear(t, "removals per addition of the churning publisher", ratio(churned[Removal], churned[Content]), 0.5, 0.01)
}

func TestProductionAdSizes(t *testing.T) {
	t.Parallel()
	var sizes []int
	for _, ad := range planProduction(1, 20_000).Ads {
		if ad.Kind == Content {
			sizes = append(sizes, ad.Entries())
		}
	}
	slices.Sort(sizes)
	upTo := func(size int) float64 {
		n, _ := slices.BinarySearch(sizes, size+1)
		return ratio(n, len(sizes))
	}
	checkNear(t, "share with one multihash", upTo(1), 0.5, 0.005)
	checkNear(t, "share with 2 to 9", upTo(9)-upTo(1), 0, 0.001)
	// A fifth of the ads have log-normal sizes, and 23 % of those have at most 1,000 multihashes.
	checkNear(t, "share with up to 1,000", upTo(1000), 0.8+0.2*0.23, 0.005)
	checkNear(t, "share with up to 3,000", upTo(3000), 0.9, 0.005)
}

func TestProductionRecordCounts(t *testing.T) {
	t.Parallel()
	w := planProduction(1, 20_000)
	rnd := rand.New(rand.NewPCG(1, 1))
	const samples = 20_000
	var one, few, many int
	for range samples {
		switch records := len(w.AdsOf(w.RandomKey(rnd))); {
		case records == 1:
			one++
		case records <= 10:
			few++
		case records <= 100:
			many++
		}
	}
	checkNear(t, "share with one record", ratio(one, samples), 0.6, 0.01)
	checkNear(t, "share with 2 to 10", ratio(few, samples), 0.35, 0.01)
	checkNear(t, "share with 11 to 100", ratio(many, samples), 0.05, 0.005)

	var popular []int
	for _, key := range w.PopularKeys() {
		popular = append(popular, len(w.Records(key)))
	}
	if want := append([]int{4000, 560}, slices.Repeat([]int{80}, 100)...); !slices.Equal(popular, want) {
		t.Errorf("got popular multihashes with %v records, want %v", popular, want)
	}
	records := w.Records(w.PopularKeys()[0])
	firstHTTP := slices.IndexFunc(records, func(r Record) bool { return bytes.HasSuffix(r.Metadata, []byte("\xa0\x12\x00")) })
	if firstHTTP != len(records)-1 {
		t.Errorf("record %d of %d is the first with HTTP, want the last", firstHTTP+1, len(records))
	}
}

func TestProductionLookups(t *testing.T) {
	t.Parallel()
	w := planProduction(1, 1000)
	rnd := rand.New(rand.NewPCG(1, 1))
	const samples = 100_000
	requests := make(map[Key]int)
	misses := 0
	for range samples {
		key := w.NextLookup(rnd)
		if len(w.Providers(key, AnyProtocol, Phase{w.Backlog.To, w.Backlog.To})) == 0 {
			misses++
		} else {
			requests[key]++
		}
	}
	checkNear(t, "share of misses", ratio(misses, samples), 0.7, 0.01)
	counts := slices.Sorted(maps.Values(requests))
	slices.Reverse(counts)
	checkNear(t, "Zipf exponent of hits", math.Log10(ratio(counts[9], counts[99])), 0.9, 0.15)
}

// TestModelMatchesBlocks decodes a workload's ads and entries, and builds a simple index from them. For every multihash, that index must
// have the records that Workload.Records predicts.
func TestModelMatchesBlocks(t *testing.T) {
	t.Parallel()
	w, err := Production(1, MinSize+50)
	if err != nil {
		t.Fatal(err)
	}
	checkModelMatchesBlocks(t, w)
}

func checkModelMatchesBlocks(t *testing.T, w *Workload) {
	contexts := make(map[string]Record)
	contextsOf := make(map[string][]string) // maps each multihash to the IDs of the contexts that added it
	for n, planned := range w.Ads {
		block, _ := w.AppendBlock(nil, planned.CID)
		ad, err := schema.DecodeAdvertisement(planned.CID, block)
		if err != nil {
			t.Fatal(err)
		}
		if signer, err := ad.Verify(); err != nil || signer != w.Publishers[planned.Publisher].ID {
			t.Fatalf("advertisement %d has signer %s and error %v, want its publisher", n, signer, err)
		}
		contexts[string(ad.ContextID)] = Record{planned.Publisher, ad.ContextID, ad.Metadata}
		if ad.IsRm {
			delete(contexts, string(ad.ContextID))
		}
		for link := ad.Entries; link.Defined() && link != schema.NoEntries; {
			block, _ = w.AppendBlock(block[:0], link)
			chunk, err := schema.DecodeEntryChunk(link, block)
			if err != nil {
				t.Fatal(err)
			}
			for _, mh := range chunk.Entries {
				contextsOf[string(mh)] = append(contextsOf[string(mh)], string(ad.ContextID))
			}
			link = chunk.Next
		}
	}

	keys := w.PopularKeys()
	for key := range Key(w.layout.keys * (w.Ads[len(w.Ads)-1].firstSlot/w.layout.slots + 1)) {
		if len(w.AdsOf(key)) > 0 {
			keys = append(keys, key)
		}
	}
	for n, ad := range w.Ads {
		if ad.Kind == Content {
			keys = append(keys, OwnKey(n))
		}
	}
	if len(keys) != len(contextsOf) {
		t.Errorf("the model has %d multihashes, the blocks have %d", len(keys), len(contextsOf))
	}
	for _, key := range keys {
		var want []Record
		for _, id := range slices.Compact(contextsOf[string(w.Multihash(key))]) {
			if record, ok := contexts[id]; ok {
				want = append(want, record)
			}
		}
		if got := w.Records(key); !reflect.DeepEqual(got, want) {
			t.Fatalf("key %#x: the model has %v, the blocks have %v", key, got, want)
		}
	}
}

func TestProvidersDuringAPhase(t *testing.T) {
	t.Parallel()
	w := &Workload{Ads: []Ad{
		{protocol: graphsync, ChangedBy: 2},
		{protocol: bitswap, ChangedBy: 3},
		{Kind: Update},
		{Kind: Removal},
	}}
	forbidden, optional, required := map[int]bool{}, map[int]bool{0: false}, map[int]bool{0: true}
	for _, c := range []struct {
		ad     int
		filter Filter
		during Phase
		want   map[int]bool
	}{
		{0, AnyProtocol, Phase{1, 4}, required},
		{0, IPFS, Phase{1, 2}, forbidden},
		{0, IPFS, Phase{1, 3}, optional},
		{0, IPFS, Phase{3, 4}, required},
		{1, IPFS, Phase{0, 1}, forbidden},
		{1, IPFS, Phase{0, 4}, optional},
		{1, IPFS, Phase{2, 3}, required},
		{1, IPFS, Phase{2, 4}, optional},
		{1, IPFS, Phase{4, 4}, forbidden},
	} {
		if got := w.Providers(OwnKey(c.ad), c.filter, c.during); !maps.Equal(got, c.want) {
			t.Errorf("advertisement %d, filter %b, phase %v: got %v, want %v", c.ad, c.filter, c.during, got, c.want)
		}
	}
}

func TestSeedDeterminesBlocks(t *testing.T) {
	t.Parallel()
	var heads []string
	for _, seed := range []uint64{1, 1, 2} {
		w, err := Production(seed, MinSize)
		if err != nil {
			t.Fatal(err)
		}
		heads = append(heads, w.Ads[len(w.Ads)-1].CID.String())
	}
	if heads[0] != heads[1] || heads[0] == heads[2] {
		t.Errorf("seeds 1, 1 and 2 gave the heads %v, want only the first two to be equal", heads)
	}
}

func TestModelOfARemovalInAnyOrder(t *testing.T) {
	w := planProduction(1, 1000)
	removal := slices.IndexFunc(w.Ads, func(ad Ad) bool { return ad.Kind == Removal })
	for _, tc := range []struct {
		content, removal  Stage
		allowed, required bool
	}{
		{Unpublished, Unpublished, false, false},
		{Published, Unpublished, true, false},
		{Applied, Unpublished, true, true},
		{Applied, Published, true, false},
		{Published, Applied, false, false},
	} {
		stages := map[int]Stage{w.Ads[removal].target: tc.content, removal: tc.removal}
		providers := w.ProvidersAt(w.KeyShowing(removal), AnyProtocol, func(n int) Stage { return stages[n] })
		if required, allowed := providers[w.Ads[removal].Publisher]; allowed != tc.allowed || required != tc.required {
			t.Errorf("got %v, want %+v", providers, tc)
		}
	}
}
