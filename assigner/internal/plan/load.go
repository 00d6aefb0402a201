package plan

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
)

// These constants define the load index. It is a weighted sum of three terms: the ingest rate of the indexer's
// publishers, its backlog of ads, and its stored bytes. Each term is relative to the mean of the indexers that can
// accept publishers.
//
// The sum is divided by the indexer's weight, which is its free space relative to the mean. An indexer with twice the
// free space gets twice the load, so that the disks of a pool fill up at the same time. The weight is clamped to
// between minWeight and maxWeight.
const (
	rateShare   = 1.0
	lagShare    = 0.25
	storedShare = 0.05
	maxLag      = 4.0 // upper limit for the backlog term, as a multiple of the mean backlog

	minWeight = 0.5
	maxWeight = 2.0
)

// loadUnit scales loads to integer thousandths of a multihash per second, so that sums do not depend on the order of
// addition.
const loadUnit = 1000

// idleShare is the load that is assumed for an idle publisher, as a fraction of the mean load per publisher. A
// publisher whose load has not been measured yet is assumed to have the full mean.
const idleShare = 0.05

// scale holds the pool-wide means that normalize the terms of the load index. None of them is 0.
type scale struct{ load, lag, stored float64 }

// weigh computes the weight, load and load index of every indexer.
func (t *tally) weigh() {
	var sum, activePublishers float64
	for p := range t.keepers {
		if l, _ := t.measuredRate(p); l > 0 {
			sum += float64(units(l))
			activePublishers++
		}
	}
	t.mean = loadUnit
	if activePublishers > 0 {
		t.mean = sum / activePublishers
	}
	var room, rooms, n float64
	for _, e := range t.indexers {
		for _, h := range e.Held {
			if h.IsOwner {
				e.load += t.loadOf(h.Publisher)
				e.publishers++
			}
		}
		for _, p := range e.Expected {
			e.load += t.loadOf(p)
			e.publishers++
		}
		if !e.isCandidate() {
			continue
		}
		n++
		t.scale.load += float64(e.load)
		t.scale.lag += float64(e.Lag)
		t.scale.stored += float64(e.Stored)
		if e.Room > 0 {
			room += float64(e.Room)
			rooms++
		}
	}
	for _, v := range []*float64{&t.scale.load, &t.scale.lag, &t.scale.stored} {
		*v = *v / max(n, 1)
		if *v == 0 {
			*v = 1
		}
	}
	for _, e := range t.indexers {
		e.weight = 1
		if e.Room >= 0 && rooms > 0 {
			e.weight = min(max(float64(e.Room)/(room/rooms), minWeight), maxWeight)
		}
		e.index = t.loadIndex(e)
	}
}

// loadIndex returns the load of indexer e relative to the pool. An average indexer has a value of about 1.
func (t *tally) loadIndex(e *entry) float64 {
	busy := rateShare*float64(e.load)/t.scale.load +
		lagShare*min(float64(e.Lag)/t.scale.lag, maxLag) +
		storedShare*float64(e.Stored)/t.scale.stored
	return busy / e.weight
}

// addLoad adjusts the load and the publisher count of e, and recomputes its load index.
func (t *tally) addLoad(e *entry, load int64, publishers int) {
	e.load += load
	e.publishers += publishers
	e.index = t.loadIndex(e)
}

// loadOf returns the load that p adds to its owner.
func (t *tally) loadOf(p peer.ID) int64 {
	rate, _ := t.measuredRate(p)
	if units(rate) == 0 && !slices.ContainsFunc(t.keepers[p], func(c keeper) bool { return c.Weight > minMeasured }) {
		return int64(t.mean)
	}
	return max(units(rate), int64(t.mean*idleShare))
}

// These thresholds are durations, given as fractions of the twelve-hour window over which load is averaged. A rate is
// averaged over at least 15 minutes (minMeasured), so that a short burst is not mistaken for a high load. A rate is
// considered reliable only after two hours (reliablyMeasured), because many publishers publish only a few times per
// hour.
const (
	minMeasured      = 1.0 / 48
	reliablyMeasured = 1.0 / 6
)

// measuredRate returns the rate at which one owner ingests publisher p, and the total weight of the measurements. The
// rate is the weighted mean over all recent owners, so a move or a restart does not change it.
func (t *tally) measuredRate(p peer.ID) (rate, weight float64) {
	var sum float64
	for _, c := range t.keepers[p] {
		sum += c.Load * c.Weight
		weight += c.Weight
	}
	return sum / max(weight, minMeasured), weight
}

func units(rate float64) int64 { return int64(max(rate, 0) * loadUnit) }
