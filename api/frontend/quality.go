package frontend

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/signpost-index/signpost/internal/base/metrics"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/checkin"
)

// This file measures the failure rate and latency of lookups as clients see them, and identifies the indexers that
// cause problems. It samples the frontend's metrics in the background, so lookups do no extra work.

const (
	sampleInterval = 2500 * time.Millisecond
	// samplesKept is chosen so that all figures cover the last 15 seconds.
	samplesKept = 7

	// The LookupsFailing condition is raised if the failed and partial lookups reach both this fraction of all lookups
	// and this count.
	failingShare = 0.01
	failingCount = 3

	// The Overloaded condition is raised if as many lookups are refused, or if this fraction of them is delayed. A pause of one indexer
	// delays fewer.
	delayedShare = 0.25

	// A sample is bad for an indexer if its failure rate reaches badShare, or its mean latency reaches badLatency. The
	// indexer is reported as failing after badSamples consecutive bad samples, not counting samples without lookups. A
	// restart or a single slow query does not last that long.
	badShare   = 0.1
	badLatency = 250 * time.Millisecond // mean latency
	badSamples = 3

	// idLength is the number of characters of the peer ID that identify the frontend in reports.
	idLength = 12
)

// quality describes the outcomes of recent lookups, as of the latest sample of the metrics. It is immutable.
type quality struct {
	metrics.Outcomes
	bad map[string]int // consecutive bad samples, by find URL
}

// withSample returns the quality after one more sample. The first argument has the outcomes of that sample alone,
// and the second has the outcomes of all retained samples.
func (q quality) withSample(last, window metrics.Outcomes) quality {
	next := quality{Outcomes: window, bad: make(map[string]int)}
	for find := range window.Backends {
		b, needed := last.Backends[find]
		switch {
		case !needed:
			next.bad[find] = q.bad[find]
		case b.FailedShare >= badShare || b.MeanSeconds >= badLatency.Seconds():
			next.bad[find] = q.bad[find] + 1
		}
	}
	return next
}

// failureRates returns the fractions of lookups that failed and that were partial.
func (q quality) failureRates() (failed, partial float64) {
	return q.Failed / max(q.Requests, 1), q.Partial / max(q.Requests, 1)
}

// sampleQuality updates f.quality until ctx ends.
func (f *Frontend) sampleQuality(ctx context.Context) error {
	var samples []metrics.Counters
	for range wait.Ticks(ctx, sampleInterval) {
		now := metrics.ReadCounters(f.registry, time.Now())
		if len(samples) > 0 {
			q := f.currentQuality().withSample(now.Since(samples[len(samples)-1]), now.Since(samples[0]))
			f.quality.Store(&q)
		}
		samples = append(samples, now)
		samples = samples[max(len(samples)-samplesKept+1, 0):]
	}
	return nil
}

func (f *Frontend) currentQuality() quality {
	if q := f.quality.Load(); q != nil {
		return *q
	}
	return quality{}
}

// measuredIndexers returns the state of each indexer that was queried recently or is unresponsive, sorted by URL.
func (f *Frontend) measuredIndexers(now time.Time) []checkin.Indexer {
	q := f.currentQuality()
	measured := make(map[string]checkin.Indexer)
	for find, b := range q.Backends {
		ix := checkin.Indexer{
			Find: find, State: checkin.IndexerOK, PerSecond: b.PerSecond, Seconds99: b.Seconds99, FailedShare: b.FailedShare,
		}
		if q.bad[find] >= badSamples {
			ix.State = checkin.IndexerFailing
		}
		measured[find] = ix
	}
	if silent, _ := f.finder.Silent(); now.Sub(f.started) >= startupGrace {
		for _, name := range silent {
			find, _, _ := strings.Cut(name, " (") // the name may be followed by an explanation
			ix := measured[find]
			ix.Find, ix.State = find, checkin.IndexerUnreachable
			measured[find] = ix
		}
	}
	return slices.SortedFunc(maps.Values(measured), func(a, b checkin.Indexer) int { return strings.Compare(a.Find, b.Find) })
}

// indexerName returns the name for an indexer in the details of a health condition. A frontend uses the backend's name.
func indexerName(backend string) string { return backend }

// failingLookups is the check for health.LookupsFailing.
func (f *Frontend) failingLookups(now time.Time) string {
	q := f.currentQuality()
	cause := checkin.Cause(f.measuredIndexers(now), indexerName)
	affected := q.Failed
	// Count partial answers as failures only if an indexer has a problem. Otherwise the answers were merely truncated
	// at the size limit.
	if cause != "" {
		affected += q.Partial
	}
	if affected < failingCount || affected < failingShare*q.Requests {
		return ""
	}
	failed, partial := q.failureRates()
	return checkin.DescribeFailures(failed, partial, cause)
}

// overload is the check for health.Overloaded.
func (f *Frontend) overload(time.Time) string {
	q := f.currentQuality()
	requests := max(q.Requests, q.Refused+q.Delayed)
	if q.Refused < max(failingShare*requests, failingCount) && q.Delayed < max(delayedShare*requests, failingCount) {
		return ""
	}
	return fmt.Sprintf("%.0f %% of lookups are delayed, and %.0f %% are refused", 100*q.Delayed/requests, 100*q.Refused/requests)
}

// failingIndexers is the check for health.BackendFailing.
func (f *Frontend) failingIndexers(now time.Time) string {
	return checkin.Describe(f.measuredIndexers(now), indexerName, checkin.IndexerFailing)
}

// report returns what the frontend tells its assigners about itself.
func (f *Frontend) report() checkin.Report {
	id := f.id.String()
	r := checkin.Report{ID: id[len(id)-idLength:], Indexers: f.measuredIndexers(time.Now())}
	for _, gone := range f.asked.Load().lost {
		if i := slices.IndexFunc(r.Indexers, func(ix checkin.Indexer) bool { return ix.Find == gone.Name() }); i >= 0 {
			r.Indexers[i].Find = gone.URL()
		}
	}
	_, r.Port, _ = net.SplitHostPort(f.cfg.Listener.Addr().String()) // a TCP address has a port
	r.Denylist = checkin.DenylistID(f.cfg.Denylist.Digest())
	r.FailedShare, r.PartialShare = f.currentQuality().failureRates()
	r.LocalHits, r.FallbackHits = f.fallback.RecentHits()
	if f.fallback.IsOn() {
		r.Fallback = cmp.Or(f.fallback.Failure(time.Now()), checkin.FallbackOK)
	}
	if rate := f.lookups.Look(time.Now()); rate != nil {
		r.PerSecond, r.Seconds99 = rate.PerSecond, rate.Seconds99
	}
	for _, c := range f.board.Report().Conditions {
		r.Codes = append(r.Codes, c.Code)
	}
	return r
}
