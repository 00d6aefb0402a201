package transfer

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// maxRestoreScans limits the scans of one call of Restore. Each lists the items again, so a single long one is faster for many spans.
const maxRestoreScans = 16

// Restore loads the postings that the items in some ranges have within sorted spans of hashes. It adds them only to the items that the
// store has, so it brings back no removed content. It works while the store is frozen, and does not make the postings durable.
func (c *Store) Restore(ctx context.Context, source Source, ranges []Range, spans []postings.Span) error {
	incarnation, err := c.currentIncarnation()
	if err != nil {
		return err
	}
	records := make(map[uint64]uint64) // by wireID
	for i, r := range ranges {
		err := listNumbers(ctx, c, r, func(page factlog.LocalPage, _ bool) error {
			for _, item := range page.Items {
				records[wireID(i, item.N)] = item.Record
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	j := &job{Store: c, source: source, incarnation: incarnation}
	perScan := 1
	if len(spans) > maxRestoreScans {
		perScan = len(spans)
	}
	for part := range slices.Chunk(spans, perScan) {
		if err := j.restore(ctx, ranges, part, records); err != nil {
			return err
		}
	}
	return nil
}

// restore loads the postings of some spans from one scan.
func (j *job) restore(ctx context.Context, ranges []Range, spans []postings.Span, records map[uint64]uint64) error {
	var from postings.Hash
	binary.BigEndian.PutUint64(from[:], spans[0][0])
	err := j.source.Postings(ctx, ranges, from, func(page []postings.Posting, next postings.Hash) error {
		for i, p := range page {
			for len(spans) > 1 && p.Hash.Prefix() > spans[0][1] {
				spans = spans[1:]
			}
			page[i].ID = 0 // LoadPostings skips it
			if spans[0][0] <= p.Hash.Prefix() && p.Hash.Prefix() <= spans[0][1] {
				page[i].ID = records[p.ID]
			}
		}
		err := j.write(func() error {
			j.s.AwaitFollowers()
			_, err := j.s.LoadPostings(page)
			return err
		})
		if err == nil && next.Prefix() > spans[len(spans)-1][1] {
			return engine.ErrStop
		}
		return err
	})
	if errors.Is(err, engine.ErrStop) {
		return nil
	}
	return err
}

// DiscardUnfinished abandons the copies of a publisher's segments, and makes its incomplete uploads start over.
func (c *Store) DiscardUnfinished(publisher peer.ID) error {
	if !c.logs.Exists(publisher) {
		return nil
	}
	_, err := c.logs.Update("discard the unfinished items of", publisher, func(t *factlog.Tx) error {
		t.DiscardUploads()
		return nil
	})
	for _, s := range c.logs.Segments(publisher) {
		if s.Incoming.Stage != rows.NotCopying {
			err = errors.Join(err, c.Abandon(Segment{Publisher: publisher, ID: s.ID}))
		}
	}
	return err
}
