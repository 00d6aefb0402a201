// Package lag measures the ingest lag of each publisher. The lag is how long the publisher's checkpoint has stayed
// unchanged while advertisements were waiting to be applied.
//
// The lag starts at the first measurement that finds pending work at the current checkpoint. A publisher that was idle
// for a long time therefore does not appear to lag as soon as it announces. The first measurement after startup is an
// exception: there, the lag starts at the time when the checkpoint last advanced.
//
// Each measurement produces an immutable report, which readers use without a lock.
package lag

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/content/changetrack"
	"github.com/signpost-index/signpost/store"
)

const (
	// Interval is the interval at which Watch.Measure should be called.
	Interval = 5 * time.Second
	// laggingAfter is how long a publisher's checkpoint may stay unchanged, while ads are pending, before the publisher
	// is reported as lagging.
	laggingAfter = 30 * time.Minute
	// laggardsShown is the maximum number of publishers with their own lag metric.
	laggardsShown = 20
)

// publisherLag describes a publisher with known ads that are not yet applied.
type publisherLag struct {
	publisher peer.ID
	since     time.Time     // when the checkpoint stopped advancing
	lag       time.Duration // duration of the stall when the report was made
	mark      cid.Cid
	cursor    store.Position // of the oldest unfinished walk, or 0
	walked    time.Duration  // the lag when that walk last advanced
	pending   int            // number of pending ads
}

// gap is a missing or undecodable ad that stops the walk of a chain.
type gap struct {
	publisher peer.ID
	ad        cid.Cid
	why       string
}

// lagReport is an immutable snapshot of the lag of all publishers.
type lagReport struct {
	byPublisher map[peer.ID]publisherLag
	publishers  int
	behind      []publisherLag // the longest lag first
	pending     int            // total number of pending ads
	gaps        []gap          // one for each publisher that has any, ordered by publisher
}

// Config configures a Watch.
type Config struct {
	Changes    *changetrack.Log // Measure also notes the changes of the lag in it
	Publishers func() []peer.ID
	Count      func() int // returns the length of Publishers
	Progress   func(peer.ID) store.Progress
	Awaited    func(peer.ID) bool // reports whether an announced ad has not reached the store yet
	Registerer prometheus.Registerer
}

// Watch keeps the latest measurement of the lag of all publishers.
type Watch struct {
	cfg     Config
	metrics *lagMetrics
	now     func() time.Time
	waiting *changetrack.Subset       // the publishers that may have a lag
	last    atomic.Pointer[lagReport] // nil before the first measurement
}

// New returns a Watch that reports no lag until Measure is called.
func New(cfg Config) *Watch {
	waiting := changetrack.NewSubset(cfg.Changes, cfg.Publishers, func(id peer.ID) bool {
		p := cfg.Progress(id)
		return p.Pending > 0 || len(p.Scans) > 0 || cfg.Awaited(id)
	})
	return &Watch{cfg: cfg, metrics: newMetrics(cfg.Registerer), now: time.Now, waiting: waiting}
}

// Checks returns the health checks for chains with a gap, and for lagging publishers.
func (w *Watch) Checks() []health.Check {
	return []health.Check{
		{Code: health.PublisherGap, Look: func(time.Time) string { return w.result().describeGaps() }},
		{Code: health.PublisherLagging, Look: func(time.Time) string { return w.result().describeLagging() }},
	}
}

