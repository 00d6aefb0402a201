package factlog

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Forget voids the segments that were born until the given time, so that a publisher that returns is new. The time cannot be an entry,
// because it must outlive the log.
//
// The upkeep deletes the void entries and their items, and then builds the tables again from the entries that remain. Until it has
// deleted them, the log rejects new entries with ErrBusy, and lookups may still find their items.
func (t *Tx) Forget(until segment.Time) {
	if until <= t.Head.Forgotten {
		return
	}
	t.Head.IsHolder = t.Head.IsHolder || !t.exists()
	t.Head.Forgotten, t.clock = until, max(t.clock, until)
	if !slices.ContainsFunc(t.segmentNumbers(), func(number uint32) bool { return t.isVoid(t.segment(number).ID) }) {
		return
	}
	t.Seal()
	t.Head = rows.LogHead{
		Forgotten: until, Purging: true, LastSegment: t.Head.LastSegment, Clock: t.clock,
		IsHolder: t.Head.IsHolder, IsShedding: t.Head.IsHolder, IsLeaving: t.Head.IsLeaving,
	}
	tables := []byte{rows.PrefixQueue, rows.PrefixDirty, rows.PrefixMembers, rows.PrefixMember, rows.PrefixUpload, rows.PrefixDuplicated}
	for _, prefix := range tables {
		t.Fail(t.Rows.DeletePrefix(rows.LogKey(prefix, t.log.number)))
	}
	if len(t.ads.all) > 0 || len(t.contexts.all) > 0 {
		t.Fail(errors.New("a log was changed and forgotten in one transaction"))
	}
}

// Release deletes the log and all items like Forget, but concerns only this store. It can get the same segments again afterwards.
func (t *Tx) Release() {
	if t.Head.Purging || len(t.segmentNumbers()) > 0 {
		t.Forget(t.Tick())
		t.Head.IsReleased = true
	}
}

// IsBehind reports whether the tables do not reflect all entries yet. The reader must then call CatchUp instead of acting on them.
func (t *Tx) IsBehind() bool { return t.NeedsUpkeep() && t.log.isBehind() }

// NeedsUpkeep reports whether CatchUp has anything to do.
func (t *Tx) NeedsUpkeep() bool { return t.store.behind[t.publisher] }

// CatchUp does one step of the upkeep. It must be the only change in its transaction.
func (t *Tx) CatchUp() {
	if t.Head.Purging {
		t.purge()
	} else if number := t.findSegment(func(s rows.Segment) bool { return s.IsReplaying }); number != 0 {
		t.replay(number)
	} else if number := t.findSegment(func(s rows.Segment) bool { return s.IsDropping }); number != 0 {
		t.continueDrop(number)
	} else if t.Head.IsShedding {
		t.shed()
	}
}

// findSegment returns the lowest number of a segment that matches, or 0 if there is none.
func (t *Tx) findSegment(match func(rows.Segment) bool) uint32 {
	for _, number := range t.segmentNumbers() {
		if match(t.segment(number)) {
			return number
		}
	}
	return 0
}

func (t *Tx) startReplay(number uint32) {
	s := t.changeSegment(number)
	s.IsReplaying, s.Replayed = true, 0
}

// replay applies the next entries of a segment again.
func (t *Tx) replay(number uint32) {
	s := t.changeSegment(number)
	entries := t.entriesAfter(rows.LogName{Segment: number, N: s.Replayed}, number+1, t.StepSize())
	s.IsReplaying, s.Replayed = false, 0
	if len(entries) == t.StepSize() {
		s.IsReplaying, s.Replayed = true, entries[len(entries)-1].local.N
	}
	for _, e := range entries {
		switch {
		case e.deleted:
		case !e.StandIn && !t.Head.IsHolder:
			t.apply(e)
		case e.Record != 0:
			t.list(e)
		}
	}
}

// purge visits the next entries of the log. It deletes the void ones, and the index rows of all.
func (t *Tx) purge() {
	if number := t.findSegment(func(s rows.Segment) bool { return t.isVoid(s.ID) && mayHaveReservations(s) }); number != 0 {
		if t.discardReservations(number) {
			s := t.changeSegment(number)
			s.Incoming, s.IsDropping = rows.Incoming{}, false
		}
		return
	}
	entries := t.entriesAfter(t.Head.Purged, math.MaxUint32, t.StepSize())
	for _, e := range entries {
		t.dropAd(e.Ad)
		t.dropAd(e.Previous)
		isVoid := t.isVoid(e.Name.Segment)
		if isVoid && e.Op == facts.Stored {
			t.dropPostings(e)
		}
		if isVoid && isSubject(e.Op) {
			t.forgetSubject(e)
		}
		// The remaining Adopted and Killed entries create their stand-ins again.
		e.deleted = isVoid || e.StandIn && e.Op == facts.Stored && e.Record == 0
		t.Head.Purged = e.local
	}
	if len(entries) == t.StepSize() {
		return
	}
	t.Head.Purging, t.Head.Purged = false, rows.LogName{}
	for _, number := range t.segmentNumbers() {
		if t.isVoid(t.segment(number).ID) {
			t.setSegment(number, nil)
		} else {
			t.startReplay(number)
			t.changeSegment(number).Followed = 0 // the purge has deleted what a holder knew about the descriptions
			t.Head.Reading.NeedsReset = !t.Head.IsHolder
		}
	}
	if t.Head.IsReleased {
		t.Head.Forgotten, t.Head.IsReleased = 0, false
	}
	t.Rows.After(t.store.s.Reclaims.Soon)
}

func (t *Tx) dropAd(id facts.AdID) {
	if id.IsZero() {
		return
	}
	var w rows.AdIndex
	if key := rows.AdKey(t.log.number, id); readInto(t, key, &w) != nil {
		t.discardUpload(&w)
		t.Fail(t.Rows.Delete(key))
	}
}

// upkeep runs until no log is behind. It takes one step for each in turn, so that a large log does not delay the others.
func (c *Store) upkeep(ctx context.Context) error {
	if err := c.DiscardInterrupted(); err != nil {
		return err
	}
	for ctx.Err() == nil {
		var behind []peer.ID
		c.s.ReadView(func() { behind = slices.Collect(maps.Keys(c.behind)) })
		if len(behind) == 0 {
			return nil
		}
		for _, publisher := range behind {
			if err := c.catchUpOnce(publisher); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

// catchUpOnce runs without the engine's lifecycle lock, like all background tasks, because closing the store waits for them.
func (c *Store) catchUpOnce(publisher peer.ID) error {
	_, err := c.s.Update(func(st *state.Tx) error {
		return c.UpdateIn(st, publisher, func(t *Tx) error {
			t.CatchUp()
			return nil
		})
	})
	return err
}
