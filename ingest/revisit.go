package ingest

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/store"
)

// maxRevisitAds bounds the ads one revisit looks at.
const maxRevisitAds = 10_000_000

// maxRevisitRemoved bounds the removals one revisit keeps in memory, some 50
// bytes each.
const maxRevisitRemoved = 500_000

// errTooLong ends a revisit that would not come to its end at the next try
// either.
var errTooLong = errors.New("too much to look at again, give a depth")

// errOlder ends a revisit that cannot reach all ads whose multihashes the index may have lost.
var errOlder = errors.New("what was fetched before another indexer had the publisher cannot be applied again")

// contextOf stands for the provider and context of an ad.
func contextOf(ad *schema.Advertisement) (key [16]byte) {
	provider, err := ad.ProviderID()
	if err != nil {
		provider = peer.ID(ad.Provider)
	}
	sum := sha256.Sum256(append([]byte(provider+"\x00"), ad.ContextID...))
	copy(key[:], sum[:])
	return key
}

// revisit goes back from the newest ad over ads this node has taken on as part
// of the publisher's chain, and has those that were requested (see wants) applied again, at
// the positions they have. It goes from new to old and leaves out what a newer
// removal has superseded, so the order of applying them does not matter. The
// request is on disk; the way is not: after a restart it begins anew, and what was
// noted to be applied again by then is. Of the worker's goroutine, or of its
// session's scanner.
type revisit struct {
	wish    store.Revisit  // what is left of the request, see more
	pending bool           // ads that are applied again count as pending until then
	whole   bool           // it goes back to the first ad
	last    cid.Cid        // looked at last
	next    cid.Cid        // to look at
	above   store.Position // of the ad before
	n       int            // ads looked at
	wanted  map[cid.Cid]bool
	removed map[[16]byte]bool // contexts newer ads have removed
	again   []store.AdRef     // not noted yet
	trouble store.Trouble     // with next
	began   cid.Cid           // where it began
	missing cid.Cid           // that ended the one before at an ad of an old branch, perhaps
}

// dueRevisit returns the revisit that can go on; nil: there is none.
func (s *session) dueRevisit() (*revisit, error) {
	st := s.i.cfg.Store
	wish, ok, err := st.Revisit(s.publisher)
	if err != nil {
		return nil, err
	}
	if wish.Copied { // the content comes from another indexer
		wish.Fill = false
	}
	ok = ok && (wish.All || wish.Skipped || wish.Fill || wish.Follow || len(wish.Ads) > 0)
	needsContent := wish.Skipped || wish.Fill || wish.All && !wish.Follow
	if !ok || wish.Walked || needsContent && !st.Takes(s.publisher) {
		s.w.revisit = nil
		return nil, nil
	}
	rv := s.w.revisit
	if rv == nil || rv.wish.Number != wish.Number {
		missing := cid.Undef
		if rv != nil {
			missing = rv.missing
		}
		newest, ok, err := st.Newest(s.publisher)
		if err != nil {
			return nil, err
		}
		if !ok { // it may have no chain yet
			newest.Pos = 0
		}
		rv = &revisit{wish: wish, pending: wish.Fill || wish.Skipped || wish.Follow, whole: wish.Fill || wish.All && wish.Depth == 0, began: newest.Ad, missing: missing, next: newest.Ad, above: newest.Pos + 1, wanted: make(map[cid.Cid]bool), removed: make(map[[16]byte]bool)}
		for _, ad := range wish.Ads {
			rv.wanted[ad] = true
		}
		s.w.revisit = rv
	}
	if rv.trouble.Next.After(time.Now()) || s.pub.Load() == nil {
		return nil, nil
	}
	return rv, nil
}

// run goes on until it is done, the time slice is over, or a new head comes.
func (rv *revisit) run(ctx context.Context, s *session) error {
	for n := 0; ; n++ {
		if n >= leastWalk && (s.feed.over() || s.w.wantsTarget()) {
			return rv.writeAgain(s)
		}
		done, err := rv.step(ctx, s)
		switch {
		case err == nil && !done:
			rv.trouble = store.Trouble{}
		case err == nil, errors.Is(err, errTooLong), errors.Is(err, errOlder):
			return rv.end(s, err)
		default:
			return rv.stuck(ctx, s, err)
		}
	}
}

