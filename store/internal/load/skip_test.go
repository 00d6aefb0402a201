package load_test

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/storeapi"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/load"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// ownerWithGap returns a store that has applied ads 9 and 10, and whose walk is stuck at ad 8.
func ownerWithGap(t *testing.T, c testChain) *state.State {
	t.Helper()
	s := openMember(t, vfs.NewMem())
	storetest.Must(t, roles.On(s).Open([]peer.ID{"pub"}, storetest.Time)...)
	gap := &rows.Scan{Next: c[8].Ad, Pos: c[8].Pos}
	storetest.Must(t, chains.On(s).AddScanned("pub", []rows.AdRef{c[10].AdRef, c[9].AdRef}, 0, gap))
	c.apply(t, s, 10, 9)
	return s
}

// An owner that forgot the newer ads would read them again, and apply their removals to content that was added after them.
func TestSkipAheadIntoAGapKeepsTheNewerAds(t *testing.T) {
	c := newTestChain(10)
	other := frozenOwner(t, vfs.NewMem(), c)
	for height, wantMark := range map[int]int{2: 2, 8: 10} {
		s := ownerWithGap(t, c)
		landmarks, err := load.On(s).Landmarks("pub")
		storetest.Must(t, err)
		order, err := load.On(other).OrderOf("pub", c[height].Ad, landmarks)
		storetest.Must(t, err)
		to := storeapi.ReadPoint{Ad: c[height].Ad, Height: uint64(height)}
		storetest.Must(t, load.On(s).SkipAhead("pub", to, order, storetest.Time), storetest.Sound(s))

		if got := s.Known("pub").Progress; got.Epoch != 0 || got.Mark.Ad != c[wantMark].Ad {
			t.Errorf("after a skip to ad %d: got the progress %+v, want the mark at ad %d, and no reset", height, got, wantMark)
		}
		checkList(t, "content", c.found(t, s), 9, 10)
	}
}

func TestSkipAheadNeedsTheOrderOfAnUnreadCheckpoint(t *testing.T) {
	c := newTestChain(10)
	to := storeapi.ReadPoint{Ad: c[2].Ad, Height: 2}
	if err := load.On(ownerWithGap(t, c)).SkipAhead("pub", to, storeapi.Order{}, storetest.Time); !errors.Is(err, storeapi.ErrUnplaced) {
		t.Errorf("got error %v, want %v", err, storeapi.ErrUnplaced)
	}
}
