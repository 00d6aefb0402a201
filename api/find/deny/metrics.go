package deny

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// listMetrics holds the metrics of a List. They are not registered with a daemon's registry here, because several
// components of a process can share a list. Each component registers the list with its own registry.
type listMetrics struct {
	entries  *prometheus.GaugeVec
	denied   *prometheus.CounterVec
	leftOut  *prometheus.CounterVec
	failures prometheus.Counter
	stale    prometheus.Gauge
	all      *prometheus.Registry // contains all metrics, so that they can be collected together
}

func newListMetrics() *listMetrics {
	reg := prometheus.NewRegistry()
	factory := promauto.With(reg)
	m := &listMetrics{
		all: reg,
		entries: factory.NewGaugeVec(prometheus.GaugeOpts{
			Name: "signpost_denylist_entries",
			Help: "Entries in the active denylist, by kind: multihash, double-hash, provider or context.",
		}, []string{"kind"}),
		denied: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "signpost_denylist_denied_total",
			Help: "Lookups refused because the key or peer is on this daemon's denylist, by kind of entry.",
		}, []string{"kind"}),
		leftOut: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "signpost_denylist_left_out_results_total",
			Help: "Results that this daemon's denylist removed from responses, by kind of entry: provider or context.",
		}, []string{"kind"}),
		failures: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_denylist_reload_failures_total",
			Help: "Times that the daemon could not load a changed denylist. The log names the line and the remedy.",
		}),
		stale: factory.NewGauge(prometheus.GaugeOpts{
			Name: "signpost_denylist_stale",
			Help: "1 while the active denylist is out of date because the file cannot be read, does not parse or has lost most " +
				"of its entries. The log says what to correct.",
		}),
	}
	for k, name := range kindNames {
		m.denied.WithLabelValues(string(name))
		if kind(k) == ofProvider || kind(k) == ofContext {
			m.leftOut.WithLabelValues(string(name))
		}
	}
	return m
}

// recordLoad updates the metrics after the denylist s has been loaded from the file.
func (m *listMetrics) recordLoad(s *set) {
	for k, n := range s.counts() {
		m.entries.WithLabelValues(string(kindNames[k])).Set(float64(n))
	}
	m.stale.Set(0)
}

// Describe implements prometheus.Collector.
func (l *List) Describe(ch chan<- *prometheus.Desc) { l.metrics.all.Describe(ch) }

// Collect implements prometheus.Collector.
func (l *List) Collect(ch chan<- prometheus.Metric) { l.metrics.all.Collect(ch) }
