package store

import (
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
)

// Assignment returns a publisher's assignment, and reports whether the store is an owner or a holder (former owner) of
// the publisher.
func (s *Store) Assignment(publisher peer.ID) (Assignment, bool) {
	return s.roles.Assignment(publisher)
}

// Assignments returns the assignments of all publishers for which the store is an owner or a holder (former owner), in
// unspecified order.
func (s *Store) Assignments() []Assignment { return s.roles.Assignments() }

// RoleState returns the store's role for a publisher, together with the publisher's progress. ok is false if the store
// is neither an owner nor a holder (former owner) of the publisher.
func (s *Store) RoleState(publisher peer.ID) (st RoleState, ok bool, err error) {
	return s.roles.RoleState(publisher)
}

// ChainState is like RoleState, but treats a publisher that is not assigned as owned from the start of its chain, as a
// standalone indexer does.
func (s *Store) ChainState(publisher peer.ID) (RoleState, error) {
	return s.roles.ChainState(publisher)
}

// RoleStates returns the RoleState of every publisher for which the store is an owner or a holder (former owner). It
// also returns a version string, which changes only when roles or ranges change. If the current version equals
// knownVersion, RoleStates returns only the version.
func (s *Store) RoleStates(knownVersion string) (version string, all []RoleState, err error) {
	return s.roles.RoleStates(knownVersion)
}

// PutCounts returns the number of multihashes ingested from each publisher for which the store is an owner or a holder
// (former owner).
func (s *Store) PutCounts() map[peer.ID]PutCount { return s.roles.PutCounts() }

// Takes reports whether the store accepts content from a publisher. It returns false if the store is frozen, or has
// handed the publisher off to another indexer (see RoleHolder).
func (s *Store) Takes(publisher peer.ID) bool { return s.roles.Takes(publisher) }

// Assign makes the store the owner of a publisher. The change is durable when Assign returns nil.
//
// If a.Continued is empty, Assign is equivalent to the Open method. Otherwise a.Continued names the previous owner, and
// Assign is equivalent to TakeOver with an undefined Takeover.Mark: the store ingests the whole chain.
func (s *Store) Assign(a Assignment) error { return s.roles.Assign(a) }

// Open makes the store the owner of the given publishers. A publisher may be new to the store, or may have been handed
// off or unassigned earlier. If the store skipped ads after it closed a publisher for handoff, Open requests
// reprocessing of those ads. Open is idempotent.
//
// Open returns one error per publisher, such as ErrFrozen. The change is durable for each publisher whose error
// is nil.
func (s *Store) Open(publishers []peer.ID, at time.Time) []error {
	return s.roles.Open(publishers, at)
}

// TakeOver makes the store the owner of publishers that another indexer is handing off. Takeover.Mark is the handoff
// point in each chain: the store ingests the ads that follow it. The role, range, progress mark, height and providers
// of a publisher are written atomically. TakeOver is idempotent: it skips a publisher if the store already owns the
// publisher and knows one of its ads.
//
// The store may know a chain from an earlier assignment. In that case, it reprocesses any ads after the handoff point
// that it has skipped. If the store knows the chain but not the handoff point, it resets its progress and starts at
// that point. Of the unprocessed ads before the handoff point, it applies only removals and updates of existing records
// (see Revisit.Follow).
//
// TakeOver returns one error per publisher, such as ErrFrozen or ErrInvalid. The change is durable for each
// publisher whose error is nil.
func (s *Store) TakeOver(batch []Takeover) []error { return s.roles.TakeOver(batch) }

// Backfill requests the older ads that the store is missing from a publisher's chain, for example after a handoff. The
// request covers everything before the store's newest contiguous part of the chain. When those ads are done, the store
// has the chain from its first ad. Backfill does nothing if that is already the case, or if a backfill is in progress.
// The request is durable when Backfill returns nil.
//
// Backfill returns ErrNotFound if the store does not own the publisher, and ErrFrozen if the store is frozen.
func (s *Store) Backfill(publisher peer.ID) error { return s.roles.Backfill(publisher) }

// CloseRoles stops the ingestion of publishers, so that they can be handed off to another indexer. The store's role
// changes from owner to holder (former owner). Afterward no Put succeeds for their ads, even on existing writers. For a
// publisher that is already closed, CloseRoles returns the same result as before.
//
// Each publisher's last range ends at the progress that the store reports for the publisher. If the store is frozen,
// the range ends at the progress at the time of the freeze. When CloseRoles returns nil, the new role and all content
// up to that point are durable.
func (s *Store) CloseRoles(publishers []peer.ID, at time.Time) ([]Closed, error) {
	return s.roles.CloseRoles(publishers, at)
}

// Unassign ends the store's role as owner or holder (former owner) of a publisher. It does nothing if the store has no
// such role. The publisher's content is kept, and is reused if the publisher is assigned again. The change is durable
// when Unassign returns nil.
func (s *Store) Unassign(publisher peer.ID) error { return s.roles.Unassign(publisher) }

// Release ends the store's role as owner or holder (former owner) of a publisher, and removes the given providers as
// RetirePublisher does. It resets the publisher's progress, so the chain is fetched from scratch if the publisher is
// assigned again. It also deletes the publisher's announced head. The change is durable when Release returns nil.
// Release reports whether the store knew the publisher.
func (s *Store) Release(publisher peer.ID, providers []peer.ID, gone func(peer.ID) bool) (known bool, err error) {
	return s.roles.Release(publisher, providers, gone)
}
