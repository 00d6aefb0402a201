// Package pool knows the members of the pool and what each member has. It reads the members' facts,
// and hands them the steps that plans make.
//
//	members ─look─▶ facts ─▶ plan.View ─▶ plan ─▶ steps, one queue for each member ─▶ member
//	                  │                                                          │
//	                  ▼                        ◀──────── look again ─────────────┘
//	                 Seen: what other packages read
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
	"github.com/signpost-index/signpost/internal/text"
	"github.com/signpost-index/signpost/internal/wait"
)

// Config is what a Pool needs of the assigner. The functions are called with the pool's lock
// held, unless it says otherwise: they must be short, and not call the pool.
type Config struct {
	ID           peer.ID // the assigner's; may be empty
	Standby      bool    // it stands by for another assigner
	Replication  int
	Moves        int // an hour, for balance; 0: none
	PollInterval time.Duration
	CallTimeout  time.Duration
	Grace        time.Duration

	Requests *intents.Store // the operator's
	Events   *events.Log
	// MergeMap merges the intents in a pool map. It is called without the lock, with the token file of the indexer that
	// stored the map.
	MergeMap func(m *admin.PoolMap, tokenFile string)
	// Pending reports whether the intents add members that SetMembers has not been given yet.
	Pending func() bool
	// Shared reports whether the pool is known to have another assigner.
	Shared func() bool
	// Absent is how many names may still bring members.
	Absent func(now time.Time) int
	// Active reports whether this assigner acts, and returns a channel that is closed when that
	// changes.
	Active func() (active bool, changed <-chan struct{})

	// Announce sends an announce to the indexer with an ingest URL. SendAnnounces sends a member
	// the announces that are for it, until ctx ends. Both are called without the lock.
	// Announced returns the publishers with an announce. Got is called when a member gets a
	// publisher.
	Announce      func(ctx context.Context, ingest string, an message.Announce) error
	SendAnnounces func(ctx context.Context, m *Member)
	Announced     func() []peer.ID
	Got           func(m *Member, publisher peer.ID)

	Metrics *Metrics
	Logger  *slog.Logger
}

// Pool is what the assigner knows of the indexers: the members with their facts, and what is
// under way. mu guards everything in it and in its members, and is not held during calls.
type Pool struct {
	cfg Config
	// name identifies this process to the members.
	name string
	// changed is signalled when a new plan may differ from the last.
	changed chan struct{}
	// lost is signalled when the pool has another lost member.
	lost chan struct{}
	// planned is signalled after each round of Run.
	planned chan struct{}
	// writingMap has an element while the pool map is being written.
	writingMap chan struct{}
	// firstPlan ends when Run has made its first plan: all members are known then.
	firstPlan sync.WaitGroup
	// identified gives the pool its identity.
	identified sync.Once
	// cleaning is true while surplus is to be freed.
	cleaning atomic.Bool

	mu      sync.Mutex
	members []*Member // in the order of the configuration

	firstPlanned time.Time // members that join later are new to frontends

	mostLost int  // roles of lost members; maxLostRoles, less in tests
	forgot   bool // a lost member, as there were more

	departed   []*Member // the members that left last
	departedAt time.Time
	lastRead   time.Time // when the last successful poll of any member ended
	refreshed  time.Time // plans wait for polls that began after this time

	adds       adds
	hint       *admin.PoolMap // the newest of before the start that an indexer kept
	untaken    *admin.PoolMap // hint, until its requests are repeated
	tokenFile  string         // of the indexer that kept it
	ownMap     bool           // that indexer stores this pool's intents, so the map is this pool's too
	recalled   bool           // members that join from now on are new
	version    uint64         // of the newest pool map
	readingMap bool           // a poll is reading a map of the other assigner
	moves      *rate.Limiter  // of moves for balance
	// changes grows whenever a look brought other facts.
	changes uint64

	last     plan.Decision           // the last plan
	releases map[plan.Step]time.Time // of the last plan, since when they are in plans
}

// New returns a pool without members.
func New(cfg Config) *Pool {
	moves := rate.NewLimiter(rate.Every(time.Hour/time.Duration(max(cfg.Moves, 1))), max(cfg.Moves/60, 1))
	return &Pool{
		cfg: cfg, name: rand.Text(), moves: moves, mostLost: maxLostRoles,
		changed: make(chan struct{}, 1), lost: make(chan struct{}, 1),
		planned: make(chan struct{}, 1), writingMap: make(chan struct{}, 1),
	}
}

// Connected is a member with the client that talks to it.
type Connected struct {
	admin.PoolMember
	Client Client
}

