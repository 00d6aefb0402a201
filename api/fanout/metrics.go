package fanout

import (
	"github.com/prometheus/client_golang/prometheus"
)

// counts holds the metrics of a Finder.
type counts struct {
	backends prometheus.Gauge         `metric:"signpost_fanout_backends" help:"Indexers that this frontend queries."`
	seconds  *prometheus.HistogramVec `metric:"signpost_fanout_backend_seconds" labels:"backend" buckets:"0.0005 2.5 12" help:"Duration in seconds of requests to an indexer, including failed ones, by backend (the indexer's find URL)."`
	failures *prometheus.CounterVec   `metric:"signpost_fanout_backend_failures_total" labels:"backend" help:"Requests to an indexer that failed or timed out, by backend (the indexer's find URL)."`
	skipped  *prometheus.CounterVec   `metric:"signpost_fanout_backend_skipped_total" labels:"backend" help:"Requests that were not sent to an indexer because its circuit breaker was open, by backend (the indexer's find URL)."`
	open     *prometheus.GaugeVec     `metric:"signpost_fanout_backend_open" labels:"backend" help:"1 while an indexer's circuit breaker is open, so that this frontend queries it only once a second, by backend (the indexer's find URL)."`
	spare    prometheus.Gauge         `metric:"signpost_fanout_spare_backends" help:"Indexers any one of which can fail without making answers partial, because other indexers have all of its content. With two complete replicas, these are all indexers."`
	spared   prometheus.Counter       `metric:"signpost_fanout_spared_total" help:"Requests that this frontend did not send to an indexer because its filter shows that the indexer does not have the multihash."`
	doubted  prometheus.Counter       `metric:"signpost_fanout_doubted_total" help:"Requests that this frontend sent to an indexer to verify its filter, for one in a thousand lookups that found nothing."`
	again    *prometheus.CounterVec   `metric:"signpost_fanout_again_total" labels:"answer" help:"Lookups answered without querying an indexer, by answer: kept (cached from an earlier lookup, see --cache-for)."`
}

// forget deletes the series of a backend that has been removed.
func (m *counts) forget(backend string) {
	m.seconds.DeleteLabelValues(backend)
	m.failures.DeleteLabelValues(backend)
	m.skipped.DeleteLabelValues(backend)
	m.open.DeleteLabelValues(backend)
}
