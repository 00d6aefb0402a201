package fanout

import (
	"github.com/prometheus/client_golang/prometheus"
)

// counts holds the metrics of a Finder.
type counts struct {
	backends prometheus.Gauge         `metric:"signpost_fanout_backends" help:"Indexers that this frontend asks."`
	seconds  *prometheus.HistogramVec `metric:"signpost_fanout_backend_seconds" labels:"backend" buckets:"0.0005 2.5 12" help:"Seconds an indexer took for its part of an answer, failed or not, by backend: the indexer's find URL."`
	failures *prometheus.CounterVec   `metric:"signpost_fanout_backend_failures_total" labels:"backend" help:"Answers that an indexer did not give, or not in time, by backend: the indexer's find URL."`
	skipped  *prometheus.CounterVec   `metric:"signpost_fanout_backend_skipped_total" labels:"backend" help:"Requests that were not sent to an indexer because its circuit breaker was open, by backend: the indexer's find URL."`
	open     *prometheus.GaugeVec     `metric:"signpost_fanout_backend_open" labels:"backend" help:"1 while this frontend asks an indexer only once a second because it failed, by backend: the indexer's find URL."`
	spare    prometheus.Gauge         `metric:"signpost_fanout_spare_backends" help:"Indexers any one of which can fail without making answers partial, because other indexers have all of its content. With two complete replicas, these are all indexers."`
	spared   prometheus.Counter       `metric:"signpost_fanout_spared_total" help:"Questions that this frontend did not send to an indexer because it knows that the indexer lacks the key."`
	doubted  prometheus.Counter       `metric:"signpost_fanout_doubted_total" help:"Questions that this frontend sent to an indexer to check that the indexer lacks the key, for one in a thousand lookups that found nothing."`
	again    *prometheus.CounterVec   `metric:"signpost_fanout_again_total" labels:"answer" help:"Lookups for which no indexer was asked, by answer: kept (from an earlier lookup, see --cache-for)."`
}

// forget deletes the series of a backend that has been removed.
func (m *counts) forget(backend string) {
	m.seconds.DeleteLabelValues(backend)
	m.failures.DeleteLabelValues(backend)
	m.skipped.DeleteLabelValues(backend)
	m.open.DeleteLabelValues(backend)
}