// Measure measures the lag of all publishers and replaces the report. It must not be called concurrently.
func (w *Watch) Measure(ctx context.Context) {
	now, before := w.now(), w.result()
	v := lagReport{byPublisher: make(map[peer.ID]publisherLag), publishers: w.cfg.Count()}
	for _, id := range w.waiting.Current() {
		if ctx.Err() != nil {
			return
		}
		p := w.cfg.Progress(id)
		b := publisherLag{publisher: id, since: now, mark: p.Mark.Ad, pending: p.Pending}
		if w.cfg.Awaited(id) {
			b.pending++
		}
		if len(p.Scans) > 0 {
			b.cursor = slices.MinFunc(p.Scans, func(x, y store.Scan) int { return cmp.Compare(x.Pos, y.Pos) }).Pos
		}
		v.pending += p.Pending
		if g := gapOf(id, p); g.ad.Defined() {
			v.gaps = append(v.gaps, g)
		}
		if b.pending == 0 && len(p.Scans) == 0 {
			continue
		}
		if old, known := before.byPublisher[id]; known && old.mark == b.mark {
			b.since, b.walked = old.since, old.walked
			if b.cursor != 0 && b.cursor < old.cursor {
				b.walked = now.Sub(b.since)
			}
		} else if before.byPublisher == nil && !w.cfg.Awaited(id) && !p.MarkTime.IsZero() {
			b.since = p.MarkTime
		}
		b.lag = max(now.Sub(b.since), 0)
		v.byPublisher[id], v.behind = b, append(v.behind, b)
	}
	slices.SortFunc(v.behind, func(x, y publisherLag) int {
		return cmp.Or(cmp.Compare(y.lag, x.lag), cmp.Compare(x.publisher, y.publisher))
	})
	slices.SortFunc(v.gaps, func(x, y gap) int { return cmp.Compare(x.publisher, y.publisher) })
	w.metrics.show(v)
	w.last.Store(&v)
	for _, b := range slices.Concat(before.behind, v.behind) {
		w.cfg.Changes.Note(b.publisher)
	}
}

// gapOf returns the newest gap in a publisher's chain. Its ad is undefined if there is none.
func gapOf(publisher peer.ID, p store.Progress) gap {
	for _, sc := range p.Scans {
		if sc.Trouble.Attempts > 0 {
			return gap{publisher, sc.Next, sc.Trouble.Reason}
		}
	}
	return gap{}
}

// result returns the latest report.
func (w *Watch) result() lagReport { return *cmp.Or(w.last.Load(), new(lagReport)) }

// Of returns a publisher's lag in the latest report.
func (w *Watch) Of(publisher peer.ID) time.Duration { return w.result().byPublisher[publisher].lag }

// stalled returns the publishers that have made no progress for laggingAfter, the longest lag first. The walk of a long chain counts as
// progress, because it can take days.
func (v lagReport) stalled() []publisherLag {
	return slices.DeleteFunc(slices.Clone(v.behind), func(b publisherLag) bool { return b.lag-b.walked < laggingAfter })
}

// describeLagging describes the stalled publishers. It returns "" if there are none.
func (v lagReport) describeLagging() string {
	stalled := v.stalled()
	if len(stalled) == 0 {
		return ""
	}
	n, b := len(stalled), stalled[0]
	return fmt.Sprintf("%s; %s has lagged the longest, for %s, with %s waiting", text.Count(n, "publisher"), b.publisher,
		b.lag.Round(time.Minute), text.Count(b.pending, "advertisement"))
}

// describeGaps describes the publishers whose chains have a gap. It returns "" if there are none.
func (v lagReport) describeGaps() string {
	if len(v.gaps) == 0 {
		return ""
	}
	g := v.gaps[0]
	return fmt.Sprintf("%s; such as %s at %s: %s", text.Count(len(v.gaps), "publisher"), g.publisher, g.ad, g.why)
}

// GapRemedy returns the remedy for the gap that the health condition names. It is empty if there is none.
func (w *Watch) GapRemedy() advice.Text {
	gaps := w.result().gaps
	if len(gaps) == 0 {
		return advice.Text{}
	}
	skip := advice.AdSkip.With(gaps[0].publisher, gaps[0].ad)
	return advice.Textf("ask the publisher to serve the advertisement, or skip it with %s", skip)
}

// LaggingRemedy returns the remedy for the publisher that the health condition names. It is empty if there is none.
func (w *Watch) LaggingRemedy() advice.Text {
	stalled := w.result().stalled()
	if len(stalled) == 0 {
		return advice.Text{}
	}
	return advice.Textf("to see the response of the publisher's server, run %s", advice.PublisherStatus.With(stalled[0].publisher))
}
