package pool

import (
	"maps"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
)

const (
	// maxCalls limits the queued and running calls to one indexer. maxUnderway limits its steps in progress.
	maxCalls    = 64
	maxUnderway = 4096
	// stepWorkers is the number of concurrent calls to one indexer.
	stepWorkers = 8

	maxStepBackoff = time.Minute
	maxRefusal     = 5 * time.Minute
	// unconfirmedTimeouts is how long the pool assumes that a step succeeded if the call got no response. It is a
	// multiple of the call timeout, and is long enough for the indexer to restart and report its roles.
	unconfirmedTimeouts = 3
)

// stepProgress tracks the steps that were dispatched to one member.
type stepProgress struct {
	underway map[peer.ID]*Underway // by publisher
	calls    chan call             // queued calls
	queued   int                   // calls queued or running; at most maxCalls

	orders        []roleops.Order // from the last plan
	ordersChanged chan struct{}

	failures     int       // consecutive calls without a response
	backoffUntil time.Time // end of the backoff after failed calls; no steps are sent before then

	refused map[peer.ID]*refusal // by publisher
	spent   map[peer.ID]struct{} // publishers whose handoff from this member had no effect; see noteSpentHandoff
}

// Underway is a step that was dispatched to an indexer, and whose effect no poll has shown yet.
type Underway struct {
	plan.Step
	State    StepState
	lastPoll uint64    // sequence number of the last poll that started before the call returned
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

// becameOwner reports whether a successful step has made the member the publisher's owner, even if no poll has shown that
// yet.
func (s *stepProgress) becameOwner(publisher peer.ID) bool {
	u := s.underway[publisher]
	return u != nil && u.State == StepDone && plan.Gives(u.Kind)
}

// expire stops waiting for steps whose call got no response, once their deadline has passed. It also forgets old
// rejections of steps.
func (s *stepProgress) expire(now time.Time) {
	maps.DeleteFunc(s.underway, func(_ peer.ID, u *Underway) bool { return u.State == StepUnsure && !now.Before(u.until) })
	// Remember a rejection for a while after its backoff has ended, so that the next rejection for the same publisher
	// gets a longer backoff.
	maps.DeleteFunc(s.refused, func(_ peer.ID, r *refusal) bool { return now.Sub(r.until) > maxRefusal })
}

// shouldStopWaiting reports whether the planner should stop waiting for the step u, and may choose another indexer.
// That is the case if all of these are true:
//
//   - u is an assignment or a handoff, and its call got no response.
//   - Member n is still unresponsive. For a handoff, it is not enough that n is slow; see resolveSteps.
//   - Member n has the roles API, so it can drop the log again if u did succeed.
func (n *Member) shouldStopWaiting(u *Underway, now time.Time) bool {
	if u.Kind == plan.Handoff && n.up() {
		return false
	}
	return u.State == StepUnsure && plan.Gives(u.Kind) && !n.facts.Plain && !n.acceptsSteps(now)
}

// resolveSteps stops tracking each step on member n whose outcome the latest poll has shown. seq is that poll's
// sequence number. It reports whether it stopped tracking any step.
//
// A step is considered to have had no effect only if the poll started after the step's call returned. An earlier poll
// may have read the state from before the step.
//
// A handoff without a response is tracked until it shows or expires, because a busy indexer may still be working on it. If the previous
// owner got a second successor, two replicas would depend on its content, and another frozen owner would get none.
func (ex *Executor) resolveSteps(n *Member, seq uint64) bool {
	resolved := false
	for publisher, u := range n.steps.underway {
		switch {
		case u.State == StepUnsure && plan.Gives(u.Kind) && n.facts.owns(publisher):
		case u.State == StepUnsure && seq > u.lastPoll && !n.facts.Plain && u.Kind != plan.Handoff:
			// The call got no response, and a later poll has finished, so stop tracking the step. The indexer may still
			// execute it later, which is harmless.
		case u.State == StepDone && seq > u.lastPoll:
			if u.Kind == plan.Handoff && n.facts.Role(publisher) == nil {
				ex.noteSpentHandoff(u.Step)
			}
		default:
			continue
		}
		delete(n.steps.underway, publisher)
		resolved = true
	}
	return resolved
}

// noteSpentHandoff records that a handoff had no effect. This happens if the previous owner has no content for the
// publisher, and so lists no provider for it. A storetheindex indexer then accepts the handoff, but does nothing. The
// next plan uses an ordinary assignment instead, and the chain is ingested from the start.
func (ex *Executor) noteSpentHandoff(s plan.Step) {
	ex.cfg.Metrics.spentHandoffs.Inc()
	ex.cfg.Logger.Warn("handoff had no effect, because the previous owner has no content; assigning the publisher from scratch",
		"publisher", s.Publisher, "indexer", s.Indexer, "frozen", s.From)
	if from := ex.registry.byID(s.From); from != nil {
		from.steps.spent[s.Publisher] = struct{}{}
	}
}

// Steps returns the steps in progress.
func (ex *Executor) Steps() (steps []Underway) {
	ex.registry.mu.Lock()
	defer ex.registry.mu.Unlock()
	for _, n := range ex.registry.members {
		for _, u := range n.steps.underway {
			steps = append(steps, *u)
		}
	}
	return steps
}

// Refusal records that an indexer rejected a step for a publisher. The assigner sends that indexer no further step for
// the publisher before the time Until.
type Refusal struct {
	Indexer peer.ID
	Until   time.Time
	Why     string
}

// Refusals returns the recent rejections of steps for the publisher, if their backoff has not ended yet.
func (ex *Executor) Refusals(publisher peer.ID, now time.Time) (found []Refusal) {
	ex.registry.mu.Lock()
	defer ex.registry.mu.Unlock()
	for _, n := range ex.registry.members {
		if r := n.steps.refused[publisher]; r != nil && n.facts != nil && now.Before(r.until) {
			found = append(found, Refusal{Indexer: n.facts.ID, Until: r.until, Why: r.why})
		}
	}
	return found
}
