package pool

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner/internal/plan"
)

// doubtPool returns a pool of three indexers, and the member for the indexer "hung". The pool has sent that indexer a step of the
// given kind, and the call has timed out. The pool therefore does not know whether the step took effect.
func doubtPool(t *testing.T, kind plan.Kind, now time.Time) (p *Pool, hung *Member) {
	t.Helper()
	p = newPool()
	for _, id := range []peer.ID{"hung", "other", "source"} {
		n := newMember(now)
		n.facts = &Facts{ID: id}
		p.Registry.members = append(p.Registry.members, n)
	}
	hung = p.Registry.members[0]
	s := plan.Step{Kind: kind, Publisher: "publisher", Indexer: "hung"}
	if kind == plan.Handoff {
		s.From = "source"
	}
	hung.steps.underway[s.Publisher] = &Underway{Step: s}
	hung.steps.queued = 1
	p.Executor.finishCall(hung, call{Kind: kind, Steps: []plan.Step{s}}, nil, context.DeadlineExceeded, now)
	return p, hung
}

// TestStepAtHungIndexerIsNotAwaited covers a step whose call timed out. If polls of the indexer fail too, the publisher can
// go to another indexer immediately. If the indexer responds again, the pool waits for a new poll to show whether the step took effect.
func TestStepAtHungIndexerIsNotAwaited(t *testing.T) {
	for _, kind := range []plan.Kind{plan.Assign, plan.Handoff} {
		t.Run(kind.String(), func(t *testing.T) {
			now := time.Now()
			p, hung := doubtPool(t, kind, now)
			hung.poll.err = context.DeadlineExceeded
			v := p.Planner.viewNow(now)
			if slices.Contains(v.Busy, "publisher") || slices.Contains(v.Indexers[0].Expected, "publisher") {
				t.Errorf("the pool waits for an indexer that hangs: busy %v, expected %v", v.Busy, v.Indexers[0].Expected)
			}
			hung.poll.err, hung.steps.backoffUntil = nil, time.Time{}
			if v := p.Planner.viewNow(now); !slices.Contains(v.Busy, "publisher") {
				t.Error("the publisher is given away although the indexer answers and may have it")
			}
			before := hung.poll.count
			p.Poller.FinishPoll(hung, before, &Facts{ID: "hung"}, nil, now)
			if hung.steps.underway["publisher"] == nil {
				t.Error("a look that began before the call ended has decided that it came to nothing")
			}
			seq, _, _, _ := p.Poller.StartPoll(hung, time.Now())
			p.Poller.FinishPoll(hung, seq, &Facts{ID: "hung"}, nil, now)
			if kind == plan.Handoff {
				p.Poller.StartPoll(hung, now)
				if v := p.Planner.plannerInput(now.Add(slowPoll)); !slices.Contains(v.Busy, "publisher") {
					t.Error("the handoff can be repeated elsewhere, although the slow indexer may still be working on it")
				}
				p.Planner.plannerInput(now.Add(time.Minute))
			}
			if hung.steps.underway["publisher"] != nil {
				t.Error("the indexer says that it does not have the publisher, and is waited for")
			}
		})
	}
}

// TestSlowIndexerGetsNoNewPublishers checks that an indexer counts as unreachable once a poll is slow, long before that poll
// times out.
func TestSlowIndexerGetsNoNewPublishers(t *testing.T) {
	p, hung := doubtPool(t, plan.Assign, time.Now())
	hung.steps.underway, hung.steps.backoffUntil = make(map[peer.ID]*Underway), time.Time{}
	seq, _, _, _ := p.Poller.StartPoll(hung, time.Now())
	for after, reachable := range map[time.Duration]bool{0: true, slowPoll / 2: true, slowPoll: false, time.Minute: false} {
		if got := p.Planner.viewNow(hung.poll.start.Add(after)).Indexers[0].Reachable; got != reachable {
			t.Errorf("with a look under way for %v the indexer counts as reachable: %v, want %v", after, got, reachable)
		}
	}
	p.Poller.FinishPoll(hung, seq, hung.facts, nil, time.Now())
	if !p.Planner.viewNow(time.Now().Add(time.Minute)).Indexers[0].Reachable {
		t.Error("it is not reachable although the look has ended well")
	}
}

// TestSlowIndexerIsPreferredToStandby checks that a standby indexer does not get a publisher that a slow regular indexer could accept
// a moment later.
func TestSlowIndexerIsPreferredToStandby(t *testing.T) {
	p, busy := doubtPool(t, plan.Assign, time.Now())
	busy.steps.underway, busy.steps.backoffUntil = make(map[peer.ID]*Underway), time.Time{}
	p.Registry.members = p.Registry.members[:2]
	spare := p.Registry.members[1]
	spare.Standby = true
	takes := func(now time.Time) bool {
		steps := plan.Decide(plan.View{Replication: 1, Wanted: []peer.ID{"new"}, Indexers: p.Planner.viewNow(now).Indexers}).Steps
		return len(steps) == 1 && steps[0].Indexer == spare.facts.ID
	}
	seq, _, _, _ := p.Poller.StartPoll(busy, time.Now())
	if takes(busy.poll.start.Add(slowPoll)) {
		t.Error("the spare gets a publisher while the other indexer is slow")
	}
	busy.facts.Frozen = true
	if !takes(busy.poll.start.Add(slowPoll)) {
		t.Error("the spare waits for a frozen indexer")
	}
	busy.facts.Frozen = false
	p.Poller.FinishPoll(busy, seq, nil, errors.New("timed out"), time.Now())
	if !takes(time.Now()) {
		t.Error("the spare gets nothing although the other indexer does not answer")
	}
}
