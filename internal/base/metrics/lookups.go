// Package metrics derives the rate, latency and outcomes of lookups from the Prometheus metrics of a daemon.
package metrics

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Lookups reads the histograms at most once per readInterval, and keeps each reading for rateWindow.
const (
	readInterval = 5 * time.Second
	rateWindow   = time.Minute
)

// lookupLabels selects the series that measure lookups. It maps the name of each latency histogram to the relevant
// values of that histogram's first label.
var lookupLabels = map[string][]string{
	"signpost_find_request_seconds":    {"line", "cid", "multihash", "cid-batch", "multihash-batch"},
	"signpost_routing_request_seconds": {""},
}

// Lookups computes a daemon's lookup rate and latency over the last minute. It is safe for concurrent use.
type Lookups struct {
	From prometheus.Gatherer

	mu       sync.Mutex
	readings []reading // the oldest first
}

// reading is a snapshot of a histogram, with the cumulative count for each bucket's upper bound.
type reading struct {
	at         time.Time
	count      uint64
	cumulative map[float64]uint64
}

// Rate is a lookup rate and its 99th percentile latency in seconds, interpolated as Prometheus does.
type Rate struct{ PerSecond, Seconds99 float64 }

// Look returns the rate over the last minute. It returns nil until it has two readings from that minute. Seconds99 is
// the greater of two latencies: that of the whole minute, and that between the last two readings. Earlier fast lookups
// thus do not hide a new problem.
func (r *Lookups) Look(now time.Time) *Rate {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := slices.DeleteFunc(r.readings, func(old reading) bool { return now.Sub(old.at) > rateWindow })
	if len(all) == 0 || now.Sub(all[len(all)-1].at) >= readInterval {
		all = append(all, r.read(now))
	}
	r.readings = all
	if len(all) < 2 {
		return nil
	}
	last := all[len(all)-1]
	is := last.rateSince(all[0])
	is.Seconds99 = max(is.Seconds99, last.rateSince(all[len(all)-2]).Seconds99)
	return &is
}

// rateSince returns the rate between an earlier reading and r.
func (r reading) rateSince(before reading) Rate {
	count, below := float64(r.count-before.count), 0.0
	is := Rate{PerSecond: count / r.at.Sub(before.at).Seconds()}
	for _, bound := range slices.Sorted(maps.Keys(r.cumulative)) {
		in, rank := float64(r.cumulative[bound]-before.cumulative[bound]), 0.99*count
		if in >= rank {
			is.Seconds99 += (bound - is.Seconds99) * (rank - below) / max(in-below, 1)
			break
		}
		is.Seconds99, below = bound, in
	}
	return is
}

// read returns the sum of the lookup histograms.
func (r *Lookups) read(now time.Time) reading {
	sum := reading{at: now, cumulative: make(map[float64]uint64)}
	families, _ := r.From.Gather() // an error would concern other metrics, so ignore it
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if label := append(m.GetLabel(), nil)[0].GetValue(); !slices.Contains(lookupLabels[f.GetName()], label) {
				continue
			}
			h := m.GetHistogram()
			sum.count += h.GetSampleCount()
			for _, b := range h.GetBucket() {
				sum.cumulative[b.GetUpperBound()] += b.GetCumulativeCount()
			}
		}
	}
	return sum
}
