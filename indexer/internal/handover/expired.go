package handover

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/cluster/roleops"
)

// ApplyExpiries deletes the segments that the pool has voided without this indexer, because that was not a member or had another disk.
// It returns the publishers for which it has ended the indexer's role.
func (h *Handover) ApplyExpiries(ctx context.Context) (released []peer.ID, err error) {
	var obsolete []peer.ID
	for publisher, until := range h.cfg.Policy.Pool().Expiries() {
		segments := h.cfg.Store.Reader.Logs.Segments(publisher) // oldest first
		if len(segments) == 0 || segments[0].ID.Born > until || h.cfg.Store.Reader.Logs.Head(publisher).Purging {
			continue
		}
		role, hasRole, roleErr := h.cfg.Store.RoleState(publisher)
		hasReturned := h.cfg.Liveness.State(publisher).Contact.After(until.Wall()) || segments[len(segments)-1].ID.Born > until
		// After a release, the next segments would again be older than an expiry that is dated in the future. Void prevents that.
		isAhead := until.Wall().After(time.Now())
		switch {
		case roleErr != nil:
			err = errors.Join(err, roleErr)
		case hasRole && h.cfg.Liveness.Vote(role) == roleops.ExpiryDue:
			// The content is hidden. The assigner's request to forget it also makes the indexer watch for the publisher's return.
		case hasRole && !hasReturned && !isAhead:
			obsolete = append(obsolete, publisher)
		default:
			h.cfg.Ingester.Forget(publisher)
			err = errors.Join(err, h.cfg.Store.Reader.Void(publisher, until))
			h.cfg.Liveness.Sync(peer.AddrInfo{ID: publisher})
		}
	}
	if len(obsolete) == 0 {
		return nil, err
	}
	// A release concerns only this store. Forgetting the publisher now would also void what the pool has read since its return.
	h.cfg.Log.Info("deleting the content of publishers that the pool has forgotten", "publishers", len(obsolete))
	var releaseErr error
	for publisher, failure := range h.ReleaseAll(ctx, obsolete) {
		if failure == nil {
			released = append(released, publisher)
		}
		releaseErr = cmp.Or(releaseErr, failure)
	}
	return released, errors.Join(err, releaseErr)
}
