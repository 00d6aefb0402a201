package roles_test

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/integrity"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

func TestFreezeStopsPutsOfOpenWriters(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	c := storetest.NewChain("pub", "prov")
	w, err := storetest.Begin(s, c.Next("a", "m"))
	storetest.Must(t, err)
	storetest.Must(t, w.Put(storetest.MHs(0, 10)))
	storetest.Must(t, s.Roles.FreezeFor(storetest.Time, ""))
	if err := w.Put(storetest.MHs(10, 10)); !errors.Is(err, engine.ErrFrozen) {
		t.Errorf("put after freeze: %v, want ErrFrozen", err)
	}
	if err := w.Put(nil); !errors.Is(err, engine.ErrFrozen) {
		t.Errorf("empty put after freeze: %v, want ErrFrozen", err)
	}
	if err := storetest.TryWrite(s, c.Next("b", "m"), storetest.Content, storetest.MH(20)); !errors.Is(err, engine.ErrFrozen) {
		t.Errorf("put of a writer begun after freeze: %v, want ErrFrozen", err)
	}
	storetest.Must(t, s.Roles.Unfreeze())
	if err := w.Put(storetest.MHs(10, 10)); err != nil {
		t.Errorf("put after unfreeze: %v", err)
	}
}

func TestFrozenStoreAppliesRemovalsMetadataAndAddresses(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	c := storetest.NewChain("pub", "prov")
	storetest.Write(t, s, c.Next("a", "m1"), storetest.Content, storetest.MH(1))
	storetest.Write(t, s, c.Next("b", "m1"), storetest.Content, storetest.MH(1))
	storetest.Must(t, s.Roles.FreezeFor(storetest.Time, ""))
	storetest.Write(t, s, c.Next("a", "m2"), storetest.Metadata)
	storetest.Write(t, s, c.Next("b", ""), storetest.Removal)
	moved := c.Next("", "")
	e := storetest.Address.At("/ip4/1.2.3.4/tcp/5")
	storetest.Write(t, s, moved, e)
	if got := storetest.Found(t, s.State, storetest.MH(1)); len(got) != 1 || got["a"] != "m2" {
		t.Errorf("found %v, want a:m2", got)
	}
	if p, _, err := records.On(s.State).Provider("prov"); err != nil || len(p.Addrs) != 1 || p.LastAd != moved.CID {
		t.Errorf("provider %+v, %v", p, err)
	}
	if p := s.Chains.ProgressSummary("pub"); p.Mark.Ad != moved.CID {
		t.Errorf("mark %v, want %v", p.Mark.Ad, moved.CID)
	}
}

func TestContentSkippedWhileFrozenChangesOnlyWhatIsHeld(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	c := storetest.NewChain("pub", "prov")
	storetest.Write(t, s, c.Next("held", "m1"), storetest.Content, storetest.MH(1))
	partial := c.Next("partial", "m1")
	w, err := storetest.Begin(s, partial)
	storetest.Must(t, err)
	storetest.Must(t, w.Put(storetest.MHs(2, 1)))
	storetest.Must(t, s.Roles.FreezeFor(storetest.Time, ""))
	if err := w.Commit(); !errors.Is(err, engine.ErrFrozen) {
		t.Fatalf("commit after freeze: %v, want ErrFrozen", err)
	}
	again := c.Next("held", "m2")
	storetest.Must(t, storetest.Record(s, again, c.Next("new", "m3")))
	if got := storetest.Found(t, s.State, storetest.MH(1)); len(got) != 1 || got["held"] != "m2" {
		t.Errorf("found %v, want held:m2", got)
	}
	if got := storetest.Found(t, s.State, storetest.MH(2)); len(got) != 0 {
		t.Errorf("found %v of an ad skipped half way", got)
	}
	st, err := records.On(s.State).Stats()
	if err != nil || st.Records != 1 || st.Postings != 1 {
		t.Errorf("stats %+v, %v; want one record, one posting", st, err)
	}
	if got, _, err := s.Chains.AdState(again.CID); err != nil || got.Verdict != rows.SkippedFrozen {
		t.Errorf("state %+v, %v", got, err)
	}
	storetest.Must(t, storetest.Sound(s.State))
}

