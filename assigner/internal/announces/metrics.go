package announces

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/api/health"
)

// Metrics holds the metrics for receiving, storing and delivering announces.
type Metrics struct {
	Received        *prometheus.CounterVec `metric:"signpost_assigner_announces_received_total" labels:"source" help:"Announces received, by source: direct (HTTP) or gossip."`
	duplicates      prometheus.Counter     `metric:"signpost_assigner_announces_duplicate_total" help:"Announces dropped because the assigner had received them before."`
	refused         prometheus.Counter     `metric:"signpost_assigner_announces_refused_total" help:"Announces refused because the pool's policy denies their publisher (signpost pool deny)."`
	Unavailable     *prometheus.CounterVec `metric:"signpost_assigner_announces_unavailable_total" labels:"reason" help:"Announces refused with 503, by reason. not_taken: indexers are slow or down, and there is no journal; journal_full, no_room: they have been slow or down for a long time; passive: this assigner is a standby, and the primary cannot accept them."`
	expired         prometheus.Counter     `metric:"signpost_assigner_announces_expired_total" help:"Stored announces that the assigner evicted to free space before an owner accepted them."`
	forwarded       *prometheus.CounterVec `metric:"signpost_assigner_announces_forwarded_total" labels:"result" help:"Announces sent to indexers, by result: accepted or failed. A retry counts again."`
	passed          *prometheus.CounterVec `metric:"signpost_assigner_announces_passed_on_total" labels:"way result" help:"Announces forwarded outside the pool, by way (gossip, url, or primary from a standby) and result: accepted, failed (a retry counts again), dropped. If dropped grows, the receiver is too slow or refuses them."`
	Polls           *prometheus.CounterVec `metric:"signpost_assigner_polls_total" labels:"result" help:"Publishers that owners were asked to poll after the assigner started, by result: asked, running, heard (an announce arrived first), failed (the log has the cause)."`
	deliverySeconds prometheus.Histogram   `metric:"signpost_assigner_announce_taken_seconds" buckets:"0.001 4 10" help:"Seconds from receiving an announce until an owner has accepted it, including the time to assign its publisher. If it grows, indexers are slow, or publishers are waiting to be assigned."`
	passive         prometheus.Gauge       `metric:"signpost_assigner_passive" help:"1 while this assigner is a passive standby, otherwise 0."`
	publishers      prometheus.Gauge       `metric:"signpost_assigner_journal_publishers" help:"Publishers with an announce in the journal that no owner has accepted yet. If it keeps growing, signpost pool list shows which indexers are down or slow."`
	bytes           prometheus.Gauge       `metric:"signpost_assigner_journal_live_bytes" help:"Bytes of the announces in the journal that no owner has accepted yet."`
	damaged         prometheus.Counter     `metric:"signpost_assigner_journal_damaged_total" help:"Damaged records that the assigner skipped in the journal. Above 0: check the disk of --journal."`
	failures        prometheus.Counter     `metric:"signpost_assigner_journal_failures_total" help:"Failed writes of the journal. Above 0: check the disk of --journal."`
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
		checks = append(checks, health.Check{Code: health.JournalFailed, Look: failed.Said("failed writes: %.0f")})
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