// step looks at one ad; done: there is none left.
func (rv *revisit) step(ctx context.Context, s *session) (done bool, err error) {
	if !rv.more() || !rv.next.Defined() {
		return true, nil
	}
	if rv.n == maxRevisitAds || len(rv.removed) > maxRevisitRemoved {
		return false, fmt.Errorf("%w: more than %d ads or %d removals", errTooLong, maxRevisitAds, maxRevisitRemoved)
	}
	st, ok, err := s.i.cfg.Store.AdState(rv.next)
	if err != nil {
		return false, err
	}
	at := visited{ad: rv.next, state: st, known: ok}
	if !ok && !rv.wish.Follow && !rv.wish.Fill {
		role, _, err := s.i.cfg.Store.RoleState(s.publisher)
		if err == nil && rv.whole && len(role.Ranges) > 1 && s.i.cfg.Store.Condition().LostShare > 0 {
			err = errOlder
		}
		return true, err
	}
	if at.pos = rv.position(at, s.publisher); at.pos == 0 {
		return false, fmt.Errorf("%w: no positions are left below", errTooLong)
	}
	ad, _, err := s.ahead.ad(ctx, rv.next, nil)
	if err != nil {
		return false, err
	}
	at.bare = ad.IsRm || ad.Entries == schema.NoEntries
	if err := rv.examine(s, store.AdRef{Ad: rv.next, Prev: ad.PreviousID, Pos: at.pos}, ad, rv.wants(at, s.publisher)); err != nil {
		return false, err
	}
	if rv.whole && s.i.cfg.Walked != nil {
		s.i.cfg.Walked(s.publisher, rv.next, rv.last)
	}
	rv.last, rv.next, rv.above = rv.next, ad.PreviousID, at.pos
	rv.n++
	return false, nil
}

// visited is an ad that a revisit has come to.
type visited struct {
	ad    cid.Cid
	pos   store.Position // in the publisher's chain
	state store.AdState
	known bool // to the store
	bare  bool // it has no multihashes: a removal or an update
}

// more tells whether ads further back may still be chosen, and ends the parts of the request for
// which none can be.
func (rv *revisit) more() bool {
	w := &rv.wish
	w.All = w.All && (w.Depth == 0 || rv.n < w.Depth)
	w.Skipped = w.Skipped && rv.above > w.Floor.Pos+1
	w.Follow = w.Follow && rv.next != w.Until.Ad
	return w.All || w.Skipped || w.Follow || w.Fill || len(rv.wanted) > 0
}

// wants tells whether an ad is one of those requested. Ads that the request names one by one are in
// wanted instead.
func (rv *revisit) wants(at visited, publisher peer.ID) bool {
	w, verdict := rv.wish, at.state.Verdict
	elsewhere := !at.known || at.state.Publisher != publisher
	settled := verdict == store.Applied || verdict == store.Superseded || verdict == store.Rejected
	return w.All ||
		w.Skipped && at.pos > w.Floor.Pos && verdict == store.SkippedFrozen ||
		w.Follow && at.pos <= w.Since.Pos && (elsewhere || at.bare && w.Copied || verdict == store.MarkedDone || verdict == store.Pending) ||
		w.Fill && at.pos <= w.Top.Pos && (elsewhere || !settled)
}

// position is the place of an ad in the publisher's chain. If the store does not know it, or
// knows it from the chain of another publisher, the ad is right below the one before: walks
// number so.
func (rv *revisit) position(at visited, publisher peer.ID) store.Position {
	switch w := rv.wish; {
	case w.Follow && at.ad == w.Since.Ad:
		return w.Since.Pos
	case w.Fill && at.ad == w.Top.Ad:
		return w.Top.Pos
	case at.known && at.state.Publisher == publisher:
		return min(at.state.Pos, rv.above-1) // ads that were copied have one position
	}
	return rv.above - 1
}

