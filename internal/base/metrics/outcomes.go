package metrics

import (
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// Counters is a snapshot of a frontend's Prometheus metrics for lookups. Two snapshots yield the Outcomes between them.
// Reusing these metrics avoids extra work in each lookup.
type Counters struct {
	at                        time.Time
	requests, failed, partial float64
	delayed, refused          float64
	backends                  map[string]backendCounters // by find URL
}

type backendCounters struct {
	latency           reading
	seconds           float64 // the sum of all latencies
	failures, skipped float64
}

// Outcomes describes the lookups between two snapshots.
type Outcomes struct {
	Requests float64
	Failed   float64                   // answered with 503 or 500
	Partial  float64                   // answered with incomplete results
	Delayed  float64                   // delayed by an overload
	Refused  float64                   // refused because of an overload
	Backends map[string]BackendOutcome // by find URL; only indexers that a lookup needed
}

// BackendOutcome describes the lookups that needed one indexer.
type BackendOutcome struct {
	PerSecond              float64
	FailedShare            float64 // from 0 to 1, including lookups that the circuit breaker skipped
	MeanSeconds, Seconds99 float64 // latency of the requests that were sent to the indexer
}

// nonLookupEndpoints are the endpoints besides lookups whose responses can be counted as failed or partial.
var nonLookupEndpoints = []string{"providers", "provider", "stats"}

// ReadCounters takes a snapshot.
func ReadCounters(from prometheus.Gatherer, now time.Time) Counters {
	c := Counters{at: now, backends: make(map[string]backendCounters)}
	families, _ := from.Gather() // an error would concern other metrics, so ignore it
	for _, f := range families {
		for _, m := range f.GetMetric() {
			c.add(f.GetName(), m)
		}
	}
	return c
}

func (c *Counters) add(name string, m *dto.Metric) {
	label := append(m.GetLabel(), nil)[0].GetValue()
	value := m.GetCounter().GetValue()
	switch name {
	case "signpost_find_request_seconds":
		if slices.Contains(lookupLabels[name], label) || slices.Contains(nonLookupEndpoints, label) {
			c.requests += float64(m.GetHistogram().GetSampleCount())
		}
	case "signpost_find_undecided_total", "signpost_find_failed_total":
		c.failed += value
	case "signpost_find_partial_total":
		c.partial += value
	case "signpost_routing_answers_total":
		c.requests += value
		switch label {
		case "undecided", "failed":
			c.failed += value
		case "partial":
			c.partial += value
		}
	case "signpost_fanout_delayed_total":
		c.delayed = value
	case "signpost_fanout_refused_total":
		c.refused = value
	case "signpost_fanout_backend_seconds":
		b := c.backends[label]
		h := m.GetHistogram()
		b.seconds = h.GetSampleSum()
		b.latency = reading{count: h.GetSampleCount(), cumulative: make(map[float64]uint64)}
		for _, bucket := range h.GetBucket() {
			b.latency.cumulative[bucket.GetUpperBound()] = bucket.GetCumulativeCount()
		}
		c.backends[label] = b
	case "signpost_fanout_backend_failures_total":
		b := c.backends[label]
		b.failures = value
		c.backends[label] = b
	case "signpost_fanout_backend_skipped_total":
		b := c.backends[label]
		b.skipped = value
		c.backends[label] = b
	}
}

// Since returns the outcomes between an earlier snapshot and c.
func (c Counters) Since(before Counters) Outcomes {
	o := Outcomes{Failed: c.failed - before.failed, Partial: c.partial - before.partial, Backends: make(map[string]BackendOutcome)}
	o.Requests = max(c.requests-before.requests, o.Failed+o.Partial) // a snapshot is not atomic
	o.Delayed, o.Refused = c.delayed-before.delayed, c.refused-before.refused
	for name, b := range c.backends {
		old := before.backends[name]
		if b.latency.count < old.latency.count || b.failures < old.failures || b.skipped < old.skipped {
			old = backendCounters{} // the indexer has left the pool and joined again
		}
		sent, skipped := float64(b.latency.count-old.latency.count), b.skipped-old.skipped
		if sent+skipped == 0 {
			continue
		}
		b.latency.at, old.latency.at = c.at, before.at
		o.Backends[name] = BackendOutcome{
			PerSecond:   (sent + skipped) / c.at.Sub(before.at).Seconds(),
			FailedShare: min((b.failures-old.failures+skipped)/(sent+skipped), 1),
			MeanSeconds: (b.seconds - old.seconds) / max(sent, 1),
			Seconds99:   b.latency.rateSince(old.latency).Seconds99,
		}
	}
	return o
}
