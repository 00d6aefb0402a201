package load

import (
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/offchain"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// PartTo describes the contiguous section of a publisher's chain that this store has, ending at lastAd. ok is false
// if no complete section ends there. If offChainOnly is true, the result covers only content that the publisher no
// longer serves. The checkpoint is that of the requesting store, and is used to set ChainPart.Behind.
func (c Store) PartTo(publisher peer.ID, top, mark cid.Cid, left bool) (p exchange.ChainPart, ok bool, err error) {
	err = c.s.ReadSnapshot("find part of the chain of", publisher, func(engine.Reader) error {
		return c.s.Read(func(t *state.Tx) (err error) {
			p, ok, err = partTo(t, publisher, top, left)
			if err != nil || !ok {
				return err
			}
			entry, known, err := chains.LedgerEntry(t, publisher, mark)
			w := t.Progress(publisher)
			p.Behind = !known || entry.Pos > w.Mark.Pos
			p.Mark = w.Mark.Ad
			if follow := t.Requests(publisher).Follow; follow != nil {
				p.Behind, p.Mark = true, follow.Until.Ad
			}
			return err
		})
	})
	return p, ok && err == nil, err
}

func partTo(t *state.Tx, pub peer.ID, top cid.Cid, left bool) (p exchange.ChainPart, ok bool, err error) {
	a, known := t.Publisher(pub).Assignment, t.Publisher(pub)
	life, keeps, err := Life(t.Batch, pub, known)
	if err != nil || !keeps || len(a.Ranges) == 0 && !left {
		return p, false, err
	}
	if left {
		p = allOffChainParts(known.Runs)
		p.Life = life
		return p, p.Left > 0, nil
	}
	p = exchange.ChainPart{Left: uint64(known.Runs.LeftTo()), Life: life, Branched: isBranched(known)}
	entry, inLedger, err := chains.LedgerEntry(t, pub, top)
	if err != nil {
		return p, false, err
	}
	last := rows.MaxPosition
	if inLedger {
		last = entry.Pos
	}
	content, err := contentInRanges(t, pub, 0, last)
	if err != nil {
		return p, false, err
	}
	if !known.Runs.LeftAmong(0, last) {
		p.Left = 0
	}
	p.Has = content.has
	p.LeftNames = namesOf[[16]byte](known.Runs.Before(last+1, t.Progress(pub).Mark.Pos).LeftNames())
	if slices.ContainsFunc(p.LeftNames, offchain.IsUnserved) {
		p.LeftNames = slices.DeleteFunc(p.LeftNames, offchain.IsUnserved)
		if len(p.LeftNames) == 0 {
			p.Left = 0
		}
	}
	n := slices.IndexFunc(a.Ranges, func(r rows.Range) bool { return r.To.Defined() && r.To.Equals(top) })
	if n < 0 && inLedger && !known.Runs.WasBypassed(entry.Pos) {
		n, err = rangesIncluding(t, a, top, entry.Pos)
	}
	if n < 0 || err != nil {
		return p, false, err
	}
	after := rows.Position(0)
	p.From = (rows.Assignment{Ranges: a.Ranges[:n+1]}).Run()[0].From
	if p.From.Defined() {
		after, err = positionOf(t, a, p.From)
	}
	placed := inLedger && (after > 0 || !p.From.Defined())
	p.HasAd = func(pos uint64) bool {
		return placed && uint64(after) < pos && pos <= uint64(entry.Pos) && !a.InSpan(rows.Position(pos))
	}
	p.Divisible = placed && known.Runs.LeftTo() == 0
	// Exclude the content before p.From if it can be located. Otherwise the target would get it twice: with this part, and again with
	// the older ranges.
	if p.Divisible && after > 0 && isInPlace(known) {
		content, err = contentInRanges(t, pub, after+1, last)
		p.Has = content.has
	}
	return p, err == nil, err
}

// allOffChainParts returns a part that selects all off-chain content.
func allOffChainParts(runs rows.Runs) exchange.ChainPart {
	return exchange.ChainPart{
		Left: uint64(runs.LeftTo()), LeftNames: namesOf[[16]byte](runs.LeftNames()),
		Has:   func(first, last uint64) bool { return runs.LeftAmong(rows.Position(first), rows.Position(last)) },
		HasAd: func(uint64) bool { return false },
	}
}

// maxSeparateBranches is the maximum number of forks for which a backfill copies each section of the chain separately. It is limited
// because each section costs the source a scan, and uses up positions at the target.
const maxSeparateBranches = 8

// isBranched returns the value of ChainPart.Branched.
func isBranched(known *state.Publisher) bool {
	a := known.Assignment
	hasForked := a.Rewinds() > 0 || len(a.Abandoned(known.Runs)) > 0
	return hasForked && a.Rewinds() <= maxSeparateBranches && !a.HasPartsWithoutRange(known.Runs)
}

// rangesIncluding returns the index of the last of the adjoining ranges that include the ad at pos, or -1.
func rangesIncluding(t *state.Tx, a rows.Assignment, ad cid.Cid, pos rows.Position) (int, error) {
	if within, err := inNewestRanges(t, a, pos); err != nil || within {
		return len(a.Ranges) - 1, err
	}
	s, found, err := sectionOf(t, a.Publisher, ad)
	if err != nil || !found || !s.inRanges || !s.To.Defined() || a.InSpan(pos) {
		return -1, err
	}
	return slices.IndexFunc(a.Ranges, func(r rows.Range) bool { return r.To == s.To }), nil
}

func namesOf[To, From ~[16]byte](from []From) (names []To) {
	for _, name := range from {
		names = append(names, To(name))
	}
	return names
}

// inNewestRanges reports whether the ad at pos is in the store's newest contiguous part of the publisher's chain.
func inNewestRanges(t *state.Tx, a rows.Assignment, pos rows.Position) (bool, error) {
	end, err := contentEnd(t, a)
	if err != nil || pos > end || a.InSpan(pos) {
		return false, err
	}
	from := a.Run()[0].From
	if !from.Defined() {
		return true, nil
	}
	tail, err := positionOf(t, a, from)
	return tail > 0 && pos > tail, err
}

// positionOf returns the position of the ad just before a range (Range.From), or 0 if the position is unknown.
func positionOf(t *state.Tx, a rows.Assignment, from cid.Cid) (rows.Position, error) {
	if a.Tail > 0 && from.Equals(a.Run()[0].From) {
		return a.Tail, nil
	}
	entry, known, err := chains.LedgerEntry(t, a.Publisher, from)
	if err != nil || !known {
		return 0, err
	}
	return entry.Pos, nil
}
