package chains_test

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/integrity"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// TestReapplyRemembersLaterRemovals checks that a reapplied ad does not restore content that a newer ad removed. This must hold even after
// the checkpoint has passed the removal and the store has restarted.
func TestReapplyRemembersLaterRemovals(t *testing.T) {
	fs := vfs.NewMem()
	s := storetest.Open(t, fs)
	c := storetest.NewChain("pub", "prov")
	old, second, gone, last := c.Next("a", "1"), c.Next("b", "2"), c.Next("a", "3"), c.Next("c", "4")
	storetest.Write(t, s, old, records.Effect{Kind: records.EffectNone, Verdict: rows.Rejected, Reason: "no entries"})
	storetest.Write(t, s, second, storetest.Content, storetest.MH(2))
	storetest.Must(t, chains.On(s).AddAgain("pub", []rows.AdRef{old.AdRef}, true))
	storetest.Write(t, s, gone, storetest.Removal)
	storetest.Write(t, s, last, storetest.Content, storetest.MH(4))
	if got := chains.On(s).Progress("pub").Mark.Pos; got != last.Pos {
		t.Fatalf("mark at %d, want %d", got, last.Pos)
	}
	storetest.Must(t, s.Close())
	s = storetest.Open(t, fs)
	removed, err := storetest.RemovedAt(s, "pub", "prov", old.ContextID, old.Pos)
	if err != nil || !removed {
		t.Fatalf("removal of the ad's context is known: %v, %v", removed, err)
	}
	storetest.Write(t, s, old, storetest.Content, storetest.MH(1)) // reapply the old ad, although its context has been removed
	if v, err := records.On(s).Find(storetest.MH(1)); err != nil || len(v) != 0 {
		t.Errorf("the ad brought back what was removed: %v, %v", v, err)
	}
	if left := againBacklog(t, s, "pub"); len(left) != 0 {
		t.Errorf("%d ads are left to be applied again", len(left))
	}
	for k := range 3 {
		storetest.Write(t, s, c.Next("d", string(rune('5'+k))), storetest.Content, storetest.MH(uint64(5+k)))
	}
	storetest.Must(t, integrity.Check(t.Context(), s, func(d integrity.Damage) error { t.Errorf("damage: %v", d); return nil }))
}

// TestReapplyIsCountedUntilDone checks the count of publishers whose ads are being reapplied. A publisher must be counted from the time of
// the request, during the chain walk, and until its last ad is applied. The count must survive a restart.
func TestReapplyIsCountedUntilDone(t *testing.T) {
	fs := vfs.NewMem()
	s := storetest.Open(t, fs)
	c := storetest.NewChain("pub", "prov")
	ad := c.Next("a", "1")
	storetest.Write(t, s, ad, storetest.Content, storetest.MH(1))
	count := func(when string, want int) {
		t.Helper()
		if n, err := chains.On(s).ReapplyingOf(); len(n) != want || err != nil {
			t.Errorf("%s: %d, %v; want %d", when, len(n), err, want)
		}
	}
	count("at first", 0)
	storetest.Must(t, chains.On(s).AddRevisit("pub", rows.Revisit{All: true}), chains.On(s).AddRevisit("other", rows.Revisit{All: true, Skipped: true}),
		chains.On(s).AddRevisit("third", rows.Revisit{Skipped: true}))
	count("wished", 2)
	storetest.Must(t, s.Close())
	s = storetest.Open(t, fs)
	count("after a restart", 2)
	wish, _, err := chains.On(s).Revisit("pub")
	storetest.Must(t, err, chains.On(s).AddAgain("pub", []rows.AdRef{ad.AdRef}, false))
	count("noted", 2)
	storetest.Must(t, chains.On(s).RevisitWalked("pub", wish.Number), s.Close())
	s = storetest.Open(t, fs)
	count("the way is over", 2)
	storetest.Write(t, s, ad, storetest.Content, storetest.MH(1))
	count("applied", 1)
}
