package pool

import (
	"context"
	"sync"
	"time"

	"github.com/signpost-index/signpost/internal/base/wait"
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
	wg.Go(func() { p.MapWriter.run(ctx) })
	wg.Go(func() { p.Marks.run(ctx) })
	wg.Go(func() { p.openGates(ctx) })
	wg.Go(func() { p.Planner.useOwnShares(ctx) })
	tick := time.Tick(p.cfg.PollInterval)
	first, markReady := time.After(firstPollWait), sync.OnceFunc(func() { close(p.firstPlan) })
	defer markReady()
	periodic := false // the ticker has started this round, and the previous round has planned
	for {
		for _, n := range p.Registry.takeUnstarted() {
			p.start(ctx, &wg, n)
		}
		if first != nil && (!p.Registry.allPolled() || p.cfg.Pending()) {
			select {
			case <-ctx.Done():
				return
			case <-p.Registry.replan: // for example, after a member's first poll
			case <-time.After(firstPollWait / 20):
			case <-first:
				first = nil
			}
			continue
		}
		if p.MapReader.MergeNewest() && first != nil {
			continue // the pool map may have added members that have not been polled
		}
		first = nil
		markReady()
		p.Replicator.identify(time.Now())
		requested := p.cfg.Requests.Changed() // subscribe before reading the settings, so that no change is missed
		p.History.RecordStates(time.Now())
		active, changed := p.cfg.Active()
		var elapsed time.Duration
		planned := false
		if active && p.Freshness.mayPlan(time.Now()) {
			started := time.Now()
			if !periodic || !p.Planner.isSettled(started) {
				p.Planner.Plan(started)
			}
			elapsed = time.Since(started)
			p.cfg.Metrics.planSeconds.Observe(elapsed.Seconds())
			planned = true
		}
		p.MapWriter.noteRound()
		if !wait.For(ctx, planPause*elapsed) {
			return
		}
		periodic = false
		select {
		case <-ctx.Done():
			return
		case <-p.Registry.replan:
		case <-changed:
		case <-requested:
		case <-tick:
			periodic = planned
		}
	}
}

// Begin makes AwaitFirstPlan block until Run is ready for its first plan. It must be called before Run.
func (p *Pool) Begin() { p.begun.Store(true) }

// AwaitFirstPlan waits until Run has polled every member once, or for about a second. It returns immediately if Begin
// was not called.
func (p *Pool) AwaitFirstPlan() {
	if p.begun.Load() {
		<-p.firstPlan
	}
}

// start starts a member's goroutines: one that polls, several that execute steps, and one each for announces and orders.
// They stop when ctx is canceled or the member leaves the pool.
func (p *Pool) start(ctx context.Context, wg *sync.WaitGroup, n *Member) {
	ctx, stop := context.WithCancel(ctx)
	context.AfterFunc(n.membership, stop)
	wg.Go(func() { p.Poller.pollLoop(ctx, n) })
	for range stepWorkers {
		wg.Go(func() { p.Executor.executeCalls(ctx, n) })
	}
	wg.Go(func() { p.cfg.SendAnnounces(ctx, n) })
	wg.Go(func() { p.Executor.sendOrders(ctx, n) })
}
