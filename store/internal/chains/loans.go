package chains

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// An owner that freezes can have content beyond its checkpoint: the newest part of a first sync, or everything after a block that the
// publisher has lost. The next owner starts at that checkpoint, and borrows those ranges instead of storing them again:
//
//	previous owner   ✓ ✓ · · · ✓ ✓ ✓ ✓           a range and a span
//	next owner           ✓ ✓ ✓ b b b b ✓ ✓ ✓     b: read, but its content is borrowed
//
// At first, the store knows only the CIDs at the two ends of a borrowed range (rows.Loan), and not which ads lie between them. It learns
// their positions as it reads the chain backward from the range's newest ad, and treats an ad as borrowed only once it has reached the ad
// in this way. The store may therefore store the content of a borrowed ad needlessly, but it never skips an ad outside the range.

// PlaceLoans records the positions of those newly read ads that belong to the publisher's borrowed ranges. The ads must be ordered newest
// first.
//
// A walk stops at the first ad that the store has read earlier. If that ad is inside a borrowed range, the older part of the range will
// never get positions, so PlaceLoans shortens the range to start after that ad. Keeping the original start would be unsafe. Settled closes
// the open range at the start of the borrowed range, and the original start could precede the start of the open range.
func PlaceLoans(t *state.Tx, pub peer.ID, ads []rows.AdRef) error {
	a := t.Publisher(pub).Assignment
	if len(a.Loans) == 0 {
		return nil
	}
	loans := slices.Clone(a.Loans)
	for i, l := range loans {
		for _, ad := range ads {
			l = ExtendLoan(l, ad)
		}
		if l != loans[i] && l.Next != l.From && l.Next.Defined() {
			_, hasRead, err := LedgerEntry(t, pub, l.Next)
			if err != nil {
				return err
			}
			if hasRead {
				l.From = l.Next
			}
		}
		loans[i] = l
	}
	if slices.Equal(loans, a.Loans) {
		return nil
	}
	a.Loans = loans
	return t.Assign(a)
}

// ExtendLoan records that the store has read an ad of the borrowed range l. The ad must be the newest ad of the range, or the predecessor
// of the oldest ad of the range that has been read so far. For any other ad, ExtendLoan returns l unchanged.
func ExtendLoan(l rows.Loan, ad rows.AdRef) rows.Loan {
	switch {
	case afterGap(ad):
	case l.Last == 0 && ad.Ad == l.To:
		l.First, l.Last, l.Next = ad.Pos, ad.Pos, ad.Prev
	case l.Last != 0 && l.Next != l.From && ad.Ad == l.Next && ad.Pos < l.First:
		l.First, l.Next = ad.Pos, ad.Prev
	}
	return l
}

// SettleLoans is called when the reported checkpoint of a publisher may have advanced. It turns each borrowed range that the checkpoint
// has passed into a gap between the store's own ranges, and drops the spans that the open range now includes.
//
// SettleLoans does nothing during a backfill. A finished backfill extends the newest adjoining ranges backward. If a borrowed range had
// become a gap in the meantime, the extension would cover that gap, and the store would claim content that it does not have.
func SettleLoans(t *state.Tx, pub peer.ID) error {
	a := t.Publisher(pub).Assignment
	if len(a.Loans)+len(a.Spans) == 0 || a.Role != rows.RoleOwner || !t.Takes(pub) {
		return nil
	}
	if t.Publisher(pub).IsBackfilling() {
		return nil
	}
	settled := Settled(a, t.Stand(pub).Pos, t.Progress(pub).Epoch)
	if len(settled.Loans) == len(a.Loans) && len(settled.Spans) == len(a.Spans) {
		return nil
	}
	return t.Assign(settled)
}

// Settled returns a copy of an owner's assignment, updated for a reported checkpoint at the given position. Each borrowed range that ends
// at or before the checkpoint becomes a gap between two ranges, and each span within the open range is dropped. Spans of earlier epochs
// stay, because their positions do not show where they are in the chain.
func Settled(a rows.Assignment, reported, epoch rows.Position) rows.Assignment {
	if !a.Open() {
		return a
	}
	start := max(a.Tail, epoch)
	a.Spans = slices.DeleteFunc(slices.Clone(a.Spans), func(s rows.Span) bool {
		return !s.Filled && s.First > start && s.Last <= reported
	})
	for {
		oldest := oldestReached(a.Loans, reported)
		if oldest < 0 {
			return a
		}
		l := a.Loans[oldest]
		if l.Last > reported {
			// The checkpoint is inside l, so l cannot become a gap yet. Ranges that are borrowed from different owners can overlap, and
			// any that the checkpoint has already passed lie within l. Drop those without making them gaps. Closing the open range at the
			// start of one of them would make the store claim the first part of l.
			isPassed := func(inner rows.Loan) bool { return inner.Last != 0 && inner.Last <= reported }
			a.Loans = slices.DeleteFunc(slices.Clone(a.Loans), isPassed)
			return a
		}
		a.Loans = slices.Delete(slices.Clone(a.Loans), oldest, oldest+1)
		// A borrowed range that ends at or below the position a.Tail is older than the newest adjoining ranges. Those ranges do not
		// include it, so they need no gap.
		if l.Last > a.Tail {
			a = EndedBefore(a, l).WithRange(rows.Range{From: l.To}, l.Last)
		}
	}
}

// oldestReached returns the index of the borrowed range that starts first, or -1 if none is known to start at or before the given
// position.
func oldestReached(loans []rows.Loan, pos rows.Position) int {
	oldest := -1
	for i, l := range loans {
		if l.Last != 0 && l.First <= pos && (oldest < 0 || l.First < loans[oldest].First) {
			oldest = i
		}
	}
	return oldest
}

// ClosedAt returns a copy of an owner's assignment whose last range ends at a checkpoint, and includes no borrowed content.
func ClosedAt(a rows.Assignment, stop rows.Stand, epoch rows.Position) rows.Assignment {
	a = Settled(a, stop.Pos, epoch)
	if i := oldestReached(a.Loans, stop.Pos); i >= 0 {
		return EndedBefore(a, a.Loans[i])
	}
	return a.Ended(stop)
}

// EndedBefore returns a copy of an owner's assignment whose open range is closed at the start of the borrowed range l.
func EndedBefore(a rows.Assignment, l rows.Loan) rows.Assignment {
	if l.First <= a.Tail {
		return a.Ended(rows.Stand{})
	}
	return a.Ended(rows.Stand{Ad: l.From})
}
