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
// the reported state, called its [Facts] (poll.go). An indexer without the roles API, such as storetheindex, is called "plain".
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
	//   - OnAssigned is called when a member becomes an owner of a publisher, or is found to keep older content of it.
	//
	// Announce and SendAnnounces are called without the pool's lock.
	Announce      func(ctx context.Context, ingest string, an message.Announce) error
	SendAnnounces func(ctx context.Context, m *Member)
	Announced     func() []peer.ID
	OnAssigned    func(m *Member, publisher peer.ID)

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
			n.poolMap.oldUnread = !p.mapMerged || p.unmergedMap != nil
			n.initial = !p.mapMerged
		}
		delete(old, m.Admin)
		n.PoolMember, n.indexer = m.PoolMember, m.Client
		if isNew {
			p.noteJoined(n, now)
		}
		wait.Wake(n.poll.wake) // poll now, because a reload may have supplied a missing token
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
		p.forgetMapped(n)
		if n.facts != nil {
			p.addLostMember(n.facts, now)
		}
	}
	wait.Wake(p.replan)
}

func (p *Pool) note(e events.Event) { p.cfg.Events.Add(e) }

func (p *Pool) byID(id peer.ID) *Member {
	for _, n := range p.members {
		if n.facts != nil && n.facts.ID == id {
			return n
		}
	}
	return nil
}

// Outcome returns the most recent plan.
func (p *Pool) Outcome() plan.Decision {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.last
}
