package ingest

import (
	"context"
	"slices"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/internal/storeapi"
	"github.com/signpost-index/signpost/store"
)

// flushUnlessForked is like flush for a walk that has not reached a known ad. If the chain has forked at one of the loaded ads, it ends the
// walk there and reports that; see storeapi.ForkFinder.
func (w *walk) flushUnlessForked(ctx context.Context, walkComplete bool) (ended bool, err error) {
	if find := storeapi.Of(w.s.i.cfg.Store).FindFork.Load(); find != nil && len(w.jobs) > 0 {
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
