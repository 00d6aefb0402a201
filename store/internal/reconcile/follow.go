package reconcile

import (
	"reflect"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Follow takes the entries of another owner; see factlog.Tx.Follow. It leaves the work that follows from them to the reader, with one
// exception. Of two concurrent entries about a provider, the later one wins, although it may come from an older advertisement. Only an
// owner that receives both can notice that, because the loser is then deleted. That owner writes the right value again.
//
// The entries of a store that was converted late also need an immediate reaction; see hasLateConversion.
//
// progress is that of the sender, and may be nil. The store takes it unless it has entries that the sender does not.
func (r *Reader) Follow(publisher peer.ID, have segment.Lengths, entries []facts.Entry, progress *facts.Progress) (engine.Seq, error) {
	return r.FollowWithItems(publisher, have, entries, progress, &factlog.Delivery{})
}

// FollowWithItems is like Follow, and shows the items of a delivery in the same transaction; see factlog.Tx.Receive. If it fails, the
// caller must discard the delivery's arrival.
func (r *Reader) FollowWithItems(
	publisher peer.ID, have segment.Lengths, entries []facts.Entry, progress *facts.Progress, delivery *factlog.Delivery,
) (engine.Seq, error) {
	if err := rows.CheckPeer("publisher", publisher); err != nil {
		return 0, err
	}
	return r.s.ChangeSeq("follow the log of", publisher, func(st *state.Tx) error {
		t := &tx{r: r}
		err := r.Logs.UpdateIn(st, publisher, func(logTx *factlog.Tx) error {
			t.Tx = logTx
			return t.follow(have, entries, progress, delivery)
		})
		if err == nil && r.Changed != nil {
			r.Changed(st, publisher, &t.Head, t.added)
		}
		return err
	})
}

func (t *tx) follow(have segment.Lengths, entries []facts.Entry, progress *facts.Progress, delivery *factlog.Delivery) error {
	isLate := t.hasLateConversion(entries)
	if err := t.Follow(have, entries); err != nil {
		return err
	}
	t.added += t.Receive(delivery)
	if isLate {
		t.readAgain()
	}
	t.mergeDisplaced()
	if progress == nil || isLate || !t.HasOnly(have, entries) {
		return nil
	}
	return t.Head.Reading.SetProgress(*progress)
}

// mergeDisplaced writes those values again that have lost to the values of older advertisements.
func (t *tx) mergeDisplaced() {
	if len(t.Displaced()) == 0 || t.Head.IsHolder {
		return
	}
	t.Flush()
	for _, loser := range t.Displaced() {
		if loser.Op == facts.Registered {
			t.mergeRegistration(loser.Provider)
		} else {
			t.mergeExtension(loser.Extension)
		}
	}
}

// rewrite writes the values of a displaced entry. The log no longer has that entry, so the other owners may never see it. An owner that has
// withdrawn its log therefore renews its promise, and the planner asks it to withdraw again.
func (t *tx) rewrite(e facts.Entry) {
	t.Head.IsLeaving = false
	t.Write(e)
}

// mergeRegistration keeps those parts of a displaced registration that come from newer advertisements than the log's.
func (t *tx) mergeRegistration(loser *facts.Provider) {
	current := t.Registration(loser.ID)
	if t.Failed() {
		return
	}
	// A converted store may have repeated another publisher's values. Positions do not show that if a reset has voided them.
	if current.Last == (facts.Origin{}) && loser.Last != (facts.Origin{}) {
		t.rewrite(facts.Entry{Op: facts.Registered, Provider: loser})
		return
	}
	merged := *current
	hasNewerAddrs := !slices.Equal(loser.Addrs, merged.Addrs) && t.prevails(loser.AddrsFrom, merged.AddrsFrom)
	if hasNewerAddrs {
		merged.Addrs, merged.AddrsFrom = loser.Addrs, loser.AddrsFrom
	}
	hasNewerAd := t.PositionOf(merged.Last).Before(t.PositionOf(loser.Last))
	if hasNewerAd {
		merged.LastAd, merged.LastAdTime, merged.Last = loser.LastAd, loser.LastAdTime, loser.Last
	}
	if hasNewerAddrs || hasNewerAd {
		t.rewrite(facts.Entry{Op: facts.Registered, Provider: &merged})
	}
}

func (t *tx) mergeExtension(loser *facts.Extension) {
	current := t.Extension(loser.Provider, loser.ContextID)
	if t.Failed() {
		return
	}
	differs := loser.Override != current.Override || !reflect.DeepEqual(loser.Providers, current.Providers)
	if differs && t.prevails(loser.From, current.From) {
		t.rewrite(facts.Entry{Op: facts.Extended, Extension: loser})
	}
}

// prevails reports whether a displaced value comes from a newer advertisement than the different one that has won. While positions are
// being corrected, only another walk can tell, so it makes the reader read the chain again instead.
func (t *tx) prevails(loser, winner facts.Origin) bool {
	lost, won := t.PositionOf(loser), t.PositionOf(winner)
	if !lost.IsZero() && !won.IsZero() && t.Head.Queued[rows.Misplaced] > 0 {
		t.Head.IsLeaving = false // see rewrite
		t.readAgain()
		return false
	}
	return won.Before(lost)
}
