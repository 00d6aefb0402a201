// Package pool tracks the indexers of a pool and executes the planner's decisions on them.
//
//	members ─poll─▶ Facts ─▶ plan.View ─▶ plan ─▶ steps, one queue for each member ─▶ member
//	                  │                                                          │
//	                  ▼                        ◀──────── poll again ─────────────┘
//	                 Seen: snapshots for other packages
//
// # Goals
//
// The pool gives the planner an accurate view although indexers may hang, restart, change their address or lose their
// disk. It must not assign a publisher twice because of outdated information, and one slow indexer must not delay the
// others. A restarted or standby assigner must be able to rebuild its state from the indexers.
//
// # Design
//
// The indexers are the source of truth for their roles. Each [Member] has a goroutine that polls the indexer and stores
// the reported state, called its [Facts]. An indexer without the roles API, such as storetheindex, is called "plain".
//
// [Pool.Run] computes a plan whenever the facts or the operator settings (intents) change, and once per poll interval unless that
// plan would be empty (settled.go). [Pool.Dispatch] batches the steps into calls, which each member's workers execute. A step stays
// [Underway] until a later poll shows its outcome, and the planner normally leaves its publisher alone until then. A failed step is not
// retried directly: the next plan includes it again if it is still needed.
//
// The pool also stores two things at the indexers: the operators' intents (replicate.go), and the pool map, which lists
// the roles of all members (map.go, mapwrite.go, mappatch.go). An indexer that disappears with content that no other member has is
// kept as a lost member (lostdisk.go).
//
// # Invariants
//
//   - Pool.mu guards the pool and its members. It is never held during a call to an indexer.
//   - Facts are immutable once stored in a member, so [Seen] can share them without the lock.
//   - No two members have the same peer ID (claimID).
//   - Only a poll that started after a step's call returned can show that the step had no effect (resolveSteps).
//   - A passive assigner polls and replicates intents, but executes no steps and writes no pool map.
//   - After the assigner was suspended or cut off, it polls all members again before it plans (current.go).
//   - Content is deleted only after the lookups that may depend on it have finished (release.go).
package pool

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/wait"
)

// Config holds the settings and dependencies of a Pool. Unless documented otherwise, the functions may be called with
// the pool's lock held, so they must return quickly and must not call the pool.
type Config struct {
	ID           peer.ID // the assigner's ID; may be empty
	Standby      bool    // this assigner is the standby for another one
	Replication  int
	Moves        int // maximum number of rebalancing moves per hour; 0 disables rebalancing
	PollInterval time.Duration
	CallTimeout  time.Duration
	Grace        time.Duration

	Requests *intents.Store // the operator settings
	Events   *events.Log
	// MergeMap merges the operator settings that a pool map contains. tokenFile is the token file of the indexer that
	// stored the map. MergeMap is called without the pool's lock.
	MergeMap func(m *admin.PoolMap, tokenFile string)
	// Pending reports whether operators have added members that have not been passed to SetMembers yet.
	Pending func() bool
	// Shared reports whether the pool is known to have another assigner.
	Shared func() bool
	// Absent returns the number of DNS names that may still resolve to additional members.
	Absent func(now time.Time) int
	// Active reports whether this assigner is active, and returns a channel that is closed when that changes.
	Active func() (active bool, changed <-chan struct{})

	// These functions connect the pool to the delivery of announces:
	//
	//   - Announce sends an announce to the indexer at the given ingest URL.
	//   - SendAnnounces delivers a member's announces until ctx is canceled.
	//   - Announced returns the publishers that have a stored announce.
	//   - Got is called when a member becomes an owner of a publisher, or is found to keep older content of it.
	//
	// Announce and SendAnnounces are called without the pool's lock.
	Announce      func(ctx context.Context, ingest string, an message.Announce) error
	SendAnnounces func(ctx context.Context, m *Member)
	Announced     func() []peer.ID
	Got           func(m *Member, publisher peer.ID)

	Metrics *Metrics
	Logger  *slog.Logger
}

