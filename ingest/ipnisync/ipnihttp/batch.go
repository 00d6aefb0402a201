package ipnihttp

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"net/http"
	"strings"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/internal/base/userinput"
)

// BlocksPath is the path prefix of the batch endpoint, which returns several blocks in one response. The prefix is
// followed by a comma-separated list of CIDs.
//
// For each CID, the response contains a uvarint, which is the block's length plus one, followed by the block. A zero
// uvarint means that the publisher does not have the block or that the block is larger than 16 KiB.
//
// This is an implementation detail of Signpost.
const BlocksPath = "/signpost/v1/blocks/"

// blocksHeader is the header that a publisher sets on block responses to signal that it supports BlocksPath.
const blocksHeader = "X-Signpost-Blocks"

const (
	// MaxBlocks is the maximum number of blocks in one batch request. At this limit the URL is about 6 KB long.
	//
	// This is an implementation detail of Signpost.
	MaxBlocks     = 100
	maxBatched    = 16 << 10
	maxBatchBytes = MaxBlocks * (maxBatched + binary.MaxVarintLen16)
)

// ServesBlocks reports whether the publisher is known to support batch requests (see [BlocksPath]).
//
// This is an implementation detail of Signpost.
func (p *Publisher) ServesBlocks(Hint) bool {
	return p.peer.manyServed.Load() && !p.peer.manyRefused.Load()
}

// Blocks fetches up to [MaxBlocks] small blocks in one request. It returns nil if the publisher is not known to support
// batch requests. Otherwise it returns one element per CID. An element is nil if the block is missing or too large, or
// if the request failed; the caller should fetch those blocks with [Publisher.Fetch].
//
// The budget may be nil. Memory reserved from it is released before Blocks returns. As with Fetch, the blocks are not
// verified against their CIDs.
//
// This is an implementation detail of Signpost. Use [Publisher.Block].
func (p *Publisher) Blocks(ctx context.Context, cids []cid.Cid, hint Hint, budget *Budget) [][]byte {
	e := p.current()
	if len(cids) > MaxBlocks || !p.ServesBlocks(hint) || e.root == nil {
		return nil
	}
	texts := make([]string, len(cids))
	for n, c := range cids {
		texts[n] = c.String()
	}
	a, err := e.get(ctx, e.root.JoinPath(BlocksPath),
		request{resource: strings.Join(texts, ","), limitBytes: maxBatchBytes, budget: budget, forEntries: hint == HintEntryChunk})
	if err != nil {
		if gotResponse(err) && !isTransient(err) && statusOf(err) < http.StatusInternalServerError {
			p.peer.manyRefused.Store(true)
		}
		return make([][]byte, len(cids))
	}
	defer a.release()
	blocks, ok := splitBlocks(a.body, len(cids))
	if !ok {
		p.peer.manyRefused.Store(true)
	}
	return blocks
}

// splitBlocks parses a batch response and returns copies of its n blocks, with nil for each omitted block. ok is false
// if body is malformed.
func splitBlocks(body []byte, n int) (blocks [][]byte, ok bool) {
	blocks = make([][]byte, n)
	for i := range blocks {
		size, k := binary.Uvarint(body)
		if k <= 0 || size > uint64(len(body)-k)+1 {
			return blocks, false
		}
		body = body[k:]
		if size > 0 {
			blocks[i] = append([]byte{}, body[:size-1]...)
			body = body[size-1:]
		}
	}
	return blocks, len(body) == 0
}

// serveBlocks serves a batch request. list is the comma-separated list of CIDs that follows BlocksPath.
func (h *handler) serveBlocks(w http.ResponseWriter, r *http.Request, list string) {
	texts := strings.SplitN(list, ",", MaxBlocks+1)
	if len(texts) > MaxBlocks {
		http.Error(w, fmt.Sprintf("more than %d CIDs", MaxBlocks), http.StatusBadRequest)
		return
	}
	var out bytes.Buffer
	for _, text := range texts {
		c, err := userinput.CID(text)
		if err != nil {
			http.Error(w, userinput.Refusal("want comma-separated CIDs", err), http.StatusBadRequest)
			return
		}
		block, err := h.src.Block(r.Context(), c)
		if err != nil || len(block) > maxBatched {
			out.WriteByte(0)
			continue
		}
		out.Write(binary.AppendUvarint(out.AvailableBuffer(), uint64(len(block))+1))
		out.Write(block)
	}
	serve(w, r, "application/octet-stream", out.Bytes())
}
