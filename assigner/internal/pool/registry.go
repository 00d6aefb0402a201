package pool

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/content/segment"
)

// Registry holds the list of members, and makes the snapshots of them ([Seen]) that other packages read. It makes no calls to
// indexers, and depends on no other component.
type Registry struct {
	listed atomic.Int64 // the length of the last list given to SetMembers

	cfg *Config
	// replan is signalled when a new plan may differ from the previous plan.
	replan chan struct{}

	// mu is the pool's lock. It guards the fields below, the members, and the state of the other components. It is not held during
	// calls to indexers.
	mu      sync.Mutex
	members []*Member // in the order of the configuration
	// changeCount is incremented whenever the known state of a member changes.
	changeCount uint64
	// newestMap is the newest pool map read from an indexer. It describes the members that have not responded yet.
	newestMap *admin.PoolMap
	// firstPlanned is the time of the first plan. A member that joins later gets no steps until frontends have had time
	// to discover it.
	firstPlanned time.Time
	// dismissed records when Router.Dismiss was called for each publisher.
	dismissed map[peer.ID]time.Time
}

func newRegistry(cfg *Config) *Registry {
	return &Registry{cfg: cfg, replan: make(chan struct{}, 1)}
}

// replace replaces the member list, and returns the members that have joined and left. It keeps the lost members. The caller holds mu.
func (reg *Registry) replace(members []Connected, now time.Time) (joined, left []*Member) {
	old := make(map[string]*Member, len(reg.members))
	for _, n := range reg.members {
		old[n.listed().Admin] = n
	}
	reg.members = make([]*Member, 0, len(members))
	for _, m := range members {
		n := old[m.Admin]
		if n == nil {
			n = newMember(now)
			n.mu, n.url, n.send = &reg.mu, m.Admin, reg.cfg.Announce
			joined = append(joined, n)
		}
		delete(old, m.Admin)
		n.PoolMember, n.indexer = m.PoolMember, m.Client
		wait.Wake(n.poll.wake) // poll now, because a reload may have supplied a missing token
		reg.add(n)
	}
	for _, n := range old {
		if n.lostDisk {
			reg.add(n)
		} else {
			left = append(left, n)
		}
	}
	return joined, left
}

// add appends n to the members. The caller holds mu.
func (reg *Registry) add(n *Member) { reg.members = append(reg.members, n) }

// remove removes n from the members. The caller holds mu, and may be iterating over the members.
func (reg *Registry) remove(n *Member) {
	reg.members = slices.DeleteFunc(slices.Clone(reg.members), func(other *Member) bool { return other == n })
}

// requestPlan wakes Pool.Run. It does not block, and does not require the lock.
func (reg *Registry) requestPlan() { wait.Wake(reg.replan) }

// noteChange records that the known state of a member has changed, and requests a plan. The caller holds mu.
func (reg *Registry) noteChange() {
	reg.changeCount++
	reg.requestPlan()
}

// Version returns a counter that increases whenever the state of a member or the operator settings change.
func (reg *Registry) Version() uint64 {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	return reg.currentVersion()
}

// currentVersion is like Version, but the caller must hold mu.
func (reg *Registry) currentVersion() uint64 { return reg.changeCount + reg.cfg.Requests.Changes() }

// byID returns the member with that peer ID, or nil. The caller holds mu.
func (reg *Registry) byID(id peer.ID) *Member {
	for _, n := range reg.members {
		if n.facts != nil && n.facts.ID == id {
			return n
		}
	}
	return nil
}

// At returns the member with that admin URL, or nil.
func (reg *Registry) At(adminURL string) *Member {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	for _, n := range reg.members {
		if n.Admin == adminURL {
			return n
		}
	}
	return nil
}

// Members returns a snapshot of all members, in configuration order.
func (reg *Registry) Members(now time.Time) []Seen {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	return reg.snapshots(now)
}

// snapshots is like Members, but the caller must hold mu.
func (reg *Registry) snapshots(now time.Time) []Seen {
	all := make([]Seen, len(reg.members))
	for i, n := range reg.members {
		all[i] = reg.snapshot(n, now)
	}
	return all
}

