package convert

import (
	"bytes"
	"cmp"
	"context"
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Member is a store as Name sees it. Store implements it. The arguments and results can be encoded with package gob, and their recipient
// validates them. Each method is idempotent.
type Member interface {
	// Summary describes the member's log of a publisher. It returns ErrUnscanned until the member's scan is complete.
	Summary(ctx context.Context, publisher peer.ID) (Summary, error)
	// List returns the member's next items of a publisher, including those that have names. The first call passes the zero key.
	List(ctx context.Context, publisher peer.ID, after Key) (Page, error)
	// Assign gives up to MaxPageItems items their names, and writes their Stored entries. The change is durable when it returns nil.
	Assign(ctx context.Context, publisher peer.ID, items []Item) error
	// Finish ends the naming of a publisher's items, and opens the log to other changes.
	Finish(ctx context.Context, publisher peer.ID, result Result) error
}

// MaxPageItems limits the items in one message, each of which takes about 100 bytes.
const MaxPageItems = stepRows

// Summary describes one member's log of a publisher.
type Summary struct {
	IsUnnamed bool // the log is waiting for names; otherwise the other fields are zero

	Ledger       rows.LedgerID
	Progress     facts.Progress
	Outcomes     uint64          // an estimate of the size of the ledger
	Lengths      segment.Lengths // the names that the member has
	LastWrite    segment.Time    // when the old store last changed any chain
	Clock        segment.Time
	SegmentBytes uint64 // the size at which the member seals a segment
}

// Content identifies the multihashes that an item has in a context. It is equal at all members that have the same record.
type Content struct {
	Context facts.ContextKey
	Digest  rows.Digest
}

func (c Content) compare(d Content) int {
	return cmp.Or(bytes.Compare(c.Context[:], d.Context[:]), c.Digest.Compare(d.Digest))
}

// startsLike reports whether two contents are in one context, and have the same lowest hash.
func (c Content) startsLike(d Content) bool {
	return c.Context == d.Context && c.Digest.Lowest == d.Digest.Lowest
}

// Key identifies an item at one member, which can have the same content several times.
type Key struct {
	Content Content
	Record  uint64 // the member's record ID
}

func (k Key) compare(l Key) int {
	return cmp.Or(k.Content.compare(l.Content), cmp.Compare(k.Record, l.Record))
}

// Item is a member's old record, and the fields of its Stored entry that all members must agree on.
type Item struct {
	Key      Key
	Position facts.Position // an inherited position, which also identifies a ledger
	// Name and Time are zero until the item has been named.
	Name segment.Name
	Time segment.Time

	// These fields concern only one member. Metadata is a checksum of its record's metadata. Describes asks it to make that metadata
	// the pool's, and is used only by Assign.
	Metadata  uint32
	Describes bool
	// Expected is rows.OldItem.Expected. IsFragment asks the member to delete the item instead of naming it, and is used only by Assign.
	Expected   uint64
	IsFragment bool
}

// isFragmentOf reports whether the item is an unfinished copy of other content. A copy loads the postings in the order of their hashes.
func (item *Item) isFragmentOf(source Content) bool {
	own := item.Key.Content
	return own.startsLike(source) && own.Digest.Count < source.Digest.Count && source.Digest.Count <= item.Expected
}

func (item *Item) check() error {
	_, isInherited := rows.LedgerOf(item.Position)
	hasTimes := isPlausible(item.Name.Segment.Born) && isPlausible(item.Time) && item.Time >= item.Name.Segment.Born
	if !isInherited || !item.Name.IsZero() && !hasTimes {
		return fmt.Errorf("the item of record %d has an impossible position or time: %w", item.Key.Record, rows.ErrInvalid)
	}
	return nil
}

// isPlausible reports whether a time is above all inherited positions, and so far below the limit of its type that no clock overflows.
func isPlausible(t segment.Time) bool { return segment.TimeOf(earliestWrite) <= t && t < 1<<60 }

// Page is a part of a member's list of items, in ascending order of their keys.
type Page struct {
	Items  []Item
	IsLast bool
}

func (p *Page) check(after Key) error {
	if len(p.Items) > MaxPageItems || len(p.Items) == 0 && !p.IsLast {
		return fmt.Errorf("the page has %d items: %w", len(p.Items), rows.ErrInvalid)
	}
	for i := range p.Items {
		item := &p.Items[i]
		if item.Key.compare(after) <= 0 {
			return fmt.Errorf("the item of record %d is out of order: %w", item.Key.Record, rows.ErrInvalid)
		}
		if err := item.check(); err != nil {
			return err
		}
		after = item.Key
	}
	return nil
}

// Result is what a member learns when all items of a publisher have their names.
type Result struct {
	Progress facts.Progress // that of the whole pool
	// Lengths has the items and the ledgers of all members. A walk without them would store some of those items a second time.
	Lengths segment.Lengths
	// IsRedundant is true if the member is to delete its ledger, because another member's says the same.
	IsRedundant bool
}
