package ingest

import (
	"context"
	"errors"
	"slices"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/store"
)

// flushUnlessForked is like flush for a walk that has not reached a known ad. If the chain has forked at one of the loaded ads, it ends the
// walk there and reports that; see store.ForkFinder.
func (w *walk) flushUnlessForked(ctx context.Context, walkComplete bool) (ended bool, err error) {
	if find := w.s.i.cfg.Store.FindFork.Load(); find != nil && len(w.jobs) > 0 && w.s.i.reader == nil {
		ads := make([]cid.Cid, len(w.jobs))
		for i, j := range w.jobs {
			ads[i] = j.Ad
		}
		if i := slices.Index(ads, (*find)(ctx, w.s.publisher, ads)); i >= 0 {
			w.at = store.Scan{Next: w.jobs[i].Ad, Pos: w.jobs[i].Pos}
			w.jobs, walkComplete = w.jobs[:i], true
		}
	}
	return walkComplete, w.flush(ctx, walkComplete)
}

// recordFork checks whether a section of a skim has ended at a fork that abandons the checkpoint. If so, it records the first ad of the
// new branch, and reports that. The store then divides its ranges at the fork point. Otherwise, the pool could neither tell which of them
// need a copy, nor compare the heights of the replicas, so a drain would never end. scans are the store's unfinished walks.
func (s *session) recordFork(ctx context.Context, sec *section, scans []store.Scan) (recorded bool, err error) {
	st, first := s.i.cfg.Store, sec.oldest
	if admitted, err := st.Walks.AdmitsFork(s.publisher, first.ad.PreviousID); !admitted || err != nil {
		return false, err
	}
	if sec.fromHead {
		// The ads have no positions of their own yet. Store a cursor for the new branch, whose section will reach the fork again.
		top, err := st.Top(s.publisher)
		if err != nil {
			return false, err
		}
		cursor := store.Scan{Next: s.w.skim.head, Pos: top + positionStride}
		if len(scans) > 0 {
			cursor.Depth = scans[0].Depth
		}
		return false, st.AddScanned(s.publisher, nil, 0, &cursor)
	}
	w := s.newWalk(store.Scan{Next: first.id, Pos: sec.pos + 1})
	for _, sc := range scans {
		switch {
		case sc.Pos == w.at.Pos:
			w.row = sc.Pos
		case sc.Pos < w.at.Pos: // a walk along the old branch would keep the checkpoint from moving
			if err := st.DropScan(s.publisher, sc.Pos); err != nil {
				return false, err
			}
		}
	}
	w.pass(first.ad, first.block)
	if err := w.flush(ctx, true); !errors.Is(err, store.ErrQuotaFull) {
		return err == nil, err
	}
	return false, nil
}
