package plansim

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// Config configures a World. A zero field selects the real assigner's default for that setting, if there is one.
type Config struct {
	Seed        uint64
	Nodes       int
	DiskBytes   float64 // disk size of each node
	Replication int
	Network     Network
	Poll        time.Duration // used as Tick if Tick is 0
	Tick        time.Duration // interval between plans
	Grace       time.Duration
	Moves       int           // balancing moves per hour; negative disables balancing
	Assigners   int           // number of concurrent assigners
	Sample      time.Duration // interval between measurements
}

// Network describes the network between assigners and nodes.
type Network struct {
	// Lost is the fraction of steps that do not reach their node.
	Lost float64
}

// World is a simulated pool with its publishers, nodes and assigners.
type World struct {
	cfg        Config
	now        time.Duration
	rand       *rand.Rand
	publishers []*publisher
	byID       map[peer.ID]*publisher
	nodes      []*node
	assigners  []*Assigner
	watch
}

// NewWorld returns a pool of empty nodes and its assigners, at time 0.
func NewWorld(cfg Config) *World {
	cfg.Tick = cmp.Or(cfg.Tick, cfg.Poll, assigner.DefaultPollInterval)
	cfg.Grace = cmp.Or(cfg.Grace, assigner.DefaultGrace)
	cfg.Moves = cmp.Or(cfg.Moves, assigner.DefaultMoves)
	cfg.Replication = cmp.Or(cfg.Replication, 1)
	cfg.Sample = cmp.Or(cfg.Sample, cfg.Tick)
	cfg.DiskBytes = cmp.Or(cfg.DiskBytes, 1e15)
	w := &World{cfg: cfg, rand: rand.New(rand.NewPCG(cfg.Seed, 1)), byID: make(map[peer.ID]*publisher)}
	for range cfg.Nodes {
		w.Join()
	}
	w.assigners = make([]*Assigner, cmp.Or(cfg.Assigners, 1))
	for i := range w.assigners {
		w.RestartAssigner(i)
	}
	return w
}

// Join adds an empty node.
func (w *World) Join() *node {
	n := &node{id: peer.ID(fmt.Sprintf("node %04d", len(w.nodes))), at: len(w.nodes), disk: w.cfg.DiskBytes, up: true}
	w.nodes = append(w.nodes, n)
	return n
}

// Lose removes a node permanently.
func (w *World) Lose(n *node) {
	w.crash(n)
	n.lost = true
}

// RestartAssigner replaces assigner i with a new one that has no state.
func (w *World) RestartAssigner(i int) { w.assigners[i] = &Assigner{w: w, began: w.now} }

// Run advances the simulation by d, rounded up to a multiple of the tick.
func (w *World) Run(d time.Duration) {
	for end := w.now + d; w.now < end; {
		w.now += w.cfg.Tick
		w.advance()
		for _, a := range w.assigners {
			a.planAndExecute()
		}
		if len(w.samples) == 0 || w.now-w.last().at >= w.cfg.Sample {
			w.measure()
		}
	}
}

// RunUntil advances the simulation until the given condition is true or limit has elapsed, checking once per sample
// interval. It returns the elapsed virtual time and whether the condition was met.
func (w *World) RunUntil(limit time.Duration, condition func() bool) (time.Duration, bool) {
	start := w.now
	for w.now-start < limit {
		if condition() {
			return w.now - start, true
		}
		w.Run(w.cfg.Sample)
	}
	return w.now - start, condition()
}

// Assigner is a simulated assigner. Several can plan for the same pool independently.
type Assigner struct {
	w     *World
	began time.Duration
	seen  plan.View // the pool at the end of the previous tick
	moved float64   // token bucket: the number of balancing moves that it may still make
}

// planAndExecute makes a plan and executes it. Steps that do not reach their node are planned again in a later tick.
func (a *Assigner) planAndExecute() {
	w := a.w
	a.moved = min(a.moved+float64(w.cfg.Moves)*w.cfg.Tick.Hours(), float64(max(w.cfg.Moves/60, 1)))
	if a.moved > 0 {
		a.seen.Moves = int(a.moved)
	}
	started := time.Now()
	d := plan.Decide(a.seen)
	w.planning = append(w.planning, time.Since(started))
	for _, s := range d.Steps {
		if w.rand.Float64() >= w.cfg.Network.Lost && w.assign(s) && s.Why == plan.ReasonBalance {
			a.moved--
			w.moves++
		}
	}
	for _, s := range d.Work {
		if s.Verb == placement.Disown && !d.IsOnHold && w.rand.Float64() >= w.cfg.Network.Lost {
			w.disown(s)
		}
	}
	a.seen = a.view()
}

// view returns the assigner's view of the pool. If a node went down before the assigner started, the assigner has never
// polled it. The view shows that node as lost, and also counts it in View.Unread until the grace period ends.
func (a *Assigner) view() plan.View {
	w := a.w
	v := plan.View{Replication: w.cfg.Replication, Indexers: make([]plan.Indexer, len(w.nodes))}
	for i, n := range w.nodes {
		gone := w.now-max(n.down, a.began) > w.cfg.Grace
		v.Indexers[i] = plan.Indexer{
			ID: n.id, Reachable: n.up, Frozen: n.frozen, Lost: !n.up && (gone || n.down < a.began),
			Room: int64(max(freezeAt*n.disk-n.used, 0)), Stored: int64(n.used), SegmentRoom: -1,
		}
		if !n.up && !gone && n.down < a.began {
			v.Unread++
		}
	}
	for _, p := range w.publishers {
		if p.born > w.now {
			continue
		}
		v.Wanted = append(v.Wanted, p.id)
		for _, r := range p.roles {
			ix := &v.Indexers[r.n.at]
			ix.Held = append(ix.Held, r.report(p))
		}
	}
	return v
}
