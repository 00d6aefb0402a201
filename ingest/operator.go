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
// The ad must have been rejected, or marked done without being applied; otherwise Requeue returns ErrNotRejected. It
// returns ErrBusy if too many ads are already requeued.
func (i *Ingester) Requeue(ad cid.Cid) (peer.ID, error) {
	st, ok, err := i.cfg.Store.AdState(ad)
	switch {
	case err != nil:
		return "", err
	case !ok || (st.Verdict != store.Rejected && st.Verdict != store.MarkedDone):
		return "", fmt.Errorf("requeue %s: %w", ad, ErrNotRejected)
	}
	if err := i.cfg.Store.AddRevisit(st.Publisher, store.Revisit{Ads: []cid.Cid{ad}}); err != nil {
		return "", busyIfFull(err)
	}
	return st.Publisher, i.enqueue(st.Publisher, syncRequest{})
}

// busyIfFull wraps store.ErrFull in ErrBusy, and returns other errors unchanged.
func busyIfFull(err error) error {
	if errors.Is(err, store.ErrFull) {
		return fmt.Errorf("%w: %w", ErrBusy, err)
	}
	return err
}

// Skip rejects an ad for the given reason. The ad must be pending, or be a gap: an ad that interrupts its chain because
// it is missing or cannot be decoded. For any other ad, Skip returns ErrNotPending.
//
// Skipping a gap also treats all older ads as done, except for those that the indexer has already found. If the gap blocks the
// reprocessing of the chain, the older ads are not reprocessed.
func (i *Ingester) Skip(publisher peer.ID, ad cid.Cid, reason string) error {
	if i.reader != nil {
		return i.skipInLog(publisher, ad, reason)
	}
	ref, gap, err := i.findSkippable(publisher, ad)
	if blocked := i.reprocessing().Gap(publisher); errors.Is(err, ErrNotPending) && ad.Defined() && blocked.Ad == ad {
		return i.skipReprocessing(publisher, blocked, reason)
	}
	if err != nil {
		return err
	}
	if err := i.rejectUnloaded(publisher, ref, rejected.Skipped+reason); err != nil {
		return err
	}
	i.log.Warn("ad skipped on request", "publisher", publisher, "ad", ad, "gap", gap, "reason", reason)
	if gap {
		return i.cfg.Store.DropScan(publisher, ref.Pos)
	}
	return nil
}

// skipReprocessing gives up a reprocessing walk at its gap. It rejects that ad if a freeze or a handoff has skipped its content.
func (i *Ingester) skipReprocessing(publisher peer.ID, gap store.ReprocessingGap, reason string) error {
	st := i.cfg.Store
	request, _, err := st.Revisit(publisher)
	if err != nil {
		return err
	}
	if request.Skipped && i.cfg.Shared != nil && i.cfg.Shared(publisher) {
		return fmt.Errorf("skip %s of %s: another indexer may have the content that this one lacks: %w", gap.Ad, publisher, ErrNotPending)
	}
	state, known, err := st.AdState(gap.Ad)
	if err == nil && known && state.Publisher == publisher && state.Verdict == store.SkippedFrozen {
		err = i.rejectUnloaded(publisher, gapRef(gap.Ad, state.Pos), rejected.Skipped+reason)
	}
	if err != nil {
		return err
	}
	if err := st.RevisitGivenUp(publisher, gap.Request); err != nil {
		return err
	}
	i.reprocessing().SetGap(publisher, store.ReprocessingGap{})
	i.log.Warn("reprocessing ended on request", "publisher", publisher, "ad", gap.Ad, "reason", reason)
	return i.enqueue(publisher, syncRequest{})
}

// gapRef returns the reference of an ad whose predecessor is unknown.
func gapRef(ad cid.Cid, pos store.Position) store.AdRef {
	return store.AdRef{Ad: ad, Prev: ad, Pos: pos}
}

// rejectUnloaded commits the rejection of an ad without loading it.
func (i *Ingester) rejectUnloaded(publisher peer.ID, ref store.AdRef, reason string) error {
	w, err := i.cfg.Store.Begin(store.Ad{AdRef: ref, Publisher: publisher, Provider: publisher})
	if err != nil {
		return err
	}
	defer w.Abort()
	_, err = w.Commit(store.Effect{Kind: store.EffectNone, Verdict: store.Rejected, Reason: reason})
	return err
}

// findSkippable returns the reference of an ad that is pending or causes a gap, and reports whether it causes a gap.
func (i *Ingester) findSkippable(publisher peer.ID, ad cid.Cid) (ref store.AdRef, gap bool, err error) {
	scans, err := i.cfg.Store.Scans(publisher)
	if err != nil {
		return ref, false, err
	}
	for _, sc := range scans {
		if sc.Next == ad {
			return gapRef(ad, sc.Pos), true, nil
		}
	}
	st, ok, err := i.cfg.Store.AdState(ad)
	if err != nil {
		return ref, false, err
	}
	if ok && st.Publisher == publisher && st.Verdict == store.Pending && st.Pos > 0 {
		page, err := i.cfg.Store.Backlog(publisher, st.Pos-1, 1)
		if err != nil {
			return ref, false, err
		}
		if len(page) == 1 && page[0].Ad == ad {
			return page[0].AdRef, false, nil
		}
	}
	return ref, false, fmt.Errorf("skip %s of %s: %w", ad, publisher, ErrNotPending)
}
