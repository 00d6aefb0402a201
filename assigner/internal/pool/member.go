package pool

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// joinTime is how long a new member may take to send its first response before the delay is reported as a fault.
// All daemons of a pool may start together, and an indexer may have to recover its store first.
const joinTime = time.Minute

// Member holds the pool's knowledge of one indexer, and the steps in progress on that indexer. The pool's lock guards
// all fields except the channels and the fields named mu, send and url.
type Member struct {
	admin.PoolMember
	mu   *sync.Mutex                                                         // Registry.mu
	send func(ctx context.Context, ingest string, an message.Announce) error // Config.Announce

	url        string // immutable copy of Admin
	indexer    Client
	since      time.Time       // when it joined the pool
	initial    bool            // it was a member when the assigner started
	started    bool            // its goroutines have been started
	membership context.Context // canceled when it leaves the pool
	leave      func()
	// lostDisk is true for a lost member (see lostdisk.go), which has neither URLs nor a client. It is immutable.
	lostDisk bool

	facts   *Facts // last known state; nil if there is none yet
	fromMap bool   // the state above came from a pool map, not from a poll
	// movedID is the ID of an indexer that used to run at this member's address, and now responds at a different
	// address in the pool. It is empty if no indexer has moved away.
	movedID     peer.ID
	crashes     crashes
	writeOutage writeOutage
	growth      growth

	// Each of these fields is maintained by the component that its comment names.
	history        memberHistory    // History
	mapRead        mapReadProgress  // MapReader
	intents        intentsReplica   // Replicator
	intentsFailure failure          // Replicator
	mapWrite       mapWriteProgress // MapWriter
	steps          stepProgress     // Executor
	leaving        Leaving          // Planner
	transfers      transferProgress // Planner
	poll           pollProgress     // Poller
}

func newMember(now time.Time) *Member {
	n := &Member{
		since: now,
		poll:  pollProgress{wake: make(chan struct{}, 1)},
		steps: stepProgress{calls: make(chan call, maxCalls), ordersChanged: make(chan struct{}, 1)},
	}
	n.membership, n.leave = context.WithCancel(context.Background())
	n.forget()
	return n
}

// forget resets n to the state of a member that was never polled. The results of steps that are still running will be
// ignored.
func (n *Member) forget() {
	n.facts, n.fromMap, n.mapRead.oldUnread, n.growth = nil, false, false, growth{}
	n.steps.underway = make(map[peer.ID]*Underway)
	n.steps.refused = make(map[peer.ID]*refusal)
	n.steps.orders = nil
	n.steps.spent = make(map[peer.ID]struct{})
}

// awaited reports whether the pool is still waiting to learn the state of member n. Until then, n may have any
// publisher.
func (n *Member) awaited(now time.Time, grace time.Duration) bool {
	return n.facts == nil && !n.isDuplicate() && n.movedID == "" && now.Sub(n.since) < grace
}

// joining reports whether n has never been polled successfully and may still be starting. Failed polls are not reported
// as a fault during that time.
func (n *Member) joining(now time.Time, grace time.Duration) bool {
	return n.poll.lastSuccessSeq == 0 && now.Sub(n.since) < min(joinTime, grace)
}

// pollSoon triggers a poll of member n, whose state has probably changed. It does not shorten the backoff after a
// failed poll.
func (n *Member) pollSoon() {
	if n.up() {
		wait.Wake(n.poll.wake)
	}
}

// up reports whether the last poll of n succeeded.
func (n *Member) up() bool { return n.facts != nil && n.poll.err == nil && !n.fromMap }

// acceptsSteps reports whether n is healthy enough to be given steps.
func (n *Member) acceptsSteps(now time.Time) bool {
	return n.up() && !now.Before(n.steps.backoffUntil) && !n.poll.slow(now) && !n.crashes.Looping(now) && !n.unwritable()
}

// isOnlySlow reports whether nothing is known to be wrong with n, except that its current poll takes long.
func (n *Member) isOnlySlow(now time.Time, grace time.Duration) bool {
	return n.up() && n.poll.slow(now) && !n.crashes.Looping(now) && !n.unwritable() && !n.facts.Resting(now, grace)
}

// lost reports whether n has been down, unwritable or in a crash loop for so long that the planner disregards its content.
func (n *Member) lost(now time.Time, grace time.Duration) bool {
	at := n.lostAt(now, grace)
	return !at.IsZero() && !now.Before(at)
}

