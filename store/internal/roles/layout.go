package roles

import (
	"cmp"
	"encoding/hex"
	"slices"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// This file describes a store's content of a chain as closed ranges. The start of each range must be an ancestor of its end, because
// other members infer the order of advertisements from the ranges. Increasing positions do not prove that one ad is an ancestor of
// another: if the chain forks beyond the checkpoint, the positions of the new branch directly follow those of the abandoned branch.

// Layout has the same fields as admin.Layout.
type Layout struct {
	Runs      []rows.Range
	Complete  bool
	Uncounted []rows.Range
	Heights   map[cid.Cid]uint64
	Forked    bool
	Order     []cid.Cid
	Abandoned map[string]rows.Range
}

// addAbandoned sets Layout.Abandoned.
func (st *RoleState) addAbandoned(abandoned map[rows.Range]rows.ChainID) {
	if len(abandoned) == 0 {
		return
	}
	st.Layout = cmp.Or(st.Layout, new(Layout))
	st.Layout.Abandoned = make(map[string]rows.Range, len(abandoned))
	for r, name := range abandoned {
		st.Layout.Abandoned[hex.EncodeToString(name[:])] = r
	}
}

// chainRows holds a publisher's rows, as they are in the snapshot r.
type chainRows struct {
	r          engine.Reader
	secret     rows.KeySecret
	assignment rows.Assignment
	progress   rows.Progress
	request    rows.Requests
	scans      []rows.Scan
	runEnds    *state.RunEnds
}

// layout returns the value of RoleState.Layout. The last two arguments are the values of RoleState.Stand and RoleState.Passed.
func (c chainRows) layout(known *state.Publisher, stand, passed rows.Stand) (*Layout, error) {
	a := c.assignment
	frozen, err := engine.Has(c.r, []byte(rows.KeyFrozen))
	if err != nil {
		return nil, err
	}
	ingests := a.Role == rows.RoleOwner && !frozen
	forked := a.Tail > 0 && known.Runs.HasLeft(a.Tail, c.progress.Mark.Pos)
	uncounted, err := c.uncounted(known)
	if err != nil || ingests && known.Info.LastError == "" && len(uncounted) == 0 && !forked {
		return nil, err
	}
	l := &Layout{Uncounted: uncounted, Heights: c.heights(known.Runs, max(stand.Pos, passed.Pos)), Forked: forked}
	if a.Role == rows.RoleOwner {
		for _, r := range chains.ClosedAt(a, stand, c.progress.Epoch).Ranges {
			if !slices.Contains(a.Ranges, r) {
				l.Runs = append(l.Runs, r)
			}
		}
	}
	switch {
	case !ingests:
		l.Complete = len(a.Above) == 0 || a.Claimed || c.progress.Multihashes == 0
	case c.request.Skipped != nil:
		// Some of the processed ads were skipped, and finding them would require reading the ledger. The tail is therefore not listed,
		// and the layout is complete only if the store has no content.
		l.Complete = c.progress.Multihashes == 0
	default:
		l.Runs, l.Complete, err = c.appendTailRuns(l.Runs)
	}
	isFetchingOlderAds := c.request.Fill != nil && c.progress.Again > 0
	l.Complete = l.Complete && !isFetchingOlderAds
	return l, err
}

// appendTailRuns appends a range for each sequence of processed ads beyond the checkpoint. A sequence ends at a pending, unread or
// borrowed ad, and at the end of a branch. The result complete is false if the ranges omit some content.
func (c chainRows) appendTailRuns(runs []rows.Range) (_ []rows.Range, complete bool, err error) {
	a := c.assignment
	complete = true
	for after := c.progress.Mark.Pos; c.progress.Above > 0; {
		done, err := chains.ListRefs(c.r, rows.PrefixAbove, a.Publisher, after, 1)
		if err != nil || len(done) == 0 {
			return runs, complete, err
		}
		first := done[0]
		if i := slices.IndexFunc(a.Loans, func(l rows.Loan) bool { return l.Has(first.Pos) }); i >= 0 {
			after = a.Loans[i].Last
			continue
		}
		if len(runs) >= maxClaimed {
			return runs, false, nil
		}
		end, err := c.nextMissing(first.Pos)
		if err != nil {
			return nil, false, err
		}
		for _, l := range a.Loans {
			if l.First > first.Pos {
				end = min(end, l.First)
			}
		}
		newest, err := chains.NewestAd(c.r, rows.PrefixAbove, a.Publisher, first.Pos-1, end)
		if err != nil {
			return nil, false, err
		}
		last, err := c.endOfRun(first, newest.Pos+1)
		if err != nil {
			return nil, false, err
		}
		runs = append(runs, rows.Range{From: first.Prev, To: last.Ad})
		// An ad after a skipped gap is recorded as its own predecessor, so the true start of its range is unknown.
		complete = complete && first.Prev != first.Ad
		after = last.Pos
	}
	return runs, complete, nil
}

// minCachedRun is the minimum number of consecutive ads for which endOfRun caches its result.
const minCachedRun = 64

// endOfRun returns the last ad in the sequence of consecutive processed ads that starts at the given ad. It considers only positions
// below the given limit. A tail can have millions of ads, so endOfRun uses the cache c.runEnds to skip the sequences that earlier calls
// have scanned.
func (c chainRows) endOfRun(first rows.AdRef, limit rows.Position) (last rows.AdRef, err error) {
	pub := c.assignment.Publisher
	last = first
	followed := 0
	for resumes := true; resumes && err == nil; {
		resumes = false
		start, end := rows.PeerPosKey(rows.PrefixAbove, pub, last.Pos), rows.PeerPosKey(rows.PrefixAbove, pub, limit)
		err = engine.Scan(c.r, start, end, func(k, v []byte) error {
			row, err := rows.DecodeAd(k, v)
			if err != nil {
				return err
			}
			if row.Pos != last.Pos && row.Prev != last.Ad {
				return engine.ErrStop
			}
			last = row.AdRef
			followed++
			if cached, ok := c.runEnds.Get(last); ok && cached.Pos < limit {
				last, resumes = cached, true
				followed += minCachedRun
				return engine.ErrStop
			}
			return nil
		})
	}
	if followed >= minCachedRun {
		c.runEnds.Add(first, last)
	}
	return last, err
}

// nextMissing returns the position of the first pending ad or unread section above a position. Without one, the result exceeds
// rows.MaxPosition.
func (c chainRows) nextMissing(after rows.Position) (rows.Position, error) {
	next := rows.MaxPosition + 1
	for _, scan := range c.scans {
		if scan.Pos > after {
			next = min(next, scan.Pos)
		}
	}
	if c.progress.Pending == 0 {
		return next, nil
	}
	pending, err := chains.ListRefs(c.r, rows.PrefixPending, c.assignment.Publisher, after, 1)
	if len(pending) > 0 {
		next = min(next, pending[0].Pos)
	}
	return next, err
}

// heights returns the value of Layout.Heights: the heights of the handoff point and of the ends of the spans. The parameter newest is the
// position of the newest ad in the report. Ads at higher positions are omitted, because other members assume that each listed ad is an
// ancestor of the report's newest ad.
func (c chainRows) heights(places rows.Runs, newest rows.Position) map[cid.Cid]uint64 {
	heights := make(map[cid.Cid]uint64)
	heightAt := func(pos rows.Position) uint64 {
		if pos <= c.progress.Epoch || pos > newest {
			return 0
		}
		return places.At(pos).Height
	}
	if stop := c.assignment.Stop; len(c.assignment.Ranges) > 0 && heightAt(stop.Pos) > 0 {
		heights[stop.Ad] = heightAt(stop.Pos)
	}
	for _, s := range c.assignment.Spans {
		if s.Filled {
			continue
		}
		if first := heightAt(s.First); first > 1 {
			heights[s.From] = first - 1
		}
		if last := heightAt(s.Last); last > 0 {
			heights[s.To] = last
		}
	}
	return heights
}
