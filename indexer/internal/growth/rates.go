package growth

import (
	"math"
	"math/bits"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store"
)

const (
	// publisherRateFade is the time constant of a publisher's average rate. It is long because the rate predicts the
	// load over days, and many publishers publish only a few times per hour.
	publisherRateFade = 12 * time.Hour
	// SampleInterval is the interval at which Rates.Update should be called.
	SampleInterval = time.Minute

	// Every average changes with every sample, so Rates.Update reports only the changes that matter for balancing load. Those are
	// changes of the rate by rateTolerance and at least idleRate, and changes of the weight by weightTolerance. For an idle publisher,
	// the weight must reach minWeight or another doubling of it. The planner's thresholds are among those values.
	rateTolerance   = 0.02
	idleRate        = 0.001 // multihashes per second
	weightTolerance = 0.1
	minWeight       = 1.0 / 48
)

// Rates tracks a moving average of each publisher's multihashes per second. It takes samples only in the steady state,
// when the indexer ingests nothing but the publisher's new ads. Initial syncs and resyncs are excluded, because they
// do not predict future load. The averages are not persisted. Rates is safe for concurrent use.
type Rates struct {
	mu    sync.Mutex
	known map[peer.ID]publisherRate
	at    time.Time // time of the last update
}

// publisherRate is one publisher's average rate. The total weight of its samples shows what fraction of the recent past
// they cover.
type publisherRate struct {
	mean
	count    uint64
	steady   int  // number of consecutive updates in the steady state
	reported mean // at the last significant change
}

// differs reports whether two averages differ significantly.
func differs(a, b mean) bool {
	rate := max(a.value(), b.value())
	switch {
	case math.Abs(a.value()-b.value()) > max(rateTolerance*rate, idleRate):
		return true
	case rate >= idleRate:
		return math.Abs(a.weight-b.weight) > weightTolerance*max(a.weight, b.weight, minWeight) || weightLevel(a) != weightLevel(b)
	}
	return weightLevel(a) != weightLevel(b)
}

// weightLevel returns 0 below minWeight, and one more for each doubling of the weight.
func weightLevel(m mean) int { return bits.Len(uint(m.weight / minWeight)) }

// Update records each publisher's current multihash count. The increase since the previous update becomes a sample only
// if the publisher was in the steady state in this update and the two before it. It returns the publishers whose Rate has changed
// significantly since it last returned them.
func (r *Rates) Update(now time.Time, counts map[peer.ID]store.PutCount) (changed []peer.ID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	passed := now.Sub(r.at)
	if passed <= 0 {
		return nil
	}
	next := make(map[peer.ID]publisherRate, len(counts))
	for id, c := range counts {
		rate := r.known[id]
		if c.Steady && rate.steady >= 2 && c.Multihashes >= rate.count {
			rate.add(float64(c.Multihashes-rate.count)/passed.Seconds(), passed, publisherRateFade)
		} else {
			rate.decay(passed, publisherRateFade)
		}
		rate.steady++
		if !c.Steady {
			rate.steady = 0
		}
		rate.count = c.Multihashes
		if differs(rate.mean, rate.reported) {
			rate.reported = rate.mean
			changed = append(changed, id)
		}
		next[id] = rate
	}
	r.known, r.at = next, now
	return changed
}

// Rate returns a publisher's average multihashes per second. It also returns a weight from 0 to 1, which is the
// fraction of the recent past that the samples cover.
func (r *Rates) Rate(id peer.ID) (perSecond, weight float64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.known[id]
	return p.value(), p.weight
}
