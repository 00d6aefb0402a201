package reconcile

import (
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// advanceCheckpoint moves the checkpoint up to the oldest work above it. Work below it, such as a requeued advertisement, does not count.
// The queues must be up to date.
func (t *tx) advanceCheckpoint() {
	reading := &t.Head.Reading
	if reading.NeedsHead || reading.Checkpoint == reading.Newest || t.Head.Queued[rows.Misplaced] > 0 || t.HasDirtyContexts() {
		return
	}
	from := t.placeOf(reading.Checkpoint)
	next, at := reading.Newest, t.placeOf(reading.Newest)
	gap, waiting := t.oldestAbove(rows.Unread, from), t.oldestAbove(rows.Unstored, from)
	reading.Awaited = facts.Position{}
	switch {
	case gap != nil && (waiting == nil || t.placeOf(gap.CID()).Before(waiting.Position)):
		return
	case waiting != nil:
		reading.Awaited = waiting.Position
		next, at = waiting.PreviousCID, t.placeOf(waiting.PreviousCID)
	}
	if next.Defined() && next != reading.Checkpoint && !at.Before(from) {
		t.setCheckpoint(next, at)
	}
}

func (t *tx) oldestAbove(queue rows.Queue, from facts.Position) *factlog.Ad {
	for _, a := range t.Queue(queue, factlog.Page{After: from, Limit: 1}) {
		return a
	}
	return nil
}

func (t *tx) setCheckpoint(ad cid.Cid, at facts.Position) {
	reading := &t.Head.Reading
	height := reading.Height + 1 // how many advertisements follow an older walk is not known
	if newest := t.placeOf(reading.Newest); at.Seen == newest.Seen {
		all := reading.InheritedHeight + t.Head.Ads
		height = all - min(uint64(at.Below-newest.Below), all)
	}
	reading.Checkpoint, reading.CheckpointTime, reading.Height = ad, time.Now().Round(0), height
}

// finish notes that an advertisement is about to leave its queue. Looking for the oldest work takes a seek, which is needed only if this
// advertisement may have been that work.
func (t *tx) finish(a *factlog.Ad) {
	t.mayAdvance = t.mayAdvance || !a.Read || !t.Head.Reading.Awaited.Before(a.Position) || t.Head.Queued[rows.Unstored] <= 1
}
