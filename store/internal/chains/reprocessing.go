package chains

import (
	"sync"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Reprocessing keeps the temporary state of reprocessing walks, of which each publisher has at most one. None of that state survives a
// restart, because the walk then starts again.
type Reprocessing struct {
	s    *state.State
	gaps sync.Map // exchange.ReprocessingGap by peer.ID
}

// ReprocessingOn returns an object that holds the temporary state of a store's reprocessing walks.
func ReprocessingOn(s *state.State) *Reprocessing { return &Reprocessing{s: s} }

func passedRemovalKey(publisher peer.ID, context exchange.ContextHash) []byte {
	return append(rows.PeerKey(rows.PrefixPassedRemoval, publisher), context[:]...)
}

// Queue is like store.Store.AddAgain, but does nothing if the publisher's request no longer has the given Revisit.Number. The walk
// must then start again, because the store may have forgotten removals that are newer than the start of the walk.
func (r *Reprocessing) Queue(publisher peer.ID, request uint64, ads []exchange.QueuedAd, setPending bool) error {
	refs := make([]rows.AdRef, len(ads))
	for i, ad := range ads {
		refs[i] = rows.AdRef{Ad: ad.Ad, Prev: ad.Prev, Pos: rows.Position(ad.Pos)}
	}
	if err := rows.CheckRefs(refs); err != nil {
		return err
	}
	return r.s.Change("schedule reprocessing for ads of", publisher, func(t *state.Tx) error {
		if t.Requests(publisher).Number != request {
			return nil
		}
		return addAgain(t, publisher, refs, setPending)
	})
}

// AddRemoved adds contexts to the set of removals that a publisher's walk has passed. The set is stored on disk, and may lose
// elements when the store recovers from a failure.
func (r *Reprocessing) AddRemoved(publisher peer.ID, contexts []exchange.ContextHash) error {
	return r.s.Change("save the passed removals of", publisher, func(t *state.Tx) error {
		for _, context := range contexts {
			if err := t.Set(passedRemovalKey(publisher, context), nil); err != nil {
				return err
			}
		}
		return nil
	})
}

// HasRemoved reports whether that set contains a context.
func (r *Reprocessing) HasRemoved(publisher peer.ID, context exchange.ContextHash) (has bool, err error) {
	err = r.s.ReadSnapshot("read the passed removals of", publisher, func(snapshot engine.Reader) error {
		has, err = engine.Has(snapshot, passedRemovalKey(publisher, context))
		return err
	})
	return has, err
}

// ClearRemoved empties that set.
func (r *Reprocessing) ClearRemoved(publisher peer.ID) error {
	return r.s.Change("delete the passed removals of", publisher, func(t *state.Tx) error {
		return t.DeletePrefix(rows.PeerKey(rows.PrefixPassedRemoval, publisher))
	})
}

// IsOrphaned reports whether the outcome of an advertisement was recorded for another publisher, which has since been released.
// The store then has no state for the advertisement, even if it has also processed it in this publisher's chain.
func (r *Reprocessing) IsOrphaned(publisher peer.ID, ad cid.Cid) (orphaned bool, err error) {
	if rows.CheckCID("ad", ad) != nil {
		return false, nil
	}
	err = r.s.ReadSnapshot("read state of ad", ad, func(snapshot engine.Reader) error {
		entry, found, err := engine.GetRow(snapshot, r.s.KeySecret.LedgerKey(ad), rows.Decode[rows.Ledger])
		if err != nil || !found {
			return err
		}
		by, err := r.s.Peers.Name(snapshot, entry.Publisher)
		if err != nil || by == publisher {
			return err
		}
		progress, _, err := engine.Get[rows.Progress](snapshot, by)
		orphaned = entry.Pos <= progress.Epoch
		return err
	})
	return orphaned, err
}

// PrecededBeforeReset reports whether the store had found an advertisement to precede a later one, before it reset the publisher's
// progress. The result is false if it has processed either of them since.
func (r *Reprocessing) PrecededBeforeReset(publisher peer.ID, ad, later cid.Cid) (preceded bool, err error) {
	known := r.s.Known(publisher)
	if known.Progress.Epoch == 0 || rows.CheckCID("ad", ad) != nil || rows.CheckCID("ad", later) != nil {
		return false, nil
	}
	err = r.s.ReadSnapshot("read state of ad", ad, func(snapshot engine.Reader) error {
		end, err := r.positionBeforeReset(snapshot, publisher, later)
		if err != nil || end == 0 {
			return err
		}
		pos, err := r.positionBeforeReset(snapshot, publisher, ad)
		// Require both a lower position and a lower height. The position alone does not prove that the ad is older, because positions in
		// different slots or epochs do not follow the order of the chain.
		preceded = pos != 0 && pos < end && known.Runs.At(pos).Height < known.Runs.At(end).Height
		return err
	})
	return preceded, err
}

// positionBeforeReset returns the position that an ad had in an earlier epoch. It returns 0 if the ledger has no such entry.
func (r *Reprocessing) positionBeforeReset(snapshot engine.Reader, publisher peer.ID, ad cid.Cid) (rows.Position, error) {
	entry, found, err := engine.GetRow(snapshot, r.s.KeySecret.LedgerKey(ad), rows.Decode[rows.Ledger])
	if err != nil || !found || entry.Pos > r.s.Known(publisher).Progress.Epoch {
		return 0, err
	}
	by, err := r.s.Peers.Name(snapshot, entry.Publisher)
	if err != nil || by != publisher {
		return 0, err
	}
	return entry.Pos, nil
}

// DropPassedRemovals deletes the rows that interrupted reprocessing walks have left behind. No walk may be running.
func DropPassedRemovals(s *state.State) error {
	prefix := []byte{rows.PrefixPassedRemoval}
	return s.ChangeNow("delete the state of interrupted reprocessing", func(t *state.Tx) error {
		some, err := engine.HasPrefix(t.Batch, prefix)
		if err != nil {
			return err
		}
		if !some {
			return engine.ErrStop
		}
		return t.DeletePrefix(prefix)
	})
}

// SetGap records why a publisher's walk cannot continue. The zero value means that it can.
func (r *Reprocessing) SetGap(publisher peer.ID, gap exchange.ReprocessingGap) {
	if gap.Ad.Defined() {
		r.gaps.Store(publisher, gap)
	} else if _, had := r.gaps.LoadAndDelete(publisher); !had {
		return
	}
	r.s.ChangeLog.Note(publisher)
}

// Gap returns the last argument of SetGap. It returns the zero value if that walk's request has since ended or changed.
func (r *Reprocessing) Gap(publisher peer.ID) exchange.ReprocessingGap {
	stored, ok := r.gaps.Load(publisher)
	if !ok {
		return exchange.ReprocessingGap{}
	}
	gap, request := stored.(exchange.ReprocessingGap), r.s.Known(publisher).Requests
	if request.IsEmpty() || request.Phase != rows.Walking || request.Number != gap.Request {
		return exchange.ReprocessingGap{}
	}
	return gap
}
