package node

import (
	"net"
	"net/http"
	"slices"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/internal/base/metrics"
	"github.com/signpost-index/signpost/internal/cluster/hooks"
	"github.com/signpost-index/signpost/internal/network/mount"
)

// daemonLabel distinguishes the series of a machine's daemons, which have some metrics in common. The series of the first daemon do not
// have it, so they are the same as if that daemon ran alone.
const daemonLabel = "daemon"

// metricsPort serves the metrics of all daemons of a machine as one Prometheus target. The health report at its root is that of the
// first daemon. Each further daemon also has its own metrics and health report below its name.
type metricsPort struct {
	listener net.Listener // may be nil
	daemons  []*daemonMetrics
}

// add registers a daemon, and returns the listener and the hook for its metrics. Both are nil if the machine serves no metrics.
func (p *metricsPort) add(name string) (net.Listener, hooks.ShareMetrics) {
	if p.listener == nil {
		return nil, nil
	}
	d := &daemonMetrics{
		name:    name,
		labeled: len(p.daemons) > 0,
		point:   mount.NewPoint(p.listener.Addr(), "no "+name+" is running on this machine"),
	}
	p.daemons = append(p.daemons, d)
	return d.point, d.share
}

// handler returns the port's handler. All daemons must have been added.
func (p *metricsPort) handler() http.Handler {
	var all prometheus.Gatherers
	for _, d := range p.daemons {
		all = append(all, d)
	}
	h := api.Below(health.Path, p.daemons[0].point, promhttp.HandlerFor(metrics.WithRuntime(all), promhttp.HandlerOpts{}))
	for _, d := range p.daemons[1:] {
		h = api.Below("/"+d.name+"/", http.StripPrefix("/"+d.name, d), h)
	}
	return h
}

// daemonMetrics has the metrics of a daemon that may start and stop repeatedly. It is safe for concurrent use.
type daemonMetrics struct {
	name    string
	labeled bool
	point   *mount.Point

	mu      sync.RWMutex        // held while gathering, so that a daemon is not closed in the meantime
	current prometheus.Gatherer // nil while the daemon is not running
}

// share implements hooks.ShareMetrics.
func (d *daemonMetrics) share(g prometheus.Gatherer) (withdraw func()) {
	d.set(g)
	return func() { d.set(nil) }
}

func (d *daemonMetrics) set(g prometheus.Gatherer) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.current = g
}

// Gather implements prometheus.Gatherer.
func (d *daemonMetrics) Gather() ([]*dto.MetricFamily, error) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	if d.current == nil {
		return nil, nil
	}
	families, err := d.current.Gather()
	if !d.labeled {
		return families, err
	}
	label := &dto.LabelPair{Name: new(daemonLabel), Value: &d.name}
	for _, family := range families {
		for _, series := range family.Metric {
			series.Label = append(slices.Clip(series.Label), label) // the collector owns the original slice
		}
	}
	return families, err
}

// ServeHTTP serves the daemon's own paths. A daemon that is not running has no metrics. That is not an error, because most machines of a
// healthy pool run no assigner.
func (d *daemonMetrics) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == health.Path {
		d.point.ServeHTTP(w, r)
	} else if !d.point.TryServe(w, r) {
		promhttp.HandlerFor(prometheus.Gatherers{}, promhttp.HandlerOpts{}).ServeHTTP(w, r)
	}
}
