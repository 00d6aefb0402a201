package records_test

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

func TestRemoveProviderRemovesOnlyItsRecords(t *testing.T) {
	n := uint64(slowtest.Size(100, 500))
	s := storetest.Open(t, vfs.NewMem())
	c := storetest.NewChain("pub", "prov")
	for i := range n {
		storetest.Write(t, s, c.Next(fmt.Sprint(i), "m"), storetest.Content.At("/a"), storetest.MH(i))
	}
	storetest.Write(t, s, storetest.NewChain("other", "other").Next("0", "m"), storetest.Content, storetest.MH(0))
	if known, err := s.Chains.RemoveProvider("prov"); err != nil || !known {
		t.Fatalf("remove: %v %v", known, err)
	}
	for i := range n {
		values, err := records.On(s.State).Find(storetest.MH(i))
		if want := i == 0; err != nil || (len(values) == 1) != want || len(values) > 1 {
			t.Fatalf("found %v %v of a removed provider", values, err)
		}
	}
	if _, ok, err := records.On(s.State).Provider("prov"); ok || err != nil {
		t.Errorf("registry entry is there: %v %v", ok, err)
	}
	if known, err := s.Chains.RemoveProvider("prov"); known || err != nil {
		t.Errorf("remove again: %v %v", known, err)
	}
	storetest.Must(t, storetest.Sound(s.State))
}

func TestRemovedProviderReturnsFromScratch(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := storetest.Open(t, fs)
	c := storetest.NewChain("prov", "prov") // one peer is both provider and publisher; removing the provider must keep its checkpoint
	storetest.Write(t, s, c.Next("a", "old"), storetest.Content, storetest.MH(1), storetest.MH(2))
	if _, err := s.Chains.RemoveProvider("prov"); err != nil {
		t.Fatal(err)
	}
	s = storetest.Open(t, fs.CrashClone(vfs.CrashCloneCfg{}))
	mark := s.Chains.ProgressSummary("prov").Mark.Ad
	if mark != c.Head {
		t.Errorf("mark is %v, want %v", mark, c.Head)
	}
	storetest.Write(t, s, c.Next("a", "new"), storetest.Content, storetest.MH(2))
	check := func() {
		t.Helper()
		if got := storetest.Found(t, s.State, storetest.MH(1)); len(got) != 0 {
			t.Errorf("found %v, which was removed with its provider", got)
		}
		if got := storetest.Found(t, s.State, storetest.MH(2)); got["a"] != "new" {
			t.Errorf("found %v, want what came after the removal", got)
		}
		storetest.Must(t, storetest.Sound(s.State))
	}
	check()
	storetest.Must(t, records.SweepRemoved(t.Context(), s.State))
	check()
	if n, err := s.Counts(); err != nil || n != (engine.Counts{Postings: 1, Records: 1, Garbage: 2}) {
		t.Errorf("counts %+v %v", n, err)
	}
	storetest.Must(t, records.Reclaim(t.Context(), s.State))
	check()
	if n, err := s.Counts(); err != nil || n != (engine.Counts{Postings: 1, Records: 1}) {
		t.Errorf("counts %+v %v after reclaiming", n, err)
	}
}

// TestProviderRemovedUnderAWriter checks that an ad that is being stored while its provider is removed creates a complete record.
func TestProviderRemovedUnderAWriter(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	ad := storetest.NewChain("pub", "prov").Next("a", "m")
	w, err := storetest.Begin(s, ad)
	storetest.Must(t, err)
	storetest.Must(t, w.Put(storetest.MHs(0, 10)))
	if _, err := s.Chains.RemoveProvider("prov"); err != nil {
		t.Fatal(err)
	}
	storetest.Must(t, w.Commit(), storetest.Sound(s.State))
	if got := storetest.Found(t, s.State, storetest.MH(3)); got["a"] != "m" {
		t.Errorf("found %v", got)
	}
}

// TestReapplyAfterRemovalCountsOnce checks that a resync restores the postings of a removed provider, and counts them once.
func TestReapplyAfterRemovalCountsOnce(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	ad := storetest.NewChain("pub", "prov").Next("a", "m")
	for round := range 3 {
		storetest.Must(t, s.Reader.Resync("pub", false))
		for range 2 {
			storetest.Write(t, s, ad, storetest.Content, storetest.MHs(0, 10)...)
			if n, err := s.Counts(); err != nil || n.Postings != 10 || n.Records != 1 {
				t.Fatalf("round %d: counts %+v %v", round, n, err)
			}
		}
		if _, err := s.Chains.RemoveProvider("prov"); err != nil {
			t.Fatal(err)
		}
		storetest.Must(t, records.SweepRemoved(t.Context(), s.State))
		if n, err := s.Counts(); err != nil || n.Postings != 0 || n.Records != 0 || n.Garbage != uint64(10*(round+1)) {
			t.Fatalf("round %d: counts %+v %v after removal", round, n, err)
		}
	}
}
