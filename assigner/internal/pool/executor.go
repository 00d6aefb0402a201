package pool

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/base/wait"
)

// Executor executes the steps of plans on the members. It batches the steps into calls (call.go), delays those that are not safe yet
// (release.go), and tracks each step until a poll shows its outcome (underway.go). Its state for each member is Member.steps.
type Executor struct {
	cfg       *Config
	registry  *Registry
	mapWriter *MapWriter
	// recheck repeats the plan; see Planner.plannedReleases.
	recheck func(indexer peer.ID, publishers []peer.ID, members []Seen) map[peer.ID]bool

	// releases records when each Release step in the last plan was first planned. Registry.mu guards it.
	releases map[plan.Step]time.Time
}

// enqueue queues the steps of a plan at their indexers. Steps that exceed a queue's limits are dropped, and a later
// plan includes them again. Steps with the same kind are batched into one call if the indexers support that.
// It returns the number of rebalancing moves that it has queued. The caller holds Registry.mu.
func (ex *Executor) enqueue(steps []plan.Step, now time.Time) (moves int) {
	byID := make(map[peer.ID]*Member, len(ex.registry.members))
	for _, n := range ex.registry.members {
		if n.facts != nil {
			byID[n.facts.ID] = n
		}
	}
	type group struct {
		kind    plan.Kind
		on      peer.ID
		forgets bool
	}
	open := make(map[group]*call)
	var calls []*call
	// dispatched maps each publisher to the kind of step that this call has queued for it. A publisher gets only one
	// step per plan, except that it can get several assignments and handoffs.
	dispatched := make(map[peer.ID]plan.Kind)
	for _, s := range ex.dropUnsafeReleases(steps, now) {
		n, from := byID[s.Indexer], byID[s.From]
		if n == nil || s.Kind == plan.Handoff && from == nil || len(n.steps.underway) >= maxUnderway {
			continue
		}
		if k := dispatched[s.Publisher]; k != 0 && !(plan.Gives(k) && plan.Gives(s.Kind)) {
			continue
		}
		single := n.facts.Plain || s.Kind == plan.Handoff
		g := group{s.Kind, s.Indexer, s.Why == plan.ReasonExpired}
		t := open[g]
		if t == nil || single || len(t.Steps) == admin.MaxBatch {
			if n.steps.queued >= maxCalls {
				continue
			}
			n.steps.queued++
			t = newCall(s, from)
			open[g] = t
			calls = append(calls, t)
		}
		t.Steps = append(t.Steps, s)
		dispatched[s.Publisher] = s.Kind
		n.steps.underway[s.Publisher] = &Underway{Step: s}
		if plan.IsMove(s.Why) {
			moves++
		}
	}
	for _, t := range calls {
		byID[t.Steps[0].Indexer].steps.calls <- *t // never blocks: the channel holds at most n.steps.queued calls
	}
	return moves
}

// newCall returns an empty batch for steps of the same kind as s. previousOwner is used only for a handoff.
func newCall(s plan.Step, previousOwner *Member) *call {
	c := &call{Kind: s.Kind}
	if s.Kind == plan.Handoff {
		c.Handoff = admin.Handoff{FrozenID: s.From, FrozenURL: previousOwner.listed().Find}
	}
	return c
}

// executeCalls executes calls from n's queue until ctx is canceled.
func (ex *Executor) executeCalls(ctx context.Context, n *Member) {
	for {
		select {
		case <-ctx.Done():
			return
		case t := <-n.steps.calls:
			if !wait.For(ctx, ex.untilDiscovered(n, t.Steps, time.Now())) {
				return
			}
			active, _ := ex.cfg.Active()
			ix, steps := ex.startCall(n, t, active, time.Now())
			if len(steps) == 0 {
				continue
			}
			t.Steps = steps
			ex.mapWriter.introduce(ctx, n)
			expiries := ex.expiryTimes(t, time.Now())
			outcomes, err := ex.execute(ctx, t, ix)
			if err == nil {
				ex.recordExpiries(t, outcomes, expiries)
			}
			err = WithCause(err)
			if ctx.Err() != nil {
				return
			}
			ex.finishCall(n, t, outcomes, err, time.Now())
		}
	}
}

// untilDiscovered returns how much longer steps at member n must be delayed, so that frontends can discover the members
// that the steps involve. A frontend that does not query a member yet would respond "not found" for that member's content.
//
// The steps also involve each responding member that has one of their publishers, because n may continue from that
// member's progress, and report it.
func (ex *Executor) untilDiscovered(n *Member, steps []plan.Step, now time.Time) (delay time.Duration) {
	ex.registry.mu.Lock()
	defer ex.registry.mu.Unlock()
	for _, m := range ex.registry.members {
		left := ex.registry.discoveryLeft(m, now)
		hasPublisher := func(s plan.Step) bool { return m.up() && m.facts.Role(s.Publisher) != nil }
		if left > delay && (m == n || slices.ContainsFunc(steps, hasPublisher)) {
			delay = left
		}
	}
	return delay
}

