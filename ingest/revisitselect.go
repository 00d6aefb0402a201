package ingest

import (
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/store"
)

// This file decides which of the ads that a reprocessing walk visits are applied again, and queues them.

// visitedAd is an ad that a reprocessing walk has reached.
type visitedAd struct {
	ad    cid.Cid
	pos   store.Position // position in the publisher's chain
	state store.AdState
	known bool // the store has a state for the ad
	bare  bool // the ad has no multihashes: it is a removal or a metadata update

	removal bool
}

// has reports whether the ad has the given outcome in a publisher's chain.
func (at visitedAd) has(verdict store.Verdict, publisher peer.ID) bool {
	return at.state.Verdict == verdict && at.state.Publisher == publisher
}

// maySelectOlder reports whether the walk must continue, because the request may include older ads. The request's flags
// All, Skipped and Follow each select a range of the chain. maySelectOlder clears a flag once the walk has left its
// range.
func (rv *revisit) maySelectOlder() bool {
	w := &rv.request
	w.All = w.All && (w.Depth == 0 || rv.n < w.Depth)
	w.Skipped = w.Skipped && rv.above > w.Floor.Pos+1
	w.Follow = w.Follow && rv.next != w.Until.Ad && !rv.sameAd(rv.next, w.Until.Ad)
	return selectsRange(*w) || len(rv.wanted) > 0 || rv.readmit > 0
}

// endFollowAtFork clears the flag Follow if the walk has passed its lower bound on another branch. The older removals would otherwise get
// positions above all content from before the last reset of the progress, and delete content that is newer than they are.
func (rv *revisit) endFollowAtFork(s *session) error {
	if !rv.request.Follow {
		return nil
	}
	passed, err := s.i.reprocessing().PrecededBeforeReset(s.publisher, rv.next, rv.request.Until.Ad)
	rv.request.Follow = !passed
	return err
}

// selects reports whether an ad matches one of the request's flags: All, Skipped, Follow or Fill. Ads that were
// requested by CID are handled separately, through rv.wanted.
//
// Follow also selects removals and updates that are already applied, because a copy from an indexer that was behind may
// have undone them.
func (rv *revisit) selects(at visitedAd, publisher peer.ID) bool {
	w, verdict := rv.request, at.state.Verdict
	elsewhere := !at.known || at.state.Publisher != publisher
	settled := verdict == store.Applied || verdict == store.Superseded || verdict == store.Rejected
	isUnapplied := verdict == store.MarkedDone || verdict == store.Pending
	mayUpdateSpan := rv.hasFilled && verdict == store.SkippedFrozen
	mayUpdate := at.bare || isUnapplied || mayUpdateSpan
	inFill := at.pos <= w.Top.Pos
	if rv.fill != nil {
		// The store's other content already reflects the removals in the range, and the walk omits the ads that they supersede.
		inFill = rv.fill.reached && !at.removal
	}
	switch {
	case w.All:
		return true
	case w.Skipped && at.pos > w.Floor.Pos && (verdict == store.SkippedFrozen || rv.wasBorrowed(at)):
		return true
	case w.Follow && at.pos <= w.Since.Pos && (elsewhere || mayUpdate):
		return true
	}
	return w.Fill && inFill && (elsewhere || !settled || rv.isStoredOutsideRange(at))
}

// wasBorrowed reports whether the store has left an ad's content to a previous owner, and no longer borrows its range. After a takeover
// at an older ad, the open range includes that ad, so its content must be fetched like that of a skipped ad.
func (rv *revisit) wasBorrowed(at visitedAd) bool {
	return store.OutcomeOf(at.state.Verdict, at.state.Reason) == store.OutcomeBorrowed && !rv.borrows(at.state.Pos)
}

// position returns the position of an ad in the publisher's chain. If the store has no position for the ad in that
// chain, the ad gets the position just below its successor's.
func (rv *revisit) position(at visitedAd, publisher peer.ID) store.Position {
	switch w := rv.request; {
	case w.Follow && at.ad == w.Since.Ad:
		return w.Since.Pos
	case w.Fill && rv.sameAd(at.ad, w.Top.Ad):
		return w.Top.Pos
	case at.known && at.state.Publisher == publisher:
		// Ads that were copied from another indexer all have the same stored position. Keep each below its successor.
		return min(at.state.Pos, rv.above-1)
	}
	return rv.above - 1
}

