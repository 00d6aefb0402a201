package reconcile

import (
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// advanceCheckpoint moves the checkpoint up to the oldest work above it. Work below it, such as a requeued advertisement, does not count.
// The queues must be up to date.
func (t *tx) advanceCheckpoint() {
	reading := &t.Head.Reading
	if reading.NeedsHead || !reading.Awaited.IsZero() || t.Head.Queued[rows.Misplaced] > 0 {
		return
	}
	if reading.Checkpoint == reading.Newest {
		t.correctHeight()
		return
	}
	if t.HasDirtyContexts() {
		return
	}
	from := t.placeOf(reading.Checkpoint)
	next := reading.Newest
	gap, waiting := t.oldestAbove(rows.Unread, from), t.oldestAbove(rows.Unstored, from)
	switch {
	case gap != nil && (waiting == nil || queuedAt(gap).Before(waiting.Position)):
		reading.Awaited = gap.ID
		return
	case waiting != nil:
		reading.Awaited = waiting.ID
		next = waiting.PreviousCID
	}
	if !next.Defined() || next == reading.Checkpoint {
		return
	}
	if at := t.placeOf(next); !at.Before(from) {
		t.setCheckpoint(next, at)
	}
}

func (t *tx) setCheckpoint(ad cid.Cid, at facts.Position) {
	reading := &t.Head.Reading
	height := reading.Height + 1 // neither the advertisements that follow an older walk nor those in a gap have been counted
	newest := t.placeOf(reading.Newest)
	_, isInherited := rows.LedgerOf(at) // the distance between two inherited positions is not a number of advertisements
	if isSameWalk := at == newest || at.Seen == newest.Seen && !isInherited; isSameWalk && t.Head.Queued[rows.Unread] == 0 {
		all := reading.InheritedHeight + t.Head.Ads
		height = all - min(at.Below-newest.Below, all)
	}
	reading.Checkpoint, reading.CheckpointTime, reading.Height = ad, time.Now().Round(0), height
}

// correctHeight replaces an estimated height once no gap is open. The checkpoint must be the newest head. A converted log keeps the height
// of the old store, because its own count may omit the inherited part.
func (t *tx) correctHeight() {
	if reading := &t.Head.Reading; t.Head.Queued[rows.Unread] == 0 && !t.Head.IsConverted {
		reading.Height = reading.InheritedHeight + t.Head.Ads
	}
}
