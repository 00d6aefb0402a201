package restore

import (
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store"
)

// After the restore of a whole pool, only the publishers have the content that is newer than the backup. What they do not serve is lost,
// and waiting for it would keep all misses inconclusive for as long as any publisher is dead or has lost a block. The indexer therefore
// stops waiting for a publisher once it has everything that the publisher serves. It keeps retrying the rest, as usual.

// unobtainableAfter is how long the rest of a chain must have been failing. It covers several attempts to fetch the head.
const unobtainableAfter = 20 * time.Second

// backlogPage is the number of pending ads that are read at a time.
const backlogPage = 256

// noteFailures records since when nothing but failing work has been left for each publisher.
func (r *Tracker) noteFailures() {
	for _, id := range r.all {
		if r.isUnavailable(id) && r.onlyFailuresLeft(id) {
			r.failingSince.LoadOrStore(id, time.Now())
		} else {
			r.failingSince.Delete(id)
		}
	}
}

// restIsUnobtainable reports whether the indexer has stopped waiting for the rest of a publisher's chain.
func (r *Tracker) restIsUnobtainable(id peer.ID) bool {
	since, failing := r.failingSince.Load(id)
	return failing && time.Since(since.(time.Time)) >= unobtainableAfter
}

// onlyFailuresLeft reports whether the indexer has attempted everything that a publisher had published when the indexer started.
func (r *Tracker) onlyFailuresLeft(id peer.ID) bool {
	st := r.cfg.Store
	if len(st.PublisherAddrs(id)) == 0 || !r.cfg.Ingester.DownSince(id).IsZero() {
		return true
	}
	status, _ := r.cfg.Ingester.Status(id)
	head, _ := headOf(status)
	if !head.Defined() {
		return len(status.ScanHistory) > 0 || !status.NextTry.IsZero()
	}
	_, known, err := st.AdState(r.firstHead(id, head))
	if err != nil {
		return false
	}
	// A busy publisher may always have a walk in progress, so it is enough that all walks have once been finished or blocked.
	if !r.walked[id] {
		role, _, err := st.RoleState(id)
		r.walked[id] = err == nil && role.Walks == role.Gaps && (known || role.Gaps > 0)
	}
	return r.walked[id] && r.hasAttemptedBacklog(id)
}

// hasAttemptedBacklog reports whether each pending ad of a publisher has failed.
func (r *Tracker) hasAttemptedBacklog(id peer.ID) bool {
	for after := store.Position(0); ; {
		ads, err := r.cfg.Store.Backlog(id, after, backlogPage)
		if err != nil || len(ads) == 0 {
			return err == nil
		}
		for _, ad := range ads {
			if ad.Trouble.Attempts == 0 {
				return false
			}
			after = ad.Pos
		}
	}
}
