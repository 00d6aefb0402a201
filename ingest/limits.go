package ingest

// This file implements the limits that an operator can give a sync; see SyncOptions.

import (
	"context"
	"slices"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store"
)

// depthLimit limits a walk to a number of ads, counted back from a given ad. The zero value means no limit.
type depthLimit struct {
	from  cid.Cid
	depth int
	stop  cid.Cid // walks also end before this ad; may be undefined
}

// skipThrough marks an ad and all older ones as done, if an earlier walk has found the ad or stopped at it. Otherwise it
// does nothing, and the walk that reaches the ad marks it.
func (s *session) skipThrough(ad cid.Cid) error {
	if !ad.Defined() {
		return nil
	}
	reader := s.i.reader
	unread, err := s.unread(maxUnread)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(unread, func(w store.Waiting) bool { return w.CID == ad }) {
		return reader.Exclude(s.publisher, ad)
	}
	if known, err := s.isKnown(ad); err != nil || !known {
		return err
	}
	if status, err := reader.StatusIn(s.publisher, ad); err != nil || status.Outcome == facts.Unknown {
		return err
	}
	if passed, err := reader.IsPassed(s.publisher, ad); err != nil || passed {
		return err
	}
	return reader.Exclude(s.publisher, ad)
}

// saveLimit stores how much deeper the walk may go, so that it keeps its limit if it is resumed.
func (w *walk) saveLimit(walkComplete bool) error {
	reader, publisher := w.s.i.reader, w.s.publisher
	switch {
	case w.depth > 0 && !walkComplete:
		return reader.SetLimit(publisher, w.next, uint64(w.depth))
	case (w.last || w.depth > 0) && reader.Reading(publisher).LimitDepth > 0:
		return reader.SetLimit(publisher, cid.Undef, 0)
	}
	return nil
}

// excludeRest ends a walk at its limit, and gives up the older ads.
func (w *walk) excludeRest(ctx context.Context) error {
	if err := w.flush(ctx, true); err != nil {
		return err
	}
	if w.again { // a resync does not give up older work
		if known, err := w.s.i.reader.EndsWalk(w.s.publisher, w.next); known || err != nil {
			return err
		}
	}
	return w.s.i.reader.Exclude(w.s.publisher, w.next)
}