func TestFrozenAtIsDurableCheckpoint(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := storetest.Open(t, fs)
	e := storetest.Content.At("/ip4/1.2.3.4/tcp/5")
	c := storetest.NewChain("pub", "prov")
	first, hole := c.Next("a", "m"), c.Next("a", "m")
	above := c.Next("a", "m")
	storetest.Write(t, s, first, e, storetest.MH(1))
	storetest.Must(t, storetest.Record(s, hole))
	storetest.Write(t, s, above, e, storetest.MH(2)) // an older ad is still pending, so the checkpoint does not advance
	storetest.Must(t, s.Roles.FreezeFor(storetest.Time, ""))
	// Everything applied before the freeze is durable when FreezeFor returns.
	for name, s := range map[string]*open.Layers{"frozen": s, "after power loss": storetest.Open(t, fs.CrashClone(vfs.CrashCloneCfg{}))} {
		p, _, err := records.On(s.State).Provider("prov")
		if err != nil || !s.Frozen.Load() || p.FrozenAt != first.CID || !p.FrozenAtTime.Equal(storetest.Time) {
			t.Errorf("%s: frozen %v at %v %v %v, want %v", name, s.Frozen.Load(), p.FrozenAt, p.FrozenAtTime, err, first.CID)
		}
		if d := s.Chains.DurableProgressSummary("pub"); d.Mark.Ad != above.CID {
			t.Errorf("%s: durable progress %+v", name, d)
		}
		if len(storetest.Found(t, s.State, storetest.MH(2))) != 1 {
			t.Errorf("%s: what was applied above the mark is missing", name)
		}
		// Later progress does not change FrozenAt.
		_, err = s.Reader.Reject("pub", hole.CID, "test")
		storetest.Must(t, err)
		storetest.Write(t, s, storetest.NewChain("new", "newprov").Next("a", ""), storetest.Address.At(e.Addrs...))
		if p, _, _ := records.On(s.State).Provider("prov"); p.FrozenAt != first.CID {
			t.Errorf("%s: frozen at moved to %v", name, p.FrozenAt)
		}
		if p, _, _ := records.On(s.State).Provider("newprov"); p.FrozenAt != cid.Undef {
			t.Errorf("%s: provider met after the freeze is frozen at %v", name, p.FrozenAt)
		}
		storetest.Must(t, s.Roles.Unfreeze())
		if p, _, _ := records.On(s.State).Provider("prov"); s.Frozen.Load() || p.FrozenAt != cid.Undef || !p.FrozenAtTime.IsZero() {
			t.Errorf("%s: unfrozen, but frozen at %v", name, p.FrozenAt)
		}
	}
}

func TestFreezeTwiceKeepsTheFirst(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	c := storetest.NewChain("pub", "prov")
	first := c.Next("a", "m")
	e := storetest.Content
	storetest.Write(t, s, first, e)
	storetest.Must(t, s.Roles.FreezeFor(storetest.Time, ""))
	storetest.Write(t, s, c.Next("a", ""), storetest.Removal)
	storetest.Must(t, s.Roles.FreezeFor(storetest.Time.Add(1), ""))
	if p, _, _ := records.On(s.State).Provider("prov"); p.FrozenAt != first.CID || !p.FrozenAtTime.Equal(storetest.Time) {
		t.Errorf("frozen at %v %v, want the first time's", p.FrozenAt, p.FrozenAtTime)
	}
}

// TestFreezeRejectsAllLaterPuts freezes the store while several writers call Put. Every Put that starts after the freeze has returned must
// fail with ErrFrozen.
func TestFreezeRejectsAllLaterPuts(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	var wg sync.WaitGroup
	frozen := make(chan struct{})
	for i := range 4 {
		w, err := storetest.Begin(s, storetest.NewChain(peer.ID(fmt.Sprint("publisher-", i)), "prov").Next("a", "m"))
		storetest.Must(t, err)
		wg.Go(func() {
			for n := uint64(0); ; n++ {
				told := false
				select {
				case <-frozen:
					told = true
				default:
				}
				err := w.Put(storetest.MHs(n*100, 100))
				if err == nil && told {
					t.Error("put succeeded after Freeze had returned")
				}
				if err != nil {
					if !errors.Is(err, engine.ErrFrozen) {
						t.Error(err)
					}
					return
				}
			}
		})
	}
	storetest.Must(t, s.Roles.FreezeFor(storetest.Time, ""))
	close(frozen)
	wg.Wait()
}

