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
	t.Head.Forgotten, t.clock = until, max(t.clock, until)
	if !slices.ContainsFunc(t.segmentNumbers(), func(number uint32) bool { return t.isVoid(t.segment(number).ID) }) {
		return
	}
	t.Seal()
	t.Head = rows.LogHead{Forgotten: until, Purging: true, LastSegment: t.Head.LastSegment}
	for _, prefix := range []byte{rows.PrefixQueue, rows.PrefixDirty, rows.PrefixMembers, rows.PrefixMember, rows.PrefixUpload} {
		t.Fail(t.Rows.DeletePrefix(rows.LogKey(prefix, t.log.number)))
	}
	if len(t.ads.all) > 0 || len(t.contexts.all) > 0 {
		t.Fail(errors.New("a log was changed and forgotten in one transaction"))
	}
}

// IsBehind reports whether the tables do not reflect all entries yet. The reader must then call CatchUp instead of acting on them.
func (t *Tx) IsBehind() bool { return t.store.behind[t.publisher] }

// CatchUp does one step of the work that IsBehind reports. It must be the only change in its transaction.
func (t *Tx) CatchUp() {
	if t.Head.Purging {
		t.purge()
		return
	}
	for _, number := range t.segmentNumbers() {
		if s := t.segment(number); s.Applied < s.Length {
			t.replay(number)
			return
		}
	}
}

// replay applies the next entries of a segment again.
func (t *Tx) replay(number uint32) {
	s := t.changeSegment(number)
	entries := t.entriesAfter(rows.LogName{Segment: number, N: s.Applied}, number+1, t.StepSize())
	s.Applied = s.Length
	if len(entries) == t.StepSize() {
		s.Applied = min(entries[len(entries)-1].local.N, s.Length)
	}
	for _, e := range entries {
		if !e.StandIn && !e.deleted {
			t.apply(e)
		}
	}
}

// purge visits the next entries of the log. It deletes the void ones, and the index rows of all.
func (t *Tx) purge() {
	entries := t.entriesAfter(t.Head.Purged, math.MaxUint32, t.StepSize())
	for _, e := range entries {
		t.dropAd(e.Ad)
		t.dropAd(e.Previous)
		isVoid := t.isVoid(e.Name.Segment)
		if isVoid && e.Op == facts.Stored {
			t.dropPostings(e)
		}
		if isVoid && (e.Op == facts.Registered || e.Op == facts.Extended) {
			t.forgetSubject(e)
		}
		// The remaining Adopted and Killed entries create their stand-ins again.
		e.deleted = isVoid || e.StandIn && e.Record == 0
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
			t.changeSegment(number).Applied = 0
			t.Head.Reading.NeedsReset = true
		}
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
