package plan

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// Account describes the replication state of one publisher, and what its next steps are waiting for.
type Account struct {
	Wished int // desired number of owners, which is also the desired number of replicas
	// Whole is the number of complete replicas according to the indexers' reports. It is -1 if an indexer without the
	// roles API has the publisher.
	Whole int
	Bound []peer.ID // indexers to which the publisher is pinned
	// Waiting is the reason why the planner cannot take the publisher's next step now. It is empty if the planner is waiting for nothing.
	Waiting Reason
}

// AccountOf returns the Account of publisher p.
func AccountOf(v View, p peer.ID) Account {
	t := newTally(v)
	if v.Segments {
		return t.accountOfSegments(p)
	}
	a := Account{Wished: t.desiredReplicas(p), Whole: -1}
	plain, height := false, uint64(0)
	for _, c := range t.placements[p] {
		plain, height = plain || c.on.Plain, max(height, c.Height)
	}
	if !plain {
		a.Whole = holdings.Count(t.replicas(p, nil), height, len(t.indexers)+1)
	}
	for _, e := range t.pinnedTo[p] {
		a.Bound = append(a.Bound, e.ID)
	}
	a.Waiting = t.waitReason(p)
	return a
}

// waitReason returns what the next step for publisher p is waiting for. To find out, it plans the steps for p, so it
// modifies t.
func (t *tally) waitReason(p peer.ID) Reason {
	switch {
	case t.denied[p]:
		return waitsDenied
	case t.busy[p]:
		return waitsBusy
	}
	s := t.shortageOf(p)
	t.handOff(&s, nil)
	t.assign(&s, nil)
	t.backfill(&s, nil)
	if s.waiting == "" && !t.isOnDrainingIndexer(p) {
		t.closeSurplus(&s, nil)
	}
	if s.surplus > 0 && slices.ContainsFunc(t.placements[p], func(c placement) bool { return t.owns(c) && !c.on.Reachable }) {
		return WaitsOwner
	}
	if s.waiting == "" && t.isOnDrainingIndexer(p) && len(t.release(&s, nil, make(map[peer.ID]int))) == 0 {
		return waitsReplicas
	}
	return s.waiting
}
