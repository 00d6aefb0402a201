package rows

import "slices"

// When a store fills (copies or fetches) a range that is older than the ads that it has read, the ads of that range have no positions yet.
// They all get the same position, which is called a slot; see doc/engineers/positions.md. A takeover leaves ResetStride positions free for
// older content, and slots are in the lower half of those. Each new slot is below the earlier slots, whatever the order of their ranges in
// the chain.

const (
	// ResetStride is the distance from Progress.Epoch to the takeover that begins the epoch.
	ResetStride Position = 1 << 32
	// firstSlot is the distance of the first slot from Progress.Epoch. The distance is an odd number, which distinguishes it from the
	// distances that a backfill chooses.
	firstSlot Position = 1<<31 - 1
	// minSlotStride and maxSlotStride bound the distance between two slots. The maximum leaves room for the longest reprocessing walk.
	minSlotStride Position = 1 << 8
	maxSlotStride Position = 1 << 24
)

// SlotStride returns the number of positions to leave free between a slot and the next lower one. The result is about four times the
// length of the chain, up to maxSlotStride. Two things extend downward from a slot, and must not reach the next one:
//
//   - A reprocessing walk that passes the slot gives each older ad the next lower position. That needs at most the chain's length.
//   - A span that ends at one of those older ads can start up to half a stride lower still (see FirstBelow), which is twice the chain's
//     length.
func SlotStride(w Progress, heights Runs) Position {
	height := heights.At(w.Mark.Pos).Height
	if height == 0 || w.Scans > 0 { // the length of the chain is unknown
		return maxSlotStride
	}
	ads := min(height+w.Above+w.Pending, uint64(maxSlotStride))
	return min(minSlotStride+4*Position(ads), maxSlotStride)
}

// LowestSlot returns the lowest slot that a span uses in the given epoch, or 0 if there is none.
func (a Assignment) LowestSlot(epoch Position) (lowest Position) {
	for _, s := range a.Spans {
		if s.Slot > epoch && (lowest == 0 || s.Slot < lowest) {
			lowest = s.Slot
		}
	}
	return lowest
}

// FreeSlot returns the position of a new slot, or 0 if none is left. stride is the result of SlotStride.
func (a Assignment) FreeSlot(epoch, stride Position) Position {
	lowest := a.LowestSlot(epoch)
	switch {
	case lowest == 0:
		return epoch + firstSlot
	case lowest < epoch+2*maxSlotStride+stride:
		return 0
	}
	return lowest - stride
}

// SlotArea returns a Span that covers all slots of an epoch, the free positions between them, and maxSlotStride positions below the lowest
// slot. Only the fields First and Last are set. If the epoch has no slot, the result contains no position.
func (a Assignment) SlotArea(epoch Position) Span {
	lowest := a.LowestSlot(epoch)
	if lowest == 0 {
		return Span{First: 1}
	}
	return Span{First: lowest - maxSlotStride, Last: epoch + firstSlot}
}

// HasSpanInSlot reports whether a filled span of the given epoch is stored among the slots. That is the case if the store has filled a
// range that was older than all ads that it had read.
func (a Assignment) HasSpanInSlot(epoch Position) bool {
	return slices.ContainsFunc(a.Spans, func(s Span) bool { return s.Filled && epoch < s.Last && !IsAboveSlots(s.Last, epoch) })
}

// IsSlotOfCopy reports whether pos is the position that the ledger entries of a copied span share.
func (a Assignment) IsSlotOfCopy(pos Position) bool {
	return slices.ContainsFunc(a.Spans, func(s Span) bool { return s.Copied && s.Slot == pos })
}

// IsAboveSlots reports whether a position is higher than those of all slots and of their content.
func IsAboveSlots(pos, epoch Position) bool { return pos > epoch+firstSlot+1 }

// FirstBelow returns a value for Span.First when the store has not read the start of a range, and so knows only last, the position at
// which the range ends. stride is the result of SlotStride.
//
// The result is a lower bound for the range's positions. It is high enough that the span includes neither a lower slot nor that slot's
// content, which is stored one position above the slot.
func (a Assignment) FirstBelow(last, epoch, stride Position) Position {
	if IsAboveSlots(last, epoch) {
		return epoch + firstSlot + 2
	}
	first := last - min(stride/2, last-epoch-1)
	for _, s := range a.Spans {
		if s.Slot+1 < last {
			first = max(first, s.Slot+2)
		}
	}
	return first
}