// SetMembers replaces the members. A member whose admin URL stays keeps its facts.
// The pool forgets a member that leaves, unless other members lack content that it had.
func (p *Pool) SetMembers(members []Connected, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	old := make(map[string]*Member, len(p.members))
	for _, n := range p.members {
		old[n.Admin] = n
	}
	p.members = make([]*Member, 0, len(members))
	for _, m := range members {
		n, isNew := old[m.Admin], old[m.Admin] == nil
		if isNew {
			n = newMember(now)
			n.pool, n.url = p, m.Admin
			n.earlier = !p.recalled || p.untaken != nil
			n.initial = !p.recalled
		}
		delete(old, m.Admin)
		n.PoolMember, n.indexer = m.PoolMember, m.Client
		if isNew {
			p.noteJoined(n, now)
		}
		wait.Wake(n.lookNow) // a reload may have brought the token that it wants
		p.members = append(p.members, n)
	}
	maps.DeleteFunc(old, func(_ string, n *Member) bool {
		if n.isLostDisk() {
			p.members = append(p.members, n)
		}
		return n.isLostDisk()
	})
	for _, n := range p.members {
		p.useHint(n)
	}
	if len(old) > 0 {
		p.departed, p.departedAt = slices.Collect(maps.Values(old)), now
	}
	for _, n := range old {
		p.noteLeft(n, now)
		n.leave()
		if n.facts != nil {
			p.keepLost(n.facts, now)
		}
	}
	wait.Wake(p.changed)
}

// noteGot: n has the publisher from now on.
func (p *Pool) noteGot(n *Member, publisher peer.ID) {
	if n.stays.Err() == nil {
		p.cfg.Got(n, publisher)
	}
}

// starting returns the members whose goroutines have not been started and
// takes them for started.
func (p *Pool) starting() []*Member {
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

// noteOutcome keeps the plan for the pool page and the metrics.
func (p *Pool) noteOutcome(d plan.Decision, now time.Time) {
	for id, n := range d.Stuck {
		if p.last.Stuck[id] == 0 {
			p.note(events.Event{Kind: EventStuck, Indexer: id, Text: fmt.Sprintf("the drain cannot end: no other indexer can take %s", text.Count(n, "publisher"))})
		}
	}
	p.last = d
	p.noteLeaving(now)
	states := make(map[State]int, len(p.members))
	for _, n := range p.members {
		states[p.state(n, now)]++
	}
	p.cfg.Metrics.setPool(states, d.Publishers, d.Unplaced)
}

func (p *Pool) note(e events.Event) { p.cfg.Events.Add(e) }

// state is n in the words of the pool page.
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

// startLook returns which look at n begins now, whom to ask, what is known, and whether to read the
// pool map.
func (p *Pool) startLook(n *Member, now time.Time) (look uint64, ix Client, old *Facts, mapped bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n.looks++
	n.looking = now
	if n.hinted {
		return n.looks, n.indexer, nil, n.earlier
	}
	return n.looks, n.indexer, n.facts, n.earlier
}

// finishLook records the result of a poll and returns the time until the next one. It ignores a member that has left
// during the poll, which would otherwise displace the lost member that stands for its content.
func (p *Pool) finishLook(n *Member, look uint64, f *Facts, err error, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n.stays.Err() != nil {
		return p.cfg.PollInterval
	}
	defer p.tell(n, now)
	if err == nil {
		err = p.claimID(n, f, now)
	}
	wasUp := n.up()
	if err == nil && n.outage != "" {
		n.outage, n.news = "", append(n.news, fmt.Sprintf("%s answers again, after %v", n.Admin, now.Sub(n.failing).Round(time.Second)))
	}
	if err == nil && n.facts != nil && !n.hinted && !f.Node.Started.Equal(n.facts.Node.Started) && !n.facts.Node.Started.IsZero() {
		p.noteRestart(n, now)
	}
	if err == nil && n.looking.Sub(p.lastRead) > p.staleAfter() && !p.lastRead.IsZero() {
		p.refresh(n.looking) // the assigner was suspended or cut off
	}
	if err == nil {
		p.lastRead = now
	}
	n.err, n.polled, n.looking = err, n.looking, time.Time{}
	if err != nil {
		n.failures++
		if n.failing.IsZero() {
			n.failing = now
		}
		if n.failures == 1 {
			wait.Wake(p.changed)
		}
		p.noteOutage(n, now)
		p.cfg.Metrics.lookFailures.Inc()
		return wait.Backoff(n.failures, p.cfg.PollInterval, max(p.cfg.PollInterval, maxPollBackoff))
	}
	if !wasUp {
		n.stepsAfter = time.Time{}
	}
	n.failures, n.failing, n.looked, n.read, n.moved = 0, time.Time{}, now, look, ""
	if p.learn(n, look, f, now) || !wasUp {
		p.changes++
		wait.Wake(p.changed)
	}
	return p.cfg.PollInterval
}

// allLooked: every member has been looked at once, whatever that brought.
func (p *Pool) allLooked() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !slices.ContainsFunc(p.members, func(n *Member) bool { return !n.asked() })
}

