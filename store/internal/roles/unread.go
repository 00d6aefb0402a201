package roles

import (
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// This file finds a position for a range that the store must copy without reading it, because the publisher has failed. The position
// decides which removals affect the content, so it must agree with the order of the chain.
//
// The store lists some ads that it knows, called landmarks, and other stores report which landmarks are older than the end of the
// range. Their answers show which unread section contains the range. The store then records an unfinished walk at the end of the
// range, so that any later walk stops at that ad and keeps its position:
//
//	before   ✓ ✓ ? ? ? ? ? ? ? ✓ ✓        The landmarks are the checkpoint, both ends of each unread section, and the newest ad.
//	           ▲             ▲   ▲
//	after    ✓ ✓ ? ? ?|? ? ? ? ✓ ✓        The unread section is divided at the end of the range.

// minUnreadPositions is the least number of positions that each part of a divided section keeps for its ads.
const minUnreadPositions = 1 << 23

// Landmarks returns the advertisements whose order a request needs if the store has not read its range. The first is the checkpoint.
// Some may be undefined.
func (c Fills) Landmarks(publisher peer.ID) (ads []cid.Cid, err error) {
	err = c.s.ReadSnapshot("list the landmarks of", publisher, func(r engine.Reader) error {
		w, _, err := engine.Get[rows.Progress](r, publisher)
		if err != nil {
			return err
		}
		scans, err := chains.ListScans(r, publisher, w)
		if err != nil {
			return err
		}
		newest, err := chains.NewestReadBelow(r, publisher, w, rows.MaxPosition)
		ads = []cid.Cid{w.Mark.Ad, newest.Ad}
		if err != nil {
			return err
		}
		for _, scan := range scans[:min(len(scans), (rows.MaxStops-len(ads))/2)] {
			before, err := chains.NewestReadBelow(r, publisher, w, scan.Pos)
			if err != nil {
				return err
			}
			ads = append(ads, scan.Next)
			if before.Pos > w.Mark.Pos {
				ads = append(ads, before.Ad)
			}
		}
		return nil
	})
	return ads, err
}

// OrderOf compares an advertisement with the landmarks of another store.
func (c Fills) OrderOf(publisher peer.ID, ad cid.Cid, landmarks []cid.Cid) (order exchange.Order, err error) {
	if err := c.s.Enter(); err != nil {
		return order, err
	}
	defer c.s.Exit()
	err = c.s.Read(func(t *state.Tx) (err error) {
		order, err = orderOf(t, publisher, ad, landmarks[:min(len(landmarks), rows.MaxStops)])
		return err
	})
	return order, engine.Named("compare ads of", publisher, err)
}

func orderOf(t *state.Tx, pub peer.ID, ad cid.Cid, landmarks []cid.Cid) (order exchange.Order, err error) {
	scans, err := chains.ListScans(t.Batch, pub, t.Progress(pub))
	if err != nil {
		return order, err
	}
	at, err := orderedPosition(t, pub, ad, scans)
	if err != nil || at == 0 {
		return order, err
	}
	// A landmark that this store has not seen is listed as neither older nor newer. Such a landmark is probably newer than the ad.
	// However, it may be on an abandoned branch, and the removals of that branch must not affect the ad.
	for _, landmark := range landmarks {
		pos, err := orderedPosition(t, pub, landmark, scans)
		switch {
		case err != nil:
			return order, err
		case pos > at:
			order.Newer = append(order.Newer, landmark)
		case pos != 0 && pos < at:
			order.Older = append(order.Older, landmark)
		}
	}
	return order, nil
}

// orderedPosition returns the position of an ad, or 0 if the store has not seen the ad. It also returns 0 if a copy or a merge may have
// written the ad's ledger entry, because the positions in such entries are not in the order of the chain.
func orderedPosition(t *state.Tx, pub peer.ID, ad cid.Cid, scans []rows.Scan) (rows.Position, error) {
	if i := slices.IndexFunc(scans, func(scan rows.Scan) bool { return scan.Next == ad }); i >= 0 {
		return scans[i].Pos, nil
	}
	entry, seen, err := chains.LedgerEntry(t, pub, ad)
	if err != nil || !seen {
		return 0, err
	}
	p := t.Publisher(pub)
	inSlot := slices.ContainsFunc(p.Assignment.Spans, func(s rows.Span) bool { return s.Slot == entry.Pos })
	isIngested := p.Assignment.InPlace && entry.Verdict == rows.Applied || p.Runs.At(entry.Pos).Height > 0
	isTakeover := entry.Pos == p.Progress.Epoch+resetStride // a backfill that ends at this ad does not move it
	mayBeMoved := !isIngested && !isTakeover || p.Assignment.MergedUpTo(entry.Pos+1) != 0
	if inSlot || entry.Pos < p.Progress.Mark.Pos && mayBeMoved {
		return 0, nil
	}
	return entry.Pos, nil
}

// positionUnread returns the position of an ad beyond the checkpoint that the store has not read, and makes a walk resume there. It
// returns exchange.ErrUnplaced unless the order shows to which unread section the ad belongs.
func positionUnread(t *state.Tx, pub peer.ID, ad cid.Cid, order exchange.Order) (rows.Position, error) {
	w := t.Progress(pub)
	scans, err := chains.ListScans(t.Batch, pub, w)
	if err != nil {
		return 0, err
	}
	// Find the unread section that should contain the ad. The variable low becomes the landmark just before that section, and high the
	// position at which the section ends.
	low, high := w.Mark, rows.MaxPosition
	for _, scan := range slices.Backward(scans) {
		if t.State.KeySecret.SameAd(scan.Next, ad) {
			return scan.Pos, nil
		}
		if slices.Contains(order.Newer, scan.Next) {
			high = scan.Pos
			break
		}
		low = rows.AdRef{Ad: scan.Next, Pos: scan.Pos}
	}
	read, err := chains.NewestReadBelow(t.Batch, pub, w, high)
	if err != nil {
		return 0, err
	}
	if read.Pos > low.Pos {
		low = read
	}
	floor := max(low.Pos, w.Epoch)
	pos := floor + (high-floor)/2
	if high == rows.MaxPosition {
		// The ad is newer than all ads that the store has read. Leave many positions free below the ad, because each later fill of an
		// older range takes the middle of these free positions, and so halves them.
		pos = floor + resetStride<<16
	}
	if _, isCut := exchange.KeyOfAd(ad); isCut {
		return positionCut(t, pub, ad)
	}
	followsLow := !low.Ad.Defined() || slices.Contains(order.Older, low.Ad)
	if !followsLow || pos-floor < minUnreadPositions {
		return 0, exchange.ErrUnplaced
	}
	return pos, chains.MoveScan(t, pub, 0, &rows.Scan{Next: ad, Pos: pos})
}

// positionCut is like positionUnread, but for the remainder of a range whose earlier copy was shortened. The remainder ends at the ad
// after which the earlier copy starts. That ad is known only by its ledger key, not by its CID, so no walk can resume there. The
// remainder shares the position of the earlier copy instead. That is safe because the source has already applied the removals of both
// ranges.
func positionCut(t *state.Tx, pub peer.ID, ad cid.Cid) (rows.Position, error) {
	for _, s := range t.Publisher(pub).Assignment.Spans {
		if s.Copied && s.From == ad && s.Last > t.Progress(pub).Mark.Pos {
			return s.Last, nil
		}
	}
	return 0, exchange.ErrUnplaced
}
