package chains_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/testutil/seedtest"
	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// stride is the gap that package ingest leaves between the positions that it assigns in two successive chain walks.
const stride = rows.Position(1) << 32

// asWalked returns the first n ads of a chain, with the positions that a series of short walks would assign. Each walk starts one
// stride above the previous one and counts down.
func asWalked(random *rand.Rand, top rows.Position, n int) (ads []rows.AdRef) {
	for len(ads) < n {
		walk := min(1+random.IntN(4)*random.IntN(4), n-len(ads))
		top += stride
		for k := range walk {
			ref := rows.AdRef{Ad: storetest.CID(uint64(len(ads) + 1)), Pos: top - rows.Position(walk-1-k)}
			if len(ads) > 0 {
				ref.Prev = ads[len(ads)-1].Ad
			}
			ads = append(ads, ref)
		}
	}
	return ads
}

// wantPlaces checks that the ads up to the checkpoint have consecutive heights, and that newer ads have none. The argument first is
// the height of the oldest ad. If it is 0, no ad may have a height.
func wantPlaces(t *testing.T, s *state.State, ads []rows.AdRef, first uint64) {
	t.Helper()
	mark := chains.On(s).Progress("pub").Mark.Pos
	chain := rows.ChainOf("pub", storetest.CID(1))
	for n, ad := range ads {
		want := rows.Place{}
		if ad.Pos <= mark && first > 0 {
			want = rows.Place{Chain: chain, Height: first + uint64(n)}
		}
		if got := chains.On(s).PlaceOf("pub", ad.Pos); got != want {
			t.Fatalf("ad %d of %d at %d, mark %d: place %d of %x, want %d of %x", n+1, len(ads), ad.Pos, mark, got.Height, got.Chain, want.Height, want.Chain)
		}
	}
}

// TestHeightsAreEqualOnAllNodes checks that heights depend neither on how the walks divided the chain, nor on the order in which the
// ads were applied.
func TestHeightsAreEqualOnAllNodes(t *testing.T) {
	slowtest.Mark(t)
	seed := seedtest.Seed(t)
	random := rand.New(rand.NewPCG(seed, 0))
	for range 20 {
		fs := vfs.NewCrashableMem()
		s := storetest.Open(t, fs)
		ads := asWalked(random, 0, 1+random.IntN(60))
		order := random.Perm(len(ads))
		if random.IntN(2) == 0 {
			slices.Sort(order)
		}
		for _, n := range order {
			storetest.Write(t, s, records.Ad{AdRef: ads[n], Publisher: "pub"}, storetest.Address)
			if random.IntN(8) == 0 {
				wantPlaces(t, s, ads, 1)
			}
		}
		wantPlaces(t, s, ads, 1)
		storetest.Must(t, s.Sync())
		storetest.Must(t, storetest.Sound(s))
		s = storetest.AfterPowerLoss(t, fs)
		wantPlaces(t, s, ads, 1)
	}
}

// TestHeightsContinueFromAnotherIndexer covers a new owner that takes over a publisher. It must continue counting ad heights from the
// checkpoint height that the previous owner reported. Without a valid report, the heights must be unknown.
func TestHeightsContinueFromAnotherIndexer(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	all := asWalked(random, 0, 50)
	a := storetest.Open(t, vfs.NewMem())
	storetest.Must(t, roles.On(a).Open([]peer.ID{"pub"}, storetest.Time)[0])
	for _, ad := range all[:30] {
		storetest.Write(t, a, records.Ad{AdRef: ad, Publisher: "pub"}, storetest.Address)
	}
	storetest.Must(t, a.Sync())
	all30, err := roles.On(a).CloseRoles([]peer.ID{"pub"}, storetest.Time)
	storetest.Must(t, err)
	closed := all30[0]
	for _, tc := range []struct {
		name        string
		told, wrong bool
	}{{"told", true, false}, {"not told", false, false}, {"told what cannot be", false, true}} {
		t.Run(tc.name, func(t *testing.T) {
			o := roles.Takeover{Publisher: "pub", From: "a", Mark: rows.AdRef{Ad: closed.Ad, Pos: stride}, Height: closed.Height}
			first := uint64(0)
			if tc.wrong {
				o.Place = rows.Place{Chain: rows.ChainID{1}, Height: 1<<64 - 1}
			}
			if tc.told {
				o.Place, first = chains.On(a).PlaceOf("pub", closed.Pos), 31
			}
			b := storetest.Open(t, vfs.NewMem())
			storetest.Must(t, roles.On(b).TakeOver([]roles.Takeover{o})[0])
			rest := slices.Clone(all[30:])
			for n, pos := range asWalked(random, stride, len(rest)) {
				rest[n].Pos = pos.Pos
				storetest.Write(t, b, records.Ad{AdRef: rest[n], Publisher: "pub"}, storetest.Address)
			}
			if chains.On(b).Progress("pub").Mark.Ad != all[49].Ad {
				t.Fatal("the mark is not at the last ad")
			}
			wantPlaces(t, b, rest, first)
			// A backfill gives older ads positions below the checkpoint that was taken over. The store must report no height for those
			// positions, because no rows.Run covers them.
			for k := range rows.Position(40) {
				if at := chains.On(b).PlaceOf("pub", stride-1-k); at != (rows.Place{}) {
					t.Fatalf("place %v below the mark taken over", at)
				}
			}
			storetest.Must(t, storetest.Sound(b))
		})
	}
}

// TestHeightsAreNotGuessed checks that a manually set checkpoint and the ads after it have no height. After the store releases the
// publisher, heights are counted from scratch.
func TestHeightsAreNotGuessed(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	ads := asWalked(rand.New(rand.NewPCG(3, 4)), 0, 20)
	for _, ad := range ads[:10] {
		storetest.Write(t, s, records.Ad{AdRef: ad, Publisher: "pub"}, storetest.Address)
	}
	storetest.Must(t, chains.On(s).SetMark("pub", ads[12]))
	for _, ad := range ads[13:] {
		storetest.Write(t, s, records.Ad{AdRef: ad, Publisher: "pub"}, storetest.Address)
	}
	wantPlaces(t, s, ads[:10], 1)
	wantPlaces(t, s, ads[10:], 0)
	storetest.Must(t, chains.On(s).SetMark("pub", ads[5]))
	wantPlaces(t, s, ads[:5], 1)
	wantPlaces(t, s, ads[5:], 0)
	if known, err := roles.On(s).Release("pub", nil, nil); !known || err != nil {
		t.Fatal(known, err)
	}
	top, err := chains.On(s).Top("pub")
	storetest.Must(t, err)
	again := slices.Clone(ads)
	for n, at := range asWalked(rand.New(rand.NewPCG(5, 6)), top+stride, 20) {
		again[n].Pos = at.Pos
		storetest.Write(t, s, records.Ad{AdRef: again[n], Publisher: "pub"}, storetest.Address)
	}
	wantPlaces(t, s, again, 1)
	storetest.Must(t, storetest.Sound(s))
}
