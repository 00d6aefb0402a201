package rows

import (
	"slices"

	"github.com/ipfs/go-cid"
)

// Span is a closed range of a chain that a store has in addition to Assignment.Ranges. The elements of Ranges are ordered and lead up to
// the store's checkpoint, whereas a span can be anywhere in the chain. A store gets a span in two ways:
//
//   - It freezes, hands off or skips ahead after it has applied consecutive ads beyond its checkpoint.
//   - It fills (copies or fetches) a range that has too few replicas.
type Span struct {
	Range
	// First and Last are the lowest and the highest position of the span's content.
	First, Last Position
	// Filled is true if the span is the result of a fill, or if a fork has abandoned the span. Copied is true if the span was copied from
	// another indexer. All content of a copied span is stored at the position Last.
	Filled, Copied bool
	// Slot is the position in the ledger entries of the copied ads that the store had not read. It is 0 if there are no such ads; see
	// slot.go.
	Slot Position
}

// Has reports whether the ledger entry at pos belongs to the span.
func (s Span) Has(pos Position) bool {
	return s.First <= pos && pos <= s.Last || s.Copied && s.Slot != 0 && pos == s.Slot
}

// HasContentAt reports whether the content at pos belongs to the span. A copied span has all of its content at s.Last. Any other content
// between s.First and s.Last was not stored by the copy, and may reflect different removals.
func (s Span) HasContentAt(pos Position) bool { return pos == s.Last || !s.Copied && s.Has(pos) }

// Includes reports whether the ad of a ledger entry belongs to the span. Unlike Has, it excludes skipped ads. Their positions are
// unreliable, because a merge can give a skipped ad a position within a span that does not contain the ad.
func (s Span) Includes(entry Ledger) bool { return s.Has(entry.Pos) && entry.Verdict != SkippedFrozen }

// Split divides the span after the given ad, which must belong to the span. If the span was copied, both results keep the positions of
// the whole span, because all of its content is stored at one position.
func (s Span) Split(at AdRef) (older, newer Span) {
	older, newer = s, s
	older.To, newer.From = at.Ad, at.Ad
	if !s.Copied {
		older.Last, newer.First = at.Pos, min(at.Pos+1, s.Last)
	}
	return older, newer
}

// Loan is a borrowed range: a range beyond the checkpoint whose content a previous owner has, so that this store need not store it. The
// store still reads the ads of the range, and applies their removals and updates. Once the checkpoint has passed the range, the Loan is
// deleted, and the range becomes a gap between two elements of Assignment.Ranges.
type Loan struct {
	Range
	// First and Last are the positions of the oldest and the newest ad of the range that the store has read. Both are 0 until the store
	// has read the ad Range.To. Next is the predecessor of the ad at First, and equals Range.From once the store has read the whole
	// range.
	First, Last Position
	Next        cid.Cid
}

// Has reports whether the ad at pos is known to belong to the borrowed range.
func (l Loan) Has(pos Position) bool { return l.Last != 0 && l.First <= pos && pos <= l.Last }

// Merge records that a merge has loaded content at positions other than those of its ads. If an ad has a position p with After < p ≤ Last,
// its content may be stored at any position from p to Last.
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

// MergedUpTo returns the highest position at which a recorded merge may have loaded the content of the ad at pos. It returns 0 if no
// recorded merge includes the ad.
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
	Stops     []cid.Cid // see exchange.FillRequest
	KeepsRoom bool
	Slot      Position // becomes Span.Slot; 0 until the fill needs a slot
	// From and First describe the start of a range that is fetched from the publisher. From is the ad before the range, and First is the
	// position of the range's oldest ad. First is 0 until a walk has reached the start of the range.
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

// Borrows reports whether the ad at pos belongs to a borrowed range.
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
