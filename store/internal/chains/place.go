package chains

import (
	"errors"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Each indexer numbers positions by itself; places are the same on all. The place of a
// position becomes known when the mark passes it: the store counts from the chain's
// first ad, or from a mark whose place another indexer has told. Positions come in runs
// with one step between them, so a chain takes one run, and one more for each walk of
// several ads:
//
//	pos     2^32-2  2^32-1  2^32 │ 2·2^32  3·2^32 │ 4·2^32-1  4·2^32
//	height  1       2       3    │ 4       5      │ 6         7
//	run     from 2^32-2, step 1  │ step 2^32      │ step 1
//
// Of more than maxRuns the oldest are forgotten.

// markPasses notes that the mark goes on to an ad: the next of its chain, or the first of a
// branch. The ads that the branch leaves out have no places any more, as others may have the same
// heights.
func markPasses(t *state.Tx, pub peer.ID, to rows.AdRef) error {
	if passed := t.State.Config.Passed; passed != nil {
		t.After(func() { passed(pub, to) })
	}
	p, place := t.ChangePublisher(pub), rows.Place{}
	from := p.Progress.Mark
	p.Progress.Height++
	pos, last, err := from.Pos, from.Pos, error(nil)
	if to.Pos > from.Pos+1 && p.Progress.Again+p.Progress.Scans > 0 { // else no ad was done before an older one of its branch
		last, err = lastBetween(t, pub, to)
	}
	switch {
	case err != nil:
		return err
	case !to.Prev.Defined():
		pos, place = 0, rows.Place{Chain: rows.ChainOf(pub, to.Ad), Height: 1}
	case to.Prev.Equals(from.Ad) && last == from.Pos:
		p.Runs = p.Runs.Next(from.Pos, to.Pos)
		return nil
	case !afterGap(to):
		if !to.Prev.Equals(from.Ad) {
			before, _, err := LedgerEntry(t, pub, to.Prev)
			if err != nil {
				return err
			}
			pos = before.Pos
		}
		if place = p.Runs.At(pos); place.Height > 0 {
			place.Height++
		}
	}
	if place.Height > 0 {
		p.Progress.Height = place.Height
	}
	if a := t.Publisher(pub).Assignment; last <= a.Tail { // only the indexer that had the publisher before has that content
		p.Runs = p.Runs.Before(pos+1, last)
	} else if !afterGap(to) {
		name, after := rows.ChainID{}, to.Prev
		if pos < a.Tail {
			after = a.Run()[0].From
		}
		if last == from.Pos && t.Takes(pub) && !rows.BearsOnMark(t.Revisit(pub)) { // the store has the whole branch
			name = rows.ChainOf(pub, after, from.Ad)
		}
		p.Runs = p.Runs.Leave(pos, last, to.Pos, name)
	}
	p.Runs = p.Runs.With(from.Pos, rows.Run{Pos: to.Pos, Place: place})
	return nil
}

// lastBetween returns to.Pos-1 if an ad between the mark and to is done, or noted to be
// applied again. Otherwise it returns the mark's position.
func lastBetween(t *state.Tx, pub peer.ID, to rows.AdRef) (last rows.Position, err error) {
	last = t.Progress(pub).Mark.Pos
	for _, prefix := range []byte{rows.PrefixAbove, rows.PrefixAgain} {
		ads, collectErr := collect(engine.Scan, t.Batch, rows.PeerPosKey(prefix, pub, t.Progress(pub).Mark.Pos+1), rows.PeerPosKey(prefix, pub, to.Pos), 1, rows.DecodeAd)
		if err = errors.Join(err, collectErr); len(ads) > 0 {
			last = to.Pos - 1
		}
	}
	return last, err
}

// markJumps notes that the mark is set to an ad whose place is not known, or is removed.
func markJumps(t *state.Tx, pub peer.ID, to rows.AdRef) {
	p := t.ChangePublisher(pub)
	from := p.Progress.Mark
	if !to.Ad.Defined() {
		p.Runs = nil
	} else if from.Pos != to.Pos || !from.Ad.Equals(to.Ad) {
		p.Runs = p.Runs.Before(to.Pos, from.Pos).With(from.Pos, rows.Run{Pos: to.Pos})
	}
}

// SetPlace notes the place of the mark, which another indexer has said.
func SetPlace(t *state.Tx, pub peer.ID, pos rows.Position, place rows.Place) {
	if place.Height == 0 || place.Height > uint64(rows.MaxPosition)/2 {
		return // no chain is that long
	}
	p := t.ChangePublisher(pub)
	p.Runs = p.Runs.Before(pos, pos).With(pos, rows.Run{Pos: pos, Place: place})
}

// PlaceOf returns the place of a position of a publisher, such as that of a Value. It is
// zero above the mark, and where the place is not known: before the last 1,024 walks of
// several ads, and after an ad that SetMark has set.
func (c *Store) PlaceOf(publisher peer.ID, pos rows.Position) rows.Place {
	p := c.s.Known(publisher)
	if pos > p.Progress.Mark.Pos {
		return rows.Place{}
	}
	return p.Runs.At(pos)
}
