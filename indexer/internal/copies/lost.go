package copies

import (
	"context"
	"fmt"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/store"
)

// This file transfers the postings that a damaged store has lost. The response consists of frames with the field Hashes, followed by one
// frame with the field End.

// maxSpans limits the length of Lost.Spans. A store divides the hash space into this many intervals to track its losses, so a valid
// request never has more spans.
const maxSpans = 2048

// Lost describes the postings that the target indexer needs.
type Lost struct {
	Spans      []store.Span
	Publishers []peer.ID
}

// sendLost sends the requested postings. After each page, it pauses for as long as it has worked (at most a second), so that lookups stay
// fast.
func (h *Handler) sendLost(ctx context.Context, lost Lost, send func(frame) error) error {
	if len(lost.Spans) > maxSpans {
		return fmt.Errorf("the request has %d ranges of hashes, want at most %d", len(lost.Spans), maxSpans)
	}
	resumed := time.Now()
	err := h.Store.Damage.HashesIn(ctx, lost.Spans, lost.Publishers, func(page []store.RecordHashes) error {
		wait.For(ctx, min(time.Since(resumed), time.Second))
		err := send(frame{Hashes: page})
		resumed = time.Now()
		return err
	})
	if err != nil {
		return err
	}
	return send(frame{End: true})
}

// FetchLost fetches lost postings from another indexer, and passes them to the function restore in pages. base is the URL of that
// indexer's find API.
func (c *Client) FetchLost(ctx context.Context, base string, lost Lost, restore func([]store.RecordHashes) error) error {
	return c.open(ctx, base, Request{Lost: &lost}, func(f frame) (bool, error) {
		return f.End, restore(f.Hashes)
	})
}
