package metrics

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Lookups reads the histograms at most once in readEvery, and keeps the readings for recent.
const (
	readEvery = 5 * time.Second
	recent    = time.Minute
)

// lookups are the histograms of lookups, by the value of their first label.
var lookups = map[string][]string{
	"signpost_find_request_seconds":    {"line", "cid", "multihash", "cid-batch", "multihash-batch"},
	"signpost_routing_request_seconds": {""},
}

// Lookups tells how many lookups a daemon answered in the last minute, and how quickly. It is safe for
// concurrent use.
type Lookups struct {
	From prometheus.Gatherer

	mu       sync.Mutex
	readings []reading // the oldest first
}

// reading has how many values there were up to each bound.
type reading struct {
	at    time.Time
	count uint64
	below map[float64]uint64
}

// Rate is how many lookups are answered a second, and within how many seconds 99 of 100 are, as Prometheus
// estimates it.
type Rate struct{ PerSecond, Seconds99 float64 }

// Look returns nil if it was not called within the last minute. If the last seconds were slower than the
// minute, Seconds99 is theirs: trouble shows at once, however many quick lookups came before.
func (r *Lookups) Look(now time.Time) *Rate {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := slices.DeleteFunc(r.readings, func(old reading) bool { return now.Sub(old.at) > recent })
	if len(all) == 0 || now.Sub(all[len(all)-1].at) >= readEvery {
		all = append(all, r.read(now))
	}
	if r.readings = all; len(all) < 2 {
		return nil
	}
	last := all[len(all)-1]
	is := last.since(all[0])
	is.Seconds99 = max(is.Seconds99, last.since(all[len(all)-2]).Seconds99)
	return &is
}

// since is the rate between two readings.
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

// read adds up the histograms.
func (r *Lookups) read(now time.Time) reading {
	sum := reading{at: now, below: make(map[float64]uint64)}
	families, _ := r.From.Gather() // an error is about other metrics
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
