package store

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store/internal/storetest"
)

// putPart begins or resumes an ad, and writes some of its chunks. It starts at the stored cursor, and stops before the chunk whose index is
// end. It returns the writer and the number of chunks written.
func putPart(t *testing.T, s *Store, ad Ad, end int) (w *AdWriter, puts int) {
	t.Helper()
	w, err := s.Begin(ad)
	storetest.Must(t, err)
	plan, err := w.Plan(EffectContent, false)
	storetest.Must(t, err)
	from := 0
	if plan.Cursor != nil {
		if _, err := fmt.Sscan(string(plan.Cursor), &from); err != nil {
			t.Fatal(err)
		}
	}
	for i := from; i < end; i++ {
		storetest.Must(t, w.PutTo(storetest.MHs(uint64(i)*100, 10), fmt.Append(nil, i+1)))
		puts++
	}
	return w, puts
}

// TestLargeAdResumesFromItsCursor checks that after a power loss, an unfinished ad resumes after the last durable chunk. The result
// must be the same as without the interruption.
func TestLargeAdResumesFromItsCursor(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := openTest(t, fs)
	ad := storetest.NewChain("pub", "prov").Next("a", "m")
	w, n := putPart(t, s, ad, 3)
	if n != 3 {
		t.Fatalf("%d chunks put at first", n)
	}
	storetest.Must(t, s.Sync())
	if err := w.PutTo(storetest.MHs(300, 10), []byte("4")); err != nil { // this chunk is not synced, so the crash loses it
		t.Fatal(err)
	}
	s = openTest(t, fs.CrashClone(vfs.CrashCloneCfg{}))
	w, n = putPart(t, s, ad, 6)
	if n != 3 {
		t.Errorf("%d chunks put again, want chunks 3, 4 and 5", n)
	}
	if _, err := w.Commit(storetest.Content); err != nil {
		t.Fatal(err)
	}
	for i := range uint64(6) {
		for j := range uint64(10) {
			if got := found(t, s, storetest.MH(i*100+j)); got["a"] != "m" {
				t.Fatalf("multihash %d of chunk %d: found %v", j, i, got)
			}
		}
	}
	if n, err := s.Counts(); err != nil || n.Postings != 60 {
		t.Errorf("counts %+v %v, want 60 postings", n, err)
	}
	storetest.Must(t, checkInvariants(s))
	if _, n = putPart(t, s, ad, 2); n != 2 {
		t.Errorf("%d chunks put of an ad that was committed, want all 2", n)
	}
}

func TestCursorIsNotUsedForAnythingElse(t *testing.T) {
	for name, change := range map[string]func(t *testing.T, s *Store, ad *Ad){
		"another ad at the position": func(t *testing.T, s *Store, ad *Ad) { ad.Ad = storetest.CID(77) },
		"another context":            func(t *testing.T, s *Store, ad *Ad) { ad.ContextID = []byte("b") },
		"the record was removed": func(t *testing.T, s *Store, ad *Ad) {
			write(t, s, storetest.NewChain("other", "prov").Next("a", ""), storetest.Removal)
		},
		"the provider was removed": func(t *testing.T, s *Store, ad *Ad) {
			if _, err := s.RemoveProvider("prov"); err != nil {
				t.Fatal(err)
			}
		},
		"the mark has passed": func(t *testing.T, s *Store, ad *Ad) {
			storetest.Must(t, s.SetMark("pub", ad.AdRef))
		},
		"it was rejected": func(t *testing.T, s *Store, ad *Ad) {
			write(t, s, *ad, Effect{Verdict: Rejected, Reason: "test"})
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := openTest(t, vfs.NewMem())
			ad := storetest.NewChain("pub", "prov").Next("a", "m")
			putPart(t, s, ad, 3)
			change(t, s, &ad)
			w, n := putPart(t, s, ad, 4)
			if n != 4 {
				t.Errorf("%d chunks put, want all 4", n)
			}
			if _, err := w.Commit(storetest.Content); err != nil {
				t.Fatal(err)
			}
			for i := range uint64(4) {
				if got := found(t, s, storetest.MH(i*100)); got[string(ad.ContextID)] != "m" {
					t.Errorf("chunk %d: found %v", i, got)
				}
			}
			storetest.Must(t, checkInvariants(s))
		})
	}
}

func TestCursorIsBounded(t *testing.T) {
	s := openTest(t, vfs.NewMem())
	w, err := s.Begin(storetest.NewChain("pub", "prov").Next("a", "m"))
	storetest.Must(t, err)
	if err := w.PutTo(storetest.MHs(0, 1), []byte(strings.Repeat("x", MaxCursorBytes+1))); !errors.Is(err, ErrInvalid) {
		t.Errorf("%v, want ErrInvalid", err)
	}
}
