package metrics

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
)

// WithRuntime returns a Gatherer of a daemon's own metrics and those of the Go runtime and the process.
//
// The latter read several files of /proc, and briefly stop all goroutines. They are kept out of the daemon's registry, which Lookups
// and ReadCounters gather every few seconds, so that only a scrape has this cost.
func WithRuntime(daemon prometheus.Gatherer) prometheus.Gatherer {
	runtime := prometheus.NewRegistry()
	runtime.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return prometheus.Gatherers{daemon, runtime}
}
