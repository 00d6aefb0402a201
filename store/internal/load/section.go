package load

import (
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/offchain"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// This file selects the content and the ledger entries that another store needs to copy one range of a chain. A store has its content in
// sections, each of which is a contiguous part of the chain: a series of adjoining ranges, a span, or a run of ads that the store has
// applied beyond its checkpoint. A selection comes from a single section. It may include more content than the requested range has, but it
// never includes the ledger entry of an ad without that ad's content.

// section is a contiguous part of a chain that the store has.
type section struct {
	rows.Span
	// inRanges is true if the section is one of Assignment.Ranges. The section may then include copied content of any size. The ledger
	// entries of such a copy are one position below its content.
	inRanges bool
	// unplaced is true if the positions of the section's ads are unknown. First and Last are then only bounds.
	unplaced bool
	// abandoned is true if the section is an off-chain part.
	abandoned bool
	// otherCopies is set only for a span. If other copies have put ledger entries within the positions of the span, it lists the positions
	// at which those copies have stored their content.
	otherCopies []rows.Position
}

// SectionTo is like PartTo, but also finds content beyond the store's ranges. The section starts after the nearest of the stops, if it
// includes one. The result has no older content, and is off-chain only if the requested section is.
func (c Store) SectionTo(publisher peer.ID, top, mark cid.Cid, stops []cid.Cid) (p exchange.ChainPart, ok bool, err error) {
	err = c.s.ReadSnapshot("find a range of the chain of", publisher, func(r engine.Reader) error {
		run, err := c.runTo(r, publisher, top)
		if err != nil {
			return err
		}
		return c.s.Read(func(t *state.Tx) error {
			life, keeps, err := Life(t.Batch, publisher, t.Publisher(publisher))
			if err != nil || !keeps {
				return err
			}
			s, found, err := sectionOf(t, publisher, top)
			if err != nil {
				return err
			}
			if !found && run.Last > t.Progress(publisher).Epoch {
				s, found = section{Span: run}, true
			}
			if found {
				p, err = s.selection(t, publisher, top, stops)
			} else {
				p, found = namedPart(t.Publisher(publisher), top)
			}
			if err != nil || !found {
				return err
			}
			if t.State.KeySecret.SameAd(p.From, top) {
				// A copied span can include the ledger entry of the ad that precedes the span. If top is that ad, the selection is
				// empty, and the store does not have the requested range.
				return nil
			}
			p.Life, ok = life, true
			p.Behind, p.Mark, err = missedRemovals(t, publisher, top, mark)
			return err
		})
	})
	return p, ok && err == nil, err
}

// namedPart returns the off-chain part that top names, if top is a result of offchain.End. The result can select more content than
// the part has; see rows.Runs.Locating.
func namedPart(known *state.Publisher, top cid.Cid) (_ exchange.ChainPart, found bool) {
	name, isPart := offchain.NameOf(top)
	if !isPart || name == (rows.ChainID{}) || offchain.IsUnserved(name) || !slices.Contains(known.Runs.LeftNames(), name) {
		return exchange.ChainPart{}, false
	}
	p := allOffChainParts(known.Runs.Locating(name))
	p.LeftNames = [][16]byte{name}
	return p, true
}

// runTo returns the run of applied ads beyond the checkpoint that ends at top, or the zero Span.
func (c Store) runTo(r engine.Reader, pub peer.ID, top cid.Cid) (found rows.Span, err error) {
	if c.s.Known(pub).Progress.Above == 0 {
		return found, nil
	}
	entry, known, err := engine.GetRow(r, c.s.KeySecret.LedgerKey(top), rows.Decode[rows.Ledger])
	if err != nil || !known {
		return found, err
	}
	err = roles.EachRun(c.s, r, pub, entry.Pos, func(run roles.Run) error {
		if c.s.KeySecret.SameAd(run.To, top) {
			found = run.Span
		}
		return engine.ErrStop
	})
	return found, err
}

// sectionOf returns the span or the adjoining ranges that include an ad.
func sectionOf(t *state.Tx, pub peer.ID, ad cid.Cid) (_ section, found bool, err error) {
	a := t.Publisher(pub).Assignment
	entry, known, err := chains.LedgerEntry(t, pub, ad)
	if err != nil {
		return section{}, false, err
	}
	abandoned := a.Abandoned(t.Publisher(pub).Runs)
	span, inSpan, err := spanOf(t, pub, ad, entry, known)
	if err != nil {
		return section{}, false, err
	}
	if inSpan {
		s := section{Span: span}
		_, s.abandoned = abandoned[s.Range]
		backfillEnds, err := backfillEndsWithin(t, pub, s.Span)
		if err != nil {
			return section{}, false, err
		}
		s.otherCopies = append(copyEndsWithin(a, s.Span), backfillEnds...)
		s.unplaced = len(s.otherCopies) > 0
		mayBeBackfilled := slices.Contains(backfillEnds, entry.Pos) || slices.Contains(backfillEnds, entry.Pos+1)
		if !mayBeBackfilled || t.State.KeySecret.SameAd(s.To, ad) {
			return s, true, nil
		}
	}
	// Search the ranges. Several of them can include the ad, because an empty range can have been extended over another. As in spanOf, a
	// range that ends at the ad takes precedence over one that only includes it.
	var including section
	for first, last := range a.Stretches(abandoned) {
		s, err := sectionOfRanges(t, a, a.Ranges[first:last+1], a.Preceding(first))
		if err != nil {
			return section{}, false, err
		}
		_, s.abandoned = abandoned[s.Range]
		if slices.ContainsFunc(a.Ranges[first:last+1], func(r rows.Range) bool { return t.State.KeySecret.SameAd(r.To, ad) }) {
			return s, true, nil
		}
		if !found && known && !s.unplaced && s.Has(entry.Pos) && !mayBeIncomplete(t.Publisher(pub), entry) {
			including, found = s, true
		}
	}
	return including, found, nil
}

// spanOf returns the span that includes an ad. If known is true, entry is the ad's ledger entry.
func spanOf(t *state.Tx, pub peer.ID, ad cid.Cid, entry rows.Ledger, known bool) (_ rows.Span, found bool, _ error) {
	spans := t.Publisher(pub).Assignment.Spans
	// Prefer a span that ends at the ad. The position of the ad may not identify the span: if a copied span has been split, both halves
	// keep the positions of the whole.
	if i := slices.IndexFunc(spans, func(s rows.Span) bool { return t.State.KeySecret.SameAd(s.To, ad) }); i >= 0 {
		s, err := chains.Narrowed(t, pub, spans[i])
		return s, true, err
	}
	for _, s := range spans {
		if !known || !isKnownToInclude(t.Publisher(pub), s, entry) {
			continue
		}
		if s, err := chains.Narrowed(t, pub, s); err != nil || s.Has(entry.Pos) {
			return s, true, err
		}
	}
	return rows.Span{}, false, nil
}

// isKnownToInclude reports whether a span includes the ad of a ledger entry. The position of the entry is no evidence if a merge has given
// it to other ads too, or if the ad is on a branch that was abandoned before the span ends.
func isKnownToInclude(known *state.Publisher, s rows.Span, entry rows.Ledger) bool {
	isMerged := known.Assignment.MergedUpTo(entry.Pos) != 0
	isOnOtherBranch := known.Runs.BranchEnd(entry.Pos) < s.Last
	return s.Includes(entry) && (s.Copied && entry.Pos == s.Slot || !isMerged && !isOnOtherBranch)
}

// mayBeIncomplete reports whether the store may lack some content up to the ad of a ledger entry, although the entry's position is within
// one of its ranges. That can happen on an abandoned branch, in two ways:
//
//   - The ad was skipped or is unfinished. An unfreeze does not fetch the skipped ads of an abandoned branch.
//   - The checkpoint moved to the new branch without waiting for the unfinished ads of the abandoned one; see rows.Runs.WasBypassed.
func mayBeIncomplete(known *state.Publisher, entry rows.Ledger) bool {
	isProcessed := entry.Verdict == rows.Applied || entry.Verdict == rows.Superseded || entry.Verdict == rows.Rejected
	return !isProcessed && known.Runs.HasLeft(entry.Pos, known.Progress.Mark.Pos) || known.Runs.WasBypassed(entry.Pos)
}

// sectionOfRanges returns the section that consists of the adjoining ranges in run. The argument preceding is the ad whose position is
// just below the section; see Assignment.Preceding. It is undefined if there is no such ad.
func sectionOfRanges(t *state.Tx, a rows.Assignment, run []rows.Range, preceding cid.Cid) (s section, err error) {
	s.inRanges = true
	s.From, s.To = run[0].From, run[len(run)-1].To
	if preceding.Defined() {
		before, err := positionOf(t, a, preceding)
		if err != nil {
			return s, err
		}
		s.First, s.unplaced = before+1, before == 0
	}
	if !s.To.Defined() {
		s.Last, err = contentEnd(t, a)
		return s, err
	}
	last, known, err := chains.LedgerEntry(t, a.Publisher, s.To)
	s.Last = last.Pos
	if !known {
		s.First, s.Last, s.unplaced = 0, rows.MaxPosition, true
	}
	return s, err
}

// selection returns the part of the section that ends at top, and starts after the nearest stop.
func (s section) selection(t *state.Tx, pub peer.ID, top cid.Cid, stops []cid.Cid) (p exchange.ChainPart, err error) {
	known := t.Publisher(pub)
	// mayBeShared reports whether the ledger entries at a position can belong to a copy, whose ads are in an unknown order.
	mayBeShared := func(pos rows.Position) bool {
		return s.Copied && pos == s.Slot || s.inRanges && mayShareInRanges(known, pos)
	}
	first, last := s.First, s.Last // the selected ledger entries
	end, placed, err := chains.LedgerEntry(t, pub, top)
	if err != nil {
		return p, err
	}
	if placed = placed && !s.unplaced && s.Has(end.Pos); placed {
		last = end.Pos
	}
	p.From = s.From
	stopped := false
	for _, stop := range stops {
		entry, isKnown, err := chains.LedgerEntry(t, pub, stop)
		if err != nil {
			return p, err
		}
		precedes := entry.Pos < last || entry.Pos == last && mayBeShared(last) && !t.State.KeySecret.SameAd(stop, top)
		switch {
		case isKnown && !s.unplaced && s.Includes(entry) && precedes && (!stopped || entry.Pos >= first):
			p.From, first, stopped = stop, entry.Pos+1, true
			if mayBeShared(entry.Pos) {
				first = entry.Pos
			}
		case !stopped && t.State.KeySecret.SameAd(stop, s.From):
			// Both CIDs identify the same ad. Report the one from the request, because that is the one that the pool knows.
			p.From = stop
		}
	}
	if s.inRanges {
		first = skipAbandonedTail(known, first, last)
	}
	content := contentBounds{first: first, last: last, rangeEnds: s.otherCopies}
	if s.Copied {
		content = contentOfCopy(known, s.Span)
	} else if s.inRanges {
		if content, err = contentInRanges(t, pub, first, last); err != nil {
			return p, err
		}
		content.omitted = abandonedSlots(known)
	}
	if !s.inRanges {
		content.rangeEnds = append(slices.Clip(content.rangeEnds), mergeEndsOver(known, s.Span)...)
	}
	p.Has = content.has
	if !s.inRanges && s.Slot != 0 {
		isRestored, err := restoredBetweenSlots(t, pub)
		if err != nil {
			return p, err
		}
		p.Has = func(oldest, newest uint64) bool { return content.has(oldest, newest) || isRestored(oldest, newest) }
	}
	p.HasAd = func(at uint64) bool {
		pos := rows.Position(at)
		if s.unplaced || s.inRanges && known.Assignment.InSpan(pos) {
			return false
		}
		return s.Has(pos) && (first <= pos && pos <= last || s.Copied && pos == s.Slot)
	}
	p.Divisible = placed && !s.Copied && !hasUnplacedParts(known)
	if s.abandoned {
		p.Left, p.LeftNames = uint64(last), [][16]byte{known.Assignment.NameOf(rows.Range{From: p.From, To: top})}
	}
	return p, nil
}

// missedRemovals returns the values of ChainPart.Behind and ChainPart.Mark for a part that ends at top. theirCheckpoint is the checkpoint
// of the requesting store. This store is not behind if it has read all ads from top to theirCheckpoint, even if its own checkpoint is
// older, because a walk applies each removal when it reads the ad.
func missedRemovals(t *state.Tx, pub peer.ID, top, theirCheckpoint cid.Cid) (behind bool, appliedTo cid.Cid, err error) {
	w, request := t.Progress(pub), t.Requests(pub)
	end, _, err := chains.LedgerEntry(t, pub, top)
	if err != nil || request.Follow != nil {
		return true, top, err
	}
	appliedTo = top
	if w.Mark.Pos > end.Pos {
		appliedTo = w.Mark.Ad
	}
	theirs, known, err := chains.LedgerEntry(t, pub, theirCheckpoint)
	if err != nil || !known {
		return true, appliedTo, err
	}
	if theirs.Pos <= max(w.Mark.Pos, end.Pos) {
		return false, appliedTo, nil
	}
	read, err := chains.HasReadRemovals(t.Batch, pub, w, end.Pos, theirs.Pos)
	return !read, appliedTo, err
}

// Life returns a number that changes whenever the store starts a publisher's chain over, or removes its content. keeps is false if the
// store has no role, or has removed that content.
func Life(r engine.Reader, pub peer.ID, known *state.Publisher) (life uint64, keeps bool, err error) {
	st, _, err := engine.Get[rows.PublisherState](r, pub)
	role := known.Assignment.Role
	hasRole := role == rows.RoleOwner || role == rows.RoleHolder
	removed := st.Phase == rows.PhaseRemoved || st.Phase == rows.PhaseReturning
	return uint64(known.Progress.Epoch) + st.Removals, hasRole && !removed, err
}

// contentEnd returns the position up to which the store has the content of its last range. The assignment must have a range.
func contentEnd(t *state.Tx, a rows.Assignment) (rows.Position, error) {
	end := t.Stand(a.Publisher).Pos
	if !t.Takes(a.Publisher) {
		end = t.StoppedAt(a.Publisher)
	}
	for _, l := range a.Loans {
		if l.Last != 0 {
			end = min(end, l.First-1)
		}
	}
	if to := a.Ranges[len(a.Ranges)-1].To; to.Defined() && to != a.Stop.Ad {
		entry, _, err := chains.LedgerEntry(t, a.Publisher, to)
		return min(end, entry.Pos), err
	}
	return end, nil
}

// IsDivided reports whether the store shares its replica of a chain with others for lack of space, or is frozen and soon will.
func (c Store) IsDivided(publisher peer.ID) bool {
	return hasPieces(c.s.Known(publisher).Assignment) || c.s.Frozen.Load()
}

// hasPieces reports whether an assignment describes more than one contiguous part of a chain.
func hasPieces(a rows.Assignment) bool {
	return len(a.Spans)+len(a.Loans) > 0 || len(a.Run()) < len(a.Ranges)
}

// Claims reports whether another store should get the advertisements with the given ledger keys as ranges. That is the case if the
// chain is divided in either store, and this one reports ranges, spans or runs that include them all.
func (c Store) Claims(publisher peer.ID, keys [][]byte, otherIsDivided bool) (claims bool, err error) {
	a := c.s.Known(publisher).Assignment
	wasFull := a.Role == rows.RoleHolder && c.s.Frozen.Load()
	tookOver := a.Role == rows.RoleOwner && !a.Whole()
	if !otherIsDivided && !hasPieces(a) && !wasFull && !tookOver {
		return false, nil
	}
	if a.Role == rows.RoleOwner && (otherIsDivided || hasPieces(a)) {
		// There is no need to look up each key's ad in the ranges. If an owner has applied an ad outside its ranges, the ad is in a run,
		// which the owner can export like a range. Other stores can also get such an ad by a merge.
		return true, nil
	}
	if err := c.s.Enter(); err != nil {
		return false, err
	}
	defer c.s.Exit()
	claims = true
	for batch := range slices.Chunk(keys, keysPerRead) {
		err := c.s.Read(func(t *state.Tx) (err error) {
			for i := 0; i < len(batch) && claims && err == nil; i++ {
				_, claims, err = sectionOf(t, publisher, exchange.AdOfKey(batch[i]))
			}
			return err
		})
		if err != nil || !claims {
			return false, engine.Named("find ads in the ranges of", publisher, err)
		}
	}
	return true, nil
}
