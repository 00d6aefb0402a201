package plansim

import (
	"maps"
	"testing"
	"time"

	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/internal/testutil/seedtest"
	"github.com/signpost-index/signpost/internal/testutil/slowtest"
)

// disturb applies one random event to the pool: a crash, the loss of a node, a freeze, a join, or the restart of an assigner. Most crashed
// nodes return within the grace period. At most a quarter of the nodes are down or frozen at a time. For each such node, disturb records in
// the parameter ends when and how the node recovers.
func disturb(w *World, ends map[*node]end) {
	n := w.nodes[w.rand.IntN(len(w.nodes))]
	switch what := w.rand.IntN(100); {
	case what < 5:
		w.RestartAssigner(w.rand.IntN(len(w.assigners)))
	case what < 10 && len(w.nodes) < 3*w.cfg.Nodes:
		w.Join()
	case n.lost || !n.ingests() || len(ends) >= w.cfg.Nodes/4:
	case what < 15:
		w.Lose(n)
		w.Join() // an empty replacement
	case what < 30:
		w.freeze(n)
		ends[n] = end{w.now + time.Duration(1+w.rand.IntN(6))*time.Hour, func() { w.growAndUnfreeze(n, 1.5) }}
	default:
		w.crash(n)
		down := time.Duration(float64(w.cfg.Grace) * 2 * w.rand.Float64() * w.rand.Float64())
		ends[n] = end{w.now + down, func() { n.up = true }}
	}
}

type end struct {
	at time.Duration
	do func()
}

// These constants are upper limits for the average number of balancing moves per publisher and day, in a pool that has a random event about
// every half hour. The higher limit applies to the short runs without SIGNPOST_SOAK, because the load is still uneven during the first
// hours.
const (
	mostMovesADay   = 4
	mostMovesAtOnce = 25
)

func failures(t *testing.T, cfg Config, publishers int, days float64, table *Table, what string) {
	t.Helper()
	w := NewWorld(cfg)
	w.AddPublishers(publishers, 1.0, 1e5, 24*time.Hour, 0)
	w.AddPublishers(publishers/10, 1.0, 1e4, time.Hour, time.Duration(days*20)*time.Hour) // these publishers appear over time
	w.Run(10 * time.Minute)
	ends, until := make(map[*node]end), w.now+time.Duration(days*24*float64(time.Hour))
	for next := w.now; w.now < until; w.Run(w.cfg.Tick) {
		maps.DeleteFunc(ends, func(_ *node, e end) bool {
			if w.now >= e.at {
				e.do()
			}
			return w.now >= e.at
		})
		if w.now >= next {
			next = w.now + time.Duration(w.rand.ExpFloat64()*float64(30*time.Minute))
			disturb(w, ends)
		}
	}
	perDay := float64(w.moves) / float64(len(w.publishers)) / days
	table.Add(what, days, len(w.publishers), w.longestOwnerless, w.longestSurplus, w.moves, perDay)
	// The limit allows two grace periods, because an assigner that restarts begins the grace period again.
	if limit := 2*cfg.Grace + time.Minute; w.longestOwnerless > limit {
		t.Errorf("%s: a publisher had no owner for %s, want at most %s", what, w.longestOwnerless, limit)
	}
	most := float64(mostMovesADay)
	if !soak() {
		most = mostMovesAtOnce
	}
	if perDay > most {
		t.Errorf("%s: %.1f moves for balance of a publisher and day, want at most %.0f", what, perDay, most)
	}
}

func failureTable() *Table {
	return &Table{Columns: []string{"what", "days", "publishers", "longest without owner", "longest with too many",
		"balance moves", "a publisher and day"}}
}

func TestFailuresLeaveNoPublisherBehind(t *testing.T) {
	slowtest.Mark(t)
	days, publishers := 0.1, 60
	if soak() {
		days, publishers = 3, 300
	}
	table := failureTable()
	cfg := Config{Seed: seedtest.Seed(t), Nodes: 12, Grace: assigner.DefaultGrace, Sample: 10 * time.Second, Tick: 10 * time.Second, Poll: 5 * time.Second}
	failures(t, cfg, publishers, days, table, "one assigner")
	cfg.Assigners = 2
	failures(t, cfg, publishers, days, table, "two assigners")
	if soak() {
		cfg.Replication = 2
		failures(t, cfg, publishers, days, table, "two assigners, two copies")
	}
	t.Logf("failures\n%s", table)
}

func TestSlowNetworkLeavesNoPublisherBehind(t *testing.T) {
	days, publishers := 0.1, 60
	if soak() {
		days, publishers = 1, 300
	}
	table := failureTable()
	cfg := Config{Seed: seedtest.Seed(t), Nodes: 12, Grace: assigner.DefaultGrace, Sample: 10 * time.Second, Tick: 10 * time.Second, Poll: 5 * time.Second,
		Network: Network{Lost: 0.1}, Assigners: 2}
	failures(t, cfg, publishers, days, table, "slow network")
	t.Logf("slow network\n%s", table)
}
