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
	"github.com/signpost-index/signpost/internal/holdings"
	"github.com/signpost-index/signpost/internal/wait"
)

const (
	// maxCalls bounds the calls to one indexer that are queued or running, and
	// maxUnderway its steps.
	maxCalls    = 64
	maxUnderway = 4096
	// stepWorkers is how many calls run at once.
	stepWorkers = 8

	// maxPollBackoff limits the pause between polls of an unreachable indexer. With jitter, the assigner notices the
	// indexer's return within five seconds. A failed poll costs almost nothing.
	maxPollBackoff = 4 * time.Second
	maxStepBackoff = time.Minute
	maxRefusal     = 5 * time.Minute
	// unsureCalls is for how many call time-outs a call without an answer
	// counts as done: long enough for an indexer to start anew and tell.
	unsureCalls = 3
	// slowLook is how long a look may take until its indexer gets nothing new to
	// do: the pool learns only after a call time-out that an indexer hangs.
	slowLook = time.Second
	// joinTime is how long a member that was never read may take to start before
	// that counts as a fault: a pool starts all at once, and an indexer may have to
	// recover its store first.
	joinTime = time.Minute
)

// Member is one member of the pool: what is known of it and what is being done
// about it. All fields but the channels, pool and url are guarded by pool.mu.
type Member struct {
	admin.PoolMember
	pool    *Pool
	url     string // Admin, which never changes
	indexer Client
	since   time.Time // when it joined the pool
	initial bool      // it was a member when the assigner started
	replica replica
	started bool
	stays   context.Context // ends when it leaves the pool
	leave   func()

	facts    *Facts    // last known; nil until read
	hinted   bool      // facts are from a pool map, not from a look
	earlier  bool      // it may keep a pool map of before the start that was not read
	mapped   time.Time // the start time of its process, if a pool map with that process's roles was distributed
	moved    peer.ID   // its indexer, if that was read at another member's address, and none here since
	err      error     // of the last look
	failures int       // looks failed since the last that succeeded
	failing  time.Time // since when; the zero time: the last look succeeded
	looks    uint64    // looks begun
	looking  time.Time // when the look under way began; the zero time: none is
	read     uint64    // the newest look that succeeded
	looked   time.Time // when the last look that succeeded ended
	polled   time.Time // when the last finished poll began, whatever its result
	crashes  crashes
	outage   State // of the outage that an event has told; empty: there is none

	sentRoster     string // Pool.roster at the last write of the pool map
	mapRewritten   bool   // its pool map has changed since it joined
	mapRead        uint64 // the version of its pool map that was read last
	mapFailure     failure
	intentsFailure failure

	underway     map[peer.ID]*Underway // by publisher
	queued       int                   // calls queued or running
	stepFailures int                   // calls without an answer since the last with one
	stepsAfter   time.Time             // no steps before, because of stepFailures
	refused      map[peer.ID]*refusal
	spent        map[peer.ID]struct{}
	leaving      Leaving
	growth       growth

	news []string     // that are no events yet; see pool.tell
	told State        // the last that an event has told
	wish intents.Wish // the last of an operator for another state

	calls   chan call     // steps to do
	lookNow chan struct{} // look before the wait for the next look is over
}

// Underway is a step handed to an indexer that its facts do not show yet.
type Underway struct {
	plan.Step
	State  StepState
	look   uint64    // the last look begun before the answer
	source uint64    // of a handoff: the same of the source
	until  time.Time // StepUnsure: when the pool stops waiting for the outcome
}

// StepState is how far a step is.
type StepState int

const (
	StepRunning StepState = iota // queued or called
	StepDone                     // the indexer said yes
	StepUnsure                   // the call ended without an answer
)

// refusal is an indexer's no to one publisher.
type refusal struct {
	times int
	until time.Time
	why   string
}

// errDuplicate: two members of the pool are the same indexer.
var errDuplicate = errors.New("remove one of the two")

func newMember(now time.Time) *Member {
	n := &Member{
		since:   now,
		calls:   make(chan call, maxCalls),
		lookNow: make(chan struct{}, 1),
	}
	n.stays, n.leave = context.WithCancel(context.Background())
	n.forget()
	return n
}

// forget makes n a member never read, without steps to settle. Steps that are
// running still are no longer waited for.
func (n *Member) forget() {
	n.facts, n.hinted, n.earlier, n.growth = nil, false, false, growth{}
	n.underway = make(map[peer.ID]*Underway)
	n.refused = make(map[peer.ID]*refusal)
	n.spent = make(map[peer.ID]struct{})
}

// awaited: it was never read, may hold anything, and may still be read soon.
func (n *Member) awaited(now time.Time, grace time.Duration) bool {
	return n.facts == nil && !n.isDuplicate() && n.moved == "" && now.Sub(n.since) < grace
}

// joining: it was never read, and is new enough to be still starting. That is no
// fault, whatever the looks at it brought.
func (n *Member) joining(now time.Time, grace time.Duration) bool {
	return n.read == 0 && now.Sub(n.since) < min(joinTime, grace)
}

// asked: a look has ended, whatever that brought.
func (n *Member) asked() bool { return n.read > 0 || n.err != nil }

// lookSoon has n looked at, as its facts are likely to have changed. An indexer that failed is
// left alone for the whole wait.
func (n *Member) lookSoon() {
	if n.up() {
		wait.Wake(n.lookNow)
	}
}

