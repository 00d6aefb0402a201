package records_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store/internal/apply"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// TestRemoveProviderWritesOneRow checks that the amount that RemoveProvider writes is independent of the number of records,
// and that all records disappear immediately.
func TestRemoveProviderWritesOneRow(t *testing.T) {
	if testing.Short() {
		t.Skip("much data, and one goroutine")
	}
	logged := func(n int) int64 {
		s := storetest.Open(t, vfs.NewMem())
		c := storetest.NewChain("pub", "prov")
		for i := range n {
			storetest.Write(t, s, c.Next(fmt.Sprint(i), "m"), storetest.Updating(storetest.Content, records.ProviderUpdate{Addrs: []string{"/a"}}), storetest.MH(uint64(i)))
		}
		other := storetest.NewChain("other", "other")
		storetest.Write(t, s, other.Next("0", "m"), storetest.Content, storetest.MH(0))
		s.Reclaims = engine.NewTask("", nil) // prevents background deletion of the rows
		before := s.Log.Next()
		known, err := records.On(s).RemoveProvider("prov")
		size := int64(s.Log.Next() - before)
		if err != nil || !known {
			t.Fatalf("remove: %v %v", known, err)
		}
		for i := range n {
			values, err := records.On(s).Find(storetest.MH(uint64(i)))
			if want := i == 0; err != nil || (len(values) == 1) != want || len(values) > 1 {
				t.Fatalf("found %v %v of a removed provider", values, err)
			}
		}
		if _, ok, err := records.On(s).Provider("prov"); ok || err != nil {
			t.Errorf("registry entry is there: %v %v", ok, err)
		}
		if known, err := records.On(s).RemoveProvider("prov"); known || err != nil {
			t.Errorf("remove again: %v %v", known, err)
		}
		storetest.Must(t, storetest.Sound(s))
		return size
	}
	if few, many := logged(1), logged(500); many > few+64 {
		t.Errorf("%d bytes logged for 500 records, %d for one", many, few)
	}
}

func TestRemovedProviderReturnsFromScratch(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := storetest.Open(t, fs)
	c := storetest.NewChain("prov", "prov") // one peer is both provider and publisher; removing the provider must keep its checkpoint
	storetest.Write(t, s, c.Next("a", "old"), storetest.Content, storetest.MH(1), storetest.MH(2))
	if _, err := records.On(s).RemoveProvider("prov"); err != nil {
		t.Fatal(err)
	}
	s = storetest.Open(t, fs.CrashClone(vfs.CrashCloneCfg{}))
	mark := chains.On(s).Progress("prov").Mark
	if mark != c.Last {
		t.Errorf("mark is %v, want %v", mark, c.Last)
	}
	storetest.Write(t, s, c.Next("a", "new"), storetest.Content, storetest.MH(2))
	check := func() {
		t.Helper()
		if got := storetest.Found(t, s, storetest.MH(1)); len(got) != 0 {
			t.Errorf("found %v, which was removed with its provider", got)
		}
		if got := storetest.Found(t, s, storetest.MH(2)); got["a"] != "new" {
			t.Errorf("found %v, want what came after the removal", got)
		}
		storetest.Must(t, storetest.Sound(s))
	}
	check()
	storetest.Must(t, records.SweepRemoved(t.Context(), s))
	check()
	if n, err := s.Counts(); err != nil || n != (engine.Counts{Postings: 1, Records: 1, Garbage: 2}) {
		t.Errorf("counts %+v %v", n, err)
	}
	storetest.Must(t, records.Reclaim(t.Context(), s))
	check()
	if n, err := s.Counts(); err != nil || n != (engine.Counts{Postings: 1, Records: 1}) {
		t.Errorf("counts %+v %v after reclaiming", n, err)
	}
}

// TestProviderRemovedUnderAWriter checks that an ad in progress fails with ErrConflict if its provider is removed, and can then be
// applied again.
func TestProviderRemovedUnderAWriter(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	ad := storetest.NewChain("pub", "prov").Next("a", "m")
	w, err := apply.Begin(s, ad)
	storetest.Must(t, err)
	storetest.Must(t, w.Put(storetest.MHs(0, 10)))
	if _, err := records.On(s).RemoveProvider("prov"); err != nil {
		t.Fatal(err)
	}
	if _, err := w.Commit(storetest.Content); !errors.Is(err, engine.ErrConflict) {
		t.Fatalf("commit: %v, want ErrConflict", err)
	}
	storetest.Write(t, s, ad, storetest.Content, storetest.MHs(0, 10)...)
	if got := storetest.Found(t, s, storetest.MH(3)); got["a"] != "m" {
		t.Errorf("found %v", got)
	}
}

// TestReapplyAfterRemovalCountsOnce checks that reapplying an ad of a removed provider restores its postings and counts them once.
func TestReapplyAfterRemovalCountsOnce(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	ad := storetest.NewChain("pub", "prov").Next("a", "m")
	for round := range 3 {
		for range 2 {
			storetest.Write(t, s, ad, storetest.Content, storetest.MHs(0, 10)...)
			if n, err := s.Counts(); err != nil || n.Postings != 10 || n.Records != 1 {
				t.Fatalf("round %d: counts %+v %v", round, n, err)
			}
		}
		if _, err := records.On(s).RemoveProvider("prov"); err != nil {
			t.Fatal(err)
		}
		storetest.Must(t, records.SweepRemoved(t.Context(), s))
		if n, err := s.Counts(); err != nil || n.Postings != 0 || n.Records != 0 || n.Garbage != uint64(10*(round+1)) {
			t.Fatalf("round %d: counts %+v %v after removal", round, n, err)
		}
	}
}
