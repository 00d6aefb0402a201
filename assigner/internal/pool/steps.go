package pool

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/wait"
)

// Dispatch queues the steps of a plan at their indexers. Steps that exceed a queue's limits are dropped, and a later
// plan includes them again. Steps with the same kind and source are batched into one call if the indexers support that.
func (p *Pool) Dispatch(d plan.Decision, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	byID := make(map[peer.ID]*Member, len(p.members))
	for _, n := range p.members {
		if n.facts != nil {
			byID[n.facts.ID] = n
		}
	}
	type group struct {
		kind     plan.Kind
		on, from peer.ID
	}
	open := make(map[group]*call)
	var calls []*call
	// dispatched maps each publisher to the kind of step that this call has queued for it. A publisher gets only one
	// step per plan, except that it can get several assignments and handoffs.
	dispatched := make(map[peer.ID]plan.Kind)
	for _, s := range p.dropUnsafeReleases(d.Steps, now) {
		n, from := byID[s.Indexer], byID[s.From]
		if n == nil || s.Kind == plan.Handoff && from == nil || len(n.steps.underway) >= maxUnderway {
			continue
		}
		if k := dispatched[s.Publisher]; k != 0 && !(plan.Gives(k) && plan.Gives(s.Kind)) {
			continue
		}
		single := n.facts.Plain || s.Kind == plan.Handoff && from.facts.Plain
		g := group{s.Kind, s.Indexer, s.From}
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
			p.moves.AllowN(now, 1)
		}
	}
	for _, t := range calls {
		byID[t.Steps[0].Indexer].steps.calls <- *t // never blocks: the channel holds at most n.steps.queued calls
	}
	p.noteOutcome(d, now)
}

// newCall returns an empty batch for steps of the same kind as s. previousOwner is used only for a handoff.
func newCall(s plan.Step, previousOwner *Member) *call {
	c := &call{Kind: s.Kind}
	if s.Kind == plan.Handoff {
		c.Handoff = admin.Handoff{FrozenID: s.From, FrozenURL: previousOwner.listed().Find}
		if !previousOwner.facts.Plain {
			c.From = previousOwner.indexer
		}
	}
	return c
}

// startCall returns the steps of a queued call that should still be executed. It drops the other steps, which a later
// plan can repeat. It drops all steps if the indexer has failed since the call was queued, or if the assigner has
// become passive.
func (p *Pool) startCall(n *Member, t call, active bool, now time.Time) (ix Client, steps []plan.Step) {
	p.mu.Lock()
	defer p.mu.Unlock()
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
		wait.Wake(p.replan)
	}
	return n.indexer, steps
}

// finishCall records the result of a call.
func (p *Pool) finishCall(n *Member, t call, out []error, err error, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n.steps.queued--
	wait.Wake(p.replan)
	failed := err != nil
	var fromSource *sourceError
	switch result := resultOf(err); {
	case errors.As(err, &fromSource): // the handoff failed at the previous owner, so member n was not called
	case result == notSent, result == noAnswer && t.Kind != plan.Handoff:
		p.suspendSteps(n, err, now)
	case result != noAnswer:
		n.steps.failures, n.steps.backoffUntil = 0, time.Time{}
	}
	for i, s := range t.Steps {
		serr := err
		if serr == nil && i < len(out) {
			serr = out[i]
		}
		failed = failed || serr != nil
		p.finishStep(n, s, serr, now)
	}
	if n.steps.queued == 0 || failed {
		n.pollSoon()
		if from := p.byID(t.Handoff.FrozenID); from != nil {
			from.pollSoon()
		}
	}
}

// finishStep records the result of one step. The caller holds mu.
func (p *Pool) finishStep(n *Member, s plan.Step, err error, now time.Time) {
	result := resultOf(err)
	p.cfg.Metrics.step(s.Kind, result)
	u := n.steps.underway[s.Publisher]
	if u == nil || u.Step != s {
		return // the member was reset during the call, or is now a different indexer
	}
	u.lastPoll = n.poll.count
	if from := p.byID(s.From); from != nil {
		u.source = from.poll.count
	}
	switch result {
	case accepted, already:
		u.State = StepDone
		delete(n.steps.refused, s.Publisher)
		p.notifyAssigned(n, s.Publisher)
		p.noteStep(s, nil)
	case noAnswer:
		u.State, u.until = StepUnsure, now.Add(unconfirmedTimeouts*p.cfg.CallTimeout)
		if s.Kind == plan.Handoff {
			// The new owner may be healthy, and may only have been waiting for an unresponsive previous owner. Back off
			// for this publisher only, not for all of the new owner's steps.
			p.refuse(n, s, err, now)
		}
		p.noteStep(s, err)
	case notSent:
		delete(n.steps.underway, s.Publisher)
	case refused:
		delete(n.steps.underway, s.Publisher)
		p.refuse(n, s, err, now)
		p.noteStep(s, err)
	}
}

func (p *Pool) noteStep(s plan.Step, err error) {
	e := events.Event{Kind: s.Kind.String(), Publisher: s.Publisher, Indexer: s.Indexer, From: s.From, Text: string(s.Why)}
	if err != nil {
		e.Error = err.Error()
	}
	p.note(e)
}

// refuse starts a backoff period after step s has failed. During that period, member n gets no steps for the same
// publisher. There are two exceptions for handoffs. If the previous owner failed, the backoff applies to the previous
// owner instead. If the previous owner had nothing to hand off, there is no backoff.
func (p *Pool) refuse(n *Member, s plan.Step, err error, now time.Time) {
	if s.Kind == plan.Handoff && errors.Is(err, admin.ErrNotFound) {
		p.noteSpentHandoff(s)
		return
	}
	var fromSource *sourceError
	if from := p.byID(s.From); from != nil && errors.As(err, &fromSource) {
		n = from
	}
	r := n.steps.refused[s.Publisher]
	if r == nil {
		r = new(refusal)
		n.steps.refused[s.Publisher] = r
	}
	r.times++
	r.why = err.Error()
	r.until = now.Add(wait.Backoff(r.times, p.cfg.PollInterval, maxRefusal))
}

// suspendSteps suspends all steps for an unresponsive indexer for a backoff period. Concurrent failures increase the
// backoff only once.
func (p *Pool) suspendSteps(n *Member, err error, now time.Time) {
	if now.Before(n.steps.backoffUntil) {
		return
	}
	n.steps.failures++
	n.steps.backoffUntil = now.Add(wait.Backoff(n.steps.failures, p.cfg.PollInterval, maxStepBackoff))
	level := slog.LevelDebug
	if n.steps.failures == 1 {
		level = slog.LevelWarn
	}
	p.cfg.Logger.Log(context.Background(), level, "indexer is not responding", "url", n.Admin, "err", err)
}
