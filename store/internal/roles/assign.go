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

// Open makes the store the owner of the given publishers. A publisher may be new to the store, or may have been handed
// off or unassigned earlier. Open is idempotent.
//
// Open returns one error per publisher, such as ErrFrozen. The change is durable for each publisher whose error
// is nil.
func (c *Store) Open(publishers []peer.ID, at time.Time) []error {
	errs := c.acceptMore("open", publishers, func(t *state.Tx, n int) error {
		a := t.Publisher(publishers[n]).Assignment
		if a.Role == rows.RoleOwner {
			return engine.ErrStop
		}
		return t.Assign(rows.Assignment{Publisher: publishers[n], Continued: a.Continued, Role: rows.RoleOwner, Time: at})
	})
	_ = chains.Refresh(c.chains) // the next change of each log derives its progress too
	return errs
}

// acceptMore runs changeFn in a separate transaction for each publisher, and then syncs the log once. It returns one error or nil per
// publisher. It is meant for changes that make the store accept more content, so it fails with ErrFrozen while the store is frozen.
// changeFn must return ErrStop if a publisher needs no change.
func (c *Store) acceptMore(operation string, publishers []peer.ID, changeFn func(t *state.Tx, n int) error) []error {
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
			_, err := c.s.Update(func(t *state.Tx) error { return changeFn(t, n) })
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

// Unassign ends the store's role as owner or holder of a publisher. It does nothing if the store has no
// such role. The publisher's content is kept, and is reused if the publisher is assigned again. The change is durable
// when Unassign returns nil.
func (c *Store) Unassign(publisher peer.ID) error {
	return c.s.AdministerPeer("unassign", publisher, func(t *state.Tx) error {
		a := t.Publisher(publisher).Assignment
		if !a.HasRole() {
			return engine.ErrStop
		}
		a.Role, a.Time = rows.RoleLeft, time.Now()
		return t.Assign(a)
	})
}

// Own durably makes the store an owner of the publishers' logs, or renews its promise to keep them. Unlike Open, it works while the store
// is frozen. It returns an error or nil for each publisher.
func (c *Store) Own(publishers []peer.ID) []error {
	errs := make([]error, len(publishers))
	var owned []peer.ID
	for i, publisher := range publishers {
		errs[i] = c.reader.Logs.OwnSoon(publisher)
		if errs[i] == nil && c.s.Known(publisher).Assignment.Role == rows.RoleHolder {
			errs[i] = chains.ForgetCheckpoint(c.chains, publisher)
		}
		if errs[i] == nil {
			owned = append(owned, publisher)
		}
	}
	err := errors.Join(c.setRole(owned, rows.RoleOwner), chains.Refresh(c.chains))
	for i := range errs {
		errs[i] = errors.Join(errs[i], err)
	}
	return errs
}

// Hold durably gives the store the role of a holder. It must have no log of the publishers, or have dropped it.
func (c *Store) Hold(publishers []peer.ID) error { return c.setRole(publishers, rows.RoleHolder) }

func (c *Store) setRole(publishers []peer.ID, role rows.Role) error {
	return c.s.Administer("change roles", func() error {
		for _, publisher := range publishers {
			if err := rows.CheckPeer("publisher", publisher); err != nil {
				return err
			}
			if c.s.Known(publisher).Assignment.Role == role {
				continue
			}
			a := rows.Assignment{Publisher: publisher, Role: role, Time: time.Now()}
			if _, err := c.s.Update(func(t *state.Tx) error { return t.Assign(a) }); err != nil {
				return err
			}
		}
		return nil
	})
}