// learn replaces the facts of n and settles what was under way. It reports
// whether a plan may come out differently.
func (p *Pool) learn(n *Member, look uint64, f *Facts, now time.Time) bool {
	old := n.facts
	if old != nil && old.ID != f.ID {
		p.cfg.Logger.Warn("indexer has a new identity", "indexer", f.ID, "was", old.ID, "url", n.Admin)
		n.forget()
		p.keepLost(old, now)
		old = nil
	}
	for _, r := range f.Roles {
		if n.hinted || !n.has(r.Publisher) { // announces from before the pool map were not sent to n
			p.noteGot(n, r.Publisher)
		}
	}
	restarted := old != nil && !n.hinted && !f.Node.Started.Equal(old.Node.Started)
	if n.hinted {
		f.dateEmptyRoles(nil, now)
	} else {
		f.dateEmptyRoles(old, now)
	}
	n.facts, n.hinted = f, false
	if restarted {
		p.keepForgotten(n, old, f, now)
	}
	n.growth.add(now, f.Node.StoredBytes)
	settled := p.settle(n, look)
	return settled || old == nil || !old.Same(f)
}

// outageLasts is how long an indexer is silent until an event tells that. A restart takes less.
const outageLasts = time.Minute

// noteOutage: the last look at n has failed.
func (p *Pool) noteOutage(n *Member, now time.Time) {
	s := stateAfter(n.err)
	if s != n.outage && (s != StateDown || n.isDuplicate() || now.Sub(n.failing) >= outageLasts) {
		n.outage, n.news = s, append(n.news, p.see(n, now).Trouble())
	}
}

// noteRestart: another process of n answers than before.
func (p *Pool) noteRestart(n *Member, now time.Time) {
	n.news = append(n.news, "restarted")
	if n.crashes.Restarted(now) {
		n.news = append(n.news, n.crashes.Text()+": it gets nothing to do until it has run for as long, and its publishers go to others at "+Clock(n.lostAt(now, p.cfg.Grace)))
	}
}

// settle drops what was under way and is decided by the facts of a look. A look
// that began before the indexer answered says nothing; and as long as the source
// of a handoff has not been looked at since, it still seems to be the owner.
func (p *Pool) settle(n *Member, look uint64) bool {
	settled := false
	for publisher, u := range n.underway {
		owned := n.facts.owns(publisher)
		if owned && u.State != StepRunning && p.sourceUnread(u) {
			continue
		}
		switch {
		case u.State == StepUnsure && plan.Gives(u.Kind) && owned:
		case u.State == StepUnsure && look > u.look && !n.facts.Plain:
			// The indexer has not done the step, and doing it late does no harm.
		case u.State == StepDone && look > u.look:
			if u.Kind == plan.Handoff && n.facts.Role(publisher) == nil {
				p.noteSpentHandoff(u.Step)
			}
		default:
			continue
		}
		delete(n.underway, publisher)
		settled = true
	}
	return settled
}

// sourceUnread: the source of a handoff is up and has not been read since.
func (p *Pool) sourceUnread(u *Underway) bool {
	if u.Kind != plan.Handoff {
		return false
	}
	n := p.byID(u.From)
	return n != nil && n.up() && !n.facts.Plain && n.read <= u.source
}

func (p *Pool) byID(id peer.ID) *Member {
	for _, n := range p.members {
		if n.facts != nil && n.facts.ID == id {
			return n
		}
	}
	return nil
}

// noteSpentHandoff remembers that an indexer accepted a handoff and did nothing. An indexer of
// the reference implementation does so if the frozen indexer lists no provider for the
// publisher. The publisher is then assigned from the beginning.
func (p *Pool) noteSpentHandoff(s plan.Step) {
	p.cfg.Metrics.spentHandoffs.Inc()
	p.cfg.Logger.Warn("handoff had nothing to continue, publisher will be assigned anew",
		"publisher", s.Publisher, "indexer", s.Indexer, "frozen", s.From)
	if from := p.byID(s.From); from != nil {
		from.spent[s.Publisher] = struct{}{}
	}
}

// claimID makes sure that no two members pass for one indexer. A member that
// can be reached keeps its ID. From a member that cannot be reached, n takes
// the ID over: the indexer has moved to another URL.
func (p *Pool) claimID(n *Member, f *Facts, now time.Time) error {
	for _, other := range p.members {
		if other == n || other.facts == nil || other.facts.ID != f.ID {
			continue
		}
		if other.up() {
			return fmt.Errorf("indexer %s is in the pool already, at %s: %w", f.ID, other.Admin, errDuplicate)
		}
		if !other.hinted {
			p.keepForgotten(other, other.facts, f, now)
		}
		if other.isLostDisk() { // the indexer was not lost, and answers at another address
			p.members = slices.DeleteFunc(slices.Clone(p.members), func(o *Member) bool { return o == other })
			continue
		}
		other.forget()
		other.moved = f.ID
	}
	return nil
}

// Outcome is the last plan.
func (p *Pool) Outcome() plan.Decision {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.last
}

// Steps are those under way.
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

// Refusals are those of the publisher that still hold.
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
