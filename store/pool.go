package store

import (
	"errors"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/spool"
	"github.com/signpost-index/signpost/store/internal/transfer"
)

// The types through which the members of a pool exchange entries and items.
type (
	Logs         = factlog.Store
	ItemNumbers  = factlog.LocalPage
	Stream       = transfer.Stream
	StreamCursor = transfer.Cursor
	StreamUpdate = transfer.Update
	FollowerID   = spool.FollowerID
	Copies       = transfer.Store
	CopySource   = transfer.Source
	CopySegment  = transfer.Segment
	CopyRange    = transfer.Range
	ItemPosting  = postings.Posting
)

// Their errors.
var (
	ErrSegmentGone = transfer.ErrGone
	ErrUnwanted    = factlog.ErrUnwanted
)

// Own durably makes the store an owner of the publishers' logs, or renews its promise to keep them. It returns an error or nil for each.
func (s *Store) Own(publishers []peer.ID) []error {
	errs := make([]error, len(publishers))
	var owned []peer.ID
	for i, publisher := range publishers {
		if errs[i] = s.Reader.Logs.OwnSoon(publisher); errs[i] == nil {
			owned = append(owned, publisher)
		}
	}
	err := errors.Join(roles.SetRole(s.state, owned, RoleOwner, time.Now()), s.refresh())
	for i := range errs {
		errs[i] = errors.Join(errs[i], err)
	}
	return errs
}

// Hold durably gives the store the role of a holder. It must have no log of the publishers, or have dropped it.
func (s *Store) Hold(publishers []peer.ID) error {
	return roles.SetRole(s.state, publishers, RoleHolder, time.Now())
}