// TestFreezeCanBeTriedAgain checks that a freeze does not take effect if it cannot be written, and succeeds after the disk recovers. The
// store must keep the reason for the freeze until it is unfrozen.
func TestFreezeCanBeTriedAgain(t *testing.T) {
	mem := vfs.NewCrashableMem()
	disk, broken := storetest.Breakable(mem)
	cfg := storetest.Config(disk)
	cfg.Tuning.HealMin, cfg.Tuning.HealMax = time.Millisecond, time.Millisecond
	s := storetest.OpenWith(t, cfg)
	c := storetest.NewChain("pub", "prov")
	e := storetest.Content
	storetest.Write(t, s, c.Next("a", "m"), e, storetest.MH(1))
	storetest.Must(t, s.Sync())
	broken.On()
	if err := s.Roles.FreezeFor(storetest.Time, "first"); err == nil || s.Frozen.Load() {
		t.Fatalf("freeze on a broken disk: %v, frozen %v", err, s.Frozen.Load())
	}
	broken.Off()
	<-s.Recovered()
	if at, why := s.Roles.FrozenSince(); s.Frozen.Load() || !at.IsZero() || why != "" {
		t.Errorf("after recovery: frozen %v since %v, %q", s.Frozen.Load(), at, why)
	}
	storetest.Must(t, s.Roles.FreezeFor(storetest.Time, "second"))
	for name, s := range map[string]*open.Layers{"frozen": s, "after power loss": storetest.Open(t, mem.CrashClone(vfs.CrashCloneCfg{}))} {
		if at, why := s.Roles.FrozenSince(); !s.Frozen.Load() || !at.Equal(storetest.Time) || why != "second" {
			t.Errorf("%s: frozen %v since %v, %q", name, s.Frozen.Load(), at, why)
		}
		storetest.Must(t, integrity.Check(t.Context(), s.State, func(d integrity.Damage) error { t.Errorf("%s: %v", name, d); return nil }))
		storetest.Must(t, s.Roles.Unfreeze(), s.Roles.FreezeFor(storetest.Time, ""))
		if _, why := s.Roles.FrozenSince(); why != "" {
			t.Errorf("%s: the reason of an earlier freeze is still there: %q", name, why)
		}
	}
}

// TestFrozenAtIsPerPublisherAndProvider checks that each provider's FrozenAt is the checkpoint of its own publisher.
func TestFrozenAtIsPerPublisherAndProvider(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	e := storetest.Content
	want := make(map[peer.ID]cid.Cid)
	for i, providers := range [][]peer.ID{{"p1"}, {"p2", "p3"}, {"p4"}} {
		c := storetest.NewChain(peer.ID(fmt.Sprint("publisher-", i)), "")
		for _, p := range append(providers, providers...) {
			ad := c.Next("a", "m")
			ad.Provider = p
			storetest.Write(t, s, ad, e, storetest.MH(1))
		}
		for _, p := range providers {
			want[p] = c.Head
		}
	}
	storetest.Must(t, s.Roles.FreezeFor(storetest.Time, ""))
	all, err := records.On(s.State).Providers()
	if err != nil || len(all) != len(want) {
		t.Fatalf("%d providers, %v", len(all), err)
	}
	for _, p := range all {
		if p.FrozenAt != want[p.ID] {
			t.Errorf("%s is frozen at %v, want %v", p.ID, p.FrozenAt, want[p.ID])
		}
	}
}

// TestFrozenOwnerCountsSkippedAds checks that LeftOut counts the skipped ads with content, but not removals.
func TestFrozenOwnerCountsSkippedAds(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	storetest.Must(t, s.Roles.Open([]peer.ID{"pub"}, storetest.Time)[0])
	c := storetest.NewChain("pub", "prov")
	storetest.Write(t, s, c.Next("a", "m1"), storetest.Content, storetest.MH(1))
	check := func(when string, leftOut uint64) {
		t.Helper()
		storetest.Must(t, s.Sync())
		st, ok, err := s.Roles.RoleState("pub")
		if err != nil || !ok || st.LeftOut != leftOut {
			t.Errorf("%s: %d ads left out, want %d (%v, %v)", when, st.LeftOut, leftOut, ok, err)
		}
	}
	storetest.Must(t, s.Roles.FreezeFor(storetest.Time, ""))
	check("frozen", 0)
	storetest.Write(t, s, c.Next("a", ""), storetest.Removal)
	check("after a removal", 0)
	newer := c.Next("b", "m2")
	storetest.Must(t, storetest.Record(s, newer))
	check("after new content", 1)
	if st, _, _ := s.Roles.RoleState("pub"); st.Height != 1 || st.Ahead != 2 {
		t.Errorf("got %+v, want the height of the freeze, and two ads beyond it", st)
	}
	storetest.Must(t, s.Roles.Unfreeze())
	check("unfrozen", 0)
}