// examine queues an ad for reprocessing if the request includes the ad and no newer removal supersedes it. If the ad is
// a valid removal, examine adds the ad's provider and context ID to rv.removed.
func (rv *revisit) examine(s *session, at visitedAd, ad *schema.Advertisement) error {
	ref := store.AdRef{Ad: at.ad, Prev: ad.PreviousID, Pos: at.pos}
	superseded, err := rv.removed.supersedes(s, ad)
	if err != nil {
		return err
	}
	mayBeReadmitted := rv.readmit > 0 && at.has(store.Rejected, s.publisher)
	readmitted := mayBeReadmitted && rejected.CauseOf(at.state.Reason).Lifted(s.publisher, s.i.cfg.MayPublish, s.i.cfg.MaySign)
	if readmitted {
		rv.readmit--
	}
	// The ledger must not keep the ad as skipped, because other members would conclude that this indexer is missing its content.
	skipped := at.has(store.SkippedFrozen, s.publisher) && rv.selects(at, s.publisher)
	// A range that ends at an unrecorded ad would be placed below the older removals that this walk applies, and lose content to them.
	needsPosition := !at.known && rv.request.Follow && at.pos <= rv.request.Since.Pos
	isLiveUpdate := at.bare && !ad.IsRm && !superseded
	opened := false
	if rv.wanted[ref.Ad] && rv.gap == nil {
		if opened, err = rv.openGap(s, at, openedGap{ref: ref, ad: ad, superseded: superseded}); err != nil {
			return err
		}
	}
	switch {
	case opened:
	case rv.gap != nil:
		if !superseded {
			rv.gap.add(ref, s.i.maxHiddenAds)
		}
	case rv.wanted[ref.Ad], superseded && (readmitted || skipped || needsPosition):
		if err := rv.requeue(s, ref, ad, superseded); err != nil {
			return err
		}
		delete(rv.wanted, ref.Ad)
	case readmitted, rv.selects(at, s.publisher) && !superseded:
		rv.again = append(rv.again, ref)
		if len(rv.again) >= s.i.scanBatchAds() {
			if err := rv.flushQueued(s); err != nil {
				return err
			}
		}
	case rv.fill != nil: // the store requests the updates when it has the range
	case rv.request.Fill && isLiveUpdate && at.has(store.Applied, s.publisher):
		// This update may concern content that the backfill fetches. If the ad was copied from another indexer, the store does not have
		// its effect, because a copy includes only the records with content.
		if err := rv.queue(s, []store.AdRef{ref}, false); err != nil {
			return err
		}
	}
	if ad.IsRm {
		// A removal that was applied stays in effect, even if the current policy would reject it.
		if _, err := s.validateAd(ad); err == nil || at.state.Verdict == store.Applied {
			return rv.removed.add(s, ad)
		}
	}
	return nil
}

// flushQueued writes the queued ads to disk.
func (rv *revisit) flushQueued(s *session) error {
	if err := rv.queue(s, rv.again, rv.pending); err != nil {
		return err
	}
	rv.again = rv.again[:0]
	return nil
}

// requeue queues a rejected or skipped ad to be applied again. If a newer removal of its context exists, it records the ad as
// superseded instead.
func (rv *revisit) requeue(s *session, ref store.AdRef, ad *schema.Advertisement, superseded bool) error {
	if !superseded {
		return rv.queue(s, []store.AdRef{ref}, true)
	}
	provider, err := ad.ProviderID()
	if err != nil {
		provider = s.publisher
	}
	j := job{PendingAd: store.PendingAd{AdRef: ref}, ad: &schema.Advertisement{}}
	return s.commit(j, provider, store.Effect{Kind: store.EffectNone, Verdict: store.Superseded})
}

// queue adds ads to the reprocessing backlog on disk, and notifies the feed. It adds nothing if the walk is outdated.
func (rv *revisit) queue(s *session, refs []store.AdRef, pending bool) error {
	if len(refs) == 0 {
		return nil
	}
	ads := make([]store.QueuedAd, len(refs))
	for i, ref := range refs {
		ads[i] = store.QueuedAd{Ad: ref.Ad, Prev: ref.Prev, Pos: uint64(ref.Pos)}
	}
	if err := s.i.reprocessing().Queue(s.publisher, rv.request.Number, ads, pending); err != nil {
		return err
	}
	s.feed.noteOnDisk(refs...)
	return nil
}
