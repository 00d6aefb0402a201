package roles

import (
	"errors"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// The frozen latch is one row. While the row exists, the store takes no content. The batch that
// writes the latch also writes each publisher's mark of that moment (rows.Publisher), so a
// crash leaves both or neither.

// Frozen tells whether the store is frozen, with the latch on disk.
func (c *Store) Frozen() bool { return c.s.Frozen.Load() }

// FrozenSince is when the store was frozen, and the reason that FreezeFor was given;
// zero if it is not frozen.
func (c *Store) FrozenSince() (at time.Time, why string) {
	c.s.View.RLock()
	defer c.s.View.RUnlock()
	if !c.s.Frozen.Load() {
		return time.Time{}, ""
	}
	return c.s.FrozenTime, c.s.FrozenWhy
}

// Freeze is FreezeFor without a reason.
func (c *Store) Freeze(at time.Time) error { return c.FreezeFor(at, "") }

// FreezeFor freezes the store, and keeps up to 1 KiB of the reason. From then on no Put
// succeeds, not of writers already begun either. When it returns nil, that is on disk;
// FrozenAt of every provider is its publisher's mark, and everything up to the mark is
// on disk too. Freezing a frozen store changes nothing. After an error the store is not
// frozen, and FreezeFor can be tried again.
func (c *Store) FreezeFor(at time.Time, why string) error {
	s, reason := c.s, rows.Why{Text: rows.CutReason(why)}
	return c.setLatch("freeze", true, func(t *state.Tx) error {
		t.After(func() { s.FrozenTime, s.FrozenWhy = at, reason.Text })
		for id, p := range s.Publishers {
			err := errors.Join(setFrozenAt(t, id, t.Stand(id)), noteAbove(t, p.Assignment, true))
			// All walks for requests begin anew once content is taken again. Until then ads that are
			// applied again are skipped.
			if w := p.Revisit; rows.BearsOnMark(w) {
				w.Walked = false
				w.Number++
				err = errors.Join(err, t.SetRevisit(id, w))
			}
			if err != nil {
				return err
			}
		}
		return errors.Join(t.SetOrDelete([]byte(rows.KeyWhy), why != "", rows.Encode(&reason)),
			t.Set([]byte(rows.KeyFrozen), rows.Encode(&rows.Latch{Time: at})))
	})
}

// Unfreeze ends the freeze, and has the ads that were skipped meanwhile applied after
// all (Revisit), except those of publishers that were closed. That is on disk when it
// returns nil.
func (c *Store) Unfreeze() error {
	s := c.s
	return c.setLatch("unfreeze", false, func(t *state.Tx) error {
		for id, p := range s.Publishers {
			if p.Assignment.Role != rows.RoleHolder {
				if err := revisitSkipped(t, id, p.Info.Frozen); err != nil {
					return err
				}
			}
			if err := errors.Join(setFrozenAt(t, id, rows.Stand{}), noteAbove(t, p.Assignment, false)); err != nil {
				return err
			}
		}
		return errors.Join(t.Delete([]byte(rows.KeyWhy)), t.Delete([]byte(rows.KeyFrozen)))
	})
}

// setLatch waits for Puts under way. Later Puts see the latch, and not before its row is
// written. So an ad that is skipped because of the latch is above FrozenAt, and later in the log.
func (c *Store) setLatch(what string, frozen bool, change func(*state.Tx) error) error {
	s := c.s
	return s.Administer(what, func() error {
		if s.Frozen.Load() == frozen {
			return engine.ErrStop
		}
		s.Latch.Lock()
		_, err := s.Update(func(t *state.Tx) error {
			t.After(func() { s.Latched = frozen })
			return change(t)
		})
		s.Latch.Unlock()
		if err == nil {
			err = s.Syncer.Sync()
		}
		if err == nil {
			s.Frozen.Store(frozen)
			s.Config.Logger.Info(map[bool]string{true: "frozen", false: "unfrozen"}[frozen], "mhs", s.ShownCounts().Postings)
		}
		return err
	})
}

func setFrozenAt(t *state.Tx, id peer.ID, at rows.Stand) error {
	info := t.Publisher(id).Info
	if info.Frozen == at {
		return nil
	}
	info.Frozen = at
	return t.SetInfo(id, info)
}
