package reconcile

import (
	"math"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// A fork needs no rule in the log, because the new branch simply has higher positions. The reader still finishes what it has begun on the
// abandoned branch, but the checkpoint must not wait for that: a publisher often forks because it has lost those very blocks.

// noteFork is called for an advertisement that has just been read. If its predecessor belongs to an earlier walk, nothing between the two
// is among its ancestors.
func (t *tx) noteFork(a *factlog.Ad, previous cid.Cid) {
	reading := &t.Head.Reading
	if previous != reading.Newest && previous != reading.Checkpoint && t.isBelowCheckpoint(a, previous) {
		reading.Forks++
	}
	if previous.Defined() && previous == reading.Newest || t.Head.Queued[rows.Unread]+t.Head.Queued[rows.Unstored] == 0 {
		return
	}
	branch := rows.Interval{After: t.placeOf(previous), Last: facts.Position{Seen: a.Position.Seen, Below: math.MaxUint64}}
	if !branch.After.Before(branch.Last) {
		return
	}
	hasWork := false
	for _, queue := range []rows.Queue{rows.Unread, rows.Unstored} {
		for _, waiting := range t.Queue(queue, factlog.Page{After: branch.After, Limit: 1}) {
			hasWork = hasWork || waiting != a && branch.Contains(queuedAt(waiting))
		}
	}
	if !hasWork {
		return
	}
	reading.Forks++
	copy(reading.Abandoned[1:], reading.Abandoned[:])
	reading.Abandoned[0], reading.Awaited = branch, facts.AdID{}

	// Only a walk that reads the chain again stops at an advertisement that was verified before. If the publisher has failed to serve it,
	// the chain no longer has it. Otherwise this may be no fork, because a stale head looks the same.
	for _, gap := range t.Queue(rows.Unread, factlog.Page{After: branch.After, Limit: t.StepSize()}) {
		if gap.WasVerified && !gap.Read && !gap.Trouble().IsZero() && branch.Contains(queuedAt(gap)) {
			t.waive(gap, facts.Excluded, "")
		}
	}
}

// isBelowCheckpoint reports whether an advertisement above the checkpoint continues the chain from below it.
func (t *tx) isBelowCheckpoint(a *factlog.Ad, previous cid.Cid) bool {
	checkpoint := t.placeOf(t.Head.Reading.Checkpoint)
	isKnown := !previous.Defined() || t.Peek(t.id(previous)).Read
	return isKnown && !a.WasVerified && checkpoint.Before(a.Position) && t.placeOf(previous).Before(checkpoint)
}

// oldestAbove returns the oldest advertisement of a queue that is above a position, and not on an abandoned branch. It may return nil.
func (t *tx) oldestAbove(queue rows.Queue, from facts.Position) *factlog.Ad {
	page := t.Queue(queue, factlog.Page{After: from, Limit: 1})
	if len(page) == 0 {
		return nil
	}
	for _, branch := range t.Head.Reading.Abandoned {
		if branch.Contains(queuedAt(page[0])) && from.Before(branch.Last) {
			return t.oldestAbove(queue, branch.Last)
		}
	}
	return page[0]
}

// queuedAt returns the position at which an advertisement is in its queue.
func queuedAt(a *factlog.Ad) facts.Position {
	if link := a.Link(); !link.IsZero() {
		return link
	}
	return a.Position
}
