package roles

import (
	"errors"
	"fmt"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Assign makes the store own a publisher, as Open does, or, if Continued is given, as
// TakeOver does without a mark. It is on disk when Assign returns nil.
func (c *Store) Assign(a Assignment) error {
	if a.Continued == "" {
		return c.Open([]peer.ID{a.Publisher}, a.Time)[0]
	}
	return c.TakeOver([]Takeover{{Publisher: a.Publisher, From: a.Continued, Time: a.Time}})[0]
}

// AssignWithMark is Assign with where to go on, which may be nil, and what is known of the
// publisher's providers.
//
// Deprecated: use TakeOver.
func (c *Store) AssignWithMark(a Assignment, mark *rows.AdRef, provs []records.Provider) error {
	if mark == nil && len(provs) == 0 {
		return c.Assign(a)
	}
	o := Takeover{Publisher: a.Publisher, From: a.Continued, Time: a.Time, Providers: provs}
	if mark != nil {
		o.Mark = *mark
	}
	return c.TakeOver([]Takeover{o})[0]
}

// Open makes the store the owner of publishers: of those it holds, of those it owned before,
// and of new ones. Ads that the store skipped since it closed a publisher are applied after
// all (Revisit). Errors are by publisher: ErrFrozen. All publishers whose error is nil are on
// disk. Open can be repeated.
func (c *Store) Open(publishers []peer.ID, at time.Time) []error {
	return c.own("open", publishers, func(t *state.Tx, n int) error { return open(t, publishers[n], at) })
}

func open(t *state.Tx, pub peer.ID, at time.Time) error {
	a := t.Publisher(pub).Assignment
	switch {
	case a.Role == rows.RoleOwner:
		return engine.ErrStop
	case a.Role == 0:
		a = rows.Assignment{Publisher: pub}.WithRange(rows.Range{}, 0)
	case !a.Open():
		a = a.WithRange(rows.Range{From: a.Stop.Ad}, a.Stop.Pos)
		if err := revisitSkipped(t, pub, a.Stop); err != nil {
			return err
		}
	}
	a.Role, a.Time, a.Stop, a.Above = rows.RoleOwner, at, rows.Stand{}, nil
	return t.Assign(a)
}

// own makes one change for each publisher that the store is to own, all of them durable at the
// end. change returns ErrStop if there is nothing to change.
func (c *Store) own(what string, publishers []peer.ID, change func(t *state.Tx, n int) error) []error {
	errs := make([]error, len(publishers))
	err := c.s.Administer(what, func() error {
		if c.s.Frozen.Load() {
			return engine.ErrFrozen
		}
		result := engine.ErrStop
		for n, pub := range publishers {
			if errs[n] = rows.CheckPeer("publisher", pub); errs[n] != nil {
				continue
			}
			_, err := c.s.Update(func(t *state.Tx) error { return change(t, n) })
			if err == nil {
				result = nil
			} else if !errors.Is(err, engine.ErrStop) {
				errs[n] = fmt.Errorf("%s %s: %w", what, pub, err)
			}
		}
		return result
	})
	for n := range errs {
		errs[n] = errors.Join(errs[n], err)
	}
	return errs
}

// Unassign ends the store's role as owner or holder of a publisher. The change is on disk when
// Unassign returns nil. The publisher's content stays, and counts if the publisher is assigned
// again. It is no error if the publisher was not assigned.
func (c *Store) Unassign(publisher peer.ID) error {
	return c.s.AdministerPeer("unassign", publisher, func(t *state.Tx) error {
		a := t.Publisher(publisher).Assignment
		if a.Role != rows.RoleOwner && a.Role != rows.RoleHolder {
			return engine.ErrStop
		}
		a.Role, a.Time = rows.RoleLeft, time.Now()
		return t.Assign(a)
	})
}

// Backfill asks for the ads that are older than the last range of a publisher and not
// here, down to the first. When all of them are done, the publisher's only range begins
// there. It is no error if there is nothing older, or if that was asked for already. It
// is durable when Backfill returns nil. ErrNotFound: the store does not own the
// publisher. ErrFrozen.
func (c *Store) Backfill(publisher peer.ID) error {
	return c.s.AdministerPeer("fill", publisher, func(t *state.Tx) error {
		a := t.Publisher(publisher).Assignment
		switch {
		case c.s.Frozen.Load():
			return engine.ErrFrozen
		case a.Role != rows.RoleOwner || len(a.Ranges) == 0:
			return engine.ErrNotFound
		case a.Whole() || t.Revisit(publisher).Fill:
			return engine.ErrStop
		}
		top := rows.AdRef{Ad: a.Run()[0].From, Pos: a.Tail}
		if top.Pos == 0 {
			entry, known, err := chains.LedgerEntry(t, publisher, top.Ad)
			if err != nil || !known {
				return errors.Join(err, fmt.Errorf("where the last range begins is not known: %w", rows.ErrInvalid))
			}
			top.Pos = entry.Pos
		}
		return chains.NoteRevisit(t, publisher, rows.Revisit{Fill: true, Top: top})
	})
}

// revisitSkipped asks for the ads that were skipped above at, if anything is known there.
func revisitSkipped(t *state.Tx, id peer.ID, at rows.Stand) error {
	if w := t.Progress(id); w.Mark.Pos <= at.Pos && w.Above == 0 {
		return nil
	}
	return chains.NoteRevisit(t, id, rows.Revisit{Skipped: true, Floor: at})
}
