package rows

import (
	"errors"
	"fmt"
	"slices"
)

// This file states the invariants of a publisher's rows. Package state checks them at the end of each transaction that changes those rows.
// Decoding does not enforce them, because older releases may have stored violations.

// Check returns an error if the progress, or one of the publisher's requests, violates an invariant.
func (w Progress) Check(requests Requests) error {
	if w.Mark.Ad.Defined() != (w.Mark.Pos != 0) {
		return fmt.Errorf("the checkpoint %s has the position %d", w.Mark.Ad, w.Mark.Pos)
	}
	if w.Mark.Ad.Defined() && w.Mark.Pos <= w.Epoch {
		return fmt.Errorf("the checkpoint at %d precedes the epoch %d", w.Mark.Pos, w.Epoch)
	}
	if skipped := requests.Skipped; skipped != nil {
		floor := skipped.Floor
		if floor.Ad.Defined() != (floor.Pos != 0) {
			return fmt.Errorf("the floor %s of the skipped ads has the position %d", floor.Ad, floor.Pos)
		}
		if floor.Ad.Defined() && floor.Pos <= w.Epoch {
			return fmt.Errorf("the floor of the skipped ads at %d precedes the epoch %d", floor.Pos, w.Epoch)
		}
	}
	if fill := requests.Fill; fill != nil && !w.isInEpoch(fill.Top) {
		return fmt.Errorf("the fill ends at %s at %d, which is not an ad of the epoch %d", fill.Top.Ad, fill.Top.Pos, w.Epoch)
	}
	if follow := requests.Follow; follow != nil && !w.isInEpoch(follow.Since) {
		return fmt.Errorf("the requested removals end at %s at %d, which is not an ad of the epoch %d",
			follow.Since.Ad, follow.Since.Pos, w.Epoch)
	}
	return nil
}

// isInEpoch reports whether ref names an ad whose position was assigned after the publisher's progress was last reset.
func (w Progress) isInEpoch(ref AdRef) bool { return ref.Ad.Defined() && ref.Pos > w.Epoch }

// Check returns an error if the assignment violates an invariant. requests must be those of the same publisher.
func (a Assignment) Check(requests Requests) error {
	if a.Fill != nil && requests.Fill == nil {
		return errors.New("a range is being filled without a request")
	}
	return errors.Join(a.checkRanges(), a.checkSpans(), a.checkLoans())
}

func (a Assignment) checkRanges() error {
	for i, r := range a.Ranges {
		if !r.To.Defined() && i < len(a.Ranges)-1 {
			return fmt.Errorf("range %d of %d is open", i+1, len(a.Ranges))
		}
	}
	switch {
	case a.Role == RoleOwner && !a.Open():
		return errors.New("the owner has no open range")
	case a.Role == RoleOwner && a.Stop != (Stand{}):
		return fmt.Errorf("the owner has stopped at %s", a.Stop.Ad)
	case a.Role == RoleHolder && a.Open():
		return errors.New("the holder has an open range")
	case a.Stop.Ad.Defined() != (a.Stop.Pos != 0):
		return fmt.Errorf("the handoff point %s has the position %d", a.Stop.Ad, a.Stop.Pos)
	}
	return nil
}

func (a Assignment) checkSpans() error {
	for _, s := range a.Spans {
		switch {
		case !s.To.Defined():
			return fmt.Errorf("the span after %s is open", s.From)
		case s.First == 0 || s.First > s.Last:
			return fmt.Errorf("the span to %s has the positions %d to %d", s.To, s.First, s.Last)
		case !s.Filled && (s.Copied || s.Slot != 0):
			return fmt.Errorf("the span to %s is not filled, but is a copy or has a slot", s.To)
		}
	}
	if a.Fill == nil || a.Fill.Slot == 0 {
		return nil
	}
	if slices.ContainsFunc(a.Spans, func(s Span) bool { return s.Slot == a.Fill.Slot }) {
		return fmt.Errorf("the fill uses the slot %d, which belongs to a span", a.Fill.Slot)
	}
	return nil
}

func (a Assignment) checkLoans() error {
	for _, l := range a.Loans {
		isUnread := l.First == 0 && l.Last == 0
		switch {
		case !l.To.Defined():
			return fmt.Errorf("the loan after %s is open", l.From)
		case !isUnread && (l.First == 0 || l.First > l.Last):
			return fmt.Errorf("the loan to %s has the positions %d to %d", l.To, l.First, l.Last)
		}
	}
	return nil
}
