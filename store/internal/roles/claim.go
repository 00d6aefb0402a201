package roles

import (
	"cmp"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// When an owner freezes, it may have content beyond its checkpoint. This file records that content as spans ("claims" it), and offers the
// spans to the next owner for borrowing; see chains/loans.go. The spans may omit some of the content, which the next owner then stores
// again.

// maxClaimed is the maximum number of spans that one freeze records for a publisher. If there are more sequences of consecutive ads, only
// the longest are recorded.
const maxClaimed = 64

// A Run is a sequence of consecutive ads beyond the checkpoint whose content the store has.
type Run struct {
	rows.Span
	Ads      int
	Removals int // the number of those ads that are known to be removals
}

// EachRun calls fn for each Run of a publisher, newest first, and considers only the ads at or below the position upTo. fn can return
// engine.ErrStop to end the iteration. For an ad that follows a skipped gap, fn receives the zero Run, because no range can describe that
// ad.
//
// The cost is linear in the number of processed ads beyond the checkpoint, so r should be a snapshot.
func EachRun(s *state.State, r engine.Reader, pub peer.ID, upTo rows.Position, fn func(Run) error) error {
	frozen, err := engine.Has(r, []byte(rows.KeyFrozen))
	if err != nil {
		return err
	}
	w, _, err := engine.Get[rows.Progress](r, pub)
	if err != nil || w.Above == 0 {
		return err
	}
	request, _, err := engine.Get[rows.Requests](r, pub)
	if err != nil {
		return err
	}
	a, _, err := engine.Get[rows.Assignment](r, pub)
	if err != nil {
		return err
	}
	mayHaveSkipped := frozen || a.Role != rows.RoleOwner || request.Skipped != nil || w.Again > 0
	var run Run
	stopped := false
	flush := func() (err error) {
		if run.Ads > 0 {
			err = fn(run)
		}
		run, stopped = Run{}, err != nil
		return err
	}
	start, end := rows.PeerPosKey(rows.PrefixAbove, pub, w.Mark.Pos+1), rows.KeyEnd(rows.PeerPosKey(rows.PrefixAbove, pub, upTo))
	err = engine.ScanBack(r, start, end, func(k, v []byte) error {
		ad, err := rows.DecodeAd(k, v)
		if err != nil {
			return err
		}
		if ad.Prev == ad.Ad {
			if err := flush(); err != nil {
				return err
			}
			return fn(Run{})
		}
		// A copied ad cannot be part of a run. A run's content is selected by position, and copied content is not at the position of
		// its ad.
		copied := slices.ContainsFunc(a.Spans, func(s rows.Span) bool { return s.Copied && s.Has(ad.Pos) })
		stored := !a.Borrows(ad.Pos) && !copied
		if stored && mayHaveSkipped {
			entry, _, err := engine.GetRow(r, s.KeySecret.LedgerKey(ad.Ad), rows.Decode[rows.Ledger])
			if err != nil {
				return err
			}
			stored = entry.Verdict == rows.Applied || entry.Verdict == rows.Superseded
		}
		if !stored || ad.Ad != run.From {
			if err := flush(); err != nil || !stored {
				return err
			}
			run.To, run.Last = ad.Ad, ad.Pos
		}
		run.From, run.First = ad.Prev, ad.Pos
		run.Ads++
		if rows.IsDoneRemoval(ad) {
			run.Removals++
		}
		return nil
	})
	if err != nil || stopped {
		return err
	}
	if err := flush(); err != engine.ErrStop {
		return err
	}
	return nil
}

// updateWithSnapshot is like State.UpdateWithoutPuts, but also returns a snapshot of the rows at the start of the transaction.
func updateWithSnapshot(s *state.State, changeFn func(*state.Tx) error) (before *engine.Snapshot, err error) {
	err = s.UpdateWithoutPuts(func(t *state.Tx) error {
		before = s.Rows.NewSnapshot()
		return changeFn(t)
	})
	if err != nil && before != nil {
		_ = before.Close() // it fails only if it is closed twice
		return nil, err
	}
	return before, err
}

// claimSpans records the content beyond the checkpoint as spans, for all publishers that the store owns. The store must be frozen. The
// reader must be a snapshot from the moment of the freeze. The checkpoints later advance over the skipped ads, and that deletes the rows
// from which the spans are derived.
func claimSpans(s *state.State, before engine.Reader) error {
	var owned []peer.ID
	s.View(func(v state.View) {
		for id, p := range v.Publishers() {
			if hasTail(p) {
				owned = append(owned, id)
			}
		}
	})
	return claim(s, before, owned)
}

// claimLate records the spans that a freeze did not record, because the process crashed or ran an older release. It cannot find content
// that the checkpoint has passed since the freeze.
func claimLate(s *state.State, publishers []peer.ID) error {
	unclaimed := slices.DeleteFunc(slices.Clone(publishers), func(pub peer.ID) bool {
		p := s.Known(pub)
		isRecorded := len(p.Assignment.Spans) > 0 || p.Assignment.Claimed
		return isRecorded || !hasTail(p) || !s.Frozen.Load()
	})
	snapshot := s.Rows.NewSnapshot()
	defer snapshot.Close() // it fails only if it is closed twice
	return claim(s, snapshot, unclaimed)
}

// hasTail reports whether the store owns a publisher, and may have content beyond the publisher's checkpoint. The result is meaningful
// only while the store is frozen.
func hasTail(p *state.Publisher) bool {
	return p.Assignment.Role == rows.RoleOwner && len(p.Assignment.Above) > 0 && p.Progress.Multihashes > 0
}

// maxTailAtHandoff limits the number of ads that a handoff scans, because the assigner waits for the scan. An owner that is not frozen
// does not record a longer tail as spans. The next owner scans at most this many ads of each borrowed range.
const maxTailAtHandoff = 1 << 16

// claimsAtHandoff reports whether an owner that is not frozen must record its tail as spans when it hands a publisher off. Normally that
// is unnecessary, because the next owner fetches that tail from the publisher or merges it from this store. If this store has only part
// of the chain, such a merge is impossible, so the tail must be described as spans.
func claimsAtHandoff(p *state.Publisher) bool {
	a := p.Assignment
	isDivided := len(a.Loans)+len(a.Spans) > 0 || !a.Whole() && p.Info.LastError != ""
	mayHaveTail := p.Progress.Multihashes > 0 && (p.Progress.Above > 0 || p.Requests.Skipped != nil)
	return isDivided && mayHaveTail && p.Progress.Above <= maxTailAtHandoff
}

func claim(s *state.State, r engine.Reader, publishers []peer.ID) error {
	if len(publishers) == 0 {
		return nil
	}
	for _, pub := range publishers {
		if err := claimRuns(s, r, pub); err != nil {
			return err
		}
	}
	return s.Syncer.Sync()
}

// claimRuns records a publisher's content beyond the reported checkpoint as spans. That content consists of the runs that EachRun finds
// in the snapshot r, and the runs in state.Resumed. The store must already have stopped accepting the publisher's content.
func claimRuns(s *state.State, r engine.Reader, pub peer.ID) error {
	runs, complete, err := largestRuns(s, r, pub, rows.MaxPosition)
	if err != nil {
		return err
	}
	progress, _, err := engine.Get[rows.Progress](r, pub)
	if err != nil {
		return err
	}
	_, err = s.Update(func(t *state.Tx) error {
		p := t.Publisher(pub)
		var belowMark []Run
		for _, run := range p.Resumed.Runs {
			belowMark = append(belowMark, Run{Span: run})
		}
		stop := p.Info.Frozen
		if p.Assignment.Role == rows.RoleHolder {
			stop = p.Assignment.Stop
		}
		a := withRuns(p, slices.Concat(belowMark, runs), stop)
		isCompleteBelowMark := progress.Mark.Pos == stop.Pos || progress.Mark.Pos == p.Resumed.CompleteTo
		a.Claimed = complete && isCompleteBelowMark
		return t.Assign(a)
	})
	return err
}

// largestRuns returns the longest runs that EachRun finds, but at most maxClaimed of them. The result complete is false if the returned
// runs omit some content.
//
// largestRuns omits the runs that have only removals. A walk applies removals before the other ads, so in a backlog each removal is a run
// of its own. As spans, those runs would cut the next owner's content into many ranges, which a repair would copy one by one. The newest
// run is kept even if it has only removals, because the next owner may be stuck at that run if the publisher fails.
func largestRuns(s *state.State, r engine.Reader, pub peer.ID, upTo rows.Position) (runs []Run, complete bool, err error) {
	complete = true
	err = EachRun(s, r, pub, upTo, func(run Run) error {
		if run.Ads == 0 {
			complete = false
			return nil
		}
		if run.Removals == run.Ads && len(runs) > 0 {
			return nil
		}
		runs = append(runs, run)
		if len(runs) > maxClaimed {
			slices.SortStableFunc(runs, func(a, b Run) int { return cmp.Compare(b.Ads, a.Ads) })
			runs, complete = runs[:maxClaimed], false
		}
		return nil
	})
	return runs, complete, err
}

// withRuns returns an owner's assignment with a span for each run beyond its checkpoint. It drops the spans of an earlier freeze that lie
// within a run.
func withRuns(p *state.Publisher, runs []Run, stand rows.Stand) rows.Assignment {
	a := p.Assignment
	for _, run := range runs {
		if run.Last <= max(stand.Pos, p.Progress.Epoch) {
			continue
		}
		if run.First <= stand.Pos {
			// The checkpoint has advanced into the run since the run was found. Keep only the ads beyond the checkpoint.
			run.From, run.First = stand.Ad, stand.Pos+1
		}
		a.Spans = slices.DeleteFunc(slices.Clone(a.Spans), func(s rows.Span) bool {
			return !s.Filled && run.First <= s.First && s.Last <= run.Last
		})
		a = a.WithSpan(run.Span)
	}
	return a
}

// lendable returns the ranges beyond a holder's checkpoint that the next owner can borrow instead of storing them. These are the holder's
// own spans, and the ranges that the holder has itself borrowed from earlier owners.
func lendable(a rows.Assignment) []rows.Range {
	var ranges []rows.Range
	for _, s := range a.Spans {
		if !s.Filled && s.First > a.Stop.Pos {
			ranges = append(ranges, s.Range)
		}
	}
	for _, l := range a.Loans {
		if l.Has(a.Stop.Pos) {
			l.From = a.Stop.Ad
		}
		ranges = append(ranges, l.Range)
	}
	return ranges[:min(len(ranges), exchange.MaxBorrowed)]
}

// borrow returns the store's borrowed ranges after it takes a publisher over at the given position. The result consists of the ranges
// that the previous owner offers, and of the ranges beyond that position that the store had borrowed earlier. The latter must stay
// borrowed, because the store has already skipped their content.
func borrow(t *state.Tx, a rows.Assignment, offered []rows.Range, at rows.Position) ([]rows.Loan, error) {
	pub, epoch := a.Publisher, t.Progress(a.Publisher).Epoch
	loans := slices.DeleteFunc(slices.Clone(a.Loans), func(l rows.Loan) bool { return l.Last <= max(at, epoch) })
	for _, r := range offered {
		if slices.ContainsFunc(loans, func(l rows.Loan) bool { return l.Range == r }) {
			continue
		}
		last, known, err := chains.LedgerEntry(t, pub, r.To)
		if err != nil {
			return nil, err
		}
		if !known {
			loans = append(loans, rows.Loan{Range: r})
			continue
		}
		before, placed, err := positionBefore(t, pub, r)
		if err != nil {
			return nil, err
		}
		loan := rows.Loan{Range: r, First: before + 1, Last: last.Pos, Next: r.From}
		if !placed {
			loan, err = partlyReadLoan(t, pub, r, last.Pos)
		}
		if err != nil {
			return nil, err
		}
		if at < loan.First && loan.First <= loan.Last {
			loans = append(loans, loan)
		}
	}
	return loans, nil
}

// partlyReadLoan returns a borrowed range of which the store has read the newest ad, at the position last, but not the oldest. The result
// includes the consecutive ads that the store has processed beyond its checkpoint, and a later walk adds the rest. Its positions are 0 if
// there are no such ads.
func partlyReadLoan(t *state.Tx, pub peer.ID, r rows.Range, last rows.Position) (rows.Loan, error) {
	loan, examined := rows.Loan{Range: r}, 0
	start := rows.PeerPosKey(rows.PrefixAbove, pub, t.Progress(pub).Mark.Pos+1)
	end := rows.KeyEnd(rows.PeerPosKey(rows.PrefixAbove, pub, last))
	err := engine.ScanBack(t.Batch, start, end, func(k, v []byte) error {
		ad, err := rows.DecodeAd(k, v)
		if err != nil {
			return err
		}
		loan = chains.ExtendLoan(loan, ad.AdRef)
		examined++
		if loan.First != ad.Pos || examined == maxTailAtHandoff {
			return engine.ErrStop
		}
		return nil
	})
	return loan, err
}

// positionBefore returns the position of the ad that precedes a range. ok is false if no walk has reached that ad.
func positionBefore(t *state.Tx, pub peer.ID, r rows.Range) (pos rows.Position, ok bool, err error) {
	if !r.From.Defined() {
		return t.Progress(pub).Epoch, true, nil
	}
	entry, known, err := chains.LedgerEntry(t, pub, r.From)
	if err != nil || known {
		return entry.Pos, known, err
	}
	scans, err := chains.ListScans(t.Batch, pub, t.Progress(pub))
	if i := slices.IndexFunc(scans, func(scan rows.Scan) bool { return scan.Next == r.From }); i >= 0 {
		return scans[i].Pos, true, err
	}
	return 0, false, err
}
