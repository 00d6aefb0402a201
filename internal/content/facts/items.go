package facts

import (
	"cmp"
	"slices"

	"github.com/signpost-index/signpost/internal/content/segment"
)

// ItemPage is a member's account of the items that it has of a part of one segment. It is all that a copy needs besides the postings, and
// all that a reader needs to adopt them.
type ItemPage struct {
	Segment segment.ID
	// Items has each of the member's items with a number above After and up to Through, in ascending order. Any other item with such a
	// number has been killed.
	After, Through uint32
	Items          []Item
	// Have is the highest Through that a page can have.
	Have uint32
	// Subjects has the Registered and Extended entries that concern the items.
	Subjects []Entry

	Applied segment.Lengths // the entries that the page reflects
	Clock   segment.Time
}

// Find returns the item with the given number, or nil if the page has none.
func (p *ItemPage) Find(n uint32) *Item {
	i, found := slices.BinarySearchFunc(p.Items, n, func(item Item, n uint32) int { return cmp.Compare(item.Stored.Name.N, n) })
	if !found {
		return nil
	}
	return &p.Items[i]
}

// Item is an item that a member has.
type Item struct {
	Stored Entry // without payload
	Body   Body  // Entries is undefined
	// Description is the entry that has given the context its metadata, or the zero value if the member does not know which.
	Description Version
}
