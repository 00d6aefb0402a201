package delivery

import (
	"context"
	"errors"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/wait"
)

const (
	// pollSpread is the period over which pollOwned spreads its requests to one indexer.
	pollSpread = 40 * time.Second
	// pollCheckInterval is the interval at which pollOwned checks whether it can start.
	pollCheckInterval = 250 * time.Millisecond
	// stuckRetryInterval is how often pollStuck retries all failed fetches. stuckPause is the pause before each retry.
	stuckRetryInterval = 20 * time.Second
	stuckPause         = time.Second
)

// pollOwned tells an indexer to fetch the head of each publisher that the indexer owns. This makes up for announces
// that were missed while no assigner was running.
func (t *Table) pollOwned(ctx context.Context, ix Indexer) {
	owned, ok := t.awaitOwned(ctx, ix)
	if !ok {
		return
	}
	t.log.Debug("asking an indexer to poll its publishers", "indexer", ix.Name(), "publishers", len(owned))
	for _, publisher := range owned {
		t.poll(ix, publisher, nil)
		if !wait.For(ctx, pollSpread/time.Duration(len(owned))) {
			return
		}
	}
}

// awaitOwned returns the publishers that an indexer owns. It first waits until this assigner is active, the list is known, and the
// indexer is not frozen. It reports false if ctx ends before that.
func (t *Table) awaitOwned(ctx context.Context, ix Indexer) ([]peer.ID, bool) {
	for t.cfg.Standby.Wait(ctx) {
		if owned, read := ix.Owned(); read {
			return owned, true
		}
		wait.For(ctx, pollCheckInterval)
	}
	return nil, false
}

// pollStuck periodically tells an indexer to poll the publishers whose last fetch failed. Otherwise a storetheindex
// indexer would wait for the publisher's next announce, and keep using the publisher's old address.
func (t *Table) pollStuck(ctx context.Context, ix Indexer) {
	for wait.For(ctx, stuckRetryInterval) {
		for _, publisher := range ix.Stuck() {
			if !t.cfg.Standby.Wait(ctx) || !wait.For(ctx, stuckPause) {
				return
			}
			call, cancel := context.WithTimeout(ctx, t.cfg.CallTimeout)
			_, err := ix.Poll(call, publisher, t.address(publisher))
			cancel()
			t.log.Debug("asked an indexer to retry a failed fetch", "publisher", publisher, "indexer", ix.Name(), "err", err)
		}
	}
}

// poll queues a request that tells the indexer to poll a publisher at addr. If addr is nil, the indexer uses the
// publisher's last known address. Nothing is queued if the table has an announce from the publisher.
func (t *Table) poll(ix Indexer, publisher peer.ID, addr multiaddr.Multiaddr) {
	t.mu.Lock()
	defer t.mu.Unlock()
	q := t.queueOf(ix)
	if t.by[publisher] != nil {
		t.cfg.Metrics.Polls.WithLabelValues("heard").Inc()
	} else if q.items[publisher] == nil {
		q.items[publisher] = &item{publisher: publisher, poll: true, addr: addr}
		q.push(q.items[publisher])
	}
}

// sendPoll tells an indexer to poll a publisher. It returns an error only if the request should be retried.
func (t *Table) sendPoll(ctx context.Context, ix Indexer, publisher peer.AddrInfo) error {
	result := "asked"
	owned, err := ix.Poll(ctx, publisher.ID, publisher.Addrs[0])
	switch {
	case !owned:
		result = "heard"
	case errors.Is(err, admin.ErrSyncRunning):
		result, err = "running", nil
	case err != nil:
		result = "failed"
		t.log.Debug("request to poll a publisher failed", "publisher", publisher.ID, "indexer", ix.Name(), "err", pool.WithCause(err))
		if refused := (*api.StatusError)(nil); errors.As(err, &refused) && !errors.Is(err, admin.ErrUnavailable) {
			err = nil // do not retry a permanent refusal, such as for an unknown publisher address
		}
	}
	t.cfg.Metrics.Polls.WithLabelValues(result).Inc()
	return err
}
