package roles

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/offchain"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Fills implements the methods of load.Store that manage the requests for ranges. They are not methods of this package's Store,
// because store.Store exposes every method of that type as public API.
type Fills struct{ s *state.State }

// FillsOn returns the Fills for s.
func FillsOn(s *state.State) Fills { return Fills{s} }

// ReadPoint returns the newest advertisement of a publisher that the store has read. ok is false if there is none.
func (c Fills) ReadPoint(publisher peer.ID) (point exchange.ReadPoint, ok bool, err error) {
	err = c.s.ReadSnapshot("find the newest ad of", publisher, func(r engine.Reader) error {
		w, _, err := engine.Get[rows.Progress](r, publisher)
		if err != nil {
			return err
		}
		newest, err := chains.NewestReadBelow(r, publisher, w, rows.MaxPosition)
		point = exchange.ReadPoint{Ad: newest.Ad, Height: w.Height + w.Above + w.Pending}
		if newest == w.Mark {
			place := c.s.Known(publisher).Runs.At(newest.Pos)
			point.Chain, point.ChainHeight = place.Chain, place.Height
		}
		return err
	})
	return point, point.Ad.Defined() && !exchange.IsPlaceholder(point.Ad) && err == nil, err
}

// Hold makes the store a holder of a publisher for which it has no role. It has no content yet, and follows the chain from
// the given point.
func (c Fills) Hold(publisher peer.ID, from exchange.ReadPoint, addrs []string, at time.Time) error {
	if err := c.s.CheckRanges(); err != nil {
		return err
	}
	o := takeoverAt(publisher, from, at)
	o.Addrs = addrs
	return On(c.s).extendRanges("hold", []peer.ID{publisher}, func(t *state.Tx, _ int) error {
		if hasRole(t.Publisher(publisher).Assignment) {
			return engine.ErrStop
		}
		if err := takeOver(t, o); err != nil {
			return err
		}
		a := t.Publisher(publisher).Assignment
		a.Role, a.Stop = rows.RoleHolder, t.Stand(publisher)
		prior, _, err := chains.LedgerEntry(t, publisher, from.Ad)
		if err != nil {
			return err
		}
		// takeOver has recorded the ad as MarkedDone, which would claim that a previous owner has processed the chain up to that ad. This
		// holder has only skipped the ad, so record it as skipped.
		if prior.Verdict == rows.MarkedDone {
			err = chains.SetLedger(t, publisher, rows.AdRef{Ad: from.Ad, Pos: prior.Pos}, rows.SkippedFrozen, "", prior)
		}
		return errors.Join(err, t.Assign(a.Ended(rows.Stand{})))
	})[0]
}

// RequestFill durably requests a range. The request ends when one section of the range has been stored, which need not reach a stop.
// If the range ends within one that the store has, the store only divides that one. If it has the same top as a fetch of OlderAds,
// it replaces that transfer.
func (c Fills) RequestFill(publisher peer.ID, request exchange.FillRequest) error {
	if len(request.Stops) > rows.MaxStops {
		return fmt.Errorf("the range has more than %d stops: %w", rows.MaxStops, rows.ErrInvalid)
	}
	for _, ad := range append(slices.Clip(request.Stops), request.Top) {
		if err := rows.CheckCID("ad", ad); err != nil {
			return err
		}
	}
	return On(c.s).extendRanges("fill", []peer.ID{publisher}, func(t *state.Tx, _ int) error {
		// Indexers report a fork one after another, so the assigner may not know yet that this store has the part.
		name, _ := offchain.NameOf(request.Top)
		if name != (rows.ChainID{}) && slices.Contains(t.Publisher(publisher).Runs.LeftNames(), name) {
			return engine.ErrStop
		}
		if request.OffChain {
			request.Stops = rows.OffChainStops(request.Top, request.Stops)
			return requestFill(t, publisher, request)
		}
		// The store may already have the requested range within a larger range. The assigner can recognize that only if both ranges end
		// at the same ad. Dividing the larger range at the requested end therefore makes the fill unnecessary.
		if split, err := splitAt(t, publisher, request.Top); split || err != nil {
			return err
		}
		return requestFill(t, publisher, request)
	})[0]
}

