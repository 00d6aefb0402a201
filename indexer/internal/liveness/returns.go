package liveness

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/announce/message"
)

// This file polls removed publishers. Ingest cannot do that for a member of a pool, which no longer has a role for them.

const (
	// headTimeout limits a request for a head that does not go through ingest.
	headTimeout = 30 * time.Second
	// returnedFor is how long a member reports that a removed publisher has responded, and maxReturned limits the length of that report.
	// If the assigner misses a publisher, the next poll reports it again.
	returnedFor = 10 * time.Minute
	maxReturned = 256
)

// returnedPublisher is a removed publisher that has responded to a poll.
type returnedPublisher struct {
	message.Announce
	at time.Time
}

// fetchHead requests a publisher's signed head, and returns the announce that would lead to it.
func (t *Tracker) fetchHead(ctx context.Context, info peer.AddrInfo) (message.Announce, error) {
	ctx, cancel := context.WithTimeout(ctx, headTimeout)
	defer cancel()
	head, addr, err := t.head(ctx, info)
	return message.Announce{Publisher: peer.AddrInfo{ID: info.ID, Addrs: []multiaddr.Multiaddr{addr}}, Head: head}, err
}

// pollRemoved polls a removed publisher. If it responds, the indexer syncs it or, in a pool, reports it to the assigner.
func (t *Tracker) pollRemoved(ctx context.Context, info peer.AddrInfo) {
	t.metrics.polls.Inc()
	announce, err := t.fetchHead(ctx, info)
	if ctx.Err() != nil {
		return
	}
	responsible := t.allow(info.ID) == nil
	now := t.now()
	t.mu.Lock()
	if e := t.entries[info.ID]; e != nil && isGone(e.st.Phase) {
		e.pollStart, e.st.Tried = time.Time{}, now
		t.changed[info.ID] = true
		t.publish(info.ID, e)
	}
	t.dropOldReturns(now)
	if err == nil && !responsible && len(t.returned) < maxReturned {
		t.returned[info.ID] = returnedPublisher{announce, now}
	}
	t.mu.Unlock()
	t.wakeUp()
	if err == nil && responsible {
		err = t.syncs.Notify(announce.Publisher, announce.Head)
	}
	t.log.Debug("polled a removed publisher", "publisher", info.ID, "err", err)
}

// dropOldReturns deletes the entries of t.returned that have been reported for long enough. The caller holds mu.
func (t *Tracker) dropOldReturns(now time.Time) {
	maps.DeleteFunc(t.returned, func(_ peer.ID, r returnedPublisher) bool { return now.Sub(r.at) >= returnedFor })
}

// Returned lists, in order, the removed publishers that have recently responded to a poll, and that the assigner has to assign again.
func (t *Tracker) Returned() (announces []message.Announce) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.dropOldReturns(t.now())
	for _, id := range slices.Sorted(maps.Keys(t.returned)) {
		announces = append(announces, t.returned[id].Announce)
	}
	return announces
}
