package poolapi

import (
	"context"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// releaseNotice warns frontends before the indexer deletes a replica. Otherwise they could query only this indexer, because its
// last report still lists the replica. The zero value is ready for use. It is safe for concurrent use.
type releaseNotice struct {
	mu           sync.Mutex
	since, until time.Time
	releases     int       // the number of releases in progress
	announced    time.Time // when give was last called
	// named has the publishers that an assigner has recently announced. Their notices end in expire.
	named map[peer.ID]period
}

// period is the time during which one publisher's release is announced.
type period struct{ since, until time.Time }

// isActive returns the value of admin.Coverage.Releasing.
func (n *releaseNotice) isActive() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.activeAt(time.Now())
}

func (n *releaseNotice) activeAt(now time.Time) bool { return n.releases > 0 || now.Before(n.until) }

// give starts or extends the notice.
func (n *releaseNotice) give() {
	n.update(0)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.announced = time.Now()
}

// name starts or extends the notices for the given publishers. It returns those whose notice has started.
func (n *releaseNotice) name(publishers []peer.ID) (started []peer.ID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.named == nil {
		n.named = make(map[peer.ID]period)
	}
	now := time.Now()
	for _, id := range publishers {
		p, known := n.named[id]
		if !known {
			p.since = now
			started = append(started, id)
		}
		p.until = now.Add(holdings.ReportedAfter)
		n.named[id] = p
	}
	return started
}

// isNamed returns the value of admin.CoveredPublisher.Releasing.
func (n *releaseNotice) isNamed(publisher peer.ID) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	_, known := n.named[publisher]
	return known
}

// remainingFor returns how much longer frontends may need to learn of the notices for the given publishers.
func (n *releaseNotice) remainingFor(publishers []peer.ID) (remaining time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, id := range publishers {
		if p, known := n.named[id]; known {
			remaining = max(remaining, holdings.ReleaseNoticeDelay-time.Since(p.since))
		}
	}
	return remaining
}

// expire ends the notices for the publishers that no assigner has announced recently, and returns those publishers.
func (n *releaseNotice) expire() (ended []peer.ID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	now := time.Now()
	for id, p := range n.named {
		if now.After(p.until) {
			delete(n.named, id)
			ended = append(ended, id)
		}
	}
	return ended
}

// isAnnounced reports whether give was called recently.
func (n *releaseNotice) isAnnounced() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return time.Since(n.announced) < holdings.ReportedAfter
}

// during gives notice, waits until frontends have had the time to learn of it, and then calls release. It does not call release if
// ctx ends first. It waits for at least minWait.
func (n *releaseNotice) during(ctx context.Context, minWait time.Duration, release func()) error {
	since := n.update(+1)
	defer n.update(-1)
	if !wait.For(ctx, max(minWait, holdings.ReleaseNoticeDelay-time.Since(since))) {
		return context.Cause(ctx)
	}
	release()
	return nil
}

// update changes the number of releases in progress, and extends the notice. It returns when the notice began.
func (n *releaseNotice) update(releases int) time.Time {
	n.mu.Lock()
	defer n.mu.Unlock()
	now := time.Now()
	if !n.activeAt(now) {
		n.since = now
	}
	n.releases += releases
	n.until = now.Add(holdings.ReportedAfter)
	return n.since
}

// AnnounceRelease tells frontends that the indexer is about to release the publishers; see roleops.ReleasingPath.
func (k *Keeper) AnnounceRelease(_ context.Context, publishers []peer.ID) ([]admin.Outcome, error) {
	if err := k.batchMode(len(publishers)); err != nil {
		return nil, err
	}
	k.notice.give()
	k.cfg.Store.ChangeLog.Note(k.notice.name(publishers)...)
	return k.outcomes(publishers, nil), nil
}
