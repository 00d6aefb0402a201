package pool

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/coverage/holdings"
	"github.com/signpost-index/signpost/internal/wait"
)

const (
	// maxCalls limits the queued and running calls to one indexer. maxUnderway limits its steps in progress.
	maxCalls    = 64
	maxUnderway = 4096
	// stepWorkers is the number of concurrent calls to one indexer.
	stepWorkers = 8

	// maxPollBackoff limits the pause between polls of an unreachable indexer. With jitter, the assigner notices the
	// indexer's return within five seconds. A failed poll costs almost nothing.
	maxPollBackoff = 4 * time.Second
	maxStepBackoff = time.Minute
	maxRefusal     = 5 * time.Minute
	// unconfirmedTimeouts is how long the pool assumes that a step succeeded if the call got no response. It is a
	// multiple of the call timeout, and is long enough for the indexer to restart and report its roles.
	unconfirmedTimeouts = 3
	// slowPoll is how long a poll may run before its indexer stops getting new steps. Without it, a hung indexer would
	// be detected only after the call timeout.
	slowPoll = time.Second
	// joinTime is how long a new member may take to send its first response before the delay is reported as a fault.
	// All daemons of a pool may start together, and an indexer may have to recover its store first.
	joinTime = time.Minute
)

// Member holds the pool's knowledge of one indexer, and the steps in progress on that indexer. The pool's mutex guards
// all fields except the channels and the fields named pool and url.
type Member struct {
	admin.PoolMember
	pool       *Pool
	url        string // immutable copy of Admin
	indexer    Client
	since      time.Time // when it joined the pool
	initial    bool      // it was a member when the assigner started
	replica    replica
	started    bool
	membership context.Context // canceled when it leaves the pool
	leave      func()
	// lostDisk is true for a lost member (see lostdisk.go), which has neither URLs nor a client. It is immutable.
	lostDisk bool

	facts        *Facts // last known state; nil if there is none yet
	fromMap      bool   // the state above came from a pool map, not from a poll
	oldMapUnread bool   // a pool map from before this assigner started may still have to be read from it
	// startedAtLastMap is the start time that the indexer's process had when the pool map was last written. If the
	// current start time differs, the indexer has restarted since then.
	startedAtLastMap time.Time
	// movedID is the ID of an indexer that used to run at this member's address, and now responds at a different
	// address in the pool. It is empty if no indexer has moved away.
	movedID      peer.ID
	err          error     // error of the last poll
	failures     int       // consecutive failed polls
	failing      time.Time // when the polls started to fail; zero if the last poll succeeded
	pollCount    uint64    // number of polls started, which is also the latest poll's sequence number
	pollStart    time.Time // start of the poll in progress; zero if there is none
	lastGoodPoll uint64    // sequence number of the last successful poll
	lastSuccess  time.Time // end of the last successful poll
	polled       time.Time // start of the last finished poll, successful or not
	crashes      crashes
	writeOutage  writeOutage
	outage       State // the state last reported in an event during this outage; empty if none was reported

	sentRoster     string // identifies the member list in the last pool map that was sent to it
	mapRewritten   bool   // the version of the pool map that it stores has changed between two polls
	mapRead        uint64 // version of the pool map that was last read from it
	mapFailure     failure
	intentsFailure failure

	underway     map[peer.ID]*Underway // by publisher
	queued       int                   // calls queued or running
	stepFailures int                   // consecutive calls without a response
	stepsAfter   time.Time             // end of the backoff after failed calls; no steps are sent before then
	refused      map[peer.ID]*refusal
	spent        map[peer.ID]struct{}
	leaving      Leaving
	growth       growth

	pendingEvents []string     // event texts that Pool.recordEvents has not recorded yet
	reportedState State        // the state in the most recent event
	lastRequest   intents.Wish // the latest operator request to change its state

	calls   chan call     // queued calls
	pollNow chan struct{} // triggers an immediate poll
}

// Underway is a step that was dispatched to an indexer, and whose effect no poll has shown yet.
type Underway struct {
	plan.Step
	State    StepState
	lastPoll uint64    // sequence number of the last poll that started before the call returned
	source   uint64    // like lastPoll, but for the previous owner in a handoff
	until    time.Time // when the pool stops waiting for the outcome of a call that got no response
}

// StepState is the progress of a dispatched step.
type StepState int

const (
	StepRunning StepState = iota // queued or being executed
	StepDone                     // the indexer accepted it
	StepUnsure                   // the call ended without a response
)

// refusal records that an indexer rejected steps for one publisher, and the resulting backoff.
type refusal struct {
	times int
	until time.Time
	why   string
}

// errDuplicate means that two members of the pool are the same indexer.
var errDuplicate = errors.New("remove one of the two entries")

func newMember(now time.Time) *Member {
	n := &Member{
		since:   now,
		calls:   make(chan call, maxCalls),
		pollNow: make(chan struct{}, 1),
	}
	n.membership, n.leave = context.WithCancel(context.Background())
	n.forget()
	return n
}

// forget resets n to the state of a member that was never polled. The results of steps that are still running will be
// ignored.
func (n *Member) forget() {
	n.facts, n.fromMap, n.oldMapUnread, n.growth = nil, false, false, growth{}
	n.underway = make(map[peer.ID]*Underway)
	n.refused = make(map[peer.ID]*refusal)
	n.spent = make(map[peer.ID]struct{})
}

// awaited reports whether the pool is still waiting to learn the state of member n. Until then, n may have any
// publisher.
func (n *Member) awaited(now time.Time, grace time.Duration) bool {
	return n.facts == nil && !n.isDuplicate() && n.movedID == "" && now.Sub(n.since) < grace
}

