package chains

import (
	"errors"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// An ad's position is local to an indexer, whereas its place (chain ID and height) is the same on all indexers. The store determines an
// ad's place when the checkpoint reaches the ad. The store counts heights from the first ad of the chain, or from a checkpoint whose
// place another indexer supplied.
//
// The mapping from positions to places is stored as runs of evenly spaced positions. A chain needs one run, plus one
// for each walk that covered several ads:
//
//	pos     2^32-2  2^32-1  2^32 │ 2·2^32  3·2^32 │ 4·2^32-1  4·2^32
//	height  1       2       3    │ 4       5      │ 6         7
//	run     from 2^32-2, step 1  │ step 2^32      │ step 1
//
// If there are more than rows.maxRuns runs, the oldest are dropped.

// advanceHeight updates a publisher's height and its mapping from positions to heights (rows.Runs). It is called when the publisher's
// checkpoint advances to the given ad.
//
// The ad either directly follows the checkpoint or starts a new branch of the chain. A new branch reuses the heights of
// the old branch, so the old branch's heights are removed from the mapping.
func advanceHeight(t *state.Tx, pub peer.ID, to rows.AdRef) error {
	if passed := t.State.Config.Passed; passed != nil {
		t.After(func() { passed(pub, to) })
	}
	if err := notePassing(t, pub, to); err != nil {
		return err
	}
	p, place := t.ChangePublisher(pub), rows.Place{}
	from := p.Progress.Mark
	p.Progress.Height++
	pos, last, err := from.Pos, from.Pos, error(nil)
	// Check whether ads of an abandoned branch lie between the checkpoint and the new ad. That is possible only if there are processed
	// ads beyond the checkpoint, ads queued for reprocessing, or unfinished chain walks.
	if to.Pos > from.Pos+1 && p.Progress.Above+p.Progress.Again+p.Progress.Scans > 0 {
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
		place = p.Runs.At(pos)
		if place.Height > 0 {
			place.Height++
		}
	}
	if place.Height > 0 {
		p.Progress.Height = place.Height
	}
	if !afterGap(to) {
		f := fork{point: rows.AdRef{Ad: to.Prev, Pos: pos}, mark: from, last: last, next: to.Pos}
		if p.Runs, err = leaveBranch(t, pub, f); err != nil {
			return err
		}
	}
	p.Runs = p.Runs.With(from.Pos, rows.Run{Pos: to.Pos, Place: place})
	return nil
}

// dropBranchName is called when the store gains the content of the ad at pos. If the ad is on an abandoned branch, the branch loses its
// name, because other stores that report the same name may not have the ad. The name is kept if the store is copying a range that
// includes the ad, because the content then belongs to the copied span rather than to the branch.
func dropBranchName(t *state.Tx, pub peer.ID, pos rows.Position) {
	if p := t.Publisher(pub); p.Assignment.Fill != nil && p.Requests.IsCopying() && pos <= p.Requests.Fill.Top.Pos {
		return
	}
	if runs, named := t.Publisher(pub).Runs.Unnamed(pos); named {
		t.ChangePublisher(pub).Runs = runs
	}
}

// lastBetween returns an upper bound for the positions of the old branch, when the checkpoint moves to the given ad. The old branch
// normally ends at the current checkpoint, so the result is that position. If an ad between the checkpoint and the given ad is processed
// or queued for reprocessing, the old branch extends further, and the result is to.Pos-1.
func lastBetween(t *state.Tx, pub peer.ID, to rows.AdRef) (last rows.Position, err error) {
	last = t.Progress(pub).Mark.Pos
	for _, prefix := range []byte{rows.PrefixAbove, rows.PrefixAgain} {
		ads, collectErr := collectRows(engine.Scan, t.Batch, rows.PeerPosKey(prefix, pub, t.Progress(pub).Mark.Pos+1),
			rows.PeerPosKey(prefix, pub, to.Pos), 1, rows.DecodeAd)
		if err = errors.Join(err, collectErr); len(ads) > 0 {
			last = to.Pos - 1
		}
	}
	return last, err
}

// noteUnknownHeight records in rows.Runs that a publisher's chain heights are unknown from the given ad on. It is called when the
// checkpoint is cleared, or is set to an ad whose chain ID and height are unknown.
func noteUnknownHeight(t *state.Tx, pub peer.ID, to rows.AdRef) {
	p := t.ChangePublisher(pub)
	from := p.Progress.Mark
	if !to.Ad.Defined() {
		p.Runs = nil
	} else if from.Pos != to.Pos || !from.Ad.Equals(to.Ad) {
		p.Runs = p.Runs.Before(to.Pos, from.Pos).With(from.Pos, rows.Run{Pos: to.Pos})
	}
}

// SetPlace records a chain ID and height that another indexer has supplied for the ad at pos. That ad must be the publisher's checkpoint.
func SetPlace(t *state.Tx, pub peer.ID, pos rows.Position, place rows.Place) {
	if place.Height == 0 || place.Height > uint64(rows.MaxPosition)/2 {
		return // unknown or implausible height
	}
	p := t.ChangePublisher(pub)
	p.Runs = p.Runs.Before(pos, pos).With(pos, rows.Run{Pos: pos, Place: place})
}

// PlaceOf returns the place (chain ID and height) of a publisher's ad, given a position such as Value.Pos. It returns
// the zero Place if the position is above the progress mark, or if the place is unknown.
//
// Places are unknown for the ads that follow a mark set by SetMark. The store also keeps places only for the last 1,024
// chain walks that covered several ads, so the places of older ads are unknown.
func (c *Store) PlaceOf(publisher peer.ID, pos rows.Position) rows.Place {
	p := c.s.Known(publisher)
	if pos > p.Progress.Mark.Pos {
		return rows.Place{}
	}
	return p.Runs.At(pos)
}
