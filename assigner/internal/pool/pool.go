package pool

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/wait"
)

// Pool connects the components that manage the members of a pool, and runs them. Its own methods are the operations that involve
// several components. The Pool and its components are safe for concurrent use.
type Pool struct {
	Registry   *Registry
	Router     *Router
	History    *History
	Freshness  *Freshness
	Lost       *LostMembers
	MapReader  *MapReader
	Replicator *Replicator
	Marks      *ReplicationMarks
	MapWriter  *MapWriter
	Executor   *Executor
	Planner    *Planner
	Poller     *Poller

	cfg *Config
	// firstPlan is closed when Run is ready to make its first plan. All members are known by then.
	firstPlan chan struct{}
	begun     atomic.Bool // whether Begin was called
}

// New returns a pool without members.
func New(config Config) *Pool {
	cfg := &config
	registry := newRegistry(cfg)
	p := &Pool{cfg: cfg, Registry: registry, firstPlan: make(chan struct{})}
	p.Router = &Router{registry: registry}
	p.History = &History{cfg: cfg, registry: registry}
	p.Freshness = &Freshness{cfg: cfg, registry: registry}
	p.Lost = newLostMembers(cfg, registry)
	p.MapReader = &MapReader{cfg: cfg, registry: registry, lost: p.Lost}
	p.Replicator = newReplicator(cfg, registry, p.MapReader)
	p.Marks = &ReplicationMarks{cfg: cfg, registry: registry, mapReader: p.MapReader}
	p.MapWriter = newMapWriter(cfg, registry, p.Freshness, p.Lost, p.MapReader)
	p.Executor = &Executor{cfg: cfg, registry: registry, mapWriter: p.MapWriter}
	p.Planner = newPlanner(cfg, registry, p.Executor)
	p.Executor.recheck = p.Planner.plannedReleases
	p.Poller = &Poller{
		cfg:        cfg,
		reader:     &factsReader{cfg: cfg},
		registry:   registry,
		history:    p.History,
		freshness:  p.Freshness,
		lost:       p.Lost,
		mapReader:  p.MapReader,
		replicator: p.Replicator,
		executor:   p.Executor,
	}
	return p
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
	p.Registry.mu.Lock()
	defer p.Registry.mu.Unlock()
	p.Registry.listed.Store(int64(len(members)))
	joined, left := p.Registry.replace(members, now)
	for _, n := range joined {
		p.MapReader.admit(n)
		p.History.noteJoined(n, now)
	}
	for _, n := range p.Registry.members {
		p.Registry.applyMap(n)
	}
	p.Replicator.noteDeparted(left, now)
	for _, n := range left {
		p.History.noteLeft(n, now)
		n.leave()
		p.Registry.forgetMapped(n)
		if n.facts != nil {
			p.Lost.add(n.facts, now)
		}
	}
	p.Registry.requestPlan()
}

// Complete reports whether the member list is certain to include all members, even lost ones.
func (p *Pool) Complete() bool {
	p.Registry.mu.Lock()
	defer p.Registry.mu.Unlock()
	now := time.Now()
	last := p.Registry.lastContact()
	if p.Lost.overflow || last.IsZero() || p.cfg.Pending() || p.cfg.Shared() && now.Sub(last) > p.cfg.staleAfter()+takeoverTime {
		return false
	}
	return p.MapReader.hasAllSettings(func(n *Member) bool { return p.Registry.assumedRestartingUntil(n, now).IsZero() })
}

// AwaitCurrent waits for up to a second if an update of the member list is imminent. That is the case at startup, after
// an operator has added members, and after the process was suspended.
func (p *Pool) AwaitCurrent(ctx context.Context) {
	p.AwaitFirstPlan()
	p.Freshness.refreshIfOutdated(time.Now())
	ctx, cancel := context.WithTimeout(ctx, firstPollWait)
	defer cancel()
	for p.Freshness.updating(time.Now()) && wait.For(ctx, 10*time.Millisecond) {
	}
}

// Restarted makes the pool read all members and their pool maps again before it plans. It is called when the assigner
// becomes active or passive.
func (p *Pool) Restarted() {
	p.Registry.mu.Lock()
	defer p.Registry.mu.Unlock()
	p.MapReader.readAgain()
	p.Freshness.refresh(time.Now())
}

// WriteFailures describes the members that respond to polls but fail to store the pool map or the operator settings. It
// returns "" if there are none. It omits a member whose write failed only because the member has just gone down.
func (p *Pool) WriteFailures(time.Time) string {
	active, _ := p.cfg.Active()
	p.Registry.mu.Lock()
	defer p.Registry.mu.Unlock()
	var details []string
	for _, n := range p.Registry.members {
		failures := []failure{n.intentsFailure}
		if active {
			failures = append(failures, n.mapWrite.failure)
		}
		for _, f := range failures {
			if f.err != nil && n.up() && n.poll.lastStart.Sub(f.since) > contactSlack {
				details = append(details, fmt.Sprintf("%s: %v", n.Admin, f.err))
			}
		}
	}
	return text.Some(details, 3, "; ")
}
