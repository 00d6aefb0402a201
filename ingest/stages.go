package ingest

import (
	"slices"
	"sync"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/internal/base/memo"
	"github.com/signpost-index/signpost/store"
)

const (
	stagesKept = 20_000 // number of ads whose Stages are kept, across all publishers
	// newestTimed is the number of recent ads over which Ingester.IndexTime computes the median.
	newestTimed = 100
)

// Stages holds the times at which this indexer received the announce of an ad, and scanned, fetched and indexed it. A
// time is zero if the ad has not reached that stage, or reached it before the indexer started. Announced is set only
// for heads, and Fetched only for ads with entries.
type Stages struct {
	Announced time.Time `json:",omitzero"`
	Scanned   time.Time `json:",omitzero"`
	Fetched   time.Time `json:",omitzero"`
	Indexed   time.Time `json:",omitzero"` // when its outcome was committed
}

// stageBook keeps the Stages of recently processed ads. It is safe for concurrent use.
type stageBook struct {
	mu        sync.Mutex // guards latencies and the cached Stages values
	ads       *memo.Memo[cid.Cid, *Stages]
	latencies []time.Duration // recent latencies from announce to indexed, newest last
	seconds   *prometheus.HistogramVec
}

func newStageBook(seconds *prometheus.HistogramVec) *stageBook {
	return &stageBook{ads: memo.New(stagesKept, func(cid.Cid) *Stages { return &Stages{} }), seconds: seconds}
}

// Stages returns the stage times of an ad, if it was processed recently.
func (i *Ingester) Stages(ad cid.Cid) (Stages, bool) {
	b := i.stages
	b.mu.Lock()
	defer b.mu.Unlock()
	if s, ok := b.ads.Get(ad); ok {
		return *s, true
	}
	return Stages{}, false
}

// IndexTime returns the median latency from announce to indexed of the last 100 announced ads, or 0 if none has been
// indexed since the indexer started.
func (i *Ingester) IndexTime() time.Duration {
	b := i.stages
	b.mu.Lock()
	took := slices.Sorted(slices.Values(b.latencies))
	b.mu.Unlock()
	if len(took) == 0 {
		return 0
	}
	return took[len(took)/2]
}

func (b *stageBook) with(ad cid.Cid, f func(s *Stages, now time.Time)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f(b.ads.Of(ad), time.Now())
}

func (b *stageBook) announced(ad cid.Cid, at time.Time) {
	b.with(ad, func(s *Stages, _ time.Time) {
		if s.Announced.IsZero() {
			s.Announced = at
		}
	})
}

func (b *stageBook) scanned(ad cid.Cid) {
	b.with(ad, func(s *Stages, now time.Time) {
		s.Scanned = now
		b.observe("announced to scanned", s.Announced, now)
	})
}

func (b *stageBook) fetched(ad cid.Cid) {
	b.with(ad, func(s *Stages, now time.Time) {
		s.Fetched = now
		b.observe("scanned to fetched", s.Scanned, now)
	})
}

// indexed records the time at which an ad's outcome was committed. It returns the time since the announce, or 0 if the
// ad was not announced or not applied.
func (b *stageBook) indexed(ad cid.Cid, v store.Verdict) (took time.Duration) {
	b.with(ad, func(s *Stages, now time.Time) {
		s.Indexed = now
		if v != store.Applied {
			return
		}
		b.observe("fetched to indexed", s.Fetched, now)
		b.observe("announced to indexed", s.Announced, now)
		if !s.Announced.IsZero() {
			took = now.Sub(s.Announced)
			b.latencies = append(b.latencies[max(0, len(b.latencies)-newestTimed+1):], took)
		}
	})
	return took
}

func (b *stageBook) observe(stage string, from, to time.Time) {
	if !from.IsZero() {
		b.seconds.WithLabelValues(stage).Observe(to.Sub(from).Seconds())
	}
}