// snapshot returns a snapshot of n. The caller holds mu.
func (reg *Registry) snapshot(n *Member, now time.Time) Seen {
	s := Seen{
		PoolMember: n.PoolMember, At: now, Client: n.indexer, Facts: n.facts, State: reg.state(n, now), Up: n.up(), FromMap: n.fromMap,
		Joining: n.joining(now, reg.cfg.Grace), LostDisk: n.lostDisk, Failing: n.poll.failingSince, ReadAt: n.poll.lastSuccess,
		Steps: len(n.steps.underway), Leaving: n.leaving, Expected: reg.assumedRestartingUntil(n, now), Moved: n.movedID,
	}
	s.Drain, s.Incoming = n.transfers.drain.Progress, n.transfers.incoming.Progress
	s.Slow = s.Up && n.poll.slow(now)
	s.New = reg.discoveryLeft(n, now) > 0
	s.Awaited = n.awaited(now, reg.cfg.Grace) && s.Expected.IsZero()
	if s.Facts != nil {
		s.Resting, s.LostAt = s.Facts.Resting(now, reg.cfg.Grace), n.lostAt(now, reg.cfg.Grace)
		pinsHere := func(pin intents.Pin) bool { return slices.Contains(pin.Indexers, s.Facts.ID) }
		s.HasPinned = !s.LostAt.IsZero() && (len(n.Preset) > 0 || slices.ContainsFunc(reg.cfg.Requests.Current().Pins, pinsHere))
	}
	s.Missing = !n.isDuplicate() && (!s.Up || s.Resting || n.crashes.Looping(now) || n.unwritable())
	switch {
	case n.poll.err != nil:
		s.Error, s.Starting = n.poll.err.Error(), isStarting(n.poll.err)
		if s.State == StateRefusing {
			s.Denial = denialOf(n.poll.err)
		}
	case n.unwritable() && s.State != StateCrashing:
		s.Error = unwritableText
	case s.State == StateCrashing || s.State == StateLost:
		s.Error = n.crashes.Text()
	}
	return s
}

// state returns n's state as the pool page shows it. The caller holds mu.
func (reg *Registry) state(n *Member, now time.Time) State {
	s := n.state(now, reg.cfg.Grace)
	switch {
	case s != StateActive && s != StateFrozen && s != StateStandby, !reg.cfg.Requests.Current().Drained(n.facts.ID):
		return s
	case len(n.facts.Roles) == 0 && n.facts.Unassigned == nil:
		return StateDrained
	}
	return StateDraining
}

// Find returns the member with this admin URL or this peer ID. It does not compare the URL's scheme.
func (reg *Registry) Find(adminURL string, id peer.ID) (Seen, bool) {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	for _, n := range reg.members {
		if text.Host(n.listed().Admin) == text.Host(adminURL) || id != "" && n.facts != nil && n.facts.ID == id {
			return reg.snapshot(n, time.Now()), true
		}
	}
	return Seen{}, false
}

// Awaits reports whether the member with this find URL keeps a publisher, and has yet to apply the given entry of its log. Awaits is the
// argument of adstatus.Pool.Awaiting.
func (reg *Registry) Awaits(find string, publisher peer.ID, change segment.Name) bool {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	return slices.ContainsFunc(reg.members, func(n *Member) bool {
		if n.Find != find || n.facts == nil || n.facts.Plain || n.unwritable() {
			return false
		}
		role := n.facts.Role(publisher)
		return role != nil && (role.Log == nil || role.Log.Awaits(change))
	})
}

// takeUnstarted returns the members whose goroutines have not been started, and marks them as started.
func (reg *Registry) takeUnstarted() []*Member {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	var ns []*Member
	for _, n := range reg.members {
		if !n.started {
			n.started = true
			ns = append(ns, n)
		}
	}
	return ns
}

// allPolled reports whether every member has been polled at least once, successfully or not.
func (reg *Registry) allPolled() bool {
	reg.mu.Lock()
	defer reg.mu.Unlock()
	return !slices.ContainsFunc(reg.members, func(n *Member) bool { return !n.poll.finishedOnce() })
}

// lastContact returns when the operator settings were last read from any current member, or the zero time if they never
// were. The caller holds mu.
func (reg *Registry) lastContact() (last time.Time) {
	for _, n := range reg.members {
		if n.intents.readAt.After(last) {
			last = n.intents.readAt
		}
	}
	return last
}

// notifyAssigned calls Config.OnAssigned, unless member n has left the pool.
func (reg *Registry) notifyAssigned(n *Member, publisher peer.ID) {
	if n.membership.Err() == nil {
		reg.cfg.OnAssigned(n, publisher)
	}
}
