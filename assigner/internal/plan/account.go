package plan

import (
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// Account describes what a publisher should have, and what its next steps are waiting for.
type Account struct {
	Wished int       // desired number of owners, which is also the desired number of replicas
	Bound  []peer.ID // indexers to which the publisher is pinned
	// Waiting is the reason why the planner cannot take the publisher's next step now. It is empty if the planner is waiting for nothing.
	Waiting Reason
}

// AccountOf returns the Account of publisher p.
func AccountOf(v View, p peer.ID) Account {
	t := newTally(v)
	a := Account{Wished: t.desiredReplicas(p)}
	for _, e := range t.pinnedTo[p] {
		a.Bound = append(a.Bound, e.ID)
	}
	var plan placement.Plan
	if !t.isExempt(p) && !t.isUnnamed(p) {
		_, copied := t.planForeign([]peer.ID{p})
		plan = t.pool().Plan(copied)
	}
	a.Waiting = t.obstacle(p, plan, len(plan.Short) > 0)
	if a.Waiting == "" && len(plan.Cramped) > 0 {
		a.Waiting = WaitsTarget
	}
	if a.Waiting == "" && t.isOnDrainingIndexer(p) {
		a.Waiting = WaitsReplicas
	}
	return a
}
