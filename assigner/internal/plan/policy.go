package plan

import (
	"cmp"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// This file gives package placement its input: the reports, the operator's settings and the load.

// Replicas implements placement.Policy.
func (t *tally) Replicas(p peer.ID) int { return max(t.wantedOwners(p)-t.foreignOwners[p], 1) }

// wantedOwners returns the number of owners that a publisher should have, including foreign ones.
func (t *tally) wantedOwners(p peer.ID) int {
	if n := len(t.pinnedTo[p]); n > 0 {
		return min(t.desiredReplicas(p), n)
	}
	return max(t.desiredReplicas(p), 1)
}

// Allows implements placement.Policy.
func (t *tally) Allows(member, p peer.ID) bool { return !t.pinned[p] || t.indexer(member).presets[p] }

// Accepts implements placement.Policy.
func (t *tally) Accepts(member, p peer.ID) bool {
	e := t.indexer(member)
	return e.isCandidate() && !e.refused[p] && (!e.OwnOnly || t.v.Own[p])
}

// Compare implements placement.Policy. If there are too many owners, the newest stays, because a move has just added it.
func (t *tally) Compare(p, a, b peer.ID) int {
	ea, eb := t.indexer(a), t.indexer(b)
	ha, hb := t.heldBy(ea, p), t.heldBy(eb, p)
	order := 0
	if ha.HasLog && hb.HasLog && ha.Log.Role != segment.Holder {
		newest := slices.MaxFunc(t.keepers[p], func(x, y keeper) int {
			return cmp.Or(falseFirst(x.IsOwner, y.IsOwner), x.Since.Compare(y.Since))
		}).on
		order = cmp.Or(cmp.Compare(ha.Log.Role, hb.Log.Role), falseFirst(ea != newest, eb != newest))
	}
	isPreferred := func(e *entry) bool { return slices.Contains(t.prefer[p], e) }
	order = cmp.Or(order, falseFirst(ea.Standby, eb.Standby), falseFirst(!isPreferred(ea), !isPreferred(eb)))
	return cmp.Or(order, falseFirst(!ea.betterThan(eb), !eb.betterThan(ea)))
}

// Assign implements placement.Policy.
func (t *tally) Assign(member, p peer.ID) { t.addLoad(t.indexer(member), t.loadOf(p), 1) }

// pool returns the input of package placement.
func (t *tally) pool() *placement.Pool {
	pool := &placement.Pool{Policy: t, StaysPut: t.v.StaysPut}
	for _, e := range t.indexers {
		if e.Lost || e.isForeign {
			continue
		}
		m := placement.Member{
			ID: e.ID, Zone: e.Zone, Room: e.roomForCopies(), IsDown: !e.Reachable, IsDraining: e.Draining, IsPaused: e.Frozen && !e.Full,
			IsSlow: e.Slow, IsStandby: e.Standby, IsDamaged: e.Damaged, IsNew: e.New,
			Reports: make(map[peer.ID]segment.Report, len(e.Held)), Closed: make(map[peer.ID]bool),
		}
		for i := range e.Held {
			h := &e.Held[i]
			m.Reports[h.Publisher] = h.Log
			if h.isClosed() {
				m.Closed[h.Publisher] = true
			}
		}
		pool.Members, e.member = append(pool.Members, m), &m
	}
	return pool
}

// isClosed reports whether the indexer keeps the log, but has stopped storing the publisher's content to make room for own publishers.
func (h *Held) isClosed() bool { return !h.IsOwner && h.Log.Role == segment.Owner }

// roomForCopies returns the value of placement.Member.Room.
func (ix *Indexer) roomForCopies() uint64 {
	const unlimited = 1 << 60
	switch {
	case ix.Frozen:
		return 0
	case ix.SegmentRoom < 0:
		return unlimited
	}
	return uint64(max(ix.SegmentRoom, 1)) // it still accepts new advertisements
}