// lostAt returns when n became lost, or will become lost unless it recovers. It returns zero if n is healthy.
func (n *Member) lostAt(now time.Time, grace time.Duration) time.Time {
	var since time.Time
	switch {
	case n.fromMap:
		since = n.since
	case !n.up():
		since = n.poll.failingSince
	}
	if n.crashes.Looping(now) && (since.IsZero() || n.crashes.since.Before(since)) {
		since = n.crashes.since // an indexer in a crash loop is considered down, even while it is running
	}
	if n.unwritable() && (since.IsZero() || n.writeOutage.since.Before(since)) {
		since = n.writeOutage.since
	}
	if since.IsZero() {
		return since
	}
	at := since.Add(grace)
	if f := n.facts; f != nil && !n.lostDisk && f.awayUntil.After(at) {
		at = f.awayUntil
	}
	if f := n.facts; f != nil && f.Frozen && !n.lostDisk {
		// Frontends rely on a frozen indexer's last report until its maintenance hold ends, or otherwise for
		// holdings.ReliedOn. During that time, they do not require the indexer if other indexers seem to have its
		// content. Declaring the indexer lost would give its publishers to new owners, so wait until the report has
		// expired.
		for _, relied := range []time.Time{f.HeldUntil, since.Add(holdings.ReliedOn)} {
			if relied.After(at) {
				at = relied
			}
		}
	}
	return at
}

// has reports whether member n owns the publisher or keeps its older content, and should therefore get its announces.
func (n *Member) has(publisher peer.ID) bool {
	return n.facts != nil && !n.lostDisk && (n.facts.Role(publisher) != nil || n.steps.becameOwner(publisher))
}

// view converts n to the planner's representation, without the field Held. n.facts must not be nil.
func (n *Member) view(now time.Time, grace time.Duration) plan.Indexer {
	f := n.facts
	ix := plan.Indexer{
		ID:          f.ID,
		Zone:        f.Node.Zone,
		Reachable:   n.acceptsSteps(now),
		Slow:        n.isOnlySlow(now, grace),
		Frozen:      f.Frozen,
		Standby:     n.Standby,
		Lost:        n.lost(now, grace),
		IsGone:      n.lostDisk,
		Plain:       f.Plain,
		HasNoSecret: f.Node.SecretID == roleops.NoSecret,
		Preferred:   f.Preferred,
		Presets:     n.Preset,
		Spent:       slices.Collect(maps.Keys(n.steps.spent)),
		Room:        f.Room(),
		Stored:      f.Node.StoredBytes,
		SegmentRoom: f.Node.SegmentRoom,
		Lag:         f.Node.PendingAds,
		Damaged:     f.IsDamaged(),
	}
	if f.HasSecret() {
		ix.SecretID = f.Node.SecretID
	}
	if f.Resting(now, grace) {
		ix.Frozen, ix.Reachable = false, false
	}
	ix.Full = ix.Frozen && judge.IsOutOfSpace(f.Node.FrozenBy)
	for publisher, r := range n.steps.refused {
		if now.Before(r.until) {
			ix.Refused = append(ix.Refused, publisher)
		}
	}
	for publisher, u := range n.steps.underway {
		if plan.Gives(u.Kind) && !n.shouldStopWaiting(u, now) && !f.owns(publisher) {
			ix.Expected = append(ix.Expected, publisher)
		}
	}
	return ix
}

// state returns n's state as the pool page shows it, ignoring drains.
func (n *Member) state(now time.Time, grace time.Duration) State {
	if s := stateAfter(n.poll.err); s != StateDown {
		return s
	}
	switch {
	case n.facts == nil:
		return StateUnknown
	case n.lost(now, grace):
		return StateLost
	case !n.poll.finishedOnce(): // its state is known only from a pool map
		return StateUnknown
	case !n.up():
		return StateDown
	case n.crashes.Looping(now):
		return StateCrashing
	case n.unwritable():
		return StateUnwritable
	case n.facts.Resting(now, grace):
		return StateResting
	case n.facts.IsFrozenForFollowed():
		return StateFrozen
	case n.Standby:
		return StateStandby
	}
	return StateActive
}

// Clock formats t as a UTC time of day for messages.
func Clock(t time.Time) string { return t.UTC().Format("15:04:05 UTC") }

// stateAfter returns the state of an indexer whose poll failed with err.
func stateAfter(err error) State {
	switch {
	case errors.Is(err, admin.ErrNotAssigner):
		return StateStandalone
	case errors.Is(err, admin.ErrUnauthorized):
		return StateRefusing
	}
	return StateDown
}

// isDuplicate reports whether the last poll of n reached an indexer that is already in the pool as another member.
func (n *Member) isDuplicate() bool { return errors.Is(n.poll.err, errDuplicate) }

// failure records the latest error of an operation, and since when it has been failing. The zero value means success.
type failure struct {
	err   error
	since time.Time
}

func (f *failure) note(err error) {
	if err == nil {
		*f = failure{}
		return
	}
	f.err, f.since = err, cmp.Or(f.since, time.Now())
}
