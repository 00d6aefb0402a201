package roles

import (
	"context"
	"sync"
	"time"

	"github.com/signpost-index/signpost/internal/coverage/holdings"
	"github.com/signpost-index/signpost/internal/wait"
)

// releaseNotice warns frontends before the indexer deletes a replica. Otherwise they could query only this indexer, because its
// last report still lists the replica. The zero value is ready for use. It is safe for concurrent use.
type releaseNotice struct {
	mu           sync.Mutex
	since, until time.Time
	releases     int // the number of releases in progress
}

// isActive returns the value of admin.Coverage.Releasing.
func (n *releaseNotice) isActive() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.activeAt(time.Now())
}

func (n *releaseNotice) activeAt(now time.Time) bool { return n.releases > 0 || now.Before(n.until) }

// give starts or extends the notice.
func (n *releaseNotice) give() { n.update(0) }

// during gives notice, waits until frontends have had the time to learn of it, and then calls release. It does not call release if
// ctx ends first.
func (n *releaseNotice) during(ctx context.Context, release func() error) error {
	since := n.update(+1)
	defer n.update(-1)
	if !wait.For(ctx, holdings.ReleaseNoticeDelay-time.Since(since)) {
		return context.Cause(ctx)
	}
	return release()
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
