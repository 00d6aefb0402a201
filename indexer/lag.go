package indexer

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/text"
	"github.com/signpost-index/signpost/store"
)

const (
	// lagEvery is the time between two looks at how far all publishers are.
	lagEvery = 5 * time.Second
	// laggingAfter is how long a publisher's mark may stand with ads waiting.
	laggingAfter = 30 * time.Minute
	// laggardsShown bounds the publishers that metrics name.
	laggardsShown = 20
)

// behind is a publisher of which something is known and not applied.
type behind struct {
	publisher peer.ID
	since     time.Time     // the mark has not moved since
	lag       time.Duration // from then to the report
	mark      cid.Cid
	pending   int     // ads
	gap       cid.Cid // where its chain breaks off, if it does
	why       string  // there
}

// lagReport is how far behind publishers are, at some time. It is not changed.
type lagReport struct {
	of         map[peer.ID]behind
	publishers int
	behind     []behind // the longest lag first
	pending    int      // ads of all
	gaps       int      // publishers with one
}

// lagWatch looks at all publishers again and again. Lag is counted from when a
// publisher was first seen with something waiting at the mark it has; at the first
// look, from when that mark was set.
type lagWatch struct {
	list     func() []peer.ID
	progress func(peer.ID) store.Progress
	awaited  func(peer.ID) bool // an announced ad waits, of which the store knows nothing yet
	metrics  *lagMetrics
	now      func() time.Time
	last     atomic.Pointer[lagReport] // nil: nothing was looked at yet
}

// measure makes a new report. One goroutine calls it.
func (s *lagWatch) measure(ctx context.Context) {
	now, before := s.now(), s.result()
	v := lagReport{of: make(map[peer.ID]behind)}
	for _, id := range s.list() {
		if ctx.Err() != nil {
			return
		}
		v.publishers++
		p := s.progress(id)
		b := behind{publisher: id, since: now, mark: p.Mark.Ad, pending: p.Pending}
		if s.awaited(id) {
			b.pending++
		}
		for _, sc := range p.Scans {
			if sc.Trouble.Attempts > 0 {
				b.gap, b.why = sc.Next, sc.Trouble.Reason
				break
			}
		}
		v.pending += p.Pending
		if b.gap.Defined() {
			v.gaps++
		}
		if b.pending == 0 && len(p.Scans) == 0 {
			continue
		}
		if old, known := before.of[id]; known && old.mark == b.mark {
			b.since = old.since
		} else if before.of == nil && !s.awaited(id) && !p.MarkTime.IsZero() {
			b.since = p.MarkTime
		}
		b.lag = max(now.Sub(b.since), 0)
		v.of[id], v.behind = b, append(v.behind, b)
	}
	slices.SortFunc(v.behind, func(x, y behind) int {
		return cmp.Or(cmp.Compare(y.lag, x.lag), cmp.Compare(x.publisher, y.publisher))
	})
	s.metrics.show(v)
	s.last.Store(&v)
}

// result is the last report.
func (s *lagWatch) result() lagReport { return *cmp.Or(s.last.Load(), new(lagReport)) }

// of is how long the mark of a publisher has stood while ads wait, at the last look.
func (s *lagWatch) of(publisher peer.ID) time.Duration { return s.result().of[publisher].lag }

// lagging names the publishers that lag for too long, in words.
func (v lagReport) lagging() string {
	n := 0
	for n < len(v.behind) && v.behind[n].lag >= laggingAfter {
		n++
	}
	if n == 0 {
		return ""
	}
	b := v.behind[0]
	return fmt.Sprintf("%s; longest %s, for %s, with %s waiting", text.Count(n, "publisher"), b.publisher, b.lag.Round(time.Minute), text.Count(b.pending, "advertisement"))
}

// broken names the chains that break off, in words.
func (v lagReport) broken() string {
	for _, b := range v.behind {
		if b.gap.Defined() {
			return fmt.Sprintf("%s; such as %s at %s: %s", text.Count(v.gaps, "publisher"), b.publisher, b.gap, b.why)
		}
	}
	return ""
}
