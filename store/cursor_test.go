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
func putPart(t *testing.T, s *Store, ad storetest.Ad, end int) (w *Upload, puts int) {
	t.Helper()
	w = begin(t, s, ad)
	from := 0
	if w.Cursor != "" {
		_, err := fmt.Sscan(w.Cursor, &from)
		storetest.Must(t, err)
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
	storetest.Must(t, w.Commit())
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
}

func TestCursorIsNotUsedForAnythingElse(t *testing.T) {
	requeue := func(t *testing.T, s *Store, ad *storetest.Ad, err error) {
		storetest.Must(t, err, s.Reader.Requeue("pub", ad.CID))
	}
	for name, change := range map[string]func(*testing.T, *Store, *storetest.Chain, *storetest.Ad){
		"another ad of the context": func(_ *testing.T, _ *Store, c *storetest.Chain, ad *storetest.Ad) { *ad = c.Next("a", "m") },
		"the record was removed": func(t *testing.T, s *Store, c *storetest.Chain, ad *storetest.Ad) {
			write(t, s, c.Next("a", ""), storetest.Removal)
			*ad = c.Next("a", "m")
		},
		"the mark has passed": func(t *testing.T, s *Store, _ *storetest.Chain, ad *storetest.Ad) {
			requeue(t, s, ad, s.SetMark("pub", ad.CID))
		},
		"it was rejected": func(t *testing.T, s *Store, _ *storetest.Chain, ad *storetest.Ad) {
			requeue(t, s, ad, errorOf(s.Reader.Reject("pub", ad.CID, "test")))
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := openTest(t, vfs.NewMem())
			c := storetest.NewChain("pub", "prov")
			ad := c.Next("a", "m")
			putPart(t, s, ad, 3)
			change(t, s, c, &ad)
			w, n := putPart(t, s, ad, 4)
			if n != 4 {
				t.Errorf("%d chunks put, want all 4", n)
			}
			storetest.Must(t, w.Commit())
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
	w := begin(t, s, storetest.NewChain("pub", "prov").Next("a", "m"))
	if err := w.PutTo(storetest.MHs(0, 1), []byte(strings.Repeat("x", MaxCursorBytes+1))); !errors.Is(err, ErrInvalid) {
		t.Errorf("%v, want ErrInvalid", err)
	}
}
