package pool

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/assigner/internal/plan"
)

// Metrics holds the metrics for polls, plans, steps and pool maps.
type Metrics struct {
	steps             *prometheus.CounterVec `metric:"signpost_assigner_steps_total" labels:"step result" help:"Steps that the assigner told indexers to take, by step (assign, handoff, close, backfill, release) and result. If refused or no_answer grows, signpost pool events says what and why."`
	spentHandoffs     prometheus.Counter     `metric:"signpost_assigner_handoffs_spent_total" help:"Handoffs that an indexer accepted and that had nothing to continue. The assigner assigns these publishers anew."`
	indexers          *prometheus.GaugeVec   `metric:"signpost_assigner_indexers" labels:"state" help:"Indexers of the pool, by state. down, crashing, lost, standalone or refusing-token above 0 needs a look, and so does unknown after the first minute: see signpost pool list."`
	publishers        prometheus.Gauge       `metric:"signpost_assigner_publishers" help:"Publishers assigned to an indexer."`
	unplaced          prometheus.Gauge       `metric:"signpost_assigner_publishers_unplaced" help:"Publishers that have no indexer which takes their content, and that none can take now. Above 0: add an indexer."`
	lookFailures      prometheus.Counter     `metric:"signpost_assigner_look_failures_total" help:"Failed reads of an indexer's state. signpost pool list names the cause."`
	preferredFailures prometheus.Counter     `metric:"signpost_assigner_preferred_failures_total" help:"Failed reads of the list of publishers that an indexer has content of already. The plan is correct without it."`
	mapFailures       prometheus.Counter     `metric:"signpost_assigner_pool_map_failures_total" help:"Failed attempts to store the pool map or the intents at an indexer. If they persist, signpost health names the cause."`
	mapBytes          prometheus.Gauge       `metric:"signpost_assigner_pool_map_bytes" help:"Size of the largest form of the pool map in the last write. Indexers accept up to 64 MiB."`
	lookSeconds       prometheus.Histogram   `metric:"signpost_assigner_look_seconds" buckets:"0.001 4 8" help:"Seconds one read of one indexer's state took."`
	planSeconds       prometheus.Histogram   `metric:"signpost_assigner_plan_seconds" buckets:"0.0001 4 8" help:"Seconds to plan the pool and hand out the steps."`
}

func (m *Metrics) step(k plan.Kind, r result) {
	m.steps.WithLabelValues(k.String(), string(r)).Inc()
}

// setPool sets the gauges.
func (m *Metrics) setPool(states map[State]int, publishers, unplaced int) {
	for _, s := range []State{StateActive, StateFrozen, StateResting, StateStandby, StateDraining, StateDrained, StateDown, StateCrashing, StateLost, StateUnknown, StateStandalone, StateRefusing} {
		m.indexers.WithLabelValues(string(s)).Set(float64(states[s]))
	}
	m.publishers.Set(float64(publishers))
	m.unplaced.Set(float64(unplaced))
}
