package transfer

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/postings"
)

// ErrGone means that a source does not have all of the requested items, or has dropped them during the copy.
var ErrGone = errors.New("the source no longer has the segment")

// Segment identifies a segment of a publisher's log.
type Segment struct {
	Publisher peer.ID
	ID        segment.ID
}

func (s Segment) String() string { return fmt.Sprintf("segment %s of %s", s.ID, s.Publisher) }

// Range is the items of a segment with numbers above After and up to Through.
type Range struct {
	Segment
	After, Through uint32
}

// Source is the store from which a copy reads. Store implements it.
type Source interface {
	// Numbers returns the next page of the source's items of a segment. Their record IDs mean nothing to the caller.
	Numbers(ctx context.Context, s Segment, after uint32) (factlog.LocalPage, error)
	// Items is like Numbers, but returns all but the postings of each item.
	Items(ctx context.Context, s Segment, after uint32) (facts.ItemPage, error)
	// Postings passes the postings of the items in some ranges to fn, in the order of their hashes, starting at from. The ID of each has
	// the index of its range in the upper 32 bits, and the number of its item in the lower. fn may change its argument, but must not retain
	// it. next is the hash at which the scan continues, or zero in the last call.
	Postings(ctx context.Context, ranges []Range, from postings.Hash, fn func(page []postings.Posting, next postings.Hash) error) error
}

// wireID returns the ID that an item has in the results of Source.Postings.
func wireID(rangeIndex int, n uint32) uint64 { return uint64(rangeIndex)<<32 | uint64(n) }

// pagePostings is the number of postings that are read at a time.
const pagePostings = 1 << 16

// Numbers implements Source.
func (c *Store) Numbers(_ context.Context, s Segment, after uint32) (factlog.LocalPage, error) {
	return c.logs.LocalItemsAfter(s.Publisher, s.ID, after)
}

// Items implements Source.
func (c *Store) Items(_ context.Context, s Segment, after uint32) (facts.ItemPage, error) {
	return c.logs.ItemsAfter(s.Publisher, s.ID, after)
}

// Postings implements Source.
func (c *Store) Postings(
	ctx context.Context, ranges []Range, from postings.Hash, fn func(page []postings.Posting, next postings.Hash) error,
) error {
	scan, err := c.startScan(ctx, ranges)
	if err != nil {
		return err
	}
	var page []postings.Posting
	for more := true; more; more = from != (postings.Hash{}) {
		if page, from, err = scan.read(page[:0], from); err != nil {
			return err
		}
		if err := errors.Join(ctx.Err(), scan.checkNotDropped()); err != nil {
			return err
		}
		if err := fn(page, from); err != nil {
			return err
		}
	}
	return nil
}

// scan is the state of one call of Postings.
type scan struct {
	*Store
	incarnation uint64
	ranges      []Range
	drops       []uint32          // factlog.LocalPage.Drops of each range
	wireIDs     map[uint64]uint64 // by record ID
	minRecord   uint64
}

func (c *Store) startScan(ctx context.Context, ranges []Range) (_ *scan, err error) {
	s := &scan{Store: c, ranges: ranges, drops: make([]uint32, len(ranges)), wireIDs: make(map[uint64]uint64), minRecord: math.MaxUint64}
	if s.incarnation, err = c.currentIncarnation(); err != nil {
		return nil, err
	}
	for i := range ranges {
		if err := s.list(ctx, i); err != nil {
			return nil, fmt.Errorf("%s: %w", ranges[i].Segment, err)
		}
	}
	if err := c.s.Enter(); err != nil {
		return nil, err
	}
	defer c.s.Exit()
	return s, errors.Join(c.s.Index.Flush(ctx), c.s.Disk.Err()) // a scan reads only what is on disk
}

// list finds the record IDs of the items in one range.
func (s *scan) list(ctx context.Context, index int) error {
	r := s.ranges[index]
	return listNumbers(ctx, s, r, func(page factlog.LocalPage, isFirst bool) error {
		if isFirst {
			s.drops[index] = page.Drops
		}
		for _, item := range page.Items {
			if item.N <= r.Through {
				s.wireIDs[item.Record] = wireID(index, item.N)
				s.minRecord = min(s.minRecord, item.Record)
			}
		}
		return nil
	})
}

// listNumbers passes the pages that cover a range to fn. It returns ErrGone unless the source has all of that range.
func listNumbers(ctx context.Context, source Source, r Range, fn func(page factlog.LocalPage, isFirst bool) error) error {
	for after := r.After; after < r.Through; {
		page, err := source.Numbers(ctx, r.Segment, after)
		if err := errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		if page.Have < r.Through || page.Through <= after {
			return ErrGone
		}
		if err := fn(page, after == r.After); err != nil {
			return err
		}
		after = page.Through
	}
	return nil
}

// read appends the next page of postings to dst.
func (s *scan) read(dst []postings.Posting, from postings.Hash) (page []postings.Posting, next postings.Hash, err error) {
	if err := s.s.Enter(); err != nil {
		return nil, next, err
	}
	defer s.s.Exit()
	if s.s.Incarnation != s.incarnation {
		return nil, next, fmt.Errorf("the store has recovered from a failure during the scan: %w", engine.ErrFailed)
	}
	page, next, err = s.s.Index.AppendRecent(dst, from, pagePostings, s.minRecord, func(id uint64) bool { return s.wireIDs[id] != 0 })
	for i := range page {
		page[i].ID = s.wireIDs[page[i].ID]
	}
	return page, next, err
}

// checkNotDropped returns ErrGone if postings may have been missing from the pages so far, although their items are alive.
func (s *scan) checkNotDropped() error {
	for i, r := range s.ranges {
		if now := s.logs.Segment(r.Publisher, r.ID); now.Have < r.Through || now.Drops != s.drops[i] {
			return fmt.Errorf("%s: %w", r.Segment, ErrGone)
		}
	}
	return nil
}
