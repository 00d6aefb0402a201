package roles

import (
	"fmt"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/reconcile"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Store implements the methods of store.Store that concern the store's role for each publisher, and whether the store
// accepts content.
type Store struct {
	s      *state.State
	reader *reconcile.Reader
	chains *chains.Store
}

// New returns the Store on top of the given layers.
func New(reader *reconcile.Reader, chains *chains.Store) *Store {
	return &Store{s: reader.Logs.State(), reader: reader, chains: chains}
}

// Takes reports whether the store accepts content from a publisher. It returns false if the store is frozen, or only a holder.
func (c *Store) Takes(publisher peer.ID) bool { return c.s.Takes(publisher) }

// Assignment describes the store's role for a publisher.
type Assignment struct {
	Publisher peer.ID
	Continued peer.ID   // the indexer from which the publisher was last taken over; empty if there is none
	Time      time.Time // when the role last changed
	Role      rows.Role
	Stop      cid.Cid // the checkpoint at which CloseRoles has made the store a holder; undefined otherwise
}

// assignmentOf converts an assignment row to the public type.
func assignmentOf(w rows.Assignment) Assignment {
	return Assignment{Publisher: w.Publisher, Continued: w.Continued, Time: w.Time, Role: w.Role, Stop: w.Stop.Ad}
}

// Assignments returns the assignments of all publishers for which the store is an owner or a holder, in
// unspecified order.
func (c *Store) Assignments() (as []Assignment) {
	c.s.View(func(v state.View) {
		as = make([]Assignment, 0, v.NumPublishers())
		for _, p := range v.Publishers() {
			if p.Assignment.HasRole() {
				as = append(as, assignmentOf(p.Assignment))
			}
		}
	})
	return as
}

// Assignment returns a publisher's assignment, and reports whether the store is an owner or a holder of
// the publisher.
func (c *Store) Assignment(publisher peer.ID) (Assignment, bool) {
	a := c.s.Known(publisher).Assignment
	return assignmentOf(a), a.HasRole()
}

// PutCount is the cumulative number of multihashes ingested from a publisher. Steady is true if the store owns the
// publisher, accepts its content and has almost no backlog. The growth of the Multihashes field then reflects the rate
// at which the publisher publishes.
type PutCount struct {
	Multihashes uint64
	Steady      bool
}

// steadyPending is the maximum number of pending ads that a publisher may have while PutCount.Steady is true.
const steadyPending = 64

// PutCounts returns the number of multihashes ingested from each publisher for which the store is an owner or a holder.
func (c *Store) PutCounts() (counts map[peer.ID]PutCount) {
	c.s.View(func(v state.View) {
		counts = make(map[peer.ID]PutCount, v.NumPublishers())
		for id, p := range v.Publishers() {
			if !p.Known || !p.Assignment.HasRole() {
				continue
			}
			accepts := p.Assignment.Role == rows.RoleOwner && !v.Frozen()
			caughtUp := p.Progress.Pending <= steadyPending && p.Progress.Scans == 0
			counts[id] = PutCount{Multihashes: p.Progress.Multihashes, Steady: accepts && caughtUp}
		}
	})
	return counts
}

// RoleState is an assignment together with the publisher's durable progress.
type RoleState struct {
	Assignment
	// Stand is the checkpoint. At a frozen owner, it is that of the time of the freeze.
	rows.Stand

	Pending int // number of additions that are waiting to be stored
	Gaps    int // number of chain walks that are blocked by a failure
	Walks   int // number of unfinished chain walks, including the blocked ones

	// LeftOut is the number of ads whose content was skipped because the store is frozen. It is set only at an owner.
	LeftOut uint64

	// AppliedAbove is the number of finished advertisements beyond the checkpoint. It is set only if the store accepts the publisher's
	// content. Ahead is the number of all known advertisements beyond the checkpoint.
	AppliedAbove, Ahead uint64

	Multihashes uint64 // number of multihashes added by committed ads
	Addrs       []string
	LastError   string
}

// RoleStates returns the RoleState of every publisher for which the store is an owner or a holder.
func (c *Store) RoleStates() (all []RoleState, err error) {
	err = c.readDurable("read roles", nil, func(r engine.Reader) error {
		return engine.Each(r, func(publisher peer.ID, a rows.Assignment) error {
			if !a.HasRole() {
				return nil
			}
			st, err := c.roleState(r, publisher, a)
			all = append(all, st)
			return err
		})
	})
	if err != nil {
		return nil, err
	}
	for i := range all {
		c.countGaps(&all[i])
	}
	return all, nil
}

// RoleState returns the store's role for a publisher, together with the publisher's progress. ok is false if the store
// is neither an owner nor a holder of the publisher.
func (c *Store) RoleState(publisher peer.ID) (st RoleState, ok bool, err error) {
	err = c.readDurable("read role of", publisher, func(r engine.Reader) error {
		a, _, err := engine.Get[rows.Assignment](r, publisher)
		ok = err == nil && a.HasRole()
		if ok {
			st, err = c.roleState(r, publisher, a)
		}
		return err
	})
	c.countGaps(&st)
	return st, ok && err == nil, err
}

// ChainState is like RoleState, but treats a publisher that is not assigned as owned, as a standalone indexer does.
func (c *Store) ChainState(publisher peer.ID) (RoleState, error) {
	st, assigned, err := c.RoleState(publisher)
	if assigned || err != nil {
		return st, err
	}
	err = c.readDurable("read progress of", publisher, func(r engine.Reader) (err error) {
		st, err = c.roleState(r, publisher, rows.Assignment{Role: rows.RoleOwner})
		return err
	})
	c.countGaps(&st)
	return st, err
}

// readDurable is like State.ReadSnapshot, for the state that would survive a power loss.
func (c *Store) readDurable(operation string, subject fmt.Stringer, fn func(engine.Reader) error) error {
	if err := c.s.Enter(); err != nil {
		return err
	}
	defer c.s.Exit()
	return engine.Named(operation, subject, c.s.Syncer.Read(fn))
}

// roleState sets all fields but Gaps.
func (c *Store) roleState(r engine.Reader, publisher peer.ID, a rows.Assignment) (RoleState, error) {
	w, _, err := engine.Get[rows.Progress](r, publisher)
	if err != nil {
		return RoleState{}, err
	}
	a.Publisher = publisher
	known := c.s.Known(publisher)
	st := RoleState{
		Assignment: assignmentOf(a), Stand: w.Stand(), Pending: int(w.Pending), Walks: int(w.Scans),
		Multihashes: w.Multihashes, Addrs: known.Info.Addrs, LastError: known.Info.LastError,
	}
	switch {
	case a.Role != rows.RoleOwner:
	case c.s.Frozen.Load():
		if at := known.Info.Frozen; at.Pos < st.Pos {
			st.Stand = at
		}
		st.LeftOut = known.LeftOut
	default:
		st.AppliedAbove = w.Above
	}
	st.Ahead = w.Height - min(st.Height, w.Height) + w.Above + w.Pending
	return st, nil
}

// countGaps sets st.Gaps. It must not be called within readDurable, because it reads the log.
func (c *Store) countGaps(st *RoleState) {
	if st.Walks == 0 {
		return
	}
	for _, scan := range c.chains.ProgressSummary(st.Publisher).Scans {
		if scan.Trouble.Attempts > 0 {
			st.Gaps++
		}
	}
}