// Pool tracks the member indexers, the state that each last reported, and the planner's steps that are still being
// executed. It is safe for concurrent use.
type Pool struct {
	cfg Config
	// name identifies this process to the members.
	name string
	// replan is signalled when a new plan may differ from the previous plan.
	replan chan struct{}
	// lostMemberAdded is signalled when a placeholder for a lost indexer is added to the members.
	lostMemberAdded chan struct{}
	// roundDone is signalled after each round of Run.
	roundDone chan struct{}
	// writingMap is a semaphore that serializes writes of the pool map.
	writingMap chan struct{}
	written    writtenMap
	// firstPlan is done when Run is ready to make its first plan. All members are known by then.
	firstPlan sync.WaitGroup
	// identified ensures that the pool's identity is created at most once.
	identified sync.Once
	// cleaning is true while plans should delete surplus replicas. Clean sets it.
	cleaning atomic.Bool

	// mu guards the fields below and the members. It is not held during calls to indexers.
	mu      sync.Mutex
	members []*Member // in the order of the configuration

	// firstPlanned is the time of the first plan. A member that joins later gets no steps until frontends have had time
	// to discover it.
	firstPlanned time.Time

	// lostRoleLimit limits the total number of roles kept for lost indexers. It is maxLostRoles, except in tests.
	lostRoleLimit int
	lostOverflow  bool // lostRoleLimit was reached, so some lost indexer has no placeholder

	departed   []*Member // the members that left most recently
	departedAt time.Time
	lastRead   time.Time // when the last successful poll of any member ended
	// refreshed is when a new poll of all members was last requested. Planning waits for those polls.
	refreshed time.Time

	addRequest  addRequest
	newestMap   *admin.PoolMap // the newest pool map read from an indexer
	unmergedMap *admin.PoolMap // same as newestMap; nil after mergeNewestMap has processed it
	tokenFile   string         // token file of the indexer that stored newestMap
	// ownMap is true if newestMap is known to belong to this pool. That is known if the map was read from an indexer
	// that also stores this pool's operator settings.
	ownMap bool
	// mapMerged is true once mergeNewestMap has run. Members that join later are treated as new to the pool.
	mapMerged  bool
	version    uint64        // version of the newest pool map
	readingMap bool          // a poll is reading a pool map that the other assigner wrote
	moves      *rate.Limiter // limits rebalancing moves
	// changeCount is incremented whenever the known state of a member changes.
	changeCount uint64

	last     plan.Decision           // the last plan
	inputs   planInputs              // of the last plan
	releases map[plan.Step]time.Time // when each Release step in the last plan was first planned
}

// New returns a pool without members.
func New(cfg Config) *Pool {
	moves := rate.NewLimiter(rate.Every(time.Hour/time.Duration(max(cfg.Moves, 1))), max(cfg.Moves/60, 1))
	return &Pool{
		cfg: cfg, name: rand.Text(), moves: moves, lostRoleLimit: maxLostRoles,
		replan: make(chan struct{}, 1), lostMemberAdded: make(chan struct{}, 1),
		roundDone: make(chan struct{}, 1), writingMap: make(chan struct{}, 1),
	}
}

// Connected is a member's configuration and its client.
type Connected struct {
	admin.PoolMember
	Client Client
}

// SetMembers replaces the member list. The known state of a member is kept if its admin URL is unchanged. A member that
// leaves is normally forgotten. If it had content that no other member has, the pool keeps a placeholder for it (see
// lostdisk.go).
func (p *Pool) SetMembers(members []Connected, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	old := make(map[string]*Member, len(p.members))
	for _, n := range p.members {
		old[n.listed().Admin] = n
	}
	p.members = make([]*Member, 0, len(members))
	for _, m := range members {
		n, isNew := old[m.Admin], old[m.Admin] == nil
		if isNew {
			n = newMember(now)
			n.pool, n.url = p, m.Admin
			n.oldMapUnread = !p.mapMerged || p.unmergedMap != nil
			n.initial = !p.mapMerged
		}
		delete(old, m.Admin)
		n.PoolMember, n.indexer = m.PoolMember, m.Client
		if isNew {
			p.noteJoined(n, now)
		}
		wait.Wake(n.pollNow) // poll now, because a reload may have supplied a missing token
		p.members = append(p.members, n)
	}
	maps.DeleteFunc(old, func(_ string, n *Member) bool {
		if n.lostDisk {
			p.members = append(p.members, n)
		}
		return n.lostDisk
	})
	for _, n := range p.members {
		p.applyMap(n)
	}
	if len(old) > 0 {
		p.departed, p.departedAt = slices.Collect(maps.Values(old)), now
	}
	for _, n := range old {
		p.noteLeft(n, now)
		n.leave()
		if n.facts != nil {
			p.addLostMember(n.facts, now)
		}
	}
	wait.Wake(p.replan)
}

