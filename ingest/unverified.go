package ingest

import (
	"context"
	"fmt"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/internal/features/newcomers"
	"github.com/signpost-index/signpost/store"
)

// A publisher is unverified if it was announced but has never served a valid head. This file limits how many of them are kept, and
// attempts.go how often they are tried. Package newcomers decides who loses. In a pool, the assigner applies that policy before it
// assigns a publisher, so the indexer neither refuses nor forgets an assigned one until it has maxUnverified.
const (
	// maxUnverified limits the number of unverified publishers that have a worker; see Ingester.evictFor.
	maxUnverified = store.MaxAnnounced
	// tryUnverifiedFor is how long the indexer retries an unverified publisher after its last announce, if there is no crowd.
	tryUnverifiedFor = 24 * time.Hour
	// crowdCheckInterval is the interval at which the indexer forgets a crowd of unverified publishers.
	crowdCheckInterval = 10 * time.Second
)

var errCrowded = fmt.Errorf("%w: %w", ErrBusy, newcomers.ErrCrowded)

// markVerified marks a publisher as verified after it has served a valid head at addr. The rate limits for unverified
// publishers then no longer apply to it.
func (i *Ingester) markVerified(ctx context.Context, publisher peer.ID, addr multiaddr.Multiaddr) error {
	i.mu.Lock()
	_, unverified := i.unverified[publisher]
	i.limits.roster.Worked(publisher, time.Now())
	i.removeUnverified(publisher)
	i.mu.Unlock()
	if !unverified {
		return nil
	}
	i.limits.refund(ctx, addr)
	return i.cfg.Store.SetError(publisher, "", time.Time{})
}

// noteError stores err as the publisher's last error. For an unverified publisher, it does so only if the publisher
// is assigned to this indexer.
func (i *Ingester) noteError(publisher peer.ID, err error) error {
	text := err.Error()
	if i.isUnverified(publisher) {
		if !i.isAssigned(publisher) {
			return nil
		}
		text = "never fetched: " + text
	}
	return i.cfg.Store.SetError(publisher, text, time.Now())
}

// Unfetched summarizes the publishers that were announced but have never been fetched successfully.
type Unfetched struct {
	Publishers int
	Such       peer.ID // the publisher that has failed most often
	Failures   int     // number of failures of that publisher
}

// Unfetched returns a summary of the unverified publishers that have failed and are waiting for a retry.
func (i *Ingester) Unfetched() (u Unfetched) {
	i.mu.Lock()
	defer i.mu.Unlock()
	for id, w := range i.unverified {
		if w.failures == 0 {
			continue
		}
		u.Publishers++
		if w.failures > u.Failures {
			u.Such, u.Failures = id, w.failures
		}
	}
	return u
}

// isUnverified reports whether the publisher has never served a valid head. In that case, the store has no progress
// and no address for it.
func (i *Ingester) isUnverified(publisher peer.ID) bool {
	if len(i.cfg.Store.PublisherAddrs(publisher)) > 0 {
		return false
	}
	p := i.cfg.Store.ProgressSummary(publisher)
	return !p.Mark.Ad.Defined() && p.Pending == 0 && p.AppliedCount == 0
}

func (i *Ingester) isAssigned(publisher peer.ID) bool {
	_, assigned := i.cfg.Store.Assignment(publisher)
	return assigned
}

// removeUnverified stops counting a publisher as unverified. The caller must hold mu.
func (i *Ingester) removeUnverified(publisher peer.ID) {
	delete(i.unverified, publisher)
	i.limits.roster.Remove(publisher)
}

// makeRoomFor returns ErrBusy unless a worker may be started for an unverified publisher. If necessary, it evicts another one. announced
// is false if an operator or the pool has requested the sync.
func (i *Ingester) makeRoomFor(publisher peer.ID, addrs []multiaddr.Multiaddr, announced bool) error {
	host := newcomers.HostOf(addrs)
	if announced && i.limits.roster.Refuses(publisher, host, time.Now()) && !i.isAssigned(publisher) {
		return errCrowded
	}
	i.mu.Lock()
	room := i.workers[publisher] != nil || len(i.unverified) < i.maxUnverified
	i.mu.Unlock()
	if !room && !i.evictFor(host) {
		return errCrowded
	}
	return nil
}

// evictFor evicts an unverified publisher to make room for one at the given host, and reports whether it has found one. It chooses from
// the host that has the most. If no host has clearly more than the given one, it chooses the publisher that has failed most often.
func (i *Ingester) evictFor(host string) bool {
	victim, found := i.limits.roster.Victim(host, func(peer.ID) bool { return true })
	if !found {
		victim, found = i.mostFailed(host)
	}
	if found {
		i.evict(victim)
	}
	return found
}

// mostFailed returns the unverified publisher that has failed most often, except at hosts that have fewer than the given one.
func (i *Ingester) mostFailed(host string) (publisher peer.ID, found bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	most := 0
	for id, w := range i.unverified {
		if w.failures > most && i.limits.roster.UsesAsMuch(id, host) {
			publisher, most = id, w.failures
		}
	}
	return publisher, most > 0
}

// evict stops the worker of an unverified publisher, and drops its announces.
func (i *Ingester) evict(publisher peer.ID) {
	i.mu.Lock()
	w := i.unverified[publisher]
	if w != nil {
		i.removeUnverified(publisher)
		w.fresh, w.evicted = false, true
	}
	i.mu.Unlock()
	if w != nil {
		w.stop()
		i.forgetAnnounce(publisher, cid.Undef)
	}
}

// forgetCrowd evicts the unverified publishers for which there is no room.
func (i *Ingester) forgetCrowd(now time.Time) {
	for _, publisher := range i.limits.roster.Surplus(now) {
		if i.isUnverified(publisher) && !i.isAssigned(publisher) {
			i.evict(publisher)
		}
	}
}

// forgetReleased deletes the stored announce and the status of an unverified publisher that has neither a role nor a worker. They would
// otherwise take the room of other publishers.
func (i *Ingester) forgetReleased(publisher peer.ID) {
	i.mu.Lock()
	working := i.workers[publisher] != nil
	i.mu.Unlock()
	if !working && i.isUnverified(publisher) && !i.isAssigned(publisher) {
		i.forgetAnnounce(publisher, cid.Undef)
		i.status.Remove(publisher)
	}
}
