package factlog

// This file lists the items that the store has, for the members that copy or adopt them. Both listings read only durable state.

import (
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// stepsPerPage is the size of a page of a listing, as a multiple of Tx.StepSize. A page takes no lock, but reads the rows of all segments.
const stepsPerPage = 16

// LocalItem is an item whose postings are in a store, or are being copied to it.
type LocalItem struct {
	N           uint32 // its number in the segment
	Multihashes uint64
	Record      uint64 // the record ID in its postings, which differs between stores
}

// LocalPage is a short form of a facts.ItemPage, which suffices to move the postings.
type LocalPage struct {
	Items         []LocalItem
	Through, Have uint32
	Drops         uint32 // see rows.Segment
}

// LocalItemsAfter returns the store's next items of a segment. The listing is complete when Through has reached Have.
func (c *Store) LocalItemsAfter(publisher peer.ID, id segment.ID, after uint32) (page LocalPage, err error) {
	err = c.viewDurable(publisher, func(t *Tx) {
		var items []*entry
		items, page.Through, page.Have = t.localItemsAfter(id, after)
		page.Drops = t.segment(t.knownNumber(id)).Drops
		for _, e := range items {
			page.Items = append(page.Items, LocalItem{N: e.local.N, Multihashes: e.Multihashes, Record: e.Record})
		}
	})
	return page, err
}

// ItemsAfter is like LocalItemsAfter, but returns all that another member needs to know about the items. It returns ErrBusy while the
// store is building the log's tables again.
func (c *Store) ItemsAfter(publisher peer.ID, id segment.ID, after uint32) (page facts.ItemPage, err error) {
	page = facts.ItemPage{Segment: id, After: after}
	err = c.viewDurable(publisher, func(t *Tx) {
		if t.Head.Purging {
			t.Fail(ErrBusy)
			return
		}
		var items []*entry
		items, page.Through, page.Have = t.localItemsAfter(id, after)
		page.Applied, page.Clock = LengthsOf(t.liveSegments()), t.clock
		isListed := make(map[string]bool)
		for _, e := range items {
			item := t.exportItem(e)
			page.Items = append(page.Items, item)
			for _, key := range t.subjectKeysOf(&item.Body) {
				if isListed[string(key)] {
					continue
				}
				isListed[string(key)] = true
				if subject := t.subject(key); subject != nil {
					page.Subjects = append(page.Subjects, subject.Entry)
				}
			}
		}
	})
	return page, err
}

// localItemsAfter returns the rows of a page of the store's items, the number up to which the page is complete, and the segment's Have.
func (t *Tx) localItemsAfter(id segment.ID, after uint32) (items []*entry, through, have uint32) {
	number := t.knownNumber(id)
	if number == 0 || t.isVoid(id) {
		return nil, 0, 0
	}
	have = t.segment(number).Have
	limit := stepsPerPage * t.StepSize()
	entries := t.entriesAfter(rows.LogName{Segment: number, N: after}, number+1, limit)
	through = have
	if len(entries) == limit {
		through = min(entries[limit-1].local.N, have)
	}
	for _, e := range entries {
		if e.Record != 0 && e.local.N <= through {
			items = append(items, e)
		}
	}
	return items, through, have
}

func (t *Tx) exportItem(e *entry) facts.Item {
	item := facts.Item{Stored: e.Entry, Description: t.Context(e.Context).shown()}
	item.Stored.Body = nil
	var err error
	item.Body, err = records.BodyOfItem(t.store.s, t.reader, e.Record)
	t.Fail(err)
	return item
}

// subjectKeysOf returns the keys of the subjects that lookups need for a context.
func (t *Tx) subjectKeysOf(body *facts.Body) [][]byte {
	return [][]byte{
		t.subjectKey(facts.Registered, body.Provider, nil),
		t.subjectKey(facts.Extended, body.Provider, nil),
		t.subjectKey(facts.Extended, body.Provider, body.ContextID),
	}
}
