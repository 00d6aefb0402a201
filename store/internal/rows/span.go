package rows

import (
	"slices"

	"github.com/ipfs/go-cid"
)

// Span is a closed range of a chain that a store has in addition to Assignment.Ranges. The elements of Ranges are ordered and end at
// the store's progress, whereas a span can be anywhere in the chain. A store gets a span in two ways:
//
//   - It freezes after it has applied consecutive ads beyond its checkpoint.
//   - It fills a range that lacks a replica.
type Span struct {
	Range
	// First and Last are the lowest and the highest position of the span's content.
	First, Last Position
	// Filled is true if the span is the result of a fill. Copied is true if that fill was a copy, which stores all content at Last.
	Filled, Copied bool
	// Slot is the position of the ledger entries of those copied ads that the store had not read. It is 0 if there are none; see slot.go.
	Slot Position
}

// Has reports whether the ledger entry at pos belongs to the span.
func (s Span) Has(pos Position) bool {
	return s.First <= pos && pos <= s.Last || s.Copied && s.Slot != 0 && pos == s.Slot
}

// HasContentAt reports whether the content at pos belongs to the span. A copy has all of its content at Last. Other content between its
// ends was stored independently, and need not reflect the same removals.
func (s Span) HasContentAt(pos Position) bool { return pos == s.Last || !s.Copied && s.Has(pos) }

// Includes reports whether the span includes the ad of a ledger entry. It reports false for a skipped ad, because a merge can record
// such an ad at a position within a span to which the ad does not belong.
func (s Span) Includes(entry Ledger) bool { return s.Has(entry.Pos) && entry.Verdict != SkippedFrozen }

// Split divides the span after at, which must be one of its ads. If the span is a copy, both parts keep the positions of the whole
// span, because all of the content is stored at one position.
func (s Span) Split(at AdRef) (older, newer Span) {
	older, newer = s, s
	older.To, newer.From = at.Ad, at.Ad
	if !s.Copied {
		older.Last, newer.First = at.Pos, min(at.Pos+1, s.Last)
	}
	return older, newer
}

// Loan is a range beyond the checkpoint whose content the store leaves to a previous owner. The store still reads those ads, and
// applies their removals and updates. Once the checkpoint has passed a loan, it is a gap between two of Assignment.Ranges.
type Loan struct {
	Range
	// First and Last are the positions of the oldest and the newest ad of the range that the store has read. They are 0 until it has
	// read Range.To. Next is the ad before First, and equals Range.From once the store has read the whole range.
	First, Last Position
	Next        cid.Cid
}

// Has reports whether the ad at pos is known to belong to the loan.
func (l Loan) Has(pos Position) bool { return l.Last != 0 && l.First <= pos && pos <= l.Last }

// Merge records that a merge has loaded content at positions other than those of its ads. The content of an ad in the interval (After,
// Last] may be stored at any position from the ad's own up to Last.
type Merge struct{ After, Last Position }

// maxMerges is the maximum length of Assignment.Merges.
const maxMerges = 16

// WithMerge returns a copy of the assignment with the merge appended. If there are too many, it combines the oldest two.
func (a Assignment) WithMerge(m Merge) Assignment {
	all := append(slices.Clone(a.Merges), m)
	if len(all) > maxMerges {
		all[1] = Merge{After: min(all[0].After, all[1].After), Last: max(all[0].Last, all[1].Last)}
		all = all[1:]
	}
	a.Merges = all
	return a
}

// MergedUpTo returns the highest position at which a recorded merge may have loaded the content of the ad at pos, or 0 if none has.
func (a Assignment) MergedUpTo(pos Position) (last Position) {
	for _, m := range a.Merges {
		if m.After < pos && pos <= m.Last {
			last = max(last, m.Last)
		}
	}
	return last
}

// Fill restricts a FillRequest to one range, which becomes a Span.
type Fill struct {
	Stops     []cid.Cid // see storeapi.FillRequest
	KeepsRoom bool
	Slot      Position // becomes Span.Slot; 0 until the fill needs a slot
	// From and First describe the start of a range that is fetched from the publisher. First is 0 until a walk has reached that start.
	From  cid.Cid
	First Position
}

// MaxStops is the maximum length of Fill.Stops.
const MaxStops = 1024

// spanFields encodes or decodes the fields that format 10 has added to an assignment. They are omitted if they are all empty.
func (w *Assignment) spanFields(c *codec) {
	filling, merged := w.Fill != nil, len(w.Merges) > 0
	isUsed := func() bool { return len(w.Spans)+len(w.Loans) > 0 || filling || merged || w.Claimed || w.InPlace }
	if !c.hasOptional(isUsed()) {
		return
	}
	for i := range listItems(c, &w.Spans) {
		s := &w.Spans[i]
		s.Range.fields(c)
		c.pos(&s.First)
		c.pos(&s.Last)
		c.pos(&s.Slot)
		c.flags(&s.Filled, &s.Copied)
	}
	for i := range listItems(c, &w.Loans) {
		l := &w.Loans[i]
		l.Range.fields(c)
		c.pos(&l.First)
		c.pos(&l.Last)
		c.cid(&l.Next)
	}
	c.flags(&filling, &w.Claimed, &w.InPlace, &merged)
	c.require(isUsed())
	if merged {
		for i := range listItems(c, &w.Merges) {
			c.pos(&w.Merges[i].After)
			c.pos(&w.Merges[i].Last)
		}
		c.require(len(w.Merges) > 0)
	}
	if !filling {
		return
	}
	if c.reading {
		w.Fill = new(Fill)
	}
	c.cids(&w.Fill.Stops)
	c.flags(&w.Fill.KeepsRoom)
	c.pos(&w.Fill.Slot)
	c.cid(&w.Fill.From)
	c.pos(&w.Fill.First)
}

func (r *Range) fields(c *codec) {
	c.cid(&r.From)
	c.cid(&r.To)
}

// Borrows reports whether the ad at pos belongs to a loan.
func (a Assignment) Borrows(pos Position) bool {
	return slices.ContainsFunc(a.Loans, func(l Loan) bool { return l.Has(pos) })
}

// InSpan reports whether the ledger entry at pos belongs to a span.
func (a Assignment) InSpan(pos Position) bool {
	return slices.ContainsFunc(a.Spans, func(s Span) bool { return s.Has(pos) })
}

// HasFilledSpans reports whether the store has filled a range of the chain.
func (a Assignment) HasFilledSpans() bool {
	return slices.ContainsFunc(a.Spans, func(s Span) bool { return s.Filled })
}

// WithSpan returns a copy of the assignment with the span appended.
func (a Assignment) WithSpan(s Span) Assignment {
	a.Spans = append(slices.Clip(a.Spans), s)
	return a
}
