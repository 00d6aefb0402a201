package roles

import (
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/storeapi"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// HeldElsewhere implements store.Store.HeldElsewhere.
func (c *Store) HeldElsewhere(peer.ID, cid.Cid) (bool, error) { return false, nil }

// Takes implements store.Store.Takes.
func (c *Store) Takes(publisher peer.ID) bool { return c.s.Takes(publisher) }

// TakesAd implements store.Store.TakesAd.
func (c *Store) TakesAd(publisher peer.ID, pos rows.Position, again bool) bool {
	return c.s.Takes(publisher) && (!again || !follows(c.s.Known(publisher), pos))
}

// TakesWithin is like TakesAd, but runs within a transaction.
func TakesWithin(t *state.Tx, publisher peer.ID, pos rows.Position, again bool) bool {
	return Fetches(t, publisher, pos, again) || t.Takes(publisher) && (!again || !follows(t.Publisher(publisher), pos))
}

// Fetches reports whether an ad is queued for a range that the store fills from the publisher.
func Fetches(t *state.Tx, publisher peer.ID, pos rows.Position, again bool) bool {
	return again && t.Fills(publisher) && t.Publisher(publisher).FetchesRangeAt(pos)
}

// follows reports whether the store needs only the removals and updates of the queued ad at pos, because another indexer has its content.
func follows(p *state.Publisher, pos rows.Position) bool {
	w := p.Requests
	if w.Follow == nil || pos <= w.Follow.Until.Pos || pos > w.Follow.Since.Pos {
		return false
	}
	isSkipped := w.Skipped != nil && pos > w.Skipped.Floor.Pos
	return !p.IsBackfilling() && !isSkipped
}

// Passed implements store.Store.Passed.
func (c *Store) Passed(publisher peer.ID, pos rows.Position) bool {
	return c.s.Known(publisher).Progress.Passed(pos)
}

// CheckTakes is called when an ad is committed. It detects that the store has stopped or resumed accepting content
// since the caller chose the ad's effect. It returns:
//
//   - ErrFrozen if the ad adds content, but the store is frozen or has closed the publisher for handoff. The next owner
//     continues from the progress that this store has reported, and would not know about the later content.
//   - ErrTaken if the ad's content was skipped, but the store accepts content again. The store searches for
//     skipped ads only when it resumes accepting content, so it would miss this one.
//
// ErrTaken is not returned if the previous owner has the ad's content. That is the case for ads covered by
// a rows.FollowRequest, and for ads at or below the progress mark that are not queued for reprocessing.
func CheckTakes(t *state.Tx, ad records.Ad, e records.Effect) error {
	skips, takes := e.HeldOnly || e.Verdict == rows.SkippedFrozen, t.Takes(ad.Publisher)
	if e.Kind == records.EffectContent && !takes && !Fetches(t, ad.Publisher, ad.Pos, true) {
		return engine.ErrFrozen
	}
	borrows := storeapi.OutcomeOf(e.Verdict, e.Reason) == storeapi.OutcomeBorrowed
	if !skips && !borrows || !takes && !t.Fills(ad.Publisher) {
		return nil
	}
	again, err := t.Has(rows.PeerPosKey(rows.PrefixAgain, ad.Publisher, ad.Pos))
	switch {
	case err != nil:
		return err
	case Fetches(t, ad.Publisher, ad.Pos, again):
		return engine.ErrTaken
	case borrows || !takes:
		return nil
	case again && !follows(t.Publisher(ad.Publisher), ad.Pos), !again && ad.Pos > t.Progress(ad.Publisher).Mark.Pos:
		return engine.ErrTaken
	}
	return nil
}
