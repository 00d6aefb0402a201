package rows

import (
	"testing"

	"github.com/ipfs/go-cid"
)

// TestRangesWithoutEndLoseNothing checks that the ranges still cover all stored content after their number has reached maxRanges.
func TestRangesWithoutEndLoseNothing(t *testing.T) {
	a := Assignment{}
	ad := func(n int) cid.Cid { return cidOf(uint64(n)) }
	a.Ranges = []Range{{From: ad(1000), To: ad(1001)}}
	for n := range 2 * maxRanges {
		r := Range{From: ad(n), To: ad(n + 1)}
		if n == 0 {
			r.From = cid.Undef
		}
		a = a.WithRange(r, Position(n))
	}
	if len(a.Ranges) != maxRanges || a.Ranges[0].From != ad(1000) || !a.Whole() || a.Ranges[maxRanges-1].To != ad(2*maxRanges) {
		t.Errorf("%d ranges, whole %v", len(a.Ranges), a.Whole())
	}
}

func TestSeparateRangesAreNeverDropped(t *testing.T) {
	a := Assignment{}
	for n := range uint64(2 * maxRanges) {
		a = a.WithRange(Range{From: cidOf(2 * n), To: cidOf(2*n + 1)}, Position(n))
	}
	if len(a.Ranges) != 2*maxRanges {
		t.Errorf("got %d ranges, want %d", len(a.Ranges), 2*maxRanges)
	}
}
