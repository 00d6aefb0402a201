package holdings

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/testutil/seedtest"
)

// modelHead is the number of a model chain's newest advertisement, which only open ranges include.
const modelHead = 8

func modelAd(height int) string {
	if height == 0 || height == modelHead {
		return ""
	}
	return strconv.Itoa(height)
}

// randomPart returns a part, and the advertisements that it has.
func randomPart(r *rand.Rand) (p Part, has [modelHead + 1]bool) {
	mark := func(from, to int, value bool) admin.Range {
		for height := from + 1; height <= to; height++ {
			has[height] = value
		}
		return admin.Range{From: modelAd(from), To: modelAd(to)}
	}
	if r.IntN(2) == 0 {
		from := r.IntN(modelHead)
		p.Ranges = []admin.Range{mark(from, modelHead, true)}
		for from += r.IntN(3); from < modelHead-1 && r.IntN(2) == 0; from += 1 + r.IntN(3) {
			p.Borrowed = append(p.Borrowed, mark(from, from+1, false))
		}
		r.Shuffle(len(p.Borrowed), func(i, j int) { p.Borrowed[i], p.Borrowed[j] = p.Borrowed[j], p.Borrowed[i] })
	}
	for range r.IntN(4) {
		from := max(r.IntN(modelHead+2)-3, 0)
		p.Spans = append(p.Spans, mark(from, from+1+r.IntN(modelHead-1-from), true))
	}
	return p, has
}

// TestChainAgreesWithSetsOfAdvertisements checks that a count is never too high, and that it is exact if the order is known.
func TestChainAgreesWithSetsOfAdvertisements(t *testing.T) {
	r := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	order := Part{Layout: new(admin.Layout)}.OrderOnly()
	for height := 1; height < modelHead; height++ {
		order.Layout.Order = append(order.Layout.Order, modelAd(height))
	}
	for range 5000 {
		var parts []Part
		keepers := make(map[int][]int) // by height
		for i := range 1 + r.IntN(7) {
			p, has := randomPart(r)
			parts = append(parts, p)
			for height := range has {
				if has[height] {
					keepers[height] = append(keepers[height], i)
				}
			}
		}
		want := len(parts)
		for height := 1; height <= modelHead; height++ {
			want = min(want, len(keepers[height]))
		}
		if got := Copies(parts, admin.Range{}, 0, 9); got > want {
			t.Fatalf("got %d replicas, want at most %d for %+v", got, want, parts)
		}
		ordered := NewChain(append(parts, order), 0)
		if got := ordered.Replicas(9); got != want {
			t.Fatalf("got %d replicas with a known order, want %d for %+v", got, want, parts)
		}
		wanted := len(keepers[modelHead])
		holes := ordered.Holes(wanted)
		if hasHoles := len(holes) > 0; hasHoles != (want < wanted) {
			t.Fatalf("got the holes %+v, but %d of %d replicas exist in %+v", holes, want, wanted, parts)
		}
		for _, h := range holes {
			top, _ := strconv.Atoi(h.Top)
			if len(keepers[top]) >= wanted || !slices.Equal(h.Keepers, keepers[top]) {
				t.Fatalf("got the hole %+v, but %v of %d indexers have its top in %+v", h, keepers[top], wanted, parts)
			}
		}
	}
}

// TestManyRangesAreCountedExactly has chains that are near the limits of the reports, and must not exceed the limit of a search.
func TestManyRangesAreCountedExactly(t *testing.T) {
	for _, test := range []struct{ replicas, holders, loans int }{{5, 200, 0}, {2, 20, 256}, {3, 20, 64}} {
		var parts []Part
		for replica := range test.replicas {
			name := func(n int) string { return strconv.Itoa(replica) + "." + strconv.Itoa(n) }
			from := ""
			for n := range test.holders {
				parts, from = append(parts, Part{Ranges: []admin.Range{{From: from, To: name(n)}}}), name(n)
			}
			var lent []admin.Range
			for n := range test.loans {
				lent = append(lent, admin.Range{From: name(1000 + 2*n), To: name(1001 + 2*n)})
			}
			parts = append(parts, Part{Spans: lent}, Part{Ranges: []admin.Range{{From: from}}, Borrowed: lent})
		}
		if got := Copies(parts, admin.Range{}, 0, test.replicas); got != test.replicas {
			t.Errorf("%+v: got %d replicas", test, got)
		}
	}
}
