package pool

import (
	"context"
	"sync"
	"time"

	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/wait"
)

const (
	// planPause limits planning to a fifth of one core, even if the pool changes constantly. After a plan that took
	// time t, Run waits for planPause*t.
	planPause = 4
	// firstPollWait is how long the first plan waits for every member to be polled once. Otherwise the members that
	// respond first would get all publishers.
	firstPollWait = time.Second
)

// Run polls the members, and plans and dispatches steps whenever something changes, until ctx is canceled. It also
// plans once per poll interval, because timeouts such as grace periods and backoffs expire without a notification.
func (p *Pool) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { p.distributeMaps(ctx) })
	wg.Go(func() { p.recordUnreplicated(ctx) })
	tick := time.Tick(p.cfg.PollInterval)
	first, markReady := time.After(firstPollWait), sync.OnceFunc(p.firstPlan.Done)
	defer markReady()
	periodic := false // the ticker has started this round, and the previous round has planned
	for {
		for _, n := range p.takeUnstarted() {
			p.start(ctx, &wg, n)
		}
		if first != nil && (!p.allPolled() || p.cfg.Pending()) {
			select {
			case <-ctx.Done():
				return
			case <-p.replan: // for example, after a member's first poll
			case <-time.After(firstPollWait / 20):
			case <-first:
				first = nil
			}
			continue
		}
		if p.mergeNewestMap() && first != nil {
			continue // the pool map may have added members that have not been polled
		}
		first = nil
		markReady()
		p.identify(time.Now())
		requested := p.cfg.Requests.Changed() // subscribe before reading the settings, so that no change is missed
		p.RecordStates(time.Now())
		active, changed := p.cfg.Active()
		var elapsed time.Duration
		planned := false
		if active && p.mayPlan(time.Now()) {
			started := time.Now()
			if !periodic || !p.isSettled(started) {
				p.Plan(started)
			}
			elapsed = time.Since(started)
			p.cfg.Metrics.planSeconds.Observe(elapsed.Seconds())
			planned = true
		}
		wait.Wake(p.roundDone)
		if !wait.For(ctx, planPause*elapsed) {
			return
		}
		periodic = false
		select {
		case <-ctx.Done():
			return
		case <-p.replan:
		case <-changed:
		case <-requested:
		case <-tick:
			periodic = planned
		}
	}
}

// Begin makes AwaitFirstPlan block until Run is ready for its first plan. It must be called before Run.
func (p *Pool) Begin() { p.firstPlan.Add(1) }

// AwaitFirstPlan waits until Run has polled every member once, or for about a second. It returns immediately if Begin
// was not called.
func (p *Pool) AwaitFirstPlan() { p.firstPlan.Wait() }

// Plan computes a plan and dispatches its steps.
func (p *Pool) Plan(now time.Time) {
	v := p.plannerInput(now)
	d := plan.Decide(v)
	p.addSurplus(v, &d)
	p.Dispatch(d, now)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.inputs.empty = isEmpty(v, d)
}

// start starts a member's goroutines: one that polls, several that execute steps, and one that delivers announces. They
// stop when ctx is canceled or the member leaves the pool.
func (p *Pool) start(ctx context.Context, wg *sync.WaitGroup, n *Member) {
	ctx, stop := context.WithCancel(ctx)
	context.AfterFunc(n.membership, stop)
	wg.Go(func() { p.pollLoop(ctx, n) })
	for range stepWorkers {
		wg.Go(func() { p.executeCalls(ctx, n) })
	}
	wg.Go(func() { p.cfg.SendAnnounces(ctx, n) })
}

// executeCalls executes calls from n's queue until ctx is canceled.
func (p *Pool) executeCalls(ctx context.Context, n *Member) {
	for {
		select {
		case <-ctx.Done():
			return
		case t := <-n.steps.calls:
			if !wait.For(ctx, p.untilDiscovered(n, t.Steps, time.Now())) {
				return
			}
			active, _ := p.cfg.Active()
			ix, steps := p.startCall(n, t, active, time.Now())
			if len(steps) == 0 {
				continue
			}
			t.Steps = steps
			if t.Kind == plan.Assign && p.hasUnmappedOffChain() {
				p.distributeMap(ctx, p.hasUnmappedOffChain)
			}
			call, cancel := context.WithTimeout(ctx, p.cfg.CallTimeout)
			outcomes, err := t.Do(call, ix)
			cancel()
			err = WithCause(err)
			if ctx.Err() != nil {
				return
			}
			p.finishCall(n, t, outcomes, err, time.Now())
		}
	}
}

// takeUnstarted returns the members whose goroutines have not been started, and marks them as started.
func (p *Pool) takeUnstarted() []*Member {
	p.mu.Lock()
	defer p.mu.Unlock()
	var ns []*Member
	for _, n := range p.members {
		if !n.started {
			n.started = true
			ns = append(ns, n)
		}
	}
	return ns
}

// noteOutcome records a plan for the pool page and the metrics. The caller holds mu.
func (p *Pool) noteOutcome(d plan.Decision, now time.Time) {
	for id := range d.Stuck {
		if p.last.Stuck[id] == 0 {
			p.note(events.Event{
				Kind:    EventStuck,
				Indexer: id,
				Text:    "the drain cannot finish: it waits for " + DescribeWait(d.Waits[id], p.snapshots(now)),
			})
		}
	}
	p.last = d
	p.noteLeaving(d, now)
	states := make(map[State]int, len(p.members))
	for _, n := range p.members {
		states[p.state(n, now)]++
	}
	p.cfg.Metrics.setPool(states, d.Publishers, d.Unplaced)
}
