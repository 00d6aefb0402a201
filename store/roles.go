package store

import (
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
)

// Assignment returns a publisher's assignment, and reports whether the store owns or holds the publisher.
func (s *Store) Assignment(publisher peer.ID) (Assignment, bool) {
	return s.roles.Assignment(publisher)
}

// Assignments returns the assignments of all publishers that the store owns or holds, in unspecified order.
func (s *Store) Assignments() []Assignment { return s.roles.Assignments() }

// RoleState returns the state of one publisher. ok is false if the store neither owns nor holds it.
func (s *Store) RoleState(publisher peer.ID) (st RoleState, ok bool, err error) {
	return s.roles.RoleState(publisher)
}

// RoleStates returns the state of all publishers that the store owns or holds, and a version string that
// changes only when roles or ranges change. If the version equals the argument unless, it returns only the
// version.
func (s *Store) RoleStates(unless string) (version string, all []RoleState, err error) {
	return s.roles.RoleStates(unless)
}

// PutCounts returns the counts of the publishers that the store owns or holds.
func (s *Store) PutCounts() map[peer.ID]PutCount { return s.roles.PutCounts() }

// Takes reports whether the store accepts content from a publisher. It does unless it is frozen or is only a
// holder of the publisher.
func (s *Store) Takes(publisher peer.ID) bool { return s.roles.Takes(publisher) }

// Assign makes the store the owner of a publisher. It acts like Open if a.Continued is empty, and otherwise
// like TakeOver without a mark. The change is durable when Assign returns nil.
func (s *Store) Assign(a Assignment) error { return s.roles.Assign(a) }

// Open makes the store the owner of the given publishers, which may be new, currently held or previously owned.
// It requests reprocessing of any ads that the store skipped after it closed a publisher. Open is idempotent.
//
// Open returns one error per publisher, such as ErrFrozen. The change is durable for each publisher whose error
// is nil.
func (s *Store) Open(publishers []peer.ID, at time.Time) []error {
	return s.roles.Open(publishers, at)
}

// TakeOver makes the store the owner of publishers, starting after each publisher's Mark. The role, range,
// progress mark, height and providers of a publisher are written atomically. TakeOver skips publishers that the
// store already owns and knows an ad of, so it is idempotent.
//
// The store may know a chain from an earlier assignment. If it has skipped ads above Mark, it reprocesses them.
// If it knows the chain but not Mark, it resets its progress and starts at Mark. Ads below Mark that it has not
// processed are applied only for their removals and updates of existing records (see Revisit.Follow).
//
// TakeOver returns one error per publisher, such as ErrFrozen or ErrInvalid. The change is durable for each
// publisher whose error is nil.
func (s *Store) TakeOver(batch []Takeover) []error { return s.roles.TakeOver(batch) }

// Backfill requests the missing ads of a publisher that are older than its newest contiguous ranges. When all
// of them are done, the ranges extend to the start of the chain. Backfill does nothing if they already do, or
// if a backfill is in progress. The request is durable when Backfill returns nil.
//
// Backfill returns ErrNotFound if the store does not own the publisher, and ErrFrozen if the store is frozen.
func (s *Store) Backfill(publisher peer.ID) error { return s.roles.Backfill(publisher) }

// CloseRoles closes publishers for handoff, changing the store's role from owner to holder. Afterward no Put
// succeeds for their ads, even on existing writers. For a publisher that is already closed, it returns the same
// result as before.
//
// Each publisher's last range ends at its reported progress or, if the store is frozen, at its progress at the
// time of the freeze. When CloseRoles returns nil, the new role and all content up to that point are durable.
func (s *Store) CloseRoles(publishers []peer.ID, at time.Time) ([]Closed, error) {
	return s.roles.CloseRoles(publishers, at)
}

// Unassign ends the store's role as owner or holder of a publisher, and does nothing if it is neither. The
// publisher's content is kept, and is reused if the publisher is assigned again. The change is durable when
// Unassign returns nil.
func (s *Store) Unassign(publisher peer.ID) error { return s.roles.Unassign(publisher) }

// Release ends the store's role as owner or holder of a publisher, and removes the given providers as
// RetirePublisher does. It resets the publisher's progress, so the chain is fetched from scratch if the
// publisher is assigned again. The change is durable when Release returns nil. known reports whether the store
// knew the publisher.
func (s *Store) Release(publisher peer.ID, providers []peer.ID, gone func(peer.ID) bool) (known bool, err error) {
	return s.roles.Release(publisher, providers, gone)
}
