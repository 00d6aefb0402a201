package poolapi

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
	"github.com/signpost-index/signpost/internal/storeapi"
)

// releaseNotice warns frontends before the indexer deletes a replica. Otherwise they could query only this indexer, because its
// last report still lists the replica. The zero value is ready for use. It is safe for concurrent use.
type releaseNotice struct {
	mu           sync.Mutex
	since, until time.Time
	releases     int       // the number of releases in progress
	announced    time.Time // when give was last called

	withdrawn sync.Map // the peer IDs of the publishers that the coverage report omits; see Keeper.releaseWithNotice
}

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

// isAnnounced reports whether give was called recently.
func (n *releaseNotice) isAnnounced() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return time.Since(n.announced) < holdings.ReportedAfter
}

// during gives notice, waits until frontends have had the time to learn of it, and then calls release. It does not call release if
// ctx ends first. It waits for at least minWait.
func (n *releaseNotice) during(ctx context.Context, minWait time.Duration, release func() error) error {
	since := n.update(+1)
	defer n.update(-1)
	if !wait.For(ctx, max(minWait, holdings.ReleaseNoticeDelay-time.Since(since))) {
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

// releaseWithNotice calls release once frontends no longer rely on this indexer for the publishers.
//
// The planner announces its releases, and they leave enough replicas. An operator's discard is not announced, and may leave only a
// replica that frontends do not query, because it is behind this one. The coverage report therefore omits such publishers in advance.
func (k *Keeper) releaseWithNotice(ctx context.Context, publishers []peer.ID, release func() error) error {
	hasAds := func(id peer.ID) bool {
		_, known, err := k.cfg.Store.Newest(id)
		return known || err != nil
	}
	if k.notice.isAnnounced() || !slices.ContainsFunc(publishers, hasAds) {
		return k.notice.during(ctx, 0, release)
	}
	for _, id := range publishers {
		k.notice.withdrawn.Store(id, true)
	}
	storeapi.Of(k.cfg.Store).Changes.Note(publishers...)
	err := k.notice.during(ctx, holdings.ReleaseNoticeDelay, release)
	if ctx.Err() != nil {
		k.notice.give() // an older assigner announces nothing, and its timeout is shorter than the wait, so let its retry succeed
	}
	for _, id := range publishers {
		k.notice.withdrawn.Delete(id)
	}
	storeapi.Of(k.cfg.Store).Changes.Note(publishers...)
	return err
}
