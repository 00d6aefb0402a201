package roles

import (
	"cmp"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// A store that has taken a publisher over does not know the ads before the takeover. If the chain forks at one of those ads, a walk of
// the new branch would continue to the first ad, and the pool would store the whole chain again. The walking store therefore asks another
// store for the fork point, and stops its walk there.

// FindForkPoint returns the first of the advertisements that is known to be an ancestor of another store's checkpoint, or the zero
// ReadPoint. It does not set ReadPoint.Height.
func (c Fills) FindForkPoint(publisher peer.ID, checkpoint cid.Cid, ads []cid.Cid) (point exchange.ReadPoint, err error) {
	if err := c.s.Enter(); err != nil {
		return point, err
	}
	defer c.s.Exit()
	err = c.s.Read(func(t *state.Tx) (err error) {
		point, err = findForkPoint(t, publisher, checkpoint, ads[:min(len(ads), rows.MaxStops)])
		return err
	})
	return point, engine.Named("find a fork in the chain of", publisher, err)
}

func findForkPoint(t *state.Tx, pub peer.ID, checkpoint cid.Cid, ads []cid.Cid) (exchange.ReadPoint, error) {
	p := t.Publisher(pub)
	newer, known, err := chains.LedgerEntry(t, pub, checkpoint)
	if err != nil || !known || !rows.IsAboveSlots(newer.Pos, p.Progress.Epoch) {
		return exchange.ReadPoint{}, err
	}
	abandoned := p.Assignment.Abandoned(p.Runs)
	for _, ad := range ads {
		entry, known, err := chains.LedgerEntry(t, pub, ad)
		if err != nil {
			return exchange.ReadPoint{}, err
		}
		if !known || entry.Pos >= newer.Pos || entry.Pos > p.Progress.Mark.Pos {
			continue
		}
		if entry.Pos < p.Progress.Epoch+resetStride && mayHaveSkippedAfter(p, newer.Pos) {
			continue
		}
		place := p.Runs.At(entry.Pos)
		if place.Height > 0 || isOnChainWithoutHeights(p, entry.Pos) || isCopiedFromChain(p, entry.Pos, abandoned) {
			return exchange.ReadPoint{Ad: ad, Chain: place.Chain, ChainHeight: place.Height}, nil
		}
	}
	return exchange.ReadPoint{}, nil
}

// mayHaveSkippedAfter reports whether the store may have skipped ahead without reading the ads that follow the position pos. If it later
// copies such ads, or learns of a fork among them, they get positions below its takeover, although they are newer than the ad at pos.
func mayHaveSkippedAfter(p *state.Publisher, pos rows.Position) bool {
	// A holder has no Tail if its newest range was empty at the handoff. That range started where the holder has stopped.
	return pos < cmp.Or(p.Assignment.Tail, p.Assignment.Stop.Pos)
}

// isOnChainWithoutHeights reports whether the ad at pos is on the current branch of a chain whose heights are unknown, as they are after
// a skipped gap. The store must have read the ad itself.
func isOnChainWithoutHeights(p *state.Publisher, pos rows.Position) bool {
	hasHeights := p.Runs.At(p.Progress.Mark.Pos).Height > 0
	return !hasHeights && pos >= p.Progress.Epoch+resetStride && !p.Runs.LeftAmong(pos, pos)
}

// isCopiedFromChain reports whether the ad at pos is older than all ads that the store has read, and is not known to be abandoned.
func isCopiedFromChain(p *state.Publisher, pos rows.Position, abandoned map[rows.Range]rows.ChainID) bool {
	isAbandoned := func(s rows.Span) bool { return s.Has(pos) && abandoned[s.Range] != rows.ChainID{} }
	return pos < p.Progress.Epoch+resetStride && !slices.ContainsFunc(p.Assignment.Spans, isAbandoned)
}

// AddForkPoint records a result of FindForkPoint as done, so that the checkpoint can move to a branch that starts there.
func (c Fills) AddForkPoint(publisher peer.ID, point exchange.ReadPoint) error {
	return c.s.Change("record a fork in the chain of", publisher, func(t *state.Tx) error {
		ref := rows.AdRef{Ad: point.Ad, Pos: rows.ForkPointPosition(t.Progress(publisher).Epoch)}
		if err := rows.CheckRef(ref); err != nil {
			return err
		}
		prior, known, err := chains.LedgerEntry(t, publisher, ref.Ad)
		if err != nil || known || t.Progress(publisher).Mark.Pos <= ref.Pos {
			return err
		}
		p := t.ChangePublisher(publisher)
		p.Runs = p.Runs.WithPlace(ref.Pos, rows.Place{Chain: point.Chain, Height: point.ChainHeight})
		return chains.SetLedger(t, publisher, ref, rows.MarkedDone, "", prior)
	})
}
