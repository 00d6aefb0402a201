package plansim

import (
	"testing"
	"time"

	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/internal/testutil/seedtest"
	"github.com/signpost-index/signpost/internal/testutil/slowtest"
)

// balanced simulates a pool whose publishers have Zipf-distributed loads with exponent s. The simulation has two phases: the pool starts
// empty, and later gets more nodes, as many as the parameter join specifies. In each phase, the load must become even and stay even. Each
// phase adds a row to table.
func balanced(t *testing.T, cfg Config, publishers int, s float64, join int, stays time.Duration, table *Table) *World {
	t.Helper()
	quiet := cfg
	quiet.Moves = -1
	w := NewWorld(quiet)
	w.AddPublishers(publishers, s, 1e5, 0, 0)
	if _, ok := w.RunUntil(time.Hour, func() bool { return w.allOwned() && w.now > 30*time.Minute }); !ok {
		t.Fatal("publishers without owner after an hour")
	}
	row := func(what string) {
		least, before := w.fewestMoves(), w.moves
		w.Run(cfg.Sample)
		took, even := w.RunUntil(12*time.Hour, w.isBalanced)
		w.Run(stays)
		last, moves := w.last(), w.moves-before
		table.Add(s, what, last.maxToMean, last.balanceBound(), took, moves, least)
		if !even || last.maxToMean > last.balanceBound() {
			t.Errorf("s=%.1f, %s: max/mean is %.3f, want at most %.3f", s, what, last.maxToMean, last.balanceBound())
		}
		limit := least + max(least*3/10, 5) // allow 30% more moves than the minimum, but at least 5 more, because small counts vary more
		if moves > limit {
			t.Errorf("s=%.1f, %s: %d moves, at least %d", s, what, moves, least)
		}
	}
	// Enable balancing only now, because the loads that are measured in the first minutes are mostly noise.
	w.cfg.Moves = cfg.Moves
	w.RestartAssigner(0)
	row("from empty")
	for range join {
		w.Join()
	}
	row("join")
	return w
}

func TestLoadBecomesEvenAndStays(t *testing.T) {
	slowtest.Mark(t)
	cfg := Config{Seed: seedtest.Seed(t), Nodes: 10, Moves: assigner.DefaultMoves, Sample: 10 * time.Second, Tick: 10 * time.Second}
	table := &Table{Columns: []string{"s", "what", "max/mean", "at most", "even after", "moves", "at least"}}
	exponents, publishers, stays := []float64{1.0}, 120, time.Hour
	if soak() {
		exponents, publishers, stays = []float64{0.8, 1.0, 1.2}, 1000, 6*time.Hour
	}
	for _, s := range exponents {
		w := balanced(t, cfg, publishers, s, 2, stays, table)
		if s == 1.0 {
			plot(t, loadsPlot(w), "loads")
			plot(t, Plot{Title: "load of the busiest indexer relative to the mean, s = 1.0", Unit: "ratio", From: 1, Curves: []Curve{
				w.curve("load", func(s sample) float64 { return max(s.maxToMean, 1) }),
				w.curve("bound", func(s sample) float64 { return max(s.balanceBound(), 1) }),
			}}, "even")
		}
	}
	t.Logf("balance\n%s", table)
}

// loadsPlot plots the load of each node over time.
func loadsPlot(w *World) Plot {
	p := Plot{Title: "load of each indexer: 10 indexers, and 2 that join", Unit: "multihashes per second"}
	for n := range w.nodes {
		p.Curves = append(p.Curves, w.curve("", func(s sample) float64 {
			if n < len(s.loads) {
				return s.loads[n]
			}
			return 0
		}))
	}
	return p
}
