package rangetest

import (
	"slices"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/store/internal/apply"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/load"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// reprocess is a simplified form of the reprocessing walk of package ingest. It reports whether a walk was due.
func (m member) reprocess() bool {
	p := m.known()
	w, fill := p.Requests, p.Assignment.Fill
	if w.IsCopying() {
		w.Fill, fill = nil, nil
	}
	isBackfill := w.Fill != nil && fill == nil
	lacksRoom := (w.Skipped != nil || isBackfill) && !m.s.Takes(m.c.id) || fill != nil && m.s.Frozen.Load()
	if w.IsEmpty() || w.Phase != rows.Walking || lacksRoom || p.Progress.Scans > 0 {
		return false
	}
	newest := m.newest()
	above, inRange := newest.Pos+1, false
	removed := make(map[int]bool)
	for n := m.c.numbers[newest.Ad]; ; n = m.c.ads[n].prev {
		name := m.c.cids[n]
		if fill != nil && w.Fill != nil {
			if inRange && (n == 0 || slices.Contains(fill.Stops, name)) {
				m.must(load.On(m.s).FillWalked(m.c.id, w.Number, name, uint64(above)))
				w.Fill = nil
			} else if name == w.Fill.Top.Ad {
				inRange = true
			}
		}
		if w.Skipped != nil && above <= w.Skipped.Floor.Pos+1 {
			w.Skipped = nil
		}
		if w.Follow != nil && m.hasReached(name, w.Follow.Until.Ad) {
			w.Follow = nil
		}
		if n == 0 || w.IsEmpty() {
			break
		}
		st, known, err := chains.On(m.s).AdState(name)
		m.must(err)
		if !known && w.Follow == nil && w.Fill == nil {
			break
		}
		ref := m.c.ref(n, walkPosition(w, m.c.ref(n, st.Pos), above))
		ad := m.c.ads[n]
		isFilled := w.Fill != nil && (isBackfill && ref.Pos <= w.Fill.Top.Pos || inRange && !ad.isRemoval)
		isSettled := st.Verdict == rows.Applied || st.Verdict == rows.Superseded
		isOutsideFill := inRange && isFilled && st.Verdict == rows.Applied && st.Pos > w.Fill.Top.Pos && p.Assignment.InSpan(st.Pos)
		isSkipped := st.Verdict == rows.SkippedFrozen
		wasBorrowed := exchange.OutcomeOf(st.Verdict, st.Reason) == exchange.OutcomeBorrowed && !p.Assignment.Borrows(st.Pos)
		mayUpdate := ad.isRemoval || !isSettled && (!isSkipped || p.Assignment.HasFilledSpans())
		switch {
		case w.Skipped != nil && ref.Pos > w.Skipped.Floor.Pos && (isSkipped || wasBorrowed):
		case w.Follow != nil && ref.Pos <= w.Follow.Since.Pos && mayUpdate:
		case isFilled && !isSettled, isOutsideFill:
		default:
			above = ref.Pos
			removed[ad.context] = removed[ad.context] || ad.isRemoval
			continue
		}
		if !removed[ad.context] {
			queued := []exchange.QueuedAd{{Ad: ref.Ad, Prev: ref.Prev, Pos: uint64(ref.Pos)}}
			m.must(chains.ReprocessingOn(m.s).Queue(m.c.id, w.Number, queued, true))
		} else if isSkipped || !known && w.Follow != nil {
			writer := must(apply.Begin(m.s, m.c.record(ref)))
			must(writer.Commit(records.Effect{Verdict: rows.Superseded}))
		}
		above = ref.Pos
		removed[ad.context] = removed[ad.context] || ad.isRemoval
	}
	m.must(chains.On(m.s).RevisitWalked(m.c.id, w.Number))
	return true
}

// hasReached reports whether a walk that is at an ad has reached the lower bound of a request for removals.
func (m member) hasReached(ad, until cid.Cid) bool {
	return ad == until || must(chains.ReprocessingOn(m.s).PrecededBeforeReset(m.c.id, ad, until))
}

// walkPosition returns the position that a reprocessing walk gives an ad. stored.Pos is 0 if the ledger does not have the ad, and above is
// the position of its successor.
func walkPosition(w rows.Requests, stored rows.AdRef, above rows.Position) rows.Position {
	switch {
	case w.Follow != nil && stored.Ad == w.Follow.Since.Ad:
		return w.Follow.Since.Pos
	case w.Fill != nil && stored.Ad == w.Fill.Top.Ad:
		return w.Fill.Top.Pos
	case stored.Pos != 0:
		return min(stored.Pos, above-1)
	}
	return above - 1
}
