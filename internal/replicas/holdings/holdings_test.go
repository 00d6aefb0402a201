package holdings

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/testutil/seedtest"
)

// spans parses ranges from space-separated words of the form "from-to".
func spans(words string) (out []admin.Range) {
	for w := range strings.FieldsSeq(words) {
		from, to, _ := strings.Cut(w, "-")
		out = append(out, admin.Range{From: from, To: to})
	}
	return out
}

func TestCopiesAreCompleteChains(t *testing.T) {
	for ranges, want := range map[string]int{
		"":                        0,
		"-":                       1,
		"- -":                     2,
		"-1":                      0,
		"1-":                      0,
		"-1 1-":                   1,
		"-1 2-":                   0,
		"-1 1- 1-":                1,
		"-1 -1 1- 1-":             2,
		"-1 1- -":                 2,
		"-1 1-2 2- -":             2,
		"-1 -2 1-2 2- 2-":         2,
		"-1 -2 1-3 2-3 3-4 4-":    1,
		"-1 1-2 1-3 2-4 3-4 4- -": 2,
		"-1 1-1 1-":               1,
	} {
		if got := copiesOf(spans(ranges), 9); got != want {
			t.Errorf("%q: %d copies, want %d", ranges, got, want)
		}
	}
}

// TestCopiesEqualMinimumOverHeights checks Copies against Menger's theorem: the number of disjoint paths equals the minimum number
// of ranges whose loss disconnects the genesis from the newest ad. It finds that minimum by brute force.
func TestCopiesEqualMinimumOverHeights(t *testing.T) {
	seed := seedtest.Seed(t)
	r := rand.New(rand.NewPCG(seed, 0))
	ads := []string{"", "1", "2", "3"}
	for range 2000 {
		var ranges []admin.Range
		for range r.IntN(9) {
			from := r.IntN(len(ads))
			to := from + 1 + r.IntN(len(ads)-from)
			g := admin.Range{From: ads[from]}
			if to < len(ads) {
				g.To = ads[to]
			}
			ranges = append(ranges, g)
		}
		if got, want := copiesOf(ranges, 99), narrowest(ranges); got != want {
			t.Fatalf("%v: %d copies, want %d", ranges, got, want)
		}
	}
}

// narrowest returns the minimum number of ranges whose removal leaves no path from the genesis to the newest ad.
func narrowest(ranges []admin.Range) int {
	least := len(ranges)
	for without := range 1 << len(ranges) {
		var left []admin.Range
		for n, g := range ranges {
			if without&(1<<n) == 0 {
				left = append(left, g)
			}
		}
		if copiesOf(left, 1) == 0 {
			least = min(least, len(ranges)-len(left))
		}
	}
	return least
}

// copiesOf returns the number of replicas if each range is on another indexer, and only adjoining ranges count.
func copiesOf(ranges []admin.Range, most int) int {
	return Copies(separately(ranges), admin.Range{}, 0, most)
}

func separately(ranges []admin.Range) (parts []Part) {
	for _, r := range ranges {
		parts = append(parts, Part{Ranges: []admin.Range{r}, Forked: true})
	}
	return parts
}

func TestReplicasAreOnDifferentIndexers(t *testing.T) {
	for _, tc := range []struct {
		indexers []string
		want     int
	}{
		{[]string{"-", "-1 1-"}, 2},
		{[]string{"-1 1-", "-1", "1-"}, 2},
		{[]string{"-1 1-2 2-", "-2", "1-"}, 2}, // the first indexer's ranges prove that 1 precedes 2, so the other two overlap
		{[]string{"-1 2-", "-2", "1-"}, 1},
		{[]string{"-1 2-", "-2", "1-", "-"}, 2},
	} {
		var parts []Part
		for _, ranges := range tc.indexers {
			parts = append(parts, Part{Ranges: spans(ranges)})
		}
		if got := Copies(parts, admin.Range{}, 0, 9); got != tc.want {
			t.Errorf("%q: got %d replicas, want %d", tc.indexers, got, tc.want)
		}
	}
}

func TestCopiesOfARange(t *testing.T) {
	for _, tc := range []struct {
		ranges, stretch string
		want            int
	}{
		{"-1 1-2 2-", "1-2", 1},
		{"-1 1-2 2-", "-2", 1},
		{"-1 1-2 2-", "1-", 1},
		{"-", "1-2", 0}, // the complete chain includes 1-2, but nothing shows that ads 1 and 2 are in it
		{"-1 1-3 2-3 1-2", "1-3", 2},
		{"", "1-1", 9},
	} {
		if got := Copies(separately(spans(tc.ranges)), spans(tc.stretch)[0], 0, 9); got != tc.want {
			t.Errorf("%q: %d copies of %s, want %d", tc.ranges, got, tc.stretch, tc.want)
		}
	}
}

// TestPartsThatDoNotCount checks that Copies ignores an indexer's Part if it is below the requested height, has no ads, or lacks content
// that is stored on another indexer.
func TestPartsThatDoNotCount(t *testing.T) {
	whole := spans("-")
	low, high := Part{Ranges: whole, Height: 4}, Part{Ranges: whole, Height: 5}
	for _, tc := range []struct {
		parts []Part
		want  int
	}{
		{[]Part{low}, 0},
		{[]Part{low, high}, 1},
		{[]Part{{Ranges: whole, Height: 5, Empty: true}, high}, 1},
		{[]Part{{Ranges: whole, Height: 5, LacksContent: true}, high}, 1},
	} {
		if got := Copies(tc.parts, admin.Range{}, 5, 9); got != tc.want {
			t.Errorf("%+v: %d copies up to 5, want %d", tc.parts, got, tc.want)
		}
	}
}
