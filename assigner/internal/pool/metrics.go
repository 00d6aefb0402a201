package pool

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/assigner/internal/plan"
)

// Metrics holds the metrics for polls, plans, steps and pool maps.
type Metrics struct {
	steps             *prometheus.CounterVec `metric:"signpost_assigner_steps_total" labels:"step result" help:"Steps that the assigner sent to indexers, by step (assign, handoff, close, backfill, release) and result. If refused or no_answer grows, signpost pool events shows the steps and the causes."`
	spentHandoffs     prometheus.Counter     `metric:"signpost_assigner_handoffs_spent_total" help:"Handoffs that had no effect, because the previous owner had no content. The assigner assigns these publishers from scratch."`
	indexers          *prometheus.GaugeVec   `metric:"signpost_assigner_indexers" labels:"state" help:"Indexers of the pool, by state. Check signpost pool list if any is down, crashing, lost, standalone or refusing-token, or is still unknown after the first minute."`
	publishers        prometheus.Gauge       `metric:"signpost_assigner_publishers" help:"Publishers assigned to an indexer."`
	unplaced          prometheus.Gauge       `metric:"signpost_assigner_publishers_unplaced" help:"Publishers that have no active owner, and that no indexer can accept now. Above 0: add an indexer."`
	pollFailures      prometheus.Counter     `metric:"signpost_assigner_look_failures_total" help:"Failed polls of an indexer's state. signpost pool list names the cause."`
	preferredFailures prometheus.Counter     `metric:"signpost_assigner_preferred_failures_total" help:"Failed reads of the list of publishers for which an indexer already has content. The plan is correct without it."`
	mapFailures       prometheus.Counter     `metric:"signpost_assigner_pool_map_failures_total" help:"Failed attempts to store the pool map or the intents at an indexer. If they persist, signpost health names the cause."`
	mapBytes          prometheus.Gauge       `metric:"signpost_assigner_pool_map_bytes" help:"Size of the largest form of the pool map in the last write. Indexers accept up to 64 MiB."`
	pollSeconds       prometheus.Histogram   `metric:"signpost_assigner_look_seconds" buckets:"0.001 4 8" help:"Duration of one poll of an indexer's state, in seconds."`
	planSeconds       prometheus.Histogram   `metric:"signpost_assigner_plan_seconds" buckets:"0.0001 4 8" help:"Time to compute a plan and dispatch its steps, in seconds."`
}

func (m *Metrics) step(k plan.Kind, r result) {
	m.steps.WithLabelValues(k.String(), string(r)).Inc()
}

// setPool sets the gauges.
func (m *Metrics) setPool(states map[State]int, publishers, unplaced int) {
	for _, s := range []State{
		StateActive, StateFrozen, StateResting, StateStandby, StateDraining, StateDrained,
		StateDown, StateCrashing, StateLost, StateUnknown, StateStandalone, StateRefusing,
	} {
		m.indexers.WithLabelValues(string(s)).Set(float64(states[s]))
	}
	m.publishers.Set(float64(publishers))
	m.unplaced.Set(float64(unplaced))
}