// notifyAssigned calls Config.Got, unless member n has left the pool.
func (p *Pool) notifyAssigned(n *Member, publisher peer.ID) {
	if n.membership.Err() == nil {
		p.cfg.Got(n, publisher)
	}
}

// takeUnstarted returns the members whose goroutines have not been started, and marks them as started.
func (p *Pool) takeUnstarted() []*Member {
	p.mu.Lock()
	defer p.mu.Unlock()
	var ns []*Member
	for _, n := range p.members {
		if !n.started {
			n.started = true
			ns = append(ns, n)
		}
	}
	return ns
}

// noteOutcome records a plan for the pool page and the metrics. The caller holds mu.
func (p *Pool) noteOutcome(d plan.Decision, now time.Time) {
	for id := range d.Stuck {
		if p.last.Stuck[id] == 0 {
			p.note(events.Event{
				Kind:    EventStuck,
				Indexer: id,
				Text:    "the drain cannot finish: it waits for " + DescribeWait(d.Waits[id], p.snapshots(now)),
			})
		}
	}
	p.last = d
	p.noteLeaving(d, now)
	states := make(map[State]int, len(p.members))
	for _, n := range p.members {
		states[p.state(n, now)]++
	}
	p.cfg.Metrics.setPool(states, d.Publishers, d.Unplaced)
}

func (p *Pool) note(e events.Event) { p.cfg.Events.Add(e) }

// state returns n's state as the pool page shows it. The caller holds mu.
func (p *Pool) state(n *Member, now time.Time) State {
	s := n.state(now, p.cfg.Grace)
	switch {
	case s != StateActive && s != StateFrozen && s != StateStandby, !p.requests().Drained(n.facts.ID):
		return s
	case len(n.facts.Roles) == 0 && n.facts.Unassigned == nil:
		return StateDrained
	}
	return StateDraining
}

// startPoll records the start of a poll of member n. It returns:
//
//   - the poll's sequence number,
//   - the member's client,
//   - the result of the previous poll, or nil, and
//   - whether the member may store a pool map that has not been read yet.
func (p *Pool) startPoll(n *Member, now time.Time) (seq uint64, ix Client, old *Facts, mapped bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n.pollCount++
	n.pollStart = now
	if n.fromMap {
		return n.pollCount, n.indexer, nil, n.oldMapUnread
	}
	return n.pollCount, n.indexer, n.facts, n.oldMapUnread
}

// finishPoll records the result of a poll and returns the time until the next poll. It ignores the result if the member
// left the pool during the poll. The pool may have replaced that member with a placeholder for its content, and
// recording the result would remove the placeholder.
func (p *Pool) finishPoll(n *Member, seq uint64, f *Facts, err error, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n.membership.Err() != nil {
		return p.cfg.PollInterval
	}
	defer p.recordEvents(n, now)
	if err == nil {
		err = p.claimID(n, f, now)
	}
	wasUp := n.up()
	if err == nil && n.outage != "" {
		n.outage = ""
		downtime := now.Sub(n.failing).Round(time.Second)
		n.pendingEvents = append(n.pendingEvents, fmt.Sprintf("%s is responding again after %v", n.Admin, downtime))
	}
	if err == nil && n.facts != nil && !n.fromMap && !f.Node.Started.Equal(n.facts.Node.Started) && !n.facts.Node.Started.IsZero() {
		p.noteRestart(n, now)
	}
	if err == nil && n.pollStart.Sub(p.lastRead) > p.staleAfter() && !p.lastRead.IsZero() {
		p.refresh(n.pollStart) // no poll succeeded for a long time: the assigner was suspended or cut off
	}
	if err == nil {
		p.lastRead = now
	}
	n.err, n.polled, n.pollStart = err, n.pollStart, time.Time{}
	if err != nil {
		n.failures++
		if n.failing.IsZero() {
			n.failing = now
		}
		if n.failures == 1 {
			wait.Wake(p.replan)
		}
		p.noteOutage(n, now)
		p.cfg.Metrics.pollFailures.Inc()
		return wait.Backoff(n.failures, p.cfg.PollInterval, max(p.cfg.PollInterval, maxPollBackoff))
	}
	if !wasUp {
		n.stepsAfter = time.Time{}
	}
	n.failures, n.failing, n.lastSuccess, n.lastGoodPoll, n.movedID = 0, time.Time{}, now, seq, ""
	if p.updateFacts(n, seq, f, now) || !wasUp {
		p.changeCount++
		wait.Wake(p.replan)
	}
	return p.cfg.PollInterval
}

