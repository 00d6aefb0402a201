package pool

import (
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
)

// plannerInput returns the input for the next plan, including the number of rebalancing moves that are allowed now. It
// first calls stepProgress.expire for each member, to discard unconfirmed steps and rejections that have timed out.
func (p *Planner) plannerInput(now time.Time) plan.View {
	p.registry.mu.Lock()
	defer p.registry.mu.Unlock()
	for _, n := range p.registry.members {
		n.steps.expire(now)
	}
	p.registry.notePlanned(now)
	version := p.registry.currentVersion()
	v := p.viewNow(now)
	v.Moves = p.allowedMoves(v, now)
	p.inputs = planInputs{planned: now, version: version, outline: outlineOf(v), members: p.registry.snapshots(now)}
	return v
}

// Rebalances reports whether the assigner moves publishers to balance load and to spread replicas over the zones.
func (p *Planner) Rebalances() bool { return p.cfg.Moves > 0 && !p.cfg.Requests.Current().NoRebalance }

// allowedMoves returns the value of plan.View.Moves. The caller holds Registry.mu.
func (p *Planner) allowedMoves(v plan.View, now time.Time) int {
	if !p.Rebalances() || len(v.Busy) > 0 {
		return 0
	}
	return int(p.moves.TokensAt(now))
}

// viewNow returns the planner's input with no rebalancing moves allowed. The caller holds Registry.mu.
func (p *Planner) viewNow(now time.Time) plan.View {
	return p.viewOf(now, p.cfg.Announced(), func(f *Facts) *Facts { return f })
}

// viewOf is like viewNow, but has only the given announced publishers, and the roles that narrow keeps.
func (p *Planner) viewOf(now time.Time, wanted []peer.ID, narrow func(*Facts) *Facts) plan.View {
	requests := p.cfg.Requests.Current()
	v := plan.View{Replication: p.registry.replicas(), Wanted: wanted, Unread: p.cfg.Absent(now), MaxStrangers: maxUnproven}
	v.StaysPut = !p.Rebalances()
	// regularMayRecover becomes true if a regular indexer is slow to respond, but may soon accept publishers. Standby
	// indexers then get no new publishers.
	regularMayRecover := false
	policy, outdated := p.cfg.Requests.Policy(), make(map[peer.ID]bool)
	hasOwnOnly := false
	for _, n := range p.registry.members {
		v.Bound = append(v.Bound, n.Preset...)
		if n.facts == nil {
			if n.awaited(now, p.cfg.Grace) { // false if n duplicates another member, or its grace period has ended
				v.Unread++
			}
			continue
		}
		for publisher, u := range n.steps.underway {
			if !n.shouldStopWaiting(u, now) {
				v.Busy = append(v.Busy, publisher)
			}
		}
		ix := n.view(now, p.cfg.Grace)
		ix.New = p.registry.discoveryLeft(n, now) > 0
		ix.Held = narrow(n.facts).Held(now)
		p.registry.markDismissed(n.facts, ix.Held, now)
		if n.facts.Node.OwnOnly {
			ix.OwnOnly, ix.Full, ix.Room = true, true, 0
			hasOwnOnly = true
		}
		drain, drained := requests.DrainOf(ix.ID)
		ix.Draining, ix.NoNew = drained && !drain.Paused, drain.Paused
		ix.Growth, ix.Watched = n.growth.rate(now, ix.Stored)
		outdated[ix.ID] = n.up() && !n.facts.Applies(policy)
		ix.Exempt = requests.Exempts(ix.ID)
		v.Indexers = append(v.Indexers, ix)
		regularMayRecover = regularMayRecover || ix.Slow && !ix.Standby && !ix.Frozen && !ix.Draining && !ix.NoNew
	}
	for i := range v.Indexers {
		v.Indexers[i].NoNew = v.Indexers[i].NoNew || regularMayRecover && v.Indexers[i].Standby
	}
	if hasOwnOnly {
		v.Own = p.ownPublishersOf(v)
	}
	addPublisherRequests(&v, requests)
	addPolicy(&v, policy, outdated)
	return v
}

// addPublisherRequests adds the operator settings for publishers to the view v: replica counts and pins.
func addPublisherRequests(v *plan.View, in intents.Requests) {
	v.Copies = make(map[peer.ID]int, len(in.Copies))
	for _, c := range in.Copies {
		v.Copies[c.Publisher] = c.Copies
	}
	for _, pin := range in.Pins {
		v.Bound = append(v.Bound, pin.Publisher)
		for i := range v.Indexers {
			if ix := &v.Indexers[i]; slices.Contains(pin.Indexers, ix.ID) {
				ix.Presets = append(slices.Clip(ix.Presets), pin.Publisher)
			}
		}
	}
}

// addPolicy adds the pool's policy to the view v. A denied publisher is not assigned if it is new. Otherwise it is moved and replicated
// as usual, but not to the indexers in outdated, which may not know of the denial and would fetch from the publisher.
func addPolicy(v *plan.View, policy *poolpolicy.Policy, outdated map[peer.ID]bool) {
	if policy.IsEmpty() {
		return
	}
	placed := make(map[peer.ID][]peer.ID) // the indexers of each denied publisher
	for _, ix := range v.Indexers {
		for _, h := range ix.Held {
			if policy.Denies(h.Publisher) {
				placed[h.Publisher] = append(placed[h.Publisher], ix.ID)
			}
		}
	}
	for _, id := range slices.Concat(v.Wanted, policy.Named()) {
		if policy.Denies(id) && placed[id] == nil {
			v.Denied = append(v.Denied, id)
		}
	}
	for i := range v.Indexers {
		ix := &v.Indexers[i]
		if !outdated[ix.ID] {
			continue
		}
		for id, indexers := range placed {
			if !slices.Contains(indexers, ix.ID) {
				ix.Refused = append(ix.Refused, id)
			}
		}
	}
}

// maxUnproven limits the number of assigned publishers that have never served an advertisement. Package delivery asks for far fewer, but
// does not know those that an earlier assigner has assigned.
const maxUnproven = 10_000

// Peek returns the planner's input without changing the pool. The view allows any number of rebalancing moves, unless
// rebalancing is disabled.
func (p *Planner) Peek(now time.Time) plan.View {
	p.registry.mu.Lock()
	defer p.registry.mu.Unlock()
	v := p.viewNow(now)
	if !p.cfg.Requests.Current().NoRebalance {
		v.Moves = -1
	}
	return v
}
