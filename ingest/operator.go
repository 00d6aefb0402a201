package ingest

import (
	"errors"
	"fmt"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/store"
)

// Requeue schedules an ad to be applied in the background, and returns the ad's publisher. The request survives a
// restart.
//
// The ad must have been rejected, or marked done without being applied; otherwise Requeue returns ErrNotRejected.
func (i *Ingester) Requeue(ad cid.Cid) (peer.ID, error) {
	st, ok, err := i.cfg.Store.AdState(ad)
	switch {
	case err != nil:
		return "", err
	case !ok || (st.Verdict != store.Rejected && st.Verdict != store.MarkedDone):
		return "", fmt.Errorf("requeue %s: %w", ad, ErrNotRejected)
	}
	if err := i.cfg.Store.AddRevisit(st.Publisher, store.Revisit{Ads: []cid.Cid{ad}}); err != nil {
		return "", err
	}
	return st.Publisher, i.enqueue(st.Publisher, syncRequest{})
}

// Skip rejects an ad for the given reason. The ad must be pending, or be a gap: an ad that interrupts its chain because
// it is missing or cannot be decoded. For any other ad, Skip returns ErrNotPending.
//
// Skipping a gap also treats all older ads as done, except for those that the indexer has already found.
func (i *Ingester) Skip(publisher peer.ID, ad cid.Cid, reason string) error {
	if !ad.Defined() {
		return fmt.Errorf("skip %s of %s: %w", ad, publisher, ErrNotPending)
	}
	_, err := i.reader.Reject(publisher, ad, rejected.Skipped+reason)
	if errors.Is(err, store.ErrNotWanted) {
		return fmt.Errorf("skip %s of %s: %w", ad, publisher, ErrNotPending)
	}
	if err == nil {
		i.log.Warn("ad skipped on request", "publisher", publisher, "ad", ad, "reason", reason)
	}
	return err
}
