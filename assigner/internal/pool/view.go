package pool

import (
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
	"github.com/signpost-index/signpost/internal/wait"
)

// plannerInput returns the input for the next plan, including the number of rebalancing moves that are allowed now. It
// first calls Member.expire for each member, to discard unconfirmed steps and rejections that have timed out.
func (p *Pool) plannerInput(now time.Time) plan.View {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, n := range p.members {
		n.steps.expire(now)
	}
	if p.firstPlanned.IsZero() {
		p.firstPlanned = now
	}
	version := p.currentVersion()
	v := p.viewNow(now)
	v.Moves = p.allowedMoves(v, now)
	p.inputs = planInputs{planned: now, version: version, outline: outlineOf(v), members: p.snapshots(now)}
	return v
}

// Rebalances reports whether the assigner moves publishers to balance load and to spread replicas over the zones.
func (p *Pool) Rebalances() bool { return p.cfg.Moves > 0 && !p.requests().NoRebalance }

// allowedMoves returns the value of plan.View.Moves. The caller holds mu.
func (p *Pool) allowedMoves(v plan.View, now time.Time) int {
	if !p.Rebalances() || len(v.Busy) > 0 {
		return 0
	}
	return int(p.moves.TokensAt(now))
}

// viewNow returns the planner's input with no rebalancing moves allowed. The caller holds mu.
func (p *Pool) viewNow(now time.Time) plan.View {
	return p.viewOf(now, p.cfg.Announced(), func(f *Facts) *Facts { return f })
}

// viewOf is like viewNow, but has only the given announced publishers, and the roles that narrow keeps.
func (p *Pool) viewOf(now time.Time, wanted []peer.ID, narrow func(*Facts) *Facts) plan.View {
	requests := p.requests()
	v := plan.View{Replication: p.cfg.Replication, Wanted: wanted, Unread: p.cfg.Absent(now), MaxStrangers: maxUnproven}
	// regularMayRecover becomes true if a regular indexer is slow to respond, but may soon accept publishers. Standby
	// indexers then get no new publishers.
	regularMayRecover := false
	policy, outdated := p.cfg.Requests.Policy(), make(map[peer.ID]bool)
	for _, n := range p.members {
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
		ix.Held = narrow(n.facts).Held(now)
		if n.up() {
			plan.SetBranches(&ix, n.facts.branches)
		}
		drain, drained := requests.DrainOf(ix.ID)
		ix.Draining, ix.NoNew = drained && !drain.Paused, drain.Paused
		ix.Growth, ix.Watched = n.growth.rate(now, ix.Stored)
		outdated[ix.ID] = n.up() && !n.facts.Applies(policy)
		ix.Exempt = requests.Exempts(ix.ID)
		v.Indexers = append(v.Indexers, ix)
		never := ix.Standby || ix.Frozen || ix.Resting || ix.Lost || ix.Crashing || ix.Unwritable || ix.Draining || ix.NoNew
		regularMayRecover = regularMayRecover || !never && n.up() && n.poll.slow(now)
	}
	for i := range v.Indexers {
		v.Indexers[i].NoNew = v.Indexers[i].NoNew || regularMayRecover && v.Indexers[i].Standby
	}
	addPublisherRequests(&v, requests)
	addPolicy(&v, policy, outdated)
	return v
}

func (p *Pool) requests() intents.Requests { return p.cfg.Requests.Current() }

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

// maxUnproven limits the number of assigned publishers that have never served an advertisement. Forged announces can
// exhaust this quota for an hour, after which the forged publishers are unassigned. Forged announces cannot displace
// publishers that the pool already knows.
const maxUnproven = 10_000

// Peek returns the planner's input without changing the pool. The view allows any number of rebalancing moves, unless
// rebalancing is disabled.
func (p *Pool) Peek(now time.Time) plan.View {
	p.mu.Lock()
	defer p.mu.Unlock()
	v := p.viewNow(now)
	if !p.requests().NoRebalance {
		v.Moves = -1
	}
	return v
}

// Clean makes subsequent plans delete surplus replicas until none remain.
func (p *Pool) Clean() {
	p.cleaning.Store(true)
	wait.Wake(p.replan)
}

// addSurplus adds steps that delete surplus replicas to the plan d, if Clean was called.
func (p *Pool) addSurplus(v plan.View, d *plan.Decision) {
	if !p.cleaning.Load() {
		return
	}
	busy := make(map[peer.ID]bool, len(d.Steps))
	for _, s := range d.Steps {
		busy[s.Publisher] = true
	}
	for _, s := range plan.VerifiedSurplus(v) {
		if !busy[s.Publisher] {
			d.Steps = append(d.Steps, s)
		}
	}
	if len(d.Steps) == 0 && len(v.Busy) == 0 && len(plan.Surplus(v)) == 0 {
		p.cleaning.Store(false)
	}
}

// Refusal records that an indexer rejected a step for a publisher. The assigner sends that indexer no further step for
// the publisher before the time Until.
type Refusal struct {
	Indexer peer.ID
	Until   time.Time
	Why     string
}
