package load_test

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store"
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
		to := store.ReadPoint{Ad: c[height].Ad, Height: uint64(height)}
		storetest.Must(t, load.On(s).SkipAhead("pub", to, order, storetest.Time), storetest.Sound(s))

		if got := s.Known("pub").Progress; got.Epoch != 0 || got.Mark.Ad != c[wantMark].Ad {
			t.Errorf("after a skip to ad %d: got the progress %+v, want the mark at ad %d, and no reset", height, got, wantMark)
		}
		checkList(t, "content", c.found(t, s), 9, 10)
	}
}

func TestSkipAheadNeedsTheOrderOfAnUnreadCheckpoint(t *testing.T) {
	c := newTestChain(10)
	to := store.ReadPoint{Ad: c[2].Ad, Height: 2}
	if err := load.On(ownerWithGap(t, c)).SkipAhead("pub", to, store.Order{}, storetest.Time); !errors.Is(err, store.ErrUnplaced) {
		t.Errorf("got error %v, want %v", err, store.ErrUnplaced)
	}
}

// If the store called a skipped ad older than its takeover, a new owner would assume a fork there, and would claim the ads in between.
func TestSkippedAdIsNoForkPointForAnOlderCheckpoint(t *testing.T) {
	const takeover, skipped, newest = 2, 6, 10
	c := newTestChain(newest)
	for _, role := range []rows.Role{rows.RoleOwner, rows.RoleHolder} {
		s := openMember(t, vfs.NewMem())
		at := rows.AdRef{Ad: c[takeover].Ad, Pos: rows.ResetStride}
		storetest.Must(t, roles.On(s).TakeOver([]roles.Takeover{{Publisher: "pub", Time: storetest.Time, Mark: at, Height: takeover}})...)
		head := rows.AdRef{Ad: c[newest].Ad, Prev: c[newest-1].Ad, Pos: 2 * rows.ResetStride}
		storetest.Must(t, chains.On(s).AddScanned("pub", []rows.AdRef{head}, 0, &rows.Scan{Next: head.Prev, Pos: head.Pos - 1}))
		bulk := load.On(s)
		storetest.Must(t, bulk.SkipAhead("pub", store.ReadPoint{Ad: head.Ad, Height: newest}, store.Order{}, storetest.Time))
		storetest.Must(t, bulk.AddForkPoint("pub", store.ReadPoint{Ad: c[skipped].Ad}))
		if role == rows.RoleHolder {
			_, err := roles.On(s).CloseRoles([]peer.ID{"pub"}, storetest.Time)
			storetest.Must(t, err)
		}

		for checkpoint, want := range map[int]cid.Cid{takeover: cid.Undef, newest: c[skipped].Ad} {
			got, err := bulk.FindForkPoint("pub", c[checkpoint].Ad, []cid.Cid{c[skipped].Ad})
			if err != nil || got.Ad != want {
				t.Errorf("role %d, checkpoint at ad %d: got the fork point %v and error %v, want %v", role, checkpoint, got.Ad, err, want)
			}
		}
	}
}
