package ipnihttp

import (
	"bytes"
	"math/rand/v2"
	"net/http"
	"path"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/ingest/schema"
)

// TestBuffersAreReusedOnlyAfterRecycle checks that later fetches do not overwrite the buffer of a block that was released with Release
// instead of Recycle. The sizes of the blocks are close to those of the pooled buffers.
func TestBuffersAreReusedOnlyAfterRecycle(t *testing.T) {
	var cids []cid.Cid
	blocks, rnd := make(map[string][]byte), rand.NewChaCha8([32]byte{1})
	for _, size := range []int{freeBytes, 2 * freeBytes, 9 * freeBytes, schema.MaxBlockBytes - 1} {
		for _, more := range []int{-1, 0, 1} {
			b := make([]byte, size+more)
			_, _ = rnd.Read(b)
			mh, _ := multihash.Sum(b, multihash.SHA2_256, -1)
			c := cid.NewCidV1(cid.DagCBOR, mh)
			cids, blocks[c.String()] = append(cids, c), b
		}
	}
	srv := serveTest(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if b, ok := blocks[path.Base(r.URL.Path)]; ok {
			http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(b))
		} else {
			http.NotFound(w, r)
		}
	}))
	p, budget := at(t, newMemory(t).ID(), srv.URL), NewBudget(64<<20)
	released := make(map[string][]byte)
	for round := range 3 {
		for _, c := range cids {
			block, err := p.Fetch(t.Context(), c, HintEntryChunk, budget)
			if err != nil || !bytes.Equal(block.Bytes, blocks[c.String()]) {
				t.Fatalf("a block of %d bytes came as %d: %v", len(blocks[c.String()]), len(block.Bytes), err)
			}
			if round == 1 {
				released[c.String()] = block.Bytes
				block.Release()
			} else {
				block.Recycle()
			}
			if budget.Used() != 0 {
				t.Fatalf("%d bytes are still taken", budget.Used())
			}
		}
	}
	for c, b := range released {
		if !bytes.Equal(b, blocks[c]) {
			t.Errorf("a released block of %d bytes was overwritten", len(b))
		}
	}
}
