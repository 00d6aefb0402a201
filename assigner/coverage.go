package assigner

import (
	"cmp"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/wait"
)

// PoolCoverage is the assigner's response to GET /signpost/v1/coverage. For each indexer, it lists the logs and
// segments that the indexer is known to store.
type PoolCoverage struct {
	// Version changes whenever the members, their roles or their segments change.
	Version uint64
	Members []CoveredMember // in pool order
}

// CoveredMember describes what one indexer stores. Publishers is empty in two cases:
//
//   - The assigner has never polled the indexer, and has not found it in a stored snapshot of the pool (a pool map).
//   - The indexer has moved to another address.
//
// An indexer without the roles API reports its publishers, but not what it has of them.
type CoveredMember struct {
	ID    peer.ID `json:",omitempty"`
	Find  string  // base URL of its find API
	State events.State
	// Known is true if the assigner knows which content the indexer stores. Plain is true if the indexer has no roles
	// API, and so does not report any logs.
	Known bool
	Plain bool `json:",omitzero"`
	// AsOf is when the indexer last reported this state. It is zero if the assigner has only read the state from a
	// stored snapshot of the pool. There are two exceptions:
	//
	//   - It is the current time while the indexer is restarting and has promised to ingest nothing, because the snapshot
	//     is then still accurate.
	//   - It is the Unix epoch if the indexer's newer content is known to be replicated. Frontends then use the snapshot,
	//     unless they have any other report.
	AsOf time.Time `json:",omitzero"`
	// Frozen is true if the indexer was frozen at the time AsOf. The indexer stays frozen for at least HeldSeconds
	// after that time, even if it is unresponsive.
	Frozen      bool    `json:",omitzero"`
	HeldSeconds float64 `json:",omitzero"`
	// Replicas and Zone have the same meaning as in admin.Coverage.
	Replicas   int    `json:",omitzero"`
	Zone       string `json:",omitempty"`
	Publishers []admin.CoveredPublisher
}

// coverageSnapshot is the pool's coverage at one time. Its cost does not depend on the number of publishers, because it shares the
// immutable results of the polls.
type coverageSnapshot struct {
	PoolCoverage               // without the publishers
	facts        []*pool.Facts // one for each member; nil if its roles are unknown
}

// snapshotCoverage returns the current coverage of all members.
func (a *Assigner) snapshotCoverage(now time.Time) coverageSnapshot {
	c := coverageSnapshot{PoolCoverage: PoolCoverage{Version: a.pool.Registry.Version()}}
	for _, s := range a.pool.Registry.Members(now) {
		c.Members = append(c.Members, a.coveredMember(s, now))
		c.facts = append(c.facts, s.Facts)
	}
	return c
}

// coveredMember returns the coverage of a member without its publishers.
func (a *Assigner) coveredMember(s pool.Seen, now time.Time) CoveredMember {
	m := CoveredMember{Find: s.Listed().Find, State: s.State, AsOf: s.ReadAt, Publishers: []admin.CoveredPublisher{}}
	if s.Moved != "" { // the indexer has moved: frontends can ignore this address once they query the new one
		m.ID, m.Known, m.AsOf = s.Moved, true, cmp.Or(s.ReadAt, s.Failing)
	} else if !s.Expected.IsZero() {
		// This member has never responded, and is assumed to be a known indexer that is restarting. Report it as
		// frozen until that assumption expires.
		m.Known, m.Frozen, m.AsOf, m.HeldSeconds = true, true, now, s.Expected.Sub(now).Seconds()
	}
	if f := s.Facts; f != nil {
		if s.FromMap && now.Before(f.HeldUntil) {
			// The indexer has promised to ingest nothing until HeldUntil. The state that was read from the pool map
			// therefore cannot have changed.
			m.AsOf = now
		}
		m.ID, m.Known, m.Plain, m.Frozen = f.ID, true, f.Plain, f.Frozen
		m.Replicas, m.Zone = f.Replicas(), f.Node.Zone
		if !m.AsOf.IsZero() {
			m.HeldSeconds = max(f.HeldUntil.Sub(m.AsOf), 0).Seconds()
		}
		if m.HeldSeconds == 0 && f.Node.FrozenBy == admin.FrozenByMaintenance {
			m.Frozen = false // the maintenance freeze has expired, so the indexer may resume at any moment
		}
		if s.LostDisk {
			// A lost indexer will never ingest again, so report it as frozen. Frontends can then rely on complete
			// replicas of its content on other indexers.
			m.Frozen, m.HeldSeconds, m.AsOf = true, admin.MaxHold.Seconds(), now
		}
	}
	m.AsOf = wait.Rebase(m.AsOf, now) // frontends compare AsOf with the response's Date header
	if replicas := a.pool.Marks.MappedReplicas(s.ID(), now); replicas > 1 && m.AsOf.IsZero() {
		m.Replicas, m.AsOf = replicas, time.Unix(0, 0).UTC()
	}
	return m
}

// coverageDelta is a PoolCoverage whose members may list only their changes. Without a cursor, the two have the same encoding.
type coverageDelta struct {
	Version uint64
	Cursor  string `json:",omitempty"`
	Members []memberDelta
}

// memberDelta is the coverage of one member. If Since is set, Publishers and Removed are the changes to the list at the same position in
// the response with that cursor.
type memberDelta struct {
	CoveredMember
	Since   string    `json:",omitempty"`
	Removed []peer.ID `json:",omitempty"`
}

// since returns the changes since the given version. The result is complete if that is the zero value.
func (c coverageSnapshot) since(base coverageVersion) coverageDelta {
	delta := coverageDelta{Version: c.Version, Members: make([]memberDelta, len(c.Members))}
	for i, f := range c.facts {
		m := &delta.Members[i]
		m.CoveredMember = c.Members[i]
		switch {
		case f == nil:
		case i < len(base.facts) && f.CoversLike(base.facts[i]):
			m.Since = base.cursor
			m.Publishers, m.Removed = f.CoverageSince(base.facts[i])
		default:
			m.Publishers = f.Coverage()
		}
	}
	return delta
}