// examine decides whether one ad is applied again.
func (rv *revisit) examine(s *session, ref store.AdRef, ad *schema.Advertisement, all bool) error {
	key := contextOf(ad)
	superseded := rv.removed[key] && !ad.IsRm
	switch {
	case rv.wanted[ref.Ad]:
		if err := rv.requeue(s, ref, ad, superseded); err != nil {
			return err
		}
		delete(rv.wanted, ref.Ad)
	case all && !superseded:
		if rv.again = append(rv.again, ref); len(rv.again) >= scanBatch {
			if err := rv.writeAgain(s); err != nil {
				return err
			}
		}
	}
	if ad.IsRm {
		if _, err := s.judge(ad); err == nil {
			rv.removed[key] = true
		}
	}
	return nil
}

// writeAgain writes the ads to be applied again to disk.
func (rv *revisit) writeAgain(s *session) error {
	if err := s.again(rv.again, rv.pending); err != nil {
		return err
	}
	rv.again = rv.again[:0]
	return nil
}

// requeue has a rejected ad applied after all, unless a newer removal of its
// context makes that void: then it is superseded.
func (rv *revisit) requeue(s *session, ref store.AdRef, ad *schema.Advertisement, superseded bool) error {
	if !superseded {
		return s.again([]store.AdRef{ref}, true)
	}
	provider, err := ad.ProviderID()
	if err != nil {
		provider = s.publisher
	}
	j := job{PendingAd: store.PendingAd{AdRef: ref}, ad: &schema.Advertisement{}}
	return s.commit(j, provider, store.Effect{Kind: store.EffectNone, Verdict: store.Superseded})
}

// end ends the wish: it is fulfilled as far as it can be.
func (rv *revisit) end(s *session, err error) error {
	if nerr := rv.writeAgain(s); nerr != nil {
		return nerr
	}
	givenUp := err != nil
	for ad := range rv.wanted {
		err = errors.Join(err, fmt.Errorf("requeue %s: %w", ad, ErrNotInChain))
	}
	ended := s.i.cfg.Store.RevisitWalked
	if givenUp {
		ended = s.i.cfg.Store.RevisitGivenUp
	}
	if derr := ended(s.publisher, rv.wish.Number); derr != nil {
		return derr
	}
	s.w.revisit = nil
	if err == nil {
		s.i.log.Info("ads looked at again", "publisher", s.publisher, "ads", rv.n)
		return nil
	}
	s.gaveUp = true
	s.i.log.Warn("not all ads could be looked at again", "publisher", s.publisher, "ads", rv.n, "err", err)
	return s.i.cfg.Store.SetError(s.publisher, err.Error(), time.Now())
}

// stuck ends a session's part at an ad that could not be loaded.
func (rv *revisit) stuck(ctx context.Context, s *session, err error) error {
	if nerr := rv.writeAgain(s); nerr != nil || ctx.Err() != nil {
		return errors.Join(nerr, ctx.Err())
	}
	now, k := time.Now(), kindOf(err)
	switch {
	case k == troubleOurs:
		return err
	case k == troubleWay:
		return errAway{err}
	case rv.next != rv.missing && s.hasOtherBranch(rv):
		return nil
	case hopeless(rv.trouble, k, now, s.i.cfg.GiveUpAfter):
		return rv.end(s, fmt.Errorf("given up at %s: %w", rv.next, err))
	}
	rv.trouble = nextTrouble(rv.trouble, err, k, now, s.i.cfg.AdRetryMin, s.i.cfg.AdRetryMax)
	return s.i.cfg.Store.SetError(s.publisher, "looking at ads again: "+err.Error(), now)
}

// hasOtherBranch has a revisit begin anew if the publisher has a newer ad by now: the chain may
// not have the missing one any more. That happens once for each missing ad.
func (s *session) hasOtherBranch(rv *revisit) bool {
	newest, _, err := s.i.cfg.Store.Newest(s.publisher)
	if err != nil || newest.Ad == rv.began {
		return false
	}
	s.w.revisit = &revisit{missing: rv.next}
	return true
}

// again has ads applied again.
func (s *session) again(refs []store.AdRef, pending bool) error {
	if len(refs) == 0 {
		return nil
	}
	if err := s.i.cfg.Store.AddAgain(s.publisher, refs, pending); err != nil {
		return err
	}
	s.feed.noteOnDisk(refs...)
	return nil
}