// joining reports whether n has never been polled successfully and may still be starting. Failed polls are not reported
// as a fault during that time.
func (n *Member) joining(now time.Time, grace time.Duration) bool {
	return n.lastGoodPoll == 0 && now.Sub(n.since) < min(joinTime, grace)
}

// wasPolled reports whether a poll of n has finished, successfully or not.
func (n *Member) wasPolled() bool { return n.lastGoodPoll > 0 || n.err != nil }

// pollSoon triggers a poll of member n, whose state has probably changed. It does not shorten the backoff after a
// failed poll.
func (n *Member) pollSoon() {
	if n.up() {
		wait.Wake(n.pollNow)
	}
}

// up reports whether the last poll of n succeeded.
func (n *Member) up() bool { return n.facts != nil && n.err == nil && !n.fromMap }

// acceptsSteps reports whether n is healthy enough to be given steps.
func (n *Member) acceptsSteps(now time.Time) bool {
	return n.up() && !now.Before(n.stepsAfter) && !n.slow(now) && !n.crashes.Looping(now) && !n.unwritable()
}

// slow reports whether the current poll of n has been running for at least slowPoll.
func (n *Member) slow(now time.Time) bool {
	return !n.pollStart.IsZero() && now.Sub(n.pollStart) >= slowPoll
}

// shouldStopWaiting reports whether the planner should stop waiting for the step u, and may choose another indexer.
// That is the case if all of these are true:
//
//   - u is an assignment or a handoff, and its call got no response.
//   - Member n is still unresponsive.
//   - Member n has the roles API, so a later Close step can stop it if u did succeed.
func (n *Member) shouldStopWaiting(u *Underway, now time.Time) bool {
	return u.State == StepUnsure && plan.Gives(u.Kind) && !n.facts.Plain && !n.acceptsSteps(now)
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
		since = n.failing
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
	if f := n.facts; f != nil && f.Frozen && !n.lostDisk {
		// Frontends rely on a frozen indexer's last report until its maintenance hold ends, or otherwise for
		// holdings.ReliedOn. During that time, they do not require the indexer if other indexers seem to have its
		// content. Declaring the indexer lost would give its publishers to new owners, so wait until the report has
		// expired.
		//
		// This is a second safeguard. If a publisher has restarted its chain, a new owner has a complete chain without
		// the old content. Frontends normally detect that case (see package branch), but they compare only heights if
		// they cannot query the new owner about ads or do not know the frozen indexer's newest ad.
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
	return n.facts != nil && !n.lostDisk && (n.facts.Role(publisher) != nil || n.becameOwner(publisher))
}

// becameOwner reports whether a successful step has made member n the publisher's owner, even if no poll has shown that
// yet.
func (n *Member) becameOwner(publisher peer.ID) bool {
	u := n.underway[publisher]
	return u != nil && u.State == StepDone && plan.Gives(u.Kind)
}

// expire stops waiting for steps whose call got no response, once their deadline has passed. It also forgets old
// rejections of steps.
func (n *Member) expire(now time.Time) {
	maps.DeleteFunc(n.underway, func(_ peer.ID, u *Underway) bool { return u.State == StepUnsure && !now.Before(u.until) })
	// Remember a rejection for a while after its backoff has ended, so that the next rejection for the same publisher
	// gets a longer backoff.
	maps.DeleteFunc(n.refused, func(_ peer.ID, r *refusal) bool { return now.Sub(r.until) > maxRefusal })
}

// view converts n to the planner's representation, without the field Held. n.facts must not be nil.
func (n *Member) view(now time.Time, grace time.Duration) plan.Indexer {
	f := n.facts
	ix := plan.Indexer{
		ID:        f.ID,
		Zone:      f.Node.Zone,
		Reachable: n.acceptsSteps(now),
		Frozen:    f.Frozen,
		Standby:   n.Standby,
		Lost:      n.lost(now, grace),
		Plain:     f.Plain,
		Preferred: f.Preferred,
		Presets:   n.Preset,
		Spent:     slices.Collect(maps.Keys(n.spent)),
		Room:      f.Room(),
		Stored:    f.Node.StoredBytes,
		Lag:       f.Node.PendingAds,
		Damaged:   f.Node.Damaged || f.Node.LostShare > 0,
		Compares:  f.Node.Compares,
	}
	if f.Resting(now, grace) {
		ix.Frozen, ix.Reachable, ix.Resting = false, false, true
	}
	ix.Crashing = n.crashes.Looping(now)
	ix.Unwritable = n.up() && n.unwritable()
	for publisher, r := range n.refused {
		if now.Before(r.until) {
			ix.Refused = append(ix.Refused, publisher)
		}
	}
	for publisher, u := range n.underway {
		if plan.Gives(u.Kind) && !n.shouldStopWaiting(u, now) && !f.owns(publisher) {
			ix.Expected = append(ix.Expected, publisher)
		}
	}
	return ix
}

// state returns n's state as the pool page shows it, ignoring drains.
func (n *Member) state(now time.Time, grace time.Duration) State {
	if s := stateAfter(n.err); s != StateDown {
		return s
	}
	switch {
	case n.facts == nil:
		return StateUnknown
	case n.lost(now, grace):
		return StateLost
	case !n.wasPolled(): // its state is known only from a pool map
		return StateUnknown
	case !n.up():
		return StateDown
	case n.crashes.Looping(now):
		return StateCrashing
	case n.unwritable():
		return StateUnwritable
	case n.facts.Resting(now, grace):
		return StateResting
	case n.facts.Frozen:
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
func (n *Member) isDuplicate() bool { return errors.Is(n.err, errDuplicate) }
