package chains_test

import (
	"maps"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// branching opens a store in which ads 1 to 10 of a chain are done, and ads 11 to n are pending.
func branching(t *testing.T, fs vfs.FS, n rows.Position) *state.State {
	t.Helper()
	cfg := storetest.Config(fs)
	cfg.Tuning.MoveRows = 10
	s, err := open.Store(cfg)
	storetest.Must(t, err)
	t.Cleanup(func() { storetest.Must(t, s.Close()) })
	s.Moves = engine.NewTask("", nil) // the checkpoint advances only when the test calls MoveMarks
	for pos := rows.Position(1); pos <= 10; pos++ {
		apply(t, s, pos, pos-1)
	}
	if n > 10 {
		storetest.Must(t, chains.On(s).AddPending("pub", walked(n, 11)))
	}
	return s
}

func apply(t *testing.T, s *state.State, pos, prev rows.Position) {
	t.Helper()
	storetest.Write(t, s, records.Ad{AdRef: storetest.Link(pos, prev), Publisher: "pub"}, storetest.Address)
}

func wantMark(t *testing.T, s *state.State, mark rows.Position, pending, again int) {
	t.Helper()
	storetest.Must(t, storetest.Sound(s))
	p := chains.On(s).Progress("pub")
	ads, err := chains.On(s).AgainBacklog("pub", 0, 1000)
	storetest.Must(t, err)
	if p.Mark.Pos != mark || p.Pending != pending || len(ads) != again {
		t.Errorf("mark %d, %d pending, %d to be applied in spite of it; want %d, %d, %d", p.Mark.Pos, p.Pending, len(ads), mark, pending, again)
	}
}

// TestBranchStillAppliesPendingAdsOfOldBranch covers a chain that forks while ads of the old branch are pending. The checkpoint must move
// to the new branch regardless of how many ads are pending, and it must still be possible to apply those ads.
func TestBranchStillAppliesPendingAdsOfOldBranch(t *testing.T) {
	for _, n := range []rows.Position{15, 55} {
		s := branching(t, vfs.NewMem(), n)
		trouble := rows.Trouble{Attempts: 1, Since: storetest.Time, Next: storetest.Time, Reason: "gone"}
		storetest.Must(t, chains.On(s).SetTrouble("pub", storetest.Link(11, 10), trouble))
		apply(t, s, 101, 100)
		wantMark(t, s, 10, int(n)-10, 0)
		apply(t, s, 100, 5)
		storetest.Must(t, chains.MoveMarks(t.Context(), s))
		wantMark(t, s, 101, 0, int(n)-10)
		st, ok, err := chains.On(s).AdState(storetest.CID(11))
		if storetest.Must(t, err); !ok || st.Verdict != rows.Pending || st.Trouble.Reason != "gone" {
			t.Errorf("ad that waits: %+v", st)
		}
		apply(t, s, 11, 10)
		wantMark(t, s, 101, 0, int(n)-11)
	}
}

// TestBranchWaitsForWalkUntilTwoFailures checks when the checkpoint moves to a new branch. The checkpoint waits for an unfinished
// walk, which may find more ads of the old branch. It stops waiting after the walk has failed twice, because the publisher may have
// lost those ads.
func TestBranchWaitsForWalkUntilTwoFailures(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := branching(t, fs, 0)
	storetest.Must(t, chains.On(s).AddScanned("pub", walked(60, 50), 0, &rows.Scan{Next: storetest.CID(49), Pos: 49}))
	apply(t, s, 60, 59)
	apply(t, s, 100, 5)
	for attempts := range uint32(3) {
		storetest.Must(t, chains.On(s).SetScanTrouble("pub", 49, rows.Trouble{Attempts: attempts, Since: storetest.Time, Next: storetest.Time, Reason: "gone"}))
		if attempts < 2 {
			storetest.Must(t, chains.MoveMarks(t.Context(), s))
			wantMark(t, s, 10, 10, 0)
		}
	}
	storetest.Must(t, s.Sync())
	s = storetest.AfterPowerLoss(t, fs) // the background task resumes after a restart
	storetest.Must(t, chains.MoveMarks(t.Context(), s))
	wantMark(t, s, 100, 0, 10)
}

// TestBranchIsFollowedInStoreOfOlderRelease checks that the checkpoint catches up in a store from an older release, which never
// moved the checkpoint to a new branch.
func TestBranchIsFollowedInStoreOfOlderRelease(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := branching(t, fs, 0)
	const first, last = 100, 5000
	_, err := s.Update(func(tx *state.Tx) error {
		tx.ChangeProgress("pub").Above = last - first + 1
		for pos := rows.Position(first); pos <= last; pos++ {
			ad := storetest.Link(pos, pos-1)
			if pos == first {
				ad.Prev = storetest.CID(5)
			}
			if err := tx.Set(rows.PeerPosKey(rows.PrefixAbove, "pub", pos), rows.Encode(&rows.PendingAd{AdRef: ad})); err != nil {
				return err
			}
		}
		return nil
	})
	storetest.Must(t, err, s.Sync())
	s = storetest.AfterPowerLoss(t, fs)
	storetest.Must(t, chains.MoveMarks(t.Context(), s))
	wantMark(t, s, last, 0, 0)
}

func TestBranchIsFollowedWhenWalkEnds(t *testing.T) {
	s := branching(t, vfs.NewMem(), 0)
	storetest.Must(t, chains.On(s).AddScanned("pub", walked(60, 50), 0, &rows.Scan{Next: storetest.CID(49), Pos: 49}))
	apply(t, s, 100, 0)
	wantMark(t, s, 10, 11, 0)
	storetest.Must(t, chains.On(s).AddScanned("pub", walked(49, 11), 49, nil), chains.MoveMarks(t.Context(), s))
	wantMark(t, s, 100, 0, 50)
}

// TestBranchCheckpointReachesHead checks that the checkpoint reaches the head of a chain with random branches. Ads are applied in random
// order, and ads that are not ancestors of the head may be lost.
func TestBranchCheckpointReachesHead(t *testing.T) {
	slowtest.Mark(t)
	r := storetest.Rand(t)
	for range 50 {
		s := branching(t, vfs.NewMem(), 0)
		before := map[rows.Position]rows.Position{}
		for pos := rows.Position(1); pos <= 10; pos++ {
			before[pos] = pos - 1
		}
		head, done := rows.Position(10), func(pos rows.Position) { apply(t, s, pos, before[pos]) }
		for top := rows.Position(100); top <= 600; top += 100 {
			known := slices.Sorted(maps.Keys(before))
			prev := known[r.IntN(len(known))]
			if r.IntN(6) == 0 {
				prev = 0
			}
			var walk []rows.AdRef
			for pos := top; pos < top+rows.Position(1+r.IntN(6)); pos++ {
				before[pos], head, prev = prev, pos, pos
				walk = append([]rows.AdRef{storetest.Link(pos, before[pos])}, walk...)
			}
			storetest.Must(t, chains.On(s).AddScanned("pub", walk, 0, nil))
			for _, ad := range walk {
				if r.IntN(3) == 0 {
					done(ad.Pos)
				}
			}
		}
		var needed []rows.Position
		for pos := head; pos != 0; pos = before[pos] {
			needed = append(needed, pos)
		}
		r.Shuffle(len(needed), func(i, j int) { needed[i], needed[j] = needed[j], needed[i] })
		for _, pos := range needed {
			done(pos)
		}
		for pos, prev := range before { // record two failed attempts for the ads that are still pending
			storetest.Must(t, chains.On(s).SetTrouble("pub", storetest.Link(pos, prev), rows.Trouble{Attempts: 2, Since: storetest.Time, Next: storetest.Time}))
		}
		storetest.Must(t, chains.MoveMarks(t.Context(), s), storetest.Sound(s))
		if p := chains.On(s).Progress("pub"); p.Mark.Pos != head || p.Pending != 0 || p.AppliedCount != 0 {
			t.Fatalf("mark %d, %d pending, applied above %v; the head is %d of %v", p.Mark.Pos, p.Pending, storetest.Positions(p.Applied), head, before)
		}
	}
}

// TestBranchHasHeightsOfItsOwnChain checks that the ads of a new branch get the same heights as on an indexer that never saw the old
// branch. The ads of the old branch lose their heights.
func TestBranchHasHeightsOfItsOwnChain(t *testing.T) {
	s := branching(t, vfs.NewMem(), 0)
	apply(t, s, 100, 5)
	apply(t, s, 101, 100)
	chain := rows.ChainOf("pub", storetest.Link(1, 0).Ad)
	for pos, height := range map[rows.Position]uint64{5: 5, 6: 0, 10: 0, 100: 6, 101: 7} {
		want := rows.Place{Chain: chain, Height: height}
		if height == 0 {
			want = rows.Place{}
		}
		if at := chains.On(s).PlaceOf("pub", pos); at != want {
			t.Errorf("place of %d: %+v, want %+v", pos, at, want)
		}
	}
	height := func() uint64 { return s.Known("pub").Progress.Height }
	if height() != 7 {
		t.Errorf("%d ads up to the mark, want 7", height())
	}
	if apply(t, s, 200, 0); height() != 1 {
		t.Errorf("%d ads in a chain that was begun anew", height())
	}
	storetest.Must(t, storetest.Sound(s))
}
