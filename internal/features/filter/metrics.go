package filter

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// poolMetrics holds the metrics of a Pool.
type poolMetrics struct {
	received prometheus.Counter
	wrong    prometheus.Counter
}

// newPoolMetrics creates the pool's metrics and registers them with reg, which may be nil.
func newPoolMetrics(reg prometheus.Registerer, p *Pool) *poolMetrics {
	factory := promauto.With(reg)
	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "signpost_filter_backends",
		Help: "Indexers for which this frontend has a usable filter. " +
			"If it stays below signpost_fanout_backends, the frontend's log says why.",
	}, func() float64 {
		followed, _, _ := p.totals()
		return followed
	})
	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "signpost_filter_keys",
		Help: "Fingerprints in this frontend's filters, summed over all indexers.",
	}, func() float64 {
		_, keys, _ := p.totals()
		return keys
	})
	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "signpost_filter_bytes",
		Help: "Bytes of memory that this frontend's filters use. The limit is --filter-memory.",
	}, func() float64 {
		_, _, bytes := p.totals()
		return bytes
	})
	return &poolMetrics{
		received: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_filter_received_bytes_total",
			Help: "Bytes of filter updates that this frontend received from indexers, 8 for each new multihash. " +
				"The initial load of a filter is not counted.",
		}),
		wrong: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_filter_wrong_total",
			Help: "Times that a filter was wrong: an indexer had a multihash that was missing from its filter. " +
				"The frontend then reloaded that indexer's filter.",
		}),
	}
}
