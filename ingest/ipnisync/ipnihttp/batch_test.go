package ipnihttp

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/testutil/slowtest"
)

// TestBlocksAreBatchedIfSmall checks that small blocks are fetched in batches. Every block must be correct, even if large blocks are
// mixed in, or the publisher rejects batches or returns invalid ones.
func TestBlocksAreBatchedIfSmall(t *testing.T) {
	t.Parallel()
	whole := func(h http.Handler) http.Handler { return h }
	instead := func(answer http.HandlerFunc) func(http.Handler) http.Handler {
		return func(h http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if strings.HasPrefix(r.URL.Path, BlocksPath) {
					answer(w, r)
					return
				}
				h.ServeHTTP(w, r)
			})
		}
	}
	for name, tc := range map[string]struct {
		large int // number of large blocks out of 100
		wrap  func(http.Handler) http.Handler
		few   bool // expect far fewer requests than blocks
	}{
		"small":      {0, whole, true},
		"some large": {2, whole, true},
		"most large": {90, whole, false},
		"refused":    {0, instead(http.NotFound), false},
		"nonsense":   {0, instead(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html>") }), false},
		"cut off":    {0, instead(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte{0, 200}) }), false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newMemory(t)
			var cids []cid.Cid
			for n := range slowtest.Size(500, 2000) {
				block := fmt.Appendf(nil, `{"block":%d}`, n)
				if n%100 < tc.large {
					block = append(block, bytes.Repeat([]byte(" "), maxBatched)...)
				}
				cids = append(cids, m.Put(block, schema.DagJSON))
			}
			var requests atomic.Int64
			h := tc.wrap(NewHandler(m))
			srv := serveTest(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				requests.Add(1)
				time.Sleep(time.Millisecond) // simulates a round trip
				h.ServeHTTP(w, r)
			}))
			p := at(t, m.ID(), srv.URL)
			// The first request lets the client discover that the publisher supports batch requests (BlocksPath).
			if _, err := p.Block(t.Context(), cids[0], HintEntryChunk); err != nil {
				t.Fatal(err)
			}
			for some := range slices.Chunk(cids, 50) {
				blocks := p.Blocks(t.Context(), some, HintEntryChunk, nil)
				for n, c := range some {
					var block []byte
					if blocks != nil {
						block = blocks[n]
					}
					if block == nil {
						var err error
						if block, err = p.Block(t.Context(), c, HintEntryChunk); err != nil {
							t.Fatal(err)
						}
					}
					if err := schema.CheckBlock(c, block); err != nil {
						t.Fatal(err)
					}
				}
			}
			if few := requests.Load() < int64(len(cids)/4); few != tc.few {
				t.Errorf("%d requests for %d blocks", requests.Load(), len(cids))
			}
		})
	}
}

func TestBlocksPathAnswersInOrder(t *testing.T) {
	m := newMemory(t)
	small, large := m.Put([]byte(`"small"`), schema.DagJSON), m.Put(make([]byte, maxBatched+1), schema.DagJSON)
	missing := schema.LinkOf(schema.DagJSON, []byte(`"missing"`))
	h := NewHandler(m)
	a := ask(t, h, http.MethodGet, BlocksPath+fmt.Sprint(small, ",", missing, ",", large, ",", small))
	if want := "\x08\"small\"\x00\x00\x08\"small\""; a.Code != http.StatusOK || a.Body.String() != want {
		t.Errorf("%d %q, want %q", a.Code, a.Body, want)
	}
	for _, path := range []string{"", "x", small.String() + ",", strings.Repeat(small.String()+",", MaxBlocks) + small.String()} {
		if a := ask(t, h, http.MethodGet, BlocksPath+path); a.Code != http.StatusBadRequest {
			t.Errorf("%.60q: %d", path, a.Code)
		}
	}
}

// TestBlocksAsksOnce checks that Blocks sends a single request, and reports which blocks were not delivered.
func TestBlocksAsksOnce(t *testing.T) {
	m := newMemory(t)
	small, large := m.Put([]byte(`"small"`), schema.DagJSON), m.Put(make([]byte, maxBatched+1), schema.DagJSON)
	var requests atomic.Int64
	h := NewHandler(m)
	p := at(t, m.ID(), serveTest(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		h.ServeHTTP(w, r)
	})).URL)
	cids := []cid.Cid{small, large, small}
	if got := p.Blocks(t.Context(), cids, HintEntryChunk, nil); got != nil {
		t.Errorf("%q from a publisher that is not known to serve several blocks", got)
	}
	if _, err := p.Block(t.Context(), small, HintEntryChunk); err != nil {
		t.Fatal(err)
	}
	requests.Store(0)
	got := p.Blocks(t.Context(), cids, HintEntryChunk, nil)
	if len(got) != 3 || string(got[0]) != `"small"` || got[1] != nil || string(got[2]) != `"small"` {
		t.Errorf("%q", got)
	}
	if requests.Load() != 1 {
		t.Errorf("%d requests", requests.Load())
	}
	if got := p.Blocks(t.Context(), make([]cid.Cid, MaxBlocks+1), HintEntryChunk, nil); got != nil {
		t.Errorf("%d blocks of too many", len(got))
	}
	missing := schema.LinkOf(schema.DagJSON, []byte(`"missing"`))
	p.Blocks(t.Context(), []cid.Cid{missing, large}, HintEntryChunk, nil)
	if !p.ServesBlocks(HintAdvertisement) {
		t.Error("others are not asked for together after two that did not come")
	}
}
