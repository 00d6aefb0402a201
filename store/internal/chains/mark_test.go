package chains_test

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// doneAbove opens a store in which ads 2 to n are done and 1 is not.
func doneAbove(t *testing.T, fs vfs.FS, n rows.Position) *state.State {
	t.Helper()
	cfg := storetest.Config(fs)
	cfg.Tuning.MoveRows = 10
	s, err := open.Store(cfg)
	storetest.Must(t, err)
	t.Cleanup(func() { storetest.Must(t, s.Close()) })
	s.Moves = engine.NewTask("", nil) // the checkpoint advances only when the test calls MoveMarks
	storetest.Must(t, chains.On(s).AddPending("pub", []rows.AdRef{storetest.Link(1, 0)}))
	for pos := n; pos > 1; pos-- {
		storetest.Write(t, s, records.Ad{AdRef: storetest.Link(pos, pos-1), Publisher: "pub"}, storetest.Address)
	}
	return s
}

// TestCheckpointAdvancesInBoundedSteps checks that a transaction advances the checkpoint by at most MoveRows rows, and that the
// intermediate states are consistent.
func TestCheckpointAdvancesInBoundedSteps(t *testing.T) {
	const n = 95
	s := doneAbove(t, vfs.NewMem(), n)
	storetest.Write(t, s, records.Ad{AdRef: storetest.Link(1, 0), Publisher: "pub"}, storetest.Address)
	if p := chains.On(s).Progress("pub"); p.Mark != storetest.Link(11, 10) || p.AppliedCount != n-11 || p.Pending != 0 {
		t.Errorf("after one change: mark %d, %d done above, %d pending", p.Mark.Pos, p.AppliedCount, p.Pending)
	}
	// A new ad, far ahead of the checkpoint.
	storetest.Write(t, s, records.Ad{AdRef: storetest.Link(n+1, n), Publisher: "pub"}, storetest.Address)
	// An ad that has already been applied.
	storetest.Write(t, s, records.Ad{AdRef: storetest.Link(50, 49), Publisher: "pub"}, storetest.Address)
	storetest.Must(t, storetest.Sound(s), chains.MoveMarks(t.Context(), s))
	if p := chains.On(s).Progress("pub"); p.Mark != storetest.Link(n+1, n) || p.AppliedCount != 0 {
		t.Errorf("in the end: mark %d, %d done above", p.Mark.Pos, p.AppliedCount)
	}
	storetest.Must(t, storetest.Sound(s))
}

func TestCheckpointAdvanceResumesAfterCrash(t *testing.T) {
	const n = 95
	fs := vfs.NewCrashableMem()
	s := doneAbove(t, fs, n)
	storetest.Write(t, s, records.Ad{AdRef: storetest.Link(1, 0), Publisher: "pub"}, storetest.Address)
	storetest.Must(t, s.Sync())
	if d := chains.On(s).DurableProgress("pub"); d.Mark.Pos != 11 {
		t.Fatalf("mark %d", d.Mark.Pos)
	}
	cfg := storetest.Config(fs.CrashClone(vfs.CrashCloneCfg{}))
	cfg.Tuning.MoveRows = 10
	arrived := make(chan struct{})
	last := rows.Position(11)
	cfg.Passed = func(_ peer.ID, ad rows.AdRef) {
		if last++; ad != storetest.Link(last, last-1) {
			t.Errorf("the mark passed %d after %d", ad.Pos, last-1)
		}
		if ad.Pos == n {
			close(arrived)
		}
	}
	s, err := open.Store(cfg)
	storetest.Must(t, err)
	<-arrived
	if last != n {
		t.Errorf("the last ad that the mark passed is %d", last)
	}
	if p := chains.On(s).Progress("pub"); p.Mark.Pos != n || p.AppliedCount != 0 {
		t.Errorf("mark %d, %d done above", p.Mark.Pos, p.AppliedCount)
	}
	storetest.Must(t, storetest.Sound(s), s.Close())
}

// TestCheckpointIsSetAcrossManyAds uses SetMark to move the checkpoint forward over many ads, and then back. The pending ads that are newer
// than both checkpoints must stay pending.
func TestCheckpointIsSetAcrossManyAds(t *testing.T) {
	const n = 95
	s := doneAbove(t, vfs.NewMem(), n)
	storetest.Must(t, chains.On(s).AddPending("pub", walked(200, 121))) // leaves a gap: the store does not know ads 96 to 120
	storetest.Must(t, chains.On(s).SetMark("pub", storetest.Link(150, 149)))
	p := chains.On(s).Progress("pub")
	if p.Mark != storetest.Link(150, 149) || p.AppliedCount != 0 || p.Pending != 50 || p.Holes[0].Pos != 151 {
		t.Errorf("progress %+v", p)
	}
	storetest.Must(t, storetest.Sound(s), chains.On(s).SetMark("pub", storetest.Link(3, 2)))
	if p := chains.On(s).Progress("pub"); p.Mark != storetest.Link(3, 2) || p.Pending != 50 {
		t.Errorf("after it was set back: %+v", p)
	}
	storetest.Must(t, storetest.Sound(s))
}
