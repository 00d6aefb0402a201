package pool

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/branch"
	"github.com/signpost-index/signpost/internal/wait"
)

const (
	// planPause keeps planning below a fifth of one core when facts change
	// all the time: after a plan that took t, the next waits for 4t.
	planPause = 4
	// firstLooks is how long the first plan waits for every member to have been
	// looked at once: else those that answer first would get everything.
	firstLooks = time.Second
)

// Run reads the members of the pool as they join it, and plans and hands out steps whenever
// something changed, until ctx ends. The ticker is for changes that only time brings: the end
// of a grace, of a refusal, of a doubt.
func (p *Pool) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { p.leaveMaps(ctx) })
	tick := time.Tick(p.cfg.PollInterval)
	first, looked := time.After(firstLooks), sync.OnceFunc(p.firstPlan.Done)
	defer looked()
	for {
		for _, n := range p.starting() {
			p.start(ctx, &wg, n)
		}
		if first != nil && (!p.allLooked() || p.cfg.Pending()) {
			select {
			case <-ctx.Done():
				return
			case <-p.changed: // as after the first look at a member
			case <-time.After(firstLooks / 20):
			case <-first:
				first = nil
			}
			continue
		}
		if p.recall() && first != nil {
			continue // members may have come that have not been looked at
		}
		first = nil
		looked()
		p.identify(time.Now())
		requested := p.cfg.Requests.Changed() // before the requests are read
		p.TellStates(time.Now())
		active, changed := p.cfg.Active()
		var elapsed time.Duration
		if active && p.mayPlan(time.Now()) {
			started := time.Now()
			p.Plan(started)
			elapsed = time.Since(started)
			p.cfg.Metrics.planSeconds.Observe(elapsed.Seconds())
		}
		wait.Wake(p.planned)
		if !wait.For(ctx, planPause*elapsed) {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-p.changed:
		case <-changed:
		case <-requested:
		case <-tick:
		}
	}
}

// Begin has AwaitFirstPlan wait for the first plan of Run.
func (p *Pool) Begin() { p.firstPlan.Add(1) }

// AwaitFirstPlan waits until all members were looked at once, or a second has passed. Without
// Begin it returns at once.
func (p *Pool) AwaitFirstPlan() { p.firstPlan.Wait() }

// Plan makes a plan and hands out its steps.
func (p *Pool) Plan(now time.Time) {
	v := p.view(now)
	d := plan.Decide(v)
	p.addSurplus(v, &d)
	p.HandOut(d, now)
}

// start starts the goroutines of a member, which end with ctx or when the member leaves the
// pool: one that looks, some that carry out steps, and those that send announces.
func (p *Pool) start(ctx context.Context, wg *sync.WaitGroup, n *Member) {
	ctx, stop := context.WithCancel(ctx)
	context.AfterFunc(n.stays, stop)
	wg.Go(func() { p.readRepeatedly(ctx, n) })
	for range stepWorkers {
		wg.Go(func() { p.carryOut(ctx, n) })
	}
	wg.Go(func() { p.cfg.SendAnnounces(ctx, n) })
}

// readRepeatedly reads n's facts again and again: every poll interval, after steps, and
// less and less often while it fails.
func (p *Pool) readRepeatedly(ctx context.Context, n *Member) {
	for ctx.Err() == nil {
		wait.Or(ctx, p.look(ctx, n), n.lookNow)
	}
}

// look reads n's facts once, and returns when to look next.
func (p *Pool) look(ctx context.Context, n *Member) time.Duration {
	started := time.Now()
	look, ix, old, mapped := p.startLook(n, started)
	f, err := p.read(ctx, ix, old)
	if ctx.Err() != nil {
		return 0
	}
	if err == nil {
		p.readShared(ctx, n, ix, old, f, mapped)
	}
	if w, ok := ix.(branch.Witness); ok && err == nil && !f.Plain {
		p.readBranches(ctx, w, old, f)
	}
	now := time.Now()
	p.cfg.Metrics.lookSeconds.Observe(now.Sub(started).Seconds())
	return p.finishLook(n, look, f, err, now)
}

// carryOut does n's steps as they come.
func (p *Pool) carryOut(ctx context.Context, n *Member) {
	for {
		select {
		case <-ctx.Done():
			return
		case t := <-n.calls:
			if !wait.For(ctx, p.untilIntroduced(n, time.Now())) {
				return
			}
			active, _ := p.cfg.Active()
			ix, steps := p.startCall(n, t, active, time.Now())
			if len(steps) == 0 {
				continue
			}
			t.Steps = steps
			if t.Kind == plan.Assign && p.hasUnmappedOffChain() {
				p.leaveMap(ctx, p.hasUnmappedOffChain)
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

// readShared reads what assigners store at n: the intents and the pool map. The arguments are those of readMap.
func (p *Pool) readShared(ctx context.Context, n *Member, ix Client, old, f *Facts, earlier bool) {
	if f.Plain {
		p.noteNoCopy(n)
		return
	}
	if errors.Is(p.exchange(ctx, n), errForeignCopy) {
		p.ignoreMap(n)
		return
	}
	if old == nil {
		p.cancelGiveUp(n, f.ID)
	}
	p.readMap(ctx, n, ix, old, f, earlier)
}
