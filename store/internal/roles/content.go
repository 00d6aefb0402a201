package roles

import (
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Takes reports whether the store accepts content from a publisher. It returns false if the store is frozen, or has
// handed the publisher off to another indexer (see RoleHolder).
func (c *Store) Takes(publisher peer.ID) bool { return c.s.Takes(publisher) }

// TakesWithin is like TakesAd, but runs within a transaction.
func TakesWithin(t *state.Tx, publisher peer.ID, pos rows.Position, again bool) bool {
	isFollowed := again && follows(t.Publisher(publisher), pos)
	return Fetches(t, publisher, pos, again) || t.Takes(publisher) && !isFollowed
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

// CheckTakes is called when an ad is committed. It detects that the store has stopped or resumed accepting content
// since the caller chose the ad's effect. It returns:
//
//   - ErrFrozen if the ad adds content, but the store is frozen or has closed the publisher for handoff. The next owner
//     continues from the progress that this store has reported, and would not know about the later content.
//   - ErrTaken if the ad's content was skipped, but the store accepts content again. The store searches for
//     skipped ads only when it resumes accepting content, so it would miss this one.
//
// ErrTaken is not returned if a previous owner has the ad's content. That is the case for borrowed ads, for the ads that a
// rows.FollowRequest covers, and for ads at or below the checkpoint that are not queued for reprocessing.
func CheckTakes(t *state.Tx, ad records.Ad, e records.Effect) error {
	pub := ad.Publisher
	takes := t.Takes(pub)
	if e.Kind == records.EffectContent && !takes && !Fetches(t, pub, ad.Pos, true) {
		return engine.ErrFrozen
	}
	skips := e.HeldOnly || e.Verdict == rows.SkippedFrozen
	borrows := exchange.OutcomeOf(e.Verdict, e.Reason) == exchange.OutcomeBorrowed
	omitsContent, acceptsContent := skips || borrows, takes || t.Fills(pub)
	if !omitsContent || !acceptsContent {
		return nil
	}
	isQueued, err := t.Has(rows.PeerPosKey(rows.PrefixAgain, pub, ad.Pos))
	if err != nil {
		return err
	}
	isOwn := ad.Pos > t.Progress(pub).Mark.Pos
	if isQueued {
		isOwn = !follows(t.Publisher(pub), ad.Pos)
	}
	ownerNeedsContent := takes && isOwn && !borrows
	if ownerNeedsContent || Fetches(t, pub, ad.Pos, isQueued) {
		return engine.ErrTaken
	}
	return nil
}
