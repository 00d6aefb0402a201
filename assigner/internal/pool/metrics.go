package pool

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/signpost-index/signpost/assigner/internal/plan"
)

// Metrics holds the metrics for polls, plans, steps and pool maps.
type Metrics struct {
	steps             *prometheus.CounterVec
	spentHandoffs     prometheus.Counter
	indexers          *prometheus.GaugeVec
	publishers        prometheus.Gauge
	unplaced          prometheus.Gauge
	pollFailures      prometheus.Counter
	preferredFailures prometheus.Counter
	mapFailures       prometheus.Counter
	mapBytes          prometheus.Gauge
	pollSeconds       prometheus.Histogram
	planSeconds       prometheus.Histogram
}

// NewMetrics creates the metrics and registers them with reg, which may be nil.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	factory := promauto.With(reg)
	return &Metrics{
		steps: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "signpost_assigner_steps_total",
			Help: "Steps that the assigner sent to indexers, by step (assign, handoff, release) and result. " +
				"If refused or no_answer grows, signpost pool events shows the steps and the causes.",
		}, []string{"step", "result"}),
		spentHandoffs: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_assigner_handoffs_spent_total",
			Help: "Publisher handoffs that had no effect, because the previous indexer had none of the publisher's content. " +
				"The assigner assigns these publishers from scratch.",
		}),
		indexers: factory.NewGaugeVec(prometheus.GaugeOpts{
			Name: "signpost_assigner_indexers",
			Help: "Indexers of the pool, by state. " +
				"The states down, crashing, unwritable, lost, standalone and refusing-token need attention, " +
				"as does unknown after the first minute: run signpost pool list.",
		}, []string{"state"}),
		publishers: factory.NewGauge(prometheus.GaugeOpts{
			Name: "signpost_assigner_publishers",
			Help: "Publishers assigned to an indexer.",
		}),
		unplaced: factory.NewGauge(prometheus.GaugeOpts{
			Name: "signpost_assigner_publishers_unplaced",
			Help: "Publishers whose new content is not ingested, because no indexer can accept them now. Above 0: add an indexer.",
		}),
		pollFailures: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_assigner_look_failures_total",
			Help: "Failed polls of an indexer's state. signpost pool list names the cause.",
		}),
		preferredFailures: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_assigner_preferred_failures_total",
			Help: "Failed attempts to ask an indexer which publishers it already has content for. " +
				"Assignment works correctly without this information.",
		}),
		mapFailures: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_assigner_pool_map_failures_total",
			Help: "Failed attempts to save the publisher assignments (pool map) or the operators' requests (intents) on an indexer. " +
				"If the failures persist, signpost health names the cause.",
		}),
		mapBytes: factory.NewGauge(prometheus.GaugeOpts{
			Name: "signpost_assigner_pool_map_bytes",
			Help: "Size in bytes of the publisher assignments (pool map) that the assigner last saved on the indexers. " +
				"If it sent several encodings, this is the largest. Indexers accept up to 64 MiB.",
		}),
		pollSeconds: factory.NewHistogram(prometheus.HistogramOpts{
			Name:    "signpost_assigner_look_seconds",
			Help:    "Duration of one poll of an indexer's state, in seconds.",
			Buckets: prometheus.ExponentialBuckets(0.001, 4, 8),
		}),
		planSeconds: factory.NewHistogram(prometheus.HistogramOpts{
			Name:    "signpost_assigner_plan_seconds",
			Help:    "Time to compute a plan and dispatch its steps, in seconds.",
			Buckets: prometheus.ExponentialBuckets(0.0001, 4, 8),
		}),
	}
}

func (m *Metrics) step(k plan.Kind, r result) {
	m.steps.WithLabelValues(k.String(), string(r)).Inc()
}

// setPool sets the gauges.
func (m *Metrics) setPool(states map[State]int, publishers, unplaced int) {
	for _, s := range []State{
		StateActive, StateFrozen, StateResting, StateStandby, StateDraining, StateDrained,
		StateDown, StateCrashing, StateUnwritable, StateLost, StateUnknown, StateStandalone, StateRefusing,
	} {
		m.indexers.WithLabelValues(string(s)).Set(float64(states[s]))
	}
	m.publishers.Set(float64(publishers))
	m.unplaced.Set(float64(unplaced))
}
