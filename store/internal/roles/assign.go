package roles

import (
	"errors"
	"fmt"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Assign makes the store the owner of a publisher. The change is durable when Assign returns nil.
//
// If a.Continued is empty, Assign is equivalent to the Open method. Otherwise a.Continued names the previous owner, and
// Assign is equivalent to TakeOver with an undefined Takeover.Mark: the store ingests the whole chain.
func (c *Store) Assign(a Assignment) error {
	if a.Continued == "" {
		return c.Open([]peer.ID{a.Publisher}, a.Time)[0]
	}
	return c.TakeOver([]Takeover{{Publisher: a.Publisher, From: a.Continued, Time: a.Time}})[0]
}

// Open makes the store the owner of the given publishers. A publisher may be new to the store, or may have been handed
// off or unassigned earlier. If the store skipped ads after it closed a publisher for handoff, Open requests
// reprocessing of those ads. Open is idempotent.
//
// Open returns one error per publisher, such as ErrFrozen. The change is durable for each publisher whose error
// is nil.
func (c *Store) Open(publishers []peer.ID, at time.Time) []error {
	return c.extendRanges("open", publishers, func(t *state.Tx, n int) error { return open(t, publishers[n], at) })
}

func open(t *state.Tx, pub peer.ID, at time.Time) error {
	if t.Publisher(pub).Assignment.Role == rows.RoleOwner {
		return engine.ErrStop
	}
	if t.Publisher(pub).Assignment.Fill != nil {
		// Cancel the fill of a range. As the new owner, the store needs a walk to find the ads that it has skipped, and the same walk
		// cannot also fill a range.
		if err := cancelFill(t, pub); err != nil {
			return err
		}
	}
	a := t.Publisher(pub).Assignment
	switch {
	case a.Role == 0:
		a = rows.Assignment{Publisher: pub, InPlace: isNew(t, pub)}.WithRange(rows.Range{}, 0)
	case !a.Open():
		a = a.WithRange(rows.Range{From: a.Stop.Ad}, a.Stop.Pos)
		if err := revisitSkipped(t, pub, a.Stop); err != nil {
			return err
		}
	}
	a.Role, a.Time, a.Stop, a.Above = rows.RoleOwner, at, rows.Stand{}, nil
	return t.Assign(a)
}

// isNew reports whether the store has neither ads nor content of a publisher.
func isNew(t *state.Tx, pub peer.ID) bool {
	return !t.Progress(pub).Chain() && t.Progress(pub).Multihashes == 0
}

// extendRanges runs changeFn in a separate transaction for each publisher, and then syncs the log once. It returns one error or nil per
// publisher. It is meant for changes that make the store accept more content, so it fails with ErrFrozen while the store is frozen.
// changeFn must return ErrStop if a publisher needs no change.
func (c *Store) extendRanges(operation string, publishers []peer.ID, changeFn func(t *state.Tx, n int) error) []error {
	errs := make([]error, len(publishers))
	err := c.s.Administer(operation, func() error {
		if c.s.Frozen.Load() {
			return engine.ErrFrozen
		}
		result := engine.ErrStop
		for n, pub := range publishers {
			errs[n] = rows.CheckPeer("publisher", pub)
			if errs[n] != nil {
				continue
			}
			_, err := c.s.Update(func(t *state.Tx) error {
				t.RefuseViolations()
				return changeFn(t, n)
			})
			if err == nil {
				result = nil
			} else if !errors.Is(err, engine.ErrStop) {
				errs[n] = fmt.Errorf("%s %s: %w", operation, pub, err)
			}
		}
		return result
	})
	for n := range errs {
		errs[n] = errors.Join(errs[n], err)
	}
	return errs
}

// Unassign ends the store's role as owner or holder (former owner) of a publisher. It does nothing if the store has no
// such role. The publisher's content is kept, and is reused if the publisher is assigned again. The change is durable
// when Unassign returns nil.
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

// Backfill requests the older ads that the store is missing from a publisher's chain, for example after a handoff. The
// request covers everything before the store's newest contiguous part of the chain. When those ads are done, the store
// has the chain from its first ad. Backfill does nothing if that is already the case, or if a backfill is in progress.
// The request is durable when Backfill returns nil.
//
// Backfill returns ErrNotFound if the store does not own the publisher, and ErrFrozen if the store is frozen.
func (c *Store) Backfill(publisher peer.ID) error {
	return c.extendRanges("fill", []peer.ID{publisher}, func(t *state.Tx, _ int) error {
		return backfill(t, publisher, rows.FromPublisher)
	})[0]
}

// BackfillByCopy requests a Transfer of OlderAds for each owned publisher, or of OffChainParts if the store has the whole chain.
// It leaves an unfinished transfer unchanged. It syncs the log once, and returns an error or nil for each publisher.
func (c *Store) BackfillByCopy(publishers []peer.ID) []error {
	return c.extendRanges("fill", publishers, func(t *state.Tx, n int) error { return backfill(t, publishers[n], rows.FromIndexer) })
}

func backfill(t *state.Tx, publisher peer.ID, source rows.FillSource) error {
	a := t.Publisher(publisher).Assignment
	switch {
	case a.Role != rows.RoleOwner || len(a.Ranges) == 0:
		return engine.ErrNotFound
	case t.Requests(publisher).Fill != nil:
		return engine.ErrStop
	case a.Whole():
		return requestOffChainParts(t, publisher, source)
	}
	top := rows.AdRef{Ad: a.Run()[0].From, Pos: a.Tail}
	if top.Pos == 0 {
		entry, known, err := chains.LedgerEntry(t, publisher, top.Ad)
		if err != nil || !known {
			return errors.Join(err, fmt.Errorf("the start of the last stored range of the chain is unknown: %w", rows.ErrInvalid))
		}
		top.Pos = entry.Pos
	}
	return chains.AddRequests(t, publisher, rows.RequestFill(top, source))
}

// requestOffChainParts requests a copy of the publisher's off-chain content, which is the only content that a store with the whole chain
// can still lack. The copied content gets the lowest position, so that it counts as older than all other content.
func requestOffChainParts(t *state.Tx, publisher peer.ID, source rows.FillSource) error {
	progress := t.Progress(publisher)
	if source == rows.FromPublisher || !progress.Mark.Ad.Defined() {
		return engine.ErrStop
	}
	return chains.AddRequests(t, publisher, rows.RequestFill(rows.AdRef{Ad: progress.Mark.Ad, Pos: progress.Epoch + 2}, source))
}

// revisitSkipped requests reprocessing of the ads that were skipped after the given point in a publisher's chain. It
// does nothing if the store has processed no ad after that point.
func revisitSkipped(t *state.Tx, id peer.ID, at rows.Stand) error {
	if w := t.Progress(id); w.Mark.Pos <= at.Pos && w.Above == 0 {
		return nil
	}
	// OnlySkipped records that the store has no content after the given point. That is certain if this store stopped ingesting at that
	// point, and had applied nothing beyond its checkpoint. It is not certain in a takeover, because the given point is then where
	// another indexer stopped.
	p := t.ChangePublisher(id)
	stoppedHere := p.Assignment.Role == rows.RoleHolder && at == p.Assignment.Stop || t.Committed().Frozen() && at == p.Info.Frozen
	p.OnlySkipped = stoppedHere && len(p.Assignment.Above) == 0
	p.Resumed = state.Resumed{}
	if p.OnlySkipped || stoppedHere && p.Assignment.Claimed {
		p.Resumed.CompleteTo = p.Progress.Mark.Pos
	}
	return chains.AddRequests(t, id, rows.RequestSkipped(at))
}

// SetRole durably changes the role for a publisher whose log says what the store has, so that the role needs no ranges. It works while the
// store is frozen.
func SetRole(s *state.State, publishers []peer.ID, role rows.Role, at time.Time) error {
	return s.Administer("change roles", func() error {
		for _, publisher := range publishers {
			if err := rows.CheckPeer("publisher", publisher); err != nil {
				return err
			}
			a := rows.Assignment{Publisher: publisher, Role: role, Time: at}
			if role == rows.RoleOwner {
				a = a.WithRange(rows.Range{}, 0)
			}
			if s.Known(publisher).Assignment.Role == role {
				continue
			}
			if _, err := s.Update(func(t *state.Tx) error { return t.Assign(a) }); err != nil {
				return err
			}
		}
		return nil
	})
}
