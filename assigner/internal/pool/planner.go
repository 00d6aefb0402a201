package pool

import (
	"context"
	"log/slog"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/base/wait"
)

// Planner connects the pure functions of package plan to the pool. It builds their input from the members (view.go), passes the
// steps to the Executor, and keeps the last plan. It also tracks the progress of drains (leaving.go), and
// detects when no new plan is needed (settled.go).
type Planner struct {
	cfg      *Config
	registry *Registry
	executor *Executor

	recordFailures wait.Streak // used only by Plan

	// Registry.mu guards the fields below.
	moves    *rate.Limiter       // limits rebalancing moves
	last     plan.Decision       // the last plan
	inputs   planInputs          // of the last plan
	discards map[peer.ID]discard // by publisher
}

func newPlanner(cfg *Config, registry *Registry, executor *Executor) *Planner {
	moves := rate.NewLimiter(rate.Every(time.Hour/time.Duration(max(cfg.Moves, 1))), max(cfg.Moves/60, 1))
	return &Planner{cfg: cfg, registry: registry, executor: executor, moves: moves, discards: make(map[peer.ID]discard)}
}

// Plan computes a plan and dispatches its steps.
func (p *Planner) Plan(now time.Time) {
	v := p.plannerInput(now)
	d := plan.Decide(v)
	changed, err := p.recordReplicas(v, d)
	if level := p.recordFailures.Level(err, slog.LevelWarn); err != nil {
		p.cfg.Logger.Log(context.Background(), level, "cannot record the pool's number of replicas", "err", err)
		if p.cfg.Replication == 0 {
			return // a new pool that got its first publisher now would keep one replica
		}
	}
	if changed {
		v = p.plannerInput(now)
		d = plan.Decide(v)
	}
	p.Dispatch(d, now)
	empty := isEmpty(v, d)
	p.registry.mu.Lock()
	defer p.registry.mu.Unlock()
	p.inputs.empty = empty
}

// Dispatch passes the steps and orders of a plan to the Executor, and records the plan as the most recent one.
func (p *Planner) Dispatch(d plan.Decision, now time.Time) {
	workload := WorkloadOf(d)
	p.registry.mu.Lock()
	defer p.registry.mu.Unlock()
	for range p.executor.enqueue(d.Steps, now) {
		p.moves.AllowN(now, 1)
	}
	p.executor.setOrders(p.withDiscards(p.registry.ordersOf(d)))
	p.noteWorkload(workload, now)
	p.noteOutcome(d, now)
}

// noteOutcome records a plan for the pool page and the metrics. The caller holds Registry.mu.
func (p *Planner) noteOutcome(d plan.Decision, now time.Time) {
	for id := range d.Stuck {
		if p.last.Stuck[id] == 0 {
			p.cfg.Events.Add(events.Event{
				Kind:    EventStuck,
				Indexer: id,
				Text:    "the drain cannot finish: it waits for " + p.DescribeDrain(id, d.Waits[id], p.registry.snapshots(now)),
			})
		}
	}
	p.last = d
	p.noteLeaving(d, now)
	states := make(map[State]int, len(p.registry.members))
	for _, n := range p.registry.members {
		states[p.registry.state(n, now)]++
	}
	p.cfg.Metrics.setPool(states, d.Publishers, d.Unplaced)
}

// Outcome returns the most recent plan.
func (p *Planner) Outcome() plan.Decision {
	p.registry.mu.Lock()
	defer p.registry.mu.Unlock()
	return p.last
}
