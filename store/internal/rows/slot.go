package rows

import "slices"

// A slot is one position that all ads of a filled (copied or fetched) range share if the store has not read them; see
// doc/engineers/positions.md. Slots are in the lower half of the positions that a takeover leaves free. Each new slot is below the
// earlier slots, whatever the order of their ranges in the chain.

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

// SlotStride returns the number of positions to leave free below a slot. These positions have two uses. First, a reprocessing walk that
// passes the slot gives the older ads descending positions below the slot. Second, a span that ends at one of those older ads can start
// up to half a stride below that ad; see FirstBelow. A stride of four times the chain's length is enough for both, so that neither
// reaches the next slot.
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

// SlotArea returns the positions from the first slot of an epoch down to the end of the room below its lowest one. It returns a span
// without positions if the epoch has no slot.
func (a Assignment) SlotArea(epoch Position) Span {
	lowest := a.LowestSlot(epoch)
	if lowest == 0 {
		return Span{First: 1}
	}
	return Span{First: lowest - maxSlotStride, Last: epoch + firstSlot}
}

// HasSpanInSlot reports whether the store has filled a range that was older than all ads that it had read.
func (a Assignment) HasSpanInSlot(epoch Position) bool {
	return slices.ContainsFunc(a.Spans, func(s Span) bool { return s.Filled && epoch < s.Last && !IsAboveSlots(s.Last, epoch) })
}

// IsSlotOfCopy reports whether pos is the position that the ledger entries of a copied span share.
func (a Assignment) IsSlotOfCopy(pos Position) bool {
	return slices.ContainsFunc(a.Spans, func(s Span) bool { return s.Copied && s.Slot == pos })
}

// IsAboveSlots reports whether a position is higher than those of all slots and of their content.
func IsAboveSlots(pos, epoch Position) bool { return pos > epoch+firstSlot+1 }

// FirstBelow returns a lower bound for the positions of a range whose start the store has not read. The parameter last is the position at
// which the range ends, and stride is the result of SlotStride. The bound excludes every lower slot, and also the content of that slot,
// which is stored one position above it.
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
