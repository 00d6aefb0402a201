package pool

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/plan"
)

// A cleanup runs one plan.Relocation at a time, and releases a publisher's surplus replicas (plan.Surplus) once it has no relocation left.
// Its state is only in memory. If the assigner restarts, all replicas are still complete, and the operator can repeat the command.

// relocationPatience is how long a relocation may neither copy nor release anything before it is given up.
const relocationPatience = 10 * time.Minute

// relocations is the queue of a cleanup's relocations. It is safe for concurrent use.
type relocations struct {
	// surveys passes a request to runSurveys, which sends the result to the enclosed channel.
	surveys chan chan<- Duplicates

	mu        sync.Mutex
	surveying bool
	surveyed  bool // a survey has ended during this cleanup
	queue     []plan.Relocation
	started   bool      // the first relocation of the queue is running
	advanced  time.Time // when the cleanup last made progress
}

// Clean makes subsequent plans delete surplus replicas until none remain.
func (p *Planner) Clean() {
	p.cleaning.Store(true)
	p.registry.requestPlan()
}

// FreeDuplicates runs FindDuplicates in the background, and makes subsequent plans execute the relocations. The channel receives the
// result of the search. It is nil if Relocating is true already.
func (p *Planner) FreeDuplicates() <-chan Duplicates {
	r := &p.relocations
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.surveying || len(r.queue) > 0 {
		return nil
	}
	r.surveying = true
	found := make(chan Duplicates, 1)
	r.surveys <- found
	return found
}

// Relocating reports whether the work of FreeDuplicates is in progress, and returns the remaining relocations.
func (p *Planner) Relocating() (remaining []plan.Relocation, running bool) {
	r := &p.relocations
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.queue), r.surveying || len(r.queue) > 0
}

// runSurveys serves FreeDuplicates until ctx is canceled.
func (p *Planner) runSurveys(ctx context.Context) {
	r := &p.relocations
	for {
		select {
		case <-ctx.Done():
			return
		case found := <-r.surveys:
			d := p.FindDuplicates(ctx)
			if d.Err != nil && ctx.Err() == nil {
				p.cfg.Logger.Warn("cannot search all indexers for duplicates", "err", d.Err)
			}
			r.mu.Lock()
			r.surveying, r.queue, r.advanced = false, slices.Clone(d.Relocations), time.Now()
			r.surveyed = true
			r.mu.Unlock()
			p.Clean()
			found <- d
		}
	}
}

// advanceCleanup starts and ends relocations, and ends the cleanup once nothing is left to do. steps is the regular plan.
func (p *Planner) advanceCleanup(v plan.View, steps []plan.Step, now time.Time) {
	if !p.cleaning.Load() {
		return
	}
	r := &p.relocations
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.queue) > 0 {
		ended, failure := r.advanceFirst(v, now)
		if !ended {
			return
		}
		if failure != "" {
			text := "the indexer keeps its duplicates: " + failure
			p.cfg.Events.Add(events.Event{Kind: EventStuck, Indexer: r.queue[0].Indexer, Text: text})
		}
		r.queue, r.started, r.advanced = r.queue[1:], false, now
	}
	if len(steps) == 0 && len(v.Busy) == 0 && len(plan.SurplusAfter(v, nil)) == 0 {
		p.cleaning.Store(false)
		r.surveyed = false
	}
}

// advanceFirst updates the first relocation of the queue. It reports whether that has ended, and why it has failed. The caller holds mu.
func (r *relocations) advanceFirst(v plan.View, now time.Time) (ended bool, failure string) {
	const noRoom = "no other indexer can accept the rest of its content"
	first := &r.queue[0]
	next := first.Plan(v)
	if next.Copying || len(next.Publishers) < len(first.Publishers) {
		r.advanced = now
	}
	first.Publishers = next.Publishers
	switch {
	case len(first.Publishers) == 0:
		return true, ""
	case now.Sub(r.advanced) > relocationPatience:
		return true, "the other indexers have not confirmed that they have its content"
	case r.started:
		return next.Stuck, noRoom
	}
	r.started = first.Fits(v)
	return !r.started, noRoom
}

// running returns the plan of the running relocation, which is empty if there is none.
func (r *relocations) running(v plan.View) plan.RelocationPlan {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.started {
		return plan.RelocationPlan{}
	}
	return r.queue[0].Plan(v)
}

// awaitsFirstSurvey reports whether it is still unknown which publishers need a relocation. Later surveys hold nothing up, or an operator
// who repeats the command would keep the cleanup from ending.
func (r *relocations) awaitsFirstSurvey() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.surveying && !r.surveyed
}

// withCleanup returns the steps of a regular plan together with those of the cleanup, if one is in progress. It modifies steps.
func (p *Planner) withCleanup(v plan.View, steps []plan.Step) []plan.Step {
	if !p.cleaning.Load() {
		return steps
	}
	relocation := p.relocations.running(v)
	taken := make(map[peer.ID]bool)
	for _, id := range relocation.Publishers {
		taken[id] = true
	}
	isTaken := func(s plan.Step) bool { return taken[s.Publisher] }
	steps = slices.DeleteFunc(steps, isTaken)
	for _, s := range steps {
		taken[s.Publisher] = true
	}
	if p.relocations.awaitsFirstSurvey() {
		return steps
	}
	remaining, _ := p.Relocating()
	for _, r := range remaining {
		for _, id := range r.Publishers {
			taken[id] = true
		}
	}
	return slices.Concat(steps, relocation.Steps, slices.DeleteFunc(plan.VerifiedSurplus(v), isTaken))
}