// startCall returns the steps of a queued call that should still be executed. It drops the other steps, which a later
// plan can repeat. It drops all steps if the indexer has failed since the call was queued, or if the assigner has
// become passive.
func (ex *Executor) startCall(n *Member, t call, active bool, now time.Time) (ix Client, steps []plan.Step) {
	ex.registry.mu.Lock()
	defer ex.registry.mu.Unlock()
	good := active && n.up() && !now.Before(n.steps.backoffUntil)
	for _, s := range t.Steps {
		u := n.steps.underway[s.Publisher]
		switch {
		case u == nil || u.Step != s:
			// Skip the step, because Member.forget has reset the member since the step was queued.
		case good && n.facts.ID == s.Indexer:
			steps = append(steps, s)
		default:
			delete(n.steps.underway, s.Publisher)
		}
	}
	if len(steps) == 0 {
		n.steps.queued--
		ex.registry.requestPlan()
	}
	return n.indexer, steps
}

// finishCall records the result of a call.
func (ex *Executor) finishCall(n *Member, t call, out []error, err error, now time.Time) {
	ex.registry.mu.Lock()
	defer ex.registry.mu.Unlock()
	n.steps.queued--
	ex.registry.requestPlan()
	failed := err != nil
	switch result := resultOf(err); {
	case result == notSent, result == noAnswer && t.Kind != plan.Handoff:
		ex.suspendSteps(n, err, now)
	case result != noAnswer:
		n.steps.failures, n.steps.backoffUntil = 0, time.Time{}
	}
	for i, s := range t.Steps {
		serr := err
		if serr == nil && i < len(out) {
			serr = out[i]
		}
		failed = failed || serr != nil
		ex.finishStep(n, s, serr, now)
	}
	if n.steps.queued == 0 || failed {
		n.pollSoon()
	}
}

// finishStep records the result of one step. The caller holds Registry.mu.
func (ex *Executor) finishStep(n *Member, s plan.Step, err error, now time.Time) {
	result := resultOf(err)
	ex.cfg.Metrics.step(s.Kind, result)
	u := n.steps.underway[s.Publisher]
	if u == nil || u.Step != s {
		return // the member was reset during the call, or is now a different indexer
	}
	u.lastPoll = n.poll.count
	switch result {
	case accepted, already:
		u.State = StepDone
		delete(n.steps.refused, s.Publisher)
		if s.Kind != plan.Release {
			ex.registry.notifyAssigned(n, s.Publisher)
		}
		ex.noteStep(s, nil)
	case noAnswer:
		u.State, u.until = StepUnsure, now.Add(unconfirmedTimeouts*ex.cfg.CallTimeout)
		if s.Kind == plan.Handoff {
			// The new owner may be healthy, and may only have been waiting for an unresponsive previous owner. Back off
			// for this publisher only, not for all of the new owner's steps.
			ex.refuse(n, s, err, now)
		}
		ex.noteStep(s, err)
	case notSent:
		delete(n.steps.underway, s.Publisher)
	case refused:
		delete(n.steps.underway, s.Publisher)
		ex.refuse(n, s, err, now)
		ex.noteStep(s, err)
	}
}

func (ex *Executor) noteStep(s plan.Step, err error) {
	e := events.Event{Kind: s.Kind.String(), Publisher: s.Publisher, Indexer: s.Indexer, From: s.From, Text: string(s.Why)}
	if err != nil {
		e.Error = err.Error()
	}
	ex.cfg.Events.Add(e)
}

// refuse starts a backoff period after step s has failed. During that period, member n gets no steps for the same
// publisher. There is no backoff if the previous owner had nothing to hand off.
func (ex *Executor) refuse(n *Member, s plan.Step, err error, now time.Time) {
	if s.Kind == plan.Handoff && errors.Is(err, admin.ErrNotFound) {
		ex.noteSpentHandoff(s)
		return
	}
	r := n.steps.refused[s.Publisher]
	if r == nil {
		r = new(refusal)
		n.steps.refused[s.Publisher] = r
	}
	r.times++
	r.why = err.Error()
	r.until = now.Add(wait.Backoff(r.times, ex.cfg.PollInterval, maxRefusal))
}

// suspendSteps suspends all steps for an unresponsive indexer for a backoff period. Concurrent failures increase the
// backoff only once.
func (ex *Executor) suspendSteps(n *Member, err error, now time.Time) {
	if now.Before(n.steps.backoffUntil) {
		return
	}
	n.steps.failures++
	n.steps.backoffUntil = now.Add(wait.Backoff(n.steps.failures, ex.cfg.PollInterval, maxStepBackoff))
	level := slog.LevelDebug
	if n.steps.failures == 1 {
		level = slog.LevelWarn
	}
	ex.cfg.Logger.Log(context.Background(), level, "indexer is not responding", "url", n.Admin, "err", err)
}
