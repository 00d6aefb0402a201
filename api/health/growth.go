package health

import (
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// Growth measures the recent increase of a set of counters. It is meant for a single Check, and is not safe for
// concurrent use.
//
// This is an implementation detail of Signpost.
type Growth struct {
	Within   time.Duration // the measurement resets after this long without an increase
	Counters []prometheus.Collector

	grew         time.Time // time of the last increase
	before, last float64   // the counters' sum at the start of the measurement, and their latest sum
}

// Lately returns how much the counters have increased recently. The measurement restarts whenever the counters stay
// unchanged for the duration g.Within. The first call only records their initial values.
func (g *Growth) Lately(now time.Time) float64 {
	sum := 0.0
	for _, c := range g.Counters {
		sum += Sum(c)
	}
	switch {
	case g.grew.IsZero():
		g.grew, g.before = now, sum
	case now.Sub(g.grew) >= g.Within:
		g.before = g.last
	}
	if sum > g.last {
		g.grew, g.last = now, sum
	}
	return sum - g.before
}

// Sum adds up the counters and gauges of a collector.
//
// This is an implementation detail of Signpost.
func Sum(c prometheus.Collector) float64 {
	ch := make(chan prometheus.Metric)
	go func() {
		defer close(ch)
		c.Collect(ch)
	}()
	sum := 0.0
	for m := range ch {
		var out dto.Metric
		if m.Write(&out) == nil {
			sum += out.GetCounter().GetValue() + out.GetGauge().GetValue()
		}
	}
	return sum
}

// Said returns a function for Check.Look that reports any recent increase. format must have one verb for a float64.
func (g *Growth) Said(format string) func(now time.Time) string {
	return func(now time.Time) string {
		by := g.Lately(now)
		if by == 0 {
			return ""
		}
		return fmt.Sprintf(format, by)
	}
}
