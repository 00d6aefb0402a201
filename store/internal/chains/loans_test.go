package chains_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// TestClosedOwnerClaimsExactlyWhatItHasStored advances a checkpoint through borrowed ranges that overlap or contain each other, as those
// of several earlier owners do. The position of each ad is its number.
func TestClosedOwnerClaimsExactlyWhatItHasStored(t *testing.T) {
	const takeover, length = 2, 16
	var ads []cid.Cid
	for n := range uint64(length + 1) {
		ads = append(ads, storetest.CID(n))
	}
	for seed := range uint64(2000) {
		random := rand.New(rand.NewPCG(seed, 0))
		a := rows.Assignment{Role: rows.RoleOwner}.WithRange(rows.Range{From: ads[takeover]}, takeover)
		for range 1 + random.IntN(4) {
			from := takeover + random.IntN(length-takeover)
			to := from + 1 + random.IntN(length-from)
			a.Loans = append(a.Loans, rows.Loan{
				Range: rows.Range{From: ads[from], To: ads[to]},
				First: rows.Position(from + 1), Last: rows.Position(to), Next: ads[from],
			})
		}
		stop := takeover + random.IntN(length-takeover+1)
		var want []int
		for n := takeover + 1; n <= stop; n++ {
			if !a.Borrows(rows.Position(n)) {
				want = append(want, n)
			}
		}

		for checkpoint := takeover; checkpoint < stop; checkpoint += 1 + random.IntN(3) {
			a = chains.Settled(a, rows.Position(checkpoint), 0)
		}
		a = chains.ClosedAt(a, rows.Stand{Ad: ads[stop], Pos: rows.Position(stop)}, 0)

		var got []int
		for _, r := range a.Ranges {
			for n := slices.Index(ads, r.From) + 1; n <= slices.Index(ads, r.To); n++ {
				got = append(got, n)
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("seed %d: the owner claims the ads %v, want %v", seed, got, want)
		}
	}
}