// up: the last look succeeded.
func (n *Member) up() bool { return n.facts != nil && n.err == nil && !n.hinted }

// answers: nothing speaks against giving n a step.
func (n *Member) answers(now time.Time) bool {
	return n.up() && !now.Before(n.stepsAfter) && !n.slow(now) && !n.crashes.Looping(now)
}

// slow: a look at n takes long, and may end well or not.
func (n *Member) slow(now time.Time) bool {
	return !n.looking.IsZero() && now.Sub(n.looking) >= slowLook
}

// doubted: n did not answer when it was given the publisher, and does not answer
// now. An indexer with roles is not waited for then: if it has taken the publisher
// after all, there is an owner too many later, which is closed.
func (n *Member) doubted(u *Underway, now time.Time) bool {
	return u.State == StepUnsure && plan.Gives(u.Kind) && !n.facts.Plain && !n.answers(now)
}

// lost: n has been down, or has crashed again and again, for so long that its
// content counts for nothing.
func (n *Member) lost(now time.Time, grace time.Duration) bool {
	at := n.lostAt(now, grace)
	return !at.IsZero() && !now.Before(at)
}

// lostAt is when it is lost, or was, if nothing gets better; the zero time: never.
func (n *Member) lostAt(now time.Time, grace time.Duration) time.Time {
	var since time.Time
	switch {
	case n.hinted:
		since = n.since
	case !n.up():
		since = n.failing
	}
	if n.crashes.Looping(now) && (since.IsZero() || n.crashes.since.Before(since)) {
		since = n.crashes.since // whether it just runs or not
	}
	if since.IsZero() {
		return since
	}
	at := since.Add(grace)
	if f := n.facts; f != nil && f.Frozen && !n.isLostDisk() {
		// Frontends rely on the frozen indexer's last report. Another owner may have less of a
		// publisher that has begun its chain anew.
		for _, relied := range []time.Time{f.HeldUntil, since.Add(holdings.ReliedOn)} {
			if relied.After(at) {
				at = relied
			}
		}
	}
	return at
}

// has reports whether announces of the publisher should go to n.
func (n *Member) has(publisher peer.ID) bool {
	return n.facts != nil && !n.isLostDisk() && (n.facts.Role(publisher) != nil || n.given(publisher))
}

// given: a step that has succeeded made n the owner, which its facts do not show
// yet.
func (n *Member) given(publisher peer.ID) bool {
	u := n.underway[publisher]
	return u != nil && u.State == StepDone && plan.Gives(u.Kind)
}

// expire drops what time has decided.
func (n *Member) expire(now time.Time) {
	maps.DeleteFunc(n.underway, func(_ peer.ID, u *Underway) bool { return u.State == StepUnsure && !now.Before(u.until) })
	// A refusal stays for a while after its end, so that the next one lasts longer.
	maps.DeleteFunc(n.refused, func(_ peer.ID, r *refusal) bool { return now.Sub(r.until) > maxRefusal })
}

// view is n, of which facts are known, as Plan wants it.
func (n *Member) view(now time.Time, grace time.Duration) plan.Indexer {
	f := n.facts
	ix := plan.Indexer{
		ID:        f.ID,
		Reachable: n.answers(now),
		Frozen:    f.Frozen,
		Standby:   n.Standby,
		Lost:      n.lost(now, grace),
		Plain:     f.Plain,
		Held:      f.Held(now),
		Preferred: f.Preferred,
		Presets:   n.Preset,
		Spent:     slices.Collect(maps.Keys(n.spent)),
		Room:      f.Room(),
		Stored:    f.Node.StoredBytes,
		Lag:       f.Node.PendingAds,
	}
	if f.Resting(now, grace) {
		ix.Frozen, ix.Reachable, ix.Resting = false, false, true
	}
	ix.Crashing = n.crashes.Looping(now)
	for publisher, r := range n.refused {
		if now.Before(r.until) {
			ix.Refused = append(ix.Refused, publisher)
		}
	}
	for publisher, u := range n.underway {
		if plan.Gives(u.Kind) && !n.doubted(u, now) && !f.owns(publisher) {
			ix.Expected = append(ix.Expected, publisher)
		}
	}
	return ix
}

// state is n in the words of the pool page.
func (n *Member) state(now time.Time, grace time.Duration) State {
	if s := stateAfter(n.err); s != StateDown {
		return s
	}
	switch {
	case n.facts == nil:
		return StateUnknown
	case n.lost(now, grace):
		return StateLost
	case !n.asked(): // it is known from a pool map
		return StateUnknown
	case !n.up():
		return StateDown
	case n.crashes.Looping(now):
		return StateCrashing
	case n.facts.Resting(now, grace):
		return StateResting
	case n.facts.Frozen:
		return StateFrozen
	case n.Standby:
		return StateStandby
	}
	return StateActive
}

// Clock is a time of day, for people.
func Clock(t time.Time) string { return t.UTC().Format("15:04:05 UTC") }

// stateAfter is what the error of a look makes an indexer.
func stateAfter(err error) State {
	switch {
	case errors.Is(err, admin.ErrNotAssigner):
		return StateStandalone
	case errors.Is(err, admin.ErrUnauthorized):
		return StateRefusing
	}
	return StateDown
}

// isDuplicate: the last look at n found an indexer that is in the pool already.
func (n *Member) isDuplicate() bool { return errors.Is(n.err, errDuplicate) }
