package integrity

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// This file restores lost postings from another store. The records survive such damage, so the other store sends only the hashes
// in the lost ranges, each with the provider and context ID of its record. The cost is proportional to the size of the ranges.

const (
	// pagePostings limits the postings in one page of HashesIn.
	pagePostings = 4096
	// recordsPerRead limits how long Restore keeps other transactions waiting.
	recordsPerRead = 256
)

// Lost returns the ranges of hashes that may have lost postings. It waits for a running flush or compaction.
func (c Store) Lost() (loss exchange.Loss, err error) {
	if err := c.s.Enter(); err != nil {
		return loss, err
	}
	defer c.s.Exit()
	loss.Spans, loss.Version = c.s.Index.Lost()
	loss.Incarnation = c.s.Incarnation
	return loss, nil
}

// HashesIn passes the content of some publishers in the given ranges to send, in pages, which may be empty. It fails if this
// store may have lost any of that content.
func (c Store) HashesIn(ctx context.Context, spans []exchange.Span, publishers []peer.ID, send func([]exchange.RecordHashes) error) error {
	wanted := make(map[peer.ID]bool, len(publishers))
	for _, id := range publishers {
		wanted[id] = true
	}
	// A scan reads only the postings on disk.
	if err := c.s.Write("flush postings", nil, func() error { return c.s.Index.Flush(ctx) }); err != nil {
		return err
	}
	for _, span := range spans {
		var from postings.Hash
		binary.BigEndian.PutUint64(from[:], span[0])
		for more := true; more; {
			found, next, err := c.postingsFrom(from)
			if err != nil {
				return err
			}
			found = slices.DeleteFunc(found, func(p postings.Posting) bool { return p.Hash.Prefix() > span[1] })
			if err := c.sendByRecord(found, wanted, send); err != nil {
				return err
			}
			from = next
			more = next != postings.Hash{} && next.Prefix() <= span[1]
		}
	}
	return nil
}

func (c Store) postingsFrom(from postings.Hash) (found []postings.Posting, next postings.Hash, err error) {
	if err := c.s.Enter(); err != nil {
		return nil, from, err
	}
	defer c.s.Exit()
	return c.s.Index.AppendFrom(nil, from, pagePostings, func(uint64) bool { return true })
}

// sendByRecord groups postings by record, and sends those of the wanted publishers.
func (c Store) sendByRecord(found []postings.Posting, wanted map[peer.ID]bool, send func([]exchange.RecordHashes) error) error {
	for batch := range slices.Chunk(found, pagePostings) {
		hashes := make(map[uint64][]postings.Hash)
		for _, p := range batch {
			hashes[p.ID] = append(hashes[p.ID], p.Hash)
		}
		var page []exchange.RecordHashes
		err := c.s.ReadSnapshot("read records", nil, func(r engine.Reader) error {
			for id, list := range hashes {
				owner, live, err := records.OwnerOf(c.s, r, id)
				if err != nil {
					return err
				}
				if live && wanted[owner.Publisher] {
					owner.Hashes = list
					page = append(page, owner)
				}
			}
			return nil
		})
		if err == nil {
			err = send(page)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Restore adds postings to existing records. It skips a record unless the publisher added it at or below its position in
// bounds, so it never brings back removed content. It works on a frozen store too.
func (c Store) Restore(page []exchange.RecordHashes, bounds map[peer.ID]uint64) error {
	if err := c.s.Condition().NoSpace; err != nil {
		return err
	}
	return c.s.Write("restore postings", nil, func() error {
		var restored []postings.Posting
		for batch := range slices.Chunk(page, recordsPerRead) {
			err := c.s.Read(func(t *state.Tx) error {
				for _, r := range batch {
					id, err := records.GenerationID(t, r, rows.Position(bounds[r.Publisher]))
					if err != nil {
						return err
					}
					for _, hash := range r.Hashes {
						restored = append(restored, postings.Posting{Hash: hash, ID: id})
					}
				}
				return nil
			})
			if err != nil {
				return err
			}
		}
		c.s.AwaitFollowers()
		_, err := c.s.LoadPostings(restored) // it skips ID 0
		return err
	})
}

// Flush makes the restored postings durable. It fails if the store has recovered from a disk failure since the loss was
// read, because that may have discarded them.
func (c Store) Flush(ctx context.Context, loss exchange.Loss) error {
	return c.s.Write("flush restored postings", nil, func() error {
		if c.s.Incarnation != loss.Incarnation {
			return fmt.Errorf("the store has recovered from a failure: %w", engine.ErrFailed)
		}
		return errors.Join(c.s.Index.Flush(ctx), c.s.Disk.Err())
	})
}

// MarkRestored clears the record of lost postings. It returns false if there was a further loss.
func (c Store) MarkRestored(loss exchange.Loss) (done bool, err error) {
	err = c.s.Write("mark store as complete", nil, func() (err error) {
		if c.s.Incarnation == loss.Incarnation {
			done, err = c.s.Index.MarkRestored(loss.Version)
		}
		return errors.Join(err, c.s.Disk.Err())
	})
	return done && err == nil, err
}

// WithPartialAds returns the publishers that have a large advertisement of which only a part is stored.
func (c Store) WithPartialAds() (publishers []peer.ID, err error) {
	err = c.s.ReadSnapshot("list partial ads", nil, func(r engine.Reader) error {
		return engine.ScanPrefix(r, []byte{rows.PrefixCursor}, func(key, _ []byte) error {
			id, _, err := rows.ParsePeerPosKey(rows.PrefixCursor, key)
			if err == nil && c.s.Known(id).Known { // the cursors of a bulk load belong to no publisher
				publishers = append(publishers, id)
			}
			return err
		})
	})
	return slices.Compact(publishers), err
}

// RestartPartialAds makes those advertisements of a publisher start over. Its sync must not be running.
func (c Store) RestartPartialAds(publisher peer.ID) error {
	return c.s.AdministerPeer("restart the partial ads of", publisher, func(t *state.Tx) error {
		return chains.DropCursors(t, publisher, rows.MaxPosition)
	})
}
