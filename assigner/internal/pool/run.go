package pool

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/coverage/branch"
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

// pollLoop polls n once per poll interval and after steps, with backoff while the polls fail.
func (p *Pool) pollLoop(ctx context.Context, n *Member) {
	for ctx.Err() == nil {
		wait.Or(ctx, p.poll(ctx, n), n.pollNow)
	}
}

// poll polls n once, and returns the time until the next poll.
func (p *Pool) poll(ctx context.Context, n *Member) time.Duration {
	started := time.Now()
	seq, ix, old, mapped := p.startPoll(n, started)
	f, err := p.read(ctx, ix, old)
	if ctx.Err() != nil {
		return 0
	}
	if err == nil {
		p.readShared(ctx, n, ix, old, f, mapped)
	}
	if err == nil && !f.Plain && f.Node.Replicas > 1 {
		p.announceReleases(ctx, ix, f.ID)
	}
	if w, ok := ix.(branch.Witness); ok && err == nil && !f.Plain {
		p.readBranches(ctx, w, old, f)
	}
	now := time.Now()
	p.cfg.Metrics.pollSeconds.Observe(now.Sub(started).Seconds())
	return p.finishPoll(n, seq, f, err, now)
}

// executeCalls executes calls from n's queue until ctx is canceled.
func (p *Pool) executeCalls(ctx context.Context, n *Member) {
	for {
		select {
		case <-ctx.Done():
			return
		case t := <-n.calls:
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

// readShared reads the data that assigners store at member n: the operator settings and the pool map. It takes the same
// arguments as readMap.
func (p *Pool) readShared(ctx context.Context, n *Member, ix Client, old, f *Facts, oldMapUnread bool) {
	if f.Plain {
		p.noteNoIntentStore(n)
		return
	}
	if errors.Is(p.exchange(ctx, n), errForeignIntents) {
		p.ignoreMap(n)
		return
	}
	if old == nil {
		p.cancelGiveUp(n, f.ID)
	}
	p.readMap(ctx, n, ix, old, f, oldMapUnread)
}
