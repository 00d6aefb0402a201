package delivery

import (
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/signpost-index/signpost/api/health"
)

// Metrics holds the metrics for receiving, storing and delivering announces.
type Metrics struct {
	Received        *prometheus.CounterVec
	duplicates      prometheus.Counter
	refused         prometheus.Counter
	Unavailable     *prometheus.CounterVec
	expired         prometheus.Counter
	forwarded       *prometheus.CounterVec
	passed          *prometheus.CounterVec
	Polls           *prometheus.CounterVec
	deliverySeconds prometheus.Histogram
	passive         prometheus.Gauge
	publishers      prometheus.Gauge
	bytes           prometheus.Gauge
	damaged         prometheus.Counter
	failures        prometheus.Counter
}

// NewMetrics creates the metrics and registers them with reg, which may be nil.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	factory := promauto.With(reg)
	return &Metrics{
		Received: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "signpost_assigner_announces_received_total",
			Help: "Announces received, by source: direct (HTTP) or gossip.",
		}, []string{"source"}),
		duplicates: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_assigner_announces_duplicate_total",
			Help: "Announces dropped because the assigner had received them before.",
		}),
		refused: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_assigner_announces_refused_total",
			Help: "Announces refused because the pool's policy denies their publisher (signpost pool deny).",
		}),
		Unavailable: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "signpost_assigner_announces_unavailable_total",
			Help: "Announces refused with 503, by reason. not_taken means that indexers are slow or down, and there is no journal. " +
				"journal_full and no_room mean that indexers have been slow or down for a long time. " +
				"crowded means that too many new publishers at the announced address have never worked. " +
				"passive means that this assigner is a standby, and the primary cannot accept announces.",
		}, []string{"reason"}),
		expired: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_assigner_announces_expired_total",
			Help: "Stored announces that the assigner evicted to free space before an indexer accepted them.",
		}),
		forwarded: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "signpost_assigner_announces_forwarded_total",
			Help: "Announces sent to indexers, by result: accepted or failed. A retry counts again.",
		}, []string{"result"}),
		passed: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "signpost_assigner_announces_passed_on_total",
			Help: "Announces forwarded to receivers other than the pool's indexers. The label way is gossip, url, " +
				"or primary (a standby forwards to its primary). The result is accepted, failed (each attempt counts) or dropped. " +
				"If dropped grows, the receiver is too slow or refuses announces.",
		}, []string{"way", "result"}),
		Polls: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "signpost_assigner_polls_total",
			Help: "After it starts, the assigner asks indexers to poll their publishers. This counts those publishers, by result: " +
				"asked, running, heard (an announce arrived first), failed (the log has the cause).",
		}, []string{"result"}),
		deliverySeconds: factory.NewHistogram(prometheus.HistogramOpts{
			Name: "signpost_assigner_announce_taken_seconds",
			Help: "Seconds from receiving an announce until an indexer has accepted it, including the time to assign its publisher. " +
				"If it grows, indexers are slow, or publishers are waiting to be assigned.",
			Buckets: prometheus.ExponentialBuckets(0.001, 4, 10),
		}),
		passive: factory.NewGauge(prometheus.GaugeOpts{
			Name: "signpost_assigner_passive",
			Help: "1 while this assigner is a passive standby, otherwise 0.",
		}),
		publishers: factory.NewGauge(prometheus.GaugeOpts{
			Name: "signpost_assigner_journal_publishers",
			Help: "Publishers with an announce in the journal that no indexer has accepted yet. If the number keeps growing, " +
				"signpost pool list shows which indexers are down or slow.",
		}),
		bytes: factory.NewGauge(prometheus.GaugeOpts{
			Name: "signpost_assigner_journal_live_bytes",
			Help: "Bytes of the announces in the journal that no indexer has accepted yet.",
		}),
		damaged: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_assigner_journal_damaged_total",
			Help: "Damaged records that the assigner skipped in the journal. Above 0: check the disk of --journal.",
		}),
		failures: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_assigner_journal_failures_total",
			Help: "Failed writes of the journal. Above 0: check the disk of --journal.",
		}),
	}
}

func (m *Metrics) received(direct bool) {
	source := "gossip"
	if direct {
		source = "direct"
	}
	m.Received.WithLabelValues(source).Inc()
}

// Checks returns the health checks for announces.
func (t *Table) Checks() []health.Check {
	m := t.cfg.Metrics
	lost := []prometheus.Collector{m.expired}
	for _, e := range []*Error{ErrNoRoom, ErrJournalFull, ErrNotTaken} {
		lost = append(lost, m.Unavailable.WithLabelValues(e.Reason))
	}
	checks := []health.Check{{Code: health.PublisherUnfetched, Look: t.noAddress}}
	if g := t.cfg.Gossip; g != nil {
		lost = append(lost, g.Dropped())
		checks = append(checks, health.Check{Code: health.GossipAlone, Look: func(time.Time) string { return health.Alone(g.Peers()) }})
	}
	dropped := &health.Growth{Within: 10 * time.Minute, Counters: lost}
	checks = append(checks, health.Check{
		Code: health.AnnouncesDropped,
		Look: dropped.Said("announces refused with 503, evicted, or dropped from gossip: %.0f"),
	})
	if t.journal != nil {
		failed := &health.Growth{Within: time.Minute, Counters: []prometheus.Collector{m.failures}}
		checks = append(checks, health.Check{Code: health.JournalFailed, Look: func(now time.Time) string {
			if detail := failed.Said("failed writes: %.0f")(now); detail != "" {
				return fmt.Sprintf("%s; the last one: %v", detail, t.journal.lastError.Load())
			}
			return ""
		}})
	}
	if s := t.cfg.Standby; s != nil {
		checks = append(checks, health.Check{Code: health.StandingBy, Look: func(time.Time) string {
			if s.Active() {
				return ""
			}
			return "for " + s.cfg.Primary
		}})
	}
	return checks
}
