// Package growth estimates how fast sampled values grow, using exponentially weighted moving averages. A [Forecast]
// tracks one value, such as disk usage. [Rates] tracks the multihash count of each publisher.
//
// The caller supplies all timestamps, and nothing is persisted.
package growth

import (
	"math"
	"time"
)

const (
	// shortTerm is the time constant of the short-term growth rate. It is longer than a compaction, which temporarily
	// enlarges the store.
	shortTerm = time.Minute
	// longTerm is the time constant of the long-term growth rate. It keeps one idle minute from changing a forecast
	// of several days.
	longTerm = time.Hour
	// forecastSoon selects the growth rate for a forecast. If the short-term rate would use up the remaining room
	// within this time, the forecast uses that rate, because the long-term rate would react too late.
	forecastSoon = 20 * time.Minute
	// forecastMin is how long a value must have been sampled before a forecast is made.
	forecastMin = 5 * time.Second
	// Until a value has been sampled for fullHistory, a forecast reaches at most earlyReach times as far ahead as the
	// samples reach back. The files that a start creates thus predict nothing, but a disk that fills within minutes does.
	fullHistory = 10 * time.Minute
	earlyReach  = 30
	// forecastMax is the longest time that a forecast may predict.
	forecastMax = 365 * 24 * time.Hour
)

// Forecast estimates the growth rate of a sampled value, and the time until it has grown by a given amount. The caller
// supplies all timestamps.
type Forecast struct {
	first, at    time.Time
	value        float64
	seen         int
	minute, hour mean // the rate, averaged over shortTerm and longTerm
}

// mean is an exponentially weighted moving average. The zero value has no samples.
type mean struct{ sum, weight float64 }

// decay reduces the weight of all samples to account for the elapsed time. A weight falls by a factor of e in each
// timeConstant.
func (m *mean) decay(elapsed, timeConstant time.Duration) {
	kept := math.Exp(-elapsed.Seconds() / timeConstant.Seconds())
	m.sum, m.weight = kept*m.sum, kept*m.weight
}

// add decays the existing samples, and then adds a value that was in effect during the elapsed time.
func (m *mean) add(value float64, elapsed, timeConstant time.Duration) {
	m.decay(elapsed, timeConstant)
	weight := -math.Expm1(-elapsed.Seconds() / timeConstant.Seconds())
	m.sum, m.weight = m.sum+weight*value, m.weight+weight
}

// value returns the average, or 0 if there are no samples.
func (m mean) value() float64 {
	if m.weight == 0 {
		return 0
	}
	return m.sum / m.weight
}

// Add records a sample. It ignores a sample that is not later than the previous one.
func (f *Forecast) Add(at time.Time, value float64) {
	passed := at.Sub(f.at)
	switch {
	case f.seen == 0:
		f.first = at
	case passed <= 0:
		return
	default:
		rate := (value - f.value) / passed.Seconds()
		f.minute.add(rate, passed, shortTerm)
		f.hour.add(rate, passed, longTerm)
	}
	f.at, f.value, f.seen = at, value, f.seen+1
}

// Observed returns the time between the first and the last sample.
func (f *Forecast) Observed() time.Duration { return f.at.Sub(f.first) }

// Rate returns the short-term growth per second, or 0 if it is not known yet.
func (f *Forecast) Rate() float64 { return f.minute.value() }

// Until estimates the time until the value has grown by the given amount. It uses the short-term rate if that rate
// gives a time below forecastSoon, and the long-term rate otherwise. It returns false if the estimate exceeds
// forecastMax, or if the history is too short for it.
func (f *Forecast) Until(amount float64) (time.Duration, bool) {
	if amount <= 0 {
		return 0, true
	}
	if f.seen < 2 || f.Observed() < forecastMin {
		return 0, false
	}
	rate := f.hour.value()
	if f.Rate()*forecastSoon.Seconds() > amount {
		rate = f.Rate()
	}
	reach := forecastMax
	if f.Observed() < fullHistory {
		reach = earlyReach * f.Observed()
	}
	if rate > 0 && amount/rate < reach.Seconds() {
		return time.Duration(amount / rate * float64(time.Second)), true
	}
	return 0, false
}