// allPolled reports whether every member has been polled at least once, successfully or not.
func (p *Pool) allPolled() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !slices.ContainsFunc(p.members, func(n *Member) bool { return !n.wasPolled() })
}

// updateFacts stores f, the result of a poll of member n, and resolves the member's steps in progress. It reports
// whether the next plan may differ from the previous plan. The caller holds mu.
func (p *Pool) updateFacts(n *Member, seq uint64, f *Facts, now time.Time) bool {
	old := n.facts
	if old != nil && old.ID != f.ID {
		p.cfg.Logger.Warn("indexer has a new identity", "indexer", f.ID, "was", old.ID, "url", n.Admin)
		n.forget()
		p.addLostMember(old, now)
		old = nil
	}
	known := new(roleSet)
	if old != nil && !n.fromMap {
		known = &old.roleSet
	}
	for _, id := range f.changedSince(known) {
		if f.Role(id) != nil && (n.fromMap || !n.has(id)) {
			// Send n the publisher's stored announce. Do this even if the pool map already showed that n has the
			// publisher, because an announce that arrived before the map was read has not been sent to n.
			p.notifyAssigned(n, id)
		}
	}
	restarted := old != nil && !n.fromMap && !f.Node.Started.Equal(old.Node.Started)
	if n.fromMap {
		f.dateEmptyRoles(nil, now)
	} else {
		f.dateEmptyRoles(old, now)
	}
	n.facts, n.fromMap = f, false
	if restarted {
		p.trackRestoreLoss(n, old, f, now)
	}
	n.writeOutage.observe(f.Node.Unwritable, now)
	n.growth.add(now, f.Node.StoredBytes)
	resolved := p.resolveSteps(n, seq)
	return resolved || old == nil || !old.Same(f)
}

// minReportedOutage is how long an indexer must be unresponsive before an event reports it. A restart takes less time.
const minReportedOutage = time.Minute

// noteOutage is called after a failed poll of member n. It queues an event for a new outage. A misconfiguration is
// reported immediately, and any other outage only after minReportedOutage.
func (p *Pool) noteOutage(n *Member, now time.Time) {
	s := stateAfter(n.err)
	if s != n.outage && (s != StateDown || n.isDuplicate() || now.Sub(n.failing) >= minReportedOutage) {
		n.outage, n.pendingEvents = s, append(n.pendingEvents, p.snapshot(n, now).Trouble())
	}
}

// noteRestart records that n has restarted since its previous poll.
func (p *Pool) noteRestart(n *Member, now time.Time) {
	n.pendingEvents = append(n.pendingEvents, "restarted")
	if n.crashes.Restarted(now) {
		n.pendingEvents = append(n.pendingEvents,
			n.crashes.Text()+": the assigner does not change its assignments until it has stayed up for that long, "+
				"and its publishers move to other indexers at "+Clock(n.lostAt(now, p.cfg.Grace)))
	}
}

