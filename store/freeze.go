package store

import "time"

// Frozen reports whether the store is frozen. It returns true only after the freeze is durable.
func (s *Store) Frozen() bool { return s.roles.Frozen() }

// FrozenSince returns the time of the freeze and the reason passed to FreezeFor. It returns zero values if the
// store is not frozen.
func (s *Store) FrozenSince() (at time.Time, why string) { return s.roles.FrozenSince() }

// Freeze is like FreezeFor with an empty reason.
func (s *Store) Freeze(at time.Time) error { return s.roles.Freeze(at) }

// FreezeFor freezes the store and records the reason, truncated to 1 KiB. Afterward no Put succeeds, even on
// existing writers. Freezing a frozen store changes nothing.
//
// When FreezeFor returns nil, the freeze is durable. Each provider's FrozenAt is then the progress that the store
// reports for the provider's publisher, and all content up to that point is durable too. After an error, the store is
// not frozen, and the call can be retried.
func (s *Store) FreezeFor(at time.Time, why string) error {
	return s.roles.FreezeFor(at, why)
}

// Unfreeze ends the freeze, and requests reprocessing of the ads that were skipped during the freeze. It does not do so
// for publishers that have been closed for handoff. The change is durable when Unfreeze returns nil.
func (s *Store) Unfreeze() error { return s.roles.Unfreeze() }
