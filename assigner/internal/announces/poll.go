package announces

import (
	"context"
	"errors"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/wait"
)

const (
	// pollSpread is the time in which the assigner asks an indexer to poll all publishers that it
	// owns.
	pollSpread = 40 * time.Second
	// pollLook is how often an indexer that was not read yet is looked at.
	pollLook = 250 * time.Millisecond
	// stuckEvery is the time between two rounds of polls that pollStuck asks of an indexer, and
	// stuckPause the time between two polls of a round.
	stuckEvery = 20 * time.Second
	stuckPause = time.Second
)

// pollOwned asks an indexer to poll the publishers that it owns, as soon as the pool has read the
// indexer and this assigner is active. That makes up for the announces that publishers made while
// no assigner ran.
func (t *Table) pollOwned(ctx context.Context, ix Indexer) {
	owned, read := ix.Owned()
	for ; !read || !t.cfg.Standby.Active(); owned, read = ix.Owned() {
		if !wait.For(ctx, pollLook) {
			return
		}
	}
	t.log.Info("indexer is asked to poll its publishers", "indexer", ix.Name(), "publishers", len(owned))
	for _, publisher := range owned {
		t.poll(ix, publisher, nil)
		if !wait.For(ctx, pollSpread/time.Duration(len(owned))) {
			return
		}
	}
}

// pollStuck asks an indexer again and again to poll the publishers from which it could not fetch
// something. A storetheindex indexer would otherwise wait for the publisher's next announce, and
// look for the publisher at its old address.
func (t *Table) pollStuck(ctx context.Context, ix Indexer) {
	for wait.For(ctx, stuckEvery) {
		for _, publisher := range ix.Stuck() {
			if !t.cfg.Standby.Wait(ctx) || !wait.For(ctx, stuckPause) {
				return
			}
			call, cancel := context.WithTimeout(ctx, t.cfg.CallTimeout)
			_, err := ix.Poll(call, publisher, t.address(publisher))
			cancel()
			t.log.Debug("indexer asked to try again what it could not fetch", "publisher", publisher, "indexer", ix.Name(), "err", err)
		}
	}
}

// poll queues a request to poll a publisher at addr, or if that is nil where it was last, unless an
// announce was there first.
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

// sendPoll asks an indexer to poll a publisher. The error says that the indexer has to be asked again.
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
		t.log.Debug("indexer does not poll a publisher", "publisher", publisher.ID, "indexer", ix.Name(), "err", pool.WithCause(err))
		if refused := (*api.StatusError)(nil); errors.As(err, &refused) && !errors.Is(err, admin.ErrUnavailable) {
			err = nil // it knows no address of the publisher, for example
		}
	}
	t.cfg.Metrics.Polls.WithLabelValues(result).Inc()
	return err
}
