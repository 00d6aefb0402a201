package load

import (
	"bytes"
	"crypto/rand"
	"errors"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// A store can backfill the older part of a publisher's chain by copying it from another store (FillByCopy). The newest
// ad that the backfill requests is called the top. The source store must have a contiguous part of the chain that ends
// at the top, and reports where that part starts. If there are still older ads, the backfill continues with them:
//
//	target, before                 ├──────► growing    the top is the ad after which the range starts
//	source          ├─────────────────────┤            everything up to the top is copied
//	target, after   ├──────────────┼──────► growing    the start of the copied part is the next top
//
// The copy must not restore removed content. The source has applied the removals up to its own progress mark, and the
// target remembers all removals that it applies after the request was made. If the source's mark was behind the
// target's mark when the request was made, the target reapplies the removals and updates between the two marks (see
// rows.FollowRequest).

// NameOffChain gives a unique name to each part of the publisher's off-chain content that has none. A store that copies
// such a part also gets its name, so that the pool can count the replicas of the part. The names are durable when
// NameOffChain returns.
func (c Store) NameOffChain(publisher peer.ID) error {
	if !slices.Contains(c.s.Known(publisher).Runs.LeftNames(), rows.ChainID{}) {
		return nil
	}
	return c.s.AdministerPeer("name the off-chain content of", publisher, func(t *state.Tx) error {
		known := t.ChangePublisher(publisher)
		known.Runs = known.Runs.Named(func() (name rows.ChainID) {
			rand.Read(name[:])
			return name
		})
		return nil
	})
}

// OffChainCopied records that another store has copied the content that the publisher no longer serves, up to the
// given position. This store then stops reporting that content as off-chain.
func (c Store) OffChainCopied(publisher peer.ID, to uint64) error {
	return c.s.AdministerPeer("record another replica of", publisher, func(t *state.Tx) error {
		if t.Publisher(publisher).Runs.LeftTo() == 0 {
			return engine.ErrStop
		}
		known := t.ChangePublisher(publisher)
		known.Runs = known.Runs.ForgetLeft(rows.Position(to))
		return nil
	})
}

// Filled tells the store that a section of a publisher's chain has been copied and is durable. The section is
// described by p, and ends at lastAd. The last two arguments identify the checkpoint that this store had when it
// requested the copy.
//
// If the section does not reach back to the start of the chain, the backfill request stays open for the older
// advertisements. The call has no effect if the section is no longer requested.
func (c Store) Filled(publisher peer.ID, top cid.Cid, p exchange.ChainPart, since cid.Cid, at uint64) error {
	return c.s.AdministerPeer("fill", publisher, func(t *state.Tx) error {
		a, w := t.Publisher(publisher).Assignment, t.Requests(publisher)
		if a.Role != rows.RoleOwner && a.Fill == nil || !w.IsCopyingTo(top) {
			return engine.ErrStop
		}
		if a.Fill != nil {
			return filledSpan(t, publisher, p, rows.AdRef{Ad: since, Pos: rows.Position(at)})
		}
		a = a.Filled(p.From)
		a.InPlace = false
		w.Fill = nil
		w.Number++
		if !a.Whole() {
			if err := continueBackfill(t, &a, &w, p.From); err != nil {
				return err
			}
		}
		if p.Left > 0 {
			if len(p.LeftNames) == 0 {
				p.LeftNames = [][16]byte{{}}
			}
			known := t.ChangePublisher(publisher)
			known.Runs = known.Runs.WithLeft(namesOf[rows.ChainID](p.LeftNames))
		}
		if p.Behind && w.Follow != nil {
			if err := extendFollow(t, publisher, &w, p.Mark); err != nil {
				return err
			}
		}
		if err := t.SetRequests(publisher, w); err != nil {
			return err
		}
		if p.Behind && since.Defined() {
			between := rows.RequestFollow(rows.AdRef{Ad: since, Pos: rows.Position(at)}, rows.AdRef{Ad: p.Mark})
			if err := chains.AddRequests(t, publisher, between); err != nil {
				return err
			}
		}
		return errors.Join(t.Assign(a), chains.SettleLoans(t, publisher))
	})
}

// filledSpan implements Filled for a request that asks for one range. since is the checkpoint that the store had at the start of the copy.
func filledSpan(t *state.Tx, pub peer.ID, p exchange.ChainPart, since rows.AdRef) error {
	w, slot := t.Requests(pub), t.Publisher(pub).Assignment.Fill.Slot
	top := w.Fill.Top
	span := rows.Span{Range: rows.Range{From: p.From, To: top.Ad}, First: top.Pos, Last: top.Pos, Copied: true}
	if top.Pos == slot+1 {
		if err := moveEndToSlot(t, pub, top.Ad, slot); err != nil {
			return err
		}
	} else {
		own := t.Publisher(pub)
		span.First = own.Assignment.FirstBelow(top.Pos, own.Progress.Epoch, rows.SlotStride(own.Progress, own.Runs))
		before, known, err := chains.LedgerEntry(t, pub, p.From)
		if err != nil {
			return err
		}
		if known && before.Pos <= top.Pos {
			span.First = max(span.First, min(before.Pos+1, top.Pos))
		} else if span.First, err = firstAboveGaps(t, pub, span); err != nil {
			return err
		}
	}
	if a := t.Publisher(pub).Assignment; a.Fill.IsOffChain(top.Ad) || p.Left > 0 {
		known := t.ChangePublisher(pub)
		known.Runs = known.Runs.WithLeft([]rows.ChainID{a.NameOf(span.Range)})
	}
	if err := borrowIfUnread(t, pub, span); err != nil {
		return err
	}
	w.Fill = nil
	w.Number++
	// Only removals up to since can be missing. The store remembers the later ones, and has applied them while it loaded the copy.
	missedRemovals := p.Behind && since.Pos > top.Pos
	if missedRemovals && w.Follow != nil {
		// The store already has a request to reapply removals (w.Follow), which must now also reach back to the source's checkpoint
		// (p.Mark). It is unknown whether that checkpoint or the request's lower bound is older, so extend the request to the start of the
		// chain.
		w.Follow = &rows.FollowRequest{Since: w.Follow.Since}
	}
	if err := errors.Join(chains.EndFill(t, pub, span), t.SetRequests(pub, w)); err != nil || !missedRemovals {
		return err
	}
	return chains.AddRequests(t, pub, rows.RequestFollow(since, rows.AdRef{Ad: p.Mark}))
}

// moveEndToSlot handles a copied range whose last ad, end, is already in the ledger at the slot of an earlier copy. It moves that ledger
// entry to the slot of the new copy, because the position of the entry decides which removals count as newer than the new copy; see
// chains.SpansReflecting.
func moveEndToSlot(t *state.Tx, pub peer.ID, end cid.Cid, slot rows.Position) error {
	a := t.Publisher(pub).Assignment
	prior, known, err := chains.LedgerEntry(t, pub, end)
	if err != nil || !known || !a.IsSlotOfCopy(prior.Pos) || a.Fill.IsOffChain(end) {
		return err
	}
	moved := prior
	moved.Pos = slot
	return chains.PutLedger(t, t.State.KeySecret.LedgerKey(end), pub, moved, prior)
}

// borrowIfUnread records a copied span as a loan if the owner has not read the span's ads yet. When the owner later reads them, it
// skips their content, as it does for any loan, instead of storing that content a second time.
func borrowIfUnread(t *state.Tx, pub peer.ID, span rows.Span) error {
	a := t.Publisher(pub).Assignment
	_, hasRead, err := chains.LedgerEntry(t, pub, span.To)
	if err != nil || hasRead || a.Role != rows.RoleOwner || span.Last <= t.Progress(pub).Mark.Pos {
		return err
	}
	// Record no loan if either end of the span is a cut, which is an ad at which a source has shortened a range (see Store.Cut). Such an
	// ad is known only by its ledger key and not by its CID, so a walk would not recognize it as an end of the loan.
	_, startsAtCut := exchange.KeyOfAd(span.From)
	_, endsAtCut := exchange.KeyOfAd(span.To)
	overlaps := slices.ContainsFunc(a.Loans, func(l rows.Loan) bool { return l.To == span.To || l.From == span.From })
	if startsAtCut || endsAtCut || overlaps || len(a.Loans) >= exchange.MaxBorrowed {
		return nil
	}
	a.Loans = append(slices.Clip(a.Loans), rows.Loan{Range: span.Range})
	return t.Assign(a)
}

// firstAboveGaps returns the value of Span.First for a span whose start the store has not read. It looks for the nearest unread section of
// the chain below the end of the span. The span's start may be in that section, so the ads below the section may be older than the span.
// The result is therefore the position just above the section, or span.First if there is no such section.
func firstAboveGaps(t *state.Tx, pub peer.ID, span rows.Span) (rows.Position, error) {
	scans, err := chains.ListScans(t.Batch, pub, t.Progress(pub))
	for _, scan := range scans {
		if scan.Pos <= span.Last {
			return min(scan.Pos+1, span.Last), err
		}
	}
	return span.First, err
}

// unplacedTail is the maximum distance above Progress.Epoch of the position that continueBackfill chooses for the newest missing ad, if
// that ad precedes an older range of this store and has no known position. The distance is small compared with the 2^32 positions that a
// takeover leaves free, so the ad sorts below the ads that the store has. It still leaves room for the longest chain walk.
const unplacedTail rows.Position = 1 << 28

// continueBackfill prepares the next step of a backfill after a copy that has not reached the start of the chain. It sets w.Fill to a
// request for the older ads that are still missing, and a.Tail to the position of the newest of them. The argument from is the ad just
// before the copied part. The caller must already have added that part to the assignment a.
func continueBackfill(t *state.Tx, a *rows.Assignment, w *rows.Requests, from cid.Cid) error {
	epoch := t.Progress(a.Publisher).Epoch
	copiedTop := t.Requests(a.Publisher).Fill.Top.Pos
	belowCopy := epoch + (copiedTop-epoch)/4*3 // reserves positions for the ads of the copied part
	next := a.Run()[0].From
	a.Tail = belowCopy
	start, startKnown, err := chains.LedgerEntry(t, a.Publisher, next)
	if err != nil {
		return err
	}
	if startKnown && start.Pos < copiedTop-1 {
		// The store has read the missing ads, so the next copy uses the real position of the newest one. contentInRanges expects the
		// content of a copy at the position where its range ends.
		a.Tail = start.Pos
	}
	if !next.Equals(from) {
		// The copy has reached an older range of this store. The missing ads must sort below that whole range. Otherwise
		// they would override its removals and updates.
		_, endKnown, err := chains.LedgerEntry(t, a.Publisher, from)
		if err != nil {
			return err
		}
		a.Tail = epoch + min((belowCopy-epoch)/2, unplacedTail)
		switch {
		case startKnown:
			a.Tail = min(start.Pos, copiedTop)
		case !endKnown:
			// The range was ingested before the publisher's progress was reset, so no usable position is below it. Reapply
			// its ads at new positions instead.
			if w.Follow == nil {
				w.Follow = &rows.FollowRequest{Since: rows.AdRef{Ad: from, Pos: belowCopy}, Until: rows.AdRef{Ad: next}}
			} else if w.Follow.Until.Ad.Defined() {
				w.Follow = &rows.FollowRequest{Since: w.Follow.Since, Until: rows.AdRef{Ad: next}}
			}
			w.Phase = rows.Walking
		}
	}
	w.Fill = &rows.FillRequest{Top: rows.AdRef{Ad: next, Pos: max(a.Tail, epoch+2)}, Source: rows.FromIndexer}
	return nil
}

// extendFollow moves the lower bound of the unfinished Follow request w back to sourceCheckpoint, if the ledger shows that
// sourceCheckpoint is older. Successive copies bring ever older parts of the chain, and their sources may be further behind.
func extendFollow(t *state.Tx, publisher peer.ID, w *rows.Requests, sourceCheckpoint cid.Cid) error {
	if !w.Follow.Until.Ad.Defined() || !sourceCheckpoint.Defined() {
		w.Follow = &rows.FollowRequest{Since: w.Follow.Since} // back to the start of the chain
		return nil
	}
	bound, boundKnown, err := chains.LedgerEntry(t, publisher, w.Follow.Until.Ad)
	if err != nil {
		return err
	}
	mark, markKnown, err := chains.LedgerEntry(t, publisher, sourceCheckpoint)
	if boundKnown && markKnown && mark.Pos < bound.Pos {
		w.Follow = &rows.FollowRequest{Since: w.Follow.Since, Until: rows.AdRef{Ad: sourceCheckpoint}}
	}
	return err
}

// BackfillByCopy requests a Transfer of OlderAds for each owned publisher, or of OffChainParts if the store has the whole chain.
// It leaves an unfinished transfer unchanged. It syncs the log once, and returns an error or nil for each publisher.
func (c Store) BackfillByCopy(publishers []peer.ID) []error {
	return roles.On(c.s).BackfillByCopy(publishers)
}

// FillByCopy selects how the publisher's backfill request that ends at lastAd is fulfilled. If byCopy is true, the
// caller must load the content with a Loader, and then call [Bulk.Filled]. Otherwise the ingester fetches the
// content by walking the chain. FillByCopy does nothing if the request no longer exists.
func (c Store) FillByCopy(publisher peer.ID, top cid.Cid, copied bool) error {
	return c.s.Change("choose backfill source for the chain of", publisher, func(t *state.Tx) error {
		w := t.Requests(publisher)
		if w.Fill == nil || w.Fill.Top.Ad != top || w.IsCopying() == copied {
			return nil
		}
		source := rows.FromPublisher
		if copied {
			source = rows.FromIndexer
		}
		return chains.AddRequests(t, publisher, rows.RequestFill(w.Fill.Top, source))
	})
}

// AddLedger adds ledger entries copied from another store (see FillByCopy). It keeps an existing entry if the store has that
// advertisement's content, and otherwise only the entry's position.
func (c Store) AddLedger(entries []exchange.LedgerRow) error {
	if len(entries) == 0 {
		return nil
	}
	return c.s.Change("copy ledger of", entries[0].Publisher, func(t *state.Tx) error {
		for _, e := range entries {
			key := append([]byte{rows.PrefixLedger}, e.Key...)
			if e.Publisher == rows.Imported {
				if err := addImported(t, key); err != nil {
					return err
				}
				continue
			}
			requests := t.Requests(e.Publisher)
			if !requests.IsCopying() {
				continue
			}
			top := requests.Fill.Top
			n, err := t.MakeNumber(e.Publisher)
			if err != nil {
				return err
			}
			w, by, known, err := chains.LedgerAt(t, key)
			if err != nil {
				return err
			}
			pos := top.Pos - 1
			lackedContent := w.Verdict == rows.MarkedDone || w.Verdict == rows.SkippedFrozen
			fill := t.Publisher(e.Publisher).Assignment.Fill
			skippedAhead := fill != nil && w.Verdict == rows.Pending && w.Pos <= t.Progress(e.Publisher).Mark.Pos
			lackedContent = lackedContent || skippedAhead
			switch {
			case known && lackedContent && by == e.Publisher && !fill.IsOffChain(top.Ad):
				pos = w.Pos
			case known:
				continue
			case requests.Follow != nil && endsOldSpan(t, e.Publisher, key):
				// This ad ends a span from an earlier epoch. Omit its entry, so that the walk gives the ad a position of its own.
				// chains.SpansReflecting needs that position, because only the removals above it apply to the span.
				continue
			case fill == nil:
			case top.Pos > t.Progress(e.Publisher).Mark.Pos && t.Progress(e.Publisher).Scans > 0:
				continue // the ad may be in a section that a walk has yet to read, and the entry would stop that walk
			default:
				if pos, err = takeSlot(t, e.Publisher); err != nil {
					return err
				}
			}
			if pos == 0 {
				// No slot is left, so the entry is omitted. The span is still valid without the ledger entries of its ads.
				continue
			}
			copied := rows.Ledger{Publisher: n, Pos: pos, Verdict: rows.Verdict(e.Verdict), Time: e.Time, Reason: rows.CutReason(e.Reason)}
			if err := chains.PutLedger(t, key, e.Publisher, copied, w); err != nil {
				return err
			}
		}
		return nil
	})
}

// endsOldSpan reports whether a ledger key belongs to the last ad of an old span, which is a span that the store got before its current
// epoch. It returns false if that ad is also the last ad of the running copy.
func endsOldSpan(t *state.Tx, pub peer.ID, key []byte) bool {
	isAd := func(ad cid.Cid) bool { return bytes.Equal(t.State.KeySecret.LedgerKey(ad), key) }
	endsThere := func(s rows.Span) bool { return s.Last <= t.Progress(pub).Epoch && isAd(s.To) }
	return slices.ContainsFunc(t.Publisher(pub).Assignment.Spans, endsThere) && !isAd(t.Requests(pub).Fill.Top.Ad)
}

// takeSlot returns the slot of a publisher's fill, or 0 if no slot is left. It allocates the slot on the first call, so a fill whose
// ads the store has all read does not use up a slot.
func takeSlot(t *state.Tx, pub peer.ID) (rows.Position, error) {
	a := t.Publisher(pub).Assignment
	if a.Fill.Slot != 0 {
		return a.Fill.Slot, nil
	}
	fill := *a.Fill
	fill.Slot = t.Publisher(pub).FreeSlot()
	a.Fill = &fill
	return fill.Slot, t.Assign(a)
}

// addImported copies the ledger entry of an imported advertisement, unless this store already has an entry for the
// advertisement.
func addImported(t *state.Tx, key []byte) error {
	_, _, known, err := chains.LedgerAt(t, key)
	if err != nil || known {
		return err
	}
	return chains.NoteImported(t, key)
}
