package roles

import (
	"errors"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// The store is frozen, and accepts no content, while the rows.Latch row exists. The same transaction writes this row
// and saves each publisher's current progress in rows.Publisher, so a crash cannot separate the two.

// Frozen reports whether the store is frozen. It returns true only after the freeze is durable.
func (c *Store) Frozen() bool { return c.s.Frozen.Load() }

// FrozenSince returns the time of the freeze and the reason passed to FreezeFor. It returns zero values if the
// store is not frozen.
func (c *Store) FrozenSince() (at time.Time, why string) {
	c.s.View(func(v state.View) {
		if c.s.Frozen.Load() {
			at, why = v.LastFreeze()
		}
	})
	return at, why
}

// Freeze is like FreezeFor with an empty reason.
func (c *Store) Freeze(at time.Time) error { return c.FreezeFor(at, "") }

// FreezeFor freezes the store and records the reason, truncated to 1 KiB. Afterward no Put succeeds, even in
// a running upload. Freezing a frozen store changes nothing.
//
// When FreezeFor returns nil, the freeze is durable. Each provider's FrozenAt is then the progress that the store
// reports for the provider's publisher, and all content up to that point is durable too. After an error, the store is
// not frozen, and the call can be retried.
func (c *Store) FreezeFor(at time.Time, why string) error {
	return c.setFrozen("freeze", true, func(t *state.Tx) error {
		for id, p := range t.Committed().Publishers() {
			if err := setFrozenAt(t, id, p.Progress.Stand()); err != nil {
				return err
			}
		}
		return t.Freeze(at, rows.CutReason(why))
	})
}

// Unfreeze ends the freeze, so that the additions that have waited become due. The change is durable when Unfreeze returns nil.
func (c *Store) Unfreeze() error {
	return c.setFrozen("unfreeze", false, func(t *state.Tx) error {
		for id := range t.Committed().Publishers() {
			if err := setFrozenAt(t, id, rows.Stand{}); err != nil {
				return err
			}
		}
		return t.Unfreeze()
	})
}

// setFrozen runs changeFn as a transaction, and makes the result durable. changeFn must freeze or unfreeze the store.
//
// setFrozen waits for running Puts, and later Puts see the new state only after the transaction has been logged. An ad that is skipped
// because of the freeze is therefore newer than the checkpoint that the freeze saves (rows.Publisher.Frozen), and the ad's commit follows
// the freeze in the log.
func (c *Store) setFrozen(operation string, frozen bool, changeFn func(*state.Tx) error) error {
	s := c.s
	err := s.Administer(operation, func() error {
		if s.Frozen.Load() == frozen {
			return engine.ErrStop
		}
		if err := s.UpdateWithoutPuts(changeFn); err != nil {
			return err
		}
		if err := s.Syncer.Sync(); err != nil {
			return err
		}
		s.Frozen.Store(frozen)
		s.ChangeLog.NoteAll()
		s.Config.Logger.Info(map[bool]string{true: "frozen", false: "unfrozen"}[frozen], "mhs", s.CurrentCounts().Postings)
		return nil
	})
	return errors.Join(err, chains.Refresh(c.chains))
}

func setFrozenAt(t *state.Tx, id peer.ID, at rows.Stand) error {
	info := t.Publisher(id).Info
	if info.Frozen == at {
		return nil
	}
	info.Frozen = at
	return t.SetInfo(id, info)
}