func requestFill(t *state.Tx, pub peer.ID, request exchange.FillRequest) error {
	a, w, progress := t.Publisher(pub).Assignment, t.Requests(pub), t.Progress(pub)
	switch {
	case !hasRole(a):
		return engine.ErrNotFound
	case a.Fill != nil && w.Fill != nil && w.Fill.Top.Ad == request.Top:
		return engine.ErrStop
	case w.IsFetching() && w.Fill.Top.Ad == request.Top:
		return narrowFetch(t, pub, request)
	case w.Fill != nil, w.IsRepairing(), w.Skipped != nil && w.Phase == rows.Walking:
		return exchange.ErrChainBusy
	case slices.ContainsFunc(a.Spans, func(s rows.Span) bool { return s.Filled && s.To == request.Top }):
		// The assigner has not recognized the result of an earlier request. Another copy would store the same content again.
		return fmt.Errorf("the store has already filled a range with that end: %w", rows.ErrInvalid)
	}
	entry, known, err := chains.LedgerEntry(t, pub, request.Top)
	if err != nil {
		return err
	}
	top := rows.AdRef{Ad: request.Top, Pos: entry.Pos}
	// The store knows every ad between the point of its takeover and its checkpoint. If request.Top is older than the checkpoint but
	// unknown, it must therefore be older than the takeover, and gets a slot as its position.
	isReportedOlder := request.Order != nil && slices.Contains(request.Order.Newer, progress.Mark.Ad)
	seemsOlder := progress.Height >= request.Height && !request.FollowsCheckpoint
	precedesCheckpoint := seemsOlder || isReportedOlder
	// The ads of a copy share their slot, so a removal among them could not be placed above content that is loaded there. A range that
	// ends at one of those ads therefore gets a slot of its own.
	isInSlot := known && a.IsSlotOfCopy(entry.Pos)
	var slot rows.Position
	switch {
	case request.OffChain && !progress.Mark.Ad.Defined():
		return exchange.ErrUnplaced
	case known && !isInSlot && !request.OffChain:
	case request.OffChain, isInSlot, precedesCheckpoint && progress.Mark.Ad.Defined() && !a.Whole():
		slot = t.Publisher(pub).FreeSlot()
		if slot == 0 {
			return exchange.ErrNoSlot
		}
		top.Pos = slot + 1
	case request.Order == nil:
		return exchange.ErrUnplaced
	default:
		if top.Pos, err = positionUnread(t, pub, request.Top, *request.Order); err != nil {
			return err
		}
		// The range may start before this store's checkpoint without the assigner knowing. Add the checkpoint to request.Stops, so that
		// the copy includes only the ads after the checkpoint.
		if progress.Mark.Ad.Defined() {
			request.Stops = append([]cid.Cid{progress.Mark.Ad}, request.Stops[:min(len(request.Stops), rows.MaxStops-1)]...)
		}
	}
	a.Fill = &rows.Fill{Stops: slices.Clone(request.Stops), KeepsRoom: request.KeepsRoom, Slot: slot}
	next := w.Add(rows.RequestFill(top, rows.FromIndexer))
	if w.Skipped != nil {
		// Requests.Add has restarted the walk for the skipped ads. Undo that, because a copy needs no walk, and the publisher may be
		// unable to serve the chain again.
		next.Phase = w.Phase
	}
	return errors.Join(t.Assign(a), t.SetRequests(pub, next))
}

// narrowFetch restricts a running backfill, which fetches all older ads from the publisher, to the requested range. The ads that the
// backfill has already applied keep their positions.
func narrowFetch(t *state.Tx, pub peer.ID, request exchange.FillRequest) error {
	a := t.Publisher(pub).Assignment
	a.Fill = &rows.Fill{Stops: slices.Clone(request.Stops), KeepsRoom: request.KeepsRoom}
	return errors.Join(t.Assign(a), t.SetRequests(pub, t.Requests(pub).Restarted()))
}

// TransferOf returns the publisher's unfinished transfer.
func (c Fills) TransferOf(publisher peer.ID) (_ exchange.Transfer, ok bool) {
	p := c.s.Known(publisher)
	a, request := p.Assignment, p.Requests.Fill
	if request == nil || !hasRole(a) {
		return exchange.Transfer{}, false
	}
	transfer := exchange.Transfer{Top: request.Top.Ad, Pos: uint64(request.Top.Pos), ByCopy: request.Source == rows.FromIndexer}
	switch {
	case a.Fill != nil:
		transfer.Extent, transfer.Stops, transfer.KeepsRoom = exchange.OneRange, a.Fill.Stops, a.Fill.KeepsRoom
		transfer.OffChain = a.Fill.IsOffChain(transfer.Top)
	case a.Role != rows.RoleOwner:
		return exchange.Transfer{}, false
	case a.Whole():
		transfer.Extent, transfer.OffChain = exchange.OffChainParts, true
	default:
		transfer.Extent = exchange.OlderAds
	}
	return transfer, true
}

// FillWalked records that the walk with the given Revisit.Number has queued all advertisements of a range that it can load. The
// oldest one has the position first, and follows the advertisement from. They become a span once they are applied.
func (c Fills) FillWalked(publisher peer.ID, number uint64, from cid.Cid, first uint64) error {
	return c.s.Change("record the start of a range of", publisher, func(t *state.Tx) error {
		a := t.Publisher(publisher).Assignment
		if a.Fill == nil || t.Requests(publisher).Number != number {
			return nil
		}
		fill := *a.Fill
		fill.From, fill.First = from, rows.Position(first)
		a.Fill = &fill
		return t.Assign(a)
	})
}

// CancelFill ends the transfer whose top is lastAd, if it is still requested.
func (c Fills) CancelFill(publisher peer.ID, top cid.Cid) error {
	return c.s.AdministerPeer("cancel the backfill of", publisher, func(t *state.Tx) error {
		if fill := t.Requests(publisher).Fill; fill == nil || fill.Top.Ad != top {
			return engine.ErrStop
		}
		return cancelFill(t, publisher)
	})
}

// cancelFill ends a publisher's backfill or fill, if it has one.
func cancelFill(t *state.Tx, pub peer.ID) error {
	if err := chains.InterruptFetch(t, pub); err != nil {
		return err
	}
	w := t.Requests(pub)
	if w.Fill == nil {
		return nil
	}
	w.Fill = nil
	return t.SetRequests(pub, w.Restarted())
}

// Borrows reports whether the store leaves the content of the advertisement at a position to a previous owner.
func (c Fills) Borrows(publisher peer.ID, pos uint64) bool {
	return c.s.Known(publisher).Assignment.Borrows(rows.Position(pos))
}

// InSpan reports whether the advertisement at pos belongs to a span.
func (c Fills) InSpan(publisher peer.ID, pos uint64) bool {
	return c.s.Known(publisher).Assignment.InSpan(rows.Position(pos))
}

// CopyEndsAt reports whether a range that the store has copied, or is copying, ends at a position.
func (c Fills) CopyEndsAt(publisher peer.ID, pos uint64) bool {
	return c.s.Known(publisher).CopyEndsAt(rows.Position(pos))
}

// SameAd reports whether two CIDs name the same advertisement. Either may be the result of [AdOfKey].
func (c Fills) SameAd(a, b cid.Cid) bool { return c.s.KeySecret.SameAd(a, b) }
