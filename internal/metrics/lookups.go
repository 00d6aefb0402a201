// Package metrics derives the rate, latency and outcomes of lookups from the Prometheus metrics of a daemon.
package metrics

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Lookups reads the histograms at most once per readEvery, and keeps each reading for the duration recent.
const (
	readEvery = 5 * time.Second
	recent    = time.Minute
)

// lookups maps each latency histogram to the values of its first label that denote lookups.
var lookups = map[string][]string{
	"signpost_find_request_seconds":    {"line", "cid", "multihash", "cid-batch", "multihash-batch"},
	"signpost_routing_request_seconds": {""},
}

// Lookups computes a daemon's lookup rate and latency over the last minute. It is safe for concurrent use.
type Lookups struct {
	From prometheus.Gatherer

	mu       sync.Mutex
	readings []reading // the oldest first
}

// reading is a snapshot of a histogram. below holds the cumulative count for each upper bound.
type reading struct {
	at    time.Time
	count uint64
	below map[float64]uint64
}

// Rate is a lookup rate and its 99th percentile latency in seconds, interpolated as Prometheus does.
type Rate struct{ PerSecond, Seconds99 float64 }

// Look returns the rate over the last minute. It returns nil until it has two readings from that minute. If the latest
// interval was slower than the whole minute, Seconds99 is that of the interval, so that earlier fast lookups do not
// hide a new problem.
func (r *Lookups) Look(now time.Time) *Rate {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := slices.DeleteFunc(r.readings, func(old reading) bool { return now.Sub(old.at) > recent })
	if len(all) == 0 || now.Sub(all[len(all)-1].at) >= readEvery {
		all = append(all, r.read(now))
	}
	r.readings = all
	if len(all) < 2 {
		return nil
	}
	last := all[len(all)-1]
	is := last.since(all[0])
	is.Seconds99 = max(is.Seconds99, last.since(all[len(all)-2]).Seconds99)
	return &is
}

// since returns the rate between an earlier reading and r.
func (r reading) since(before reading) Rate {
	count, below := float64(r.count-before.count), 0.0
	is := Rate{PerSecond: count / r.at.Sub(before.at).Seconds()}
	for _, bound := range slices.Sorted(maps.Keys(r.below)) {
		in, rank := float64(r.below[bound]-before.below[bound]), 0.99*count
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
	sum := reading{at: now, below: make(map[float64]uint64)}
	families, _ := r.From.Gather() // an error concerns other metrics
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if label := append(m.GetLabel(), nil)[0].GetValue(); !slices.Contains(lookups[f.GetName()], label) {
				continue
			}
			h := m.GetHistogram()
			sum.count += h.GetSampleCount()
			for _, b := range h.GetBucket() {
				sum.below[b.GetUpperBound()] += b.GetCumulativeCount()
			}
		}
	}
	return sum
}