// resolveSteps stops tracking each step on member n whose outcome the latest poll has shown. seq is that poll's
// sequence number. It reports whether it stopped tracking any step.
//
// A step is considered to have had no effect only if the poll started after the step's call returned. An earlier poll
// may have read the state from before the step.
//
// A successful handoff is tracked until the previous owner has been polled again too. Until then, the pool's data would
// still show that indexer as an owner.
func (p *Pool) resolveSteps(n *Member, seq uint64) bool {
	resolved := false
	for publisher, u := range n.underway {
		owned := n.facts.owns(publisher)
		if owned && u.State != StepRunning && p.sourceUnread(u) {
			continue
		}
		switch {
		case u.State == StepUnsure && plan.Gives(u.Kind) && owned:
		case u.State == StepUnsure && seq > u.lastPoll && !n.facts.Plain:
			// The call got no response, and a later poll has finished, so stop tracking the step. The indexer may still
			// execute it later, which is harmless.
		case u.State == StepDone && seq > u.lastPoll:
			if u.Kind == plan.Handoff && n.facts.Role(publisher) == nil {
				p.noteSpentHandoff(u.Step)
			}
		default:
			continue
		}
		delete(n.underway, publisher)
		resolved = true
	}
	return resolved
}

// sourceUnread reports whether the step u is a handoff that must wait for a new poll of the previous owner. That is the
// case if the previous owner is up, but has not been polled since the handoff call returned.
func (p *Pool) sourceUnread(u *Underway) bool {
	if u.Kind != plan.Handoff {
		return false
	}
	n := p.byID(u.From)
	return n != nil && n.up() && !n.facts.Plain && n.lastGoodPoll <= u.source
}

func (p *Pool) byID(id peer.ID) *Member {
	for _, n := range p.members {
		if n.facts != nil && n.facts.ID == id {
			return n
		}
	}
	return nil
}

// noteSpentHandoff records that a handoff had no effect. This happens if the previous owner has no content for the
// publisher, and so lists no provider for it. A storetheindex indexer then accepts the handoff, but does nothing. The
// next plan uses an ordinary assignment instead, and the chain is ingested from the start.
func (p *Pool) noteSpentHandoff(s plan.Step) {
	p.cfg.Metrics.spentHandoffs.Inc()
	p.cfg.Logger.Warn("handoff had no effect, because the previous owner has no content; assigning the publisher from scratch",
		"publisher", s.Publisher, "indexer", s.Indexer, "frozen", s.From)
	if from := p.byID(s.From); from != nil {
		from.spent[s.Publisher] = struct{}{}
	}
}

// claimID ensures that no two members have the same peer ID, after a poll of member n returned f. If another member has
// the ID and is up, claimID returns errDuplicate. If the other member is down, the indexer has moved to a new URL, and
// n takes over the ID.
func (p *Pool) claimID(n *Member, f *Facts, now time.Time) error {
	for _, other := range p.members {
		if other == n || other.facts == nil || other.facts.ID != f.ID {
			continue
		}
		if other.up() {
			return fmt.Errorf("indexer %s is already in the pool, at %s: %w", f.ID, other.Admin, errDuplicate)
		}
		if !other.fromMap {
			p.trackRestoreLoss(other, other.facts, f, now)
		}
		if other.lostDisk { // the indexer was not lost after all; it has a new address
			p.members = slices.DeleteFunc(slices.Clone(p.members), func(o *Member) bool { return o == other })
			continue
		}
		other.forget()
		other.movedID = f.ID
	}
	return nil
}

// Outcome returns the most recent plan.
func (p *Pool) Outcome() plan.Decision {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.last
}

// Steps returns the steps in progress.
func (p *Pool) Steps() (steps []Underway) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, n := range p.members {
		for _, u := range n.underway {
			steps = append(steps, *u)
		}
	}
	return steps
}

// Refusals returns the recent rejections of steps for the publisher, if their backoff has not ended yet.
func (p *Pool) Refusals(publisher peer.ID, now time.Time) (found []Refusal) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, n := range p.members {
		if r := n.refused[publisher]; r != nil && n.facts != nil && now.Before(r.until) {
			found = append(found, Refusal{Indexer: n.facts.ID, Until: r.until, Why: r.why})
		}
	}
	return found
}
