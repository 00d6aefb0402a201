package apply

import (
	"fmt"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Walks stores the progress of walks along advertisement chains.
type Walks struct{ s *state.State }

// WalksOn returns the interface through which walks write to a store.
func WalksOn(s *state.State) Walks { return Walks{s} }

// Record is like Store.AddScanned, and applies the batch's removals in the same transaction. An indexer reports the recorded
// advertisements as read, so a removal that a crash left pending would be missed until the backlog reached it.
//
// applied has an element for each advertisement, which reports whether Record has applied it. A removal is not applied if it is
// invalid, or if the checkpoint has passed it.
func (c Walks) Record(batch exchange.WalkBatch) ([]bool, error) {
	refs := make([]rows.AdRef, len(batch.Ads))
	for i, ad := range batch.Ads {
		refs[i] = rows.AdRef{Ad: ad.Ad, Prev: ad.Prev, Pos: rows.Position(ad.Pos)}
	}
	var next *rows.Scan
	if cursor := batch.Cursor; cursor != nil {
		next = &rows.Scan{Next: cursor.Next, Pos: rows.Position(cursor.Pos), Depth: cursor.Depth}
	}
	applied := make([]bool, len(refs))
	err := c.s.Change("add scanned ads of", batch.Publisher, func(t *state.Tx) error {
		if err := batch.Check(); err != nil {
			return err
		}
		err := chains.AddScanned(t, batch.Publisher, refs, rows.Position(batch.PreviousPos), next)
		if err != nil {
			return err
		}
		for i, ad := range batch.Ads {
			if ad.Removal == nil {
				continue
			}
			if applied[i], err = commitRemoval(t, batch.Publisher, refs[i], *ad.Removal); err != nil {
				return fmt.Errorf("apply removal %s: %w", ad.Ad, err)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return applied, nil
}

// Superseded reports for each of a publisher's content advertisements whether a newer removal has been applied to its context.
func (c Walks) Superseded(publisher peer.ID, ads []exchange.ContentAd) ([]bool, error) {
	if err := c.s.Enter(); err != nil {
		return nil, err
	}
	defer c.s.Exit()
	superseded := make([]bool, len(ads))
	return superseded, c.s.Read(func(t *state.Tx) error {
		for i, ad := range ads {
			id, rec, err := records.Record(t, ad.Provider, ad.ContextID)
			if err != nil {
				return err
			}
			superseded[i] = id != 0 && rows.Position(ad.Pos) <= rec.SeenList.Of(publisher).Removed
		}
		return nil
	})
}

// AdmitsFork reports whether Record accepts a single ad that follows point, even if the quota is full. That requires that the
// publisher has ranges, and that the ad is known to abandon the checkpoint. point is undefined for the first ad of a chain.
func (c Walks) AdmitsFork(publisher peer.ID, point cid.Cid) (admitted bool, err error) {
	if err := c.s.Enter(); err != nil {
		return false, err
	}
	defer c.s.Exit()
	err = c.s.Read(func(t *state.Tx) (err error) {
		admitted, err = chains.AdmitsFork(t, publisher, point)
		return err
	})
	return admitted, err
}

// commitRemoval does the work of AdWriter.Plan and AdWriter.Commit for a removal, within a transaction. It reports whether it has
// applied the removal.
func commitRemoval(t *state.Tx, publisher peer.ID, ref rows.AdRef, r exchange.Removal) (bool, error) {
	w := &AdWriter{s: t.State, ad: records.Ad{AdRef: ref, Publisher: publisher, Provider: r.Provider, ContextID: r.ContextID}}
	plan, err := w.plan(t, records.EffectRemove, false)
	if err != nil || plan.Passed {
		return false, err
	}
	effect := plan.Effect
	effect.Provider = &records.ProviderUpdate{Addrs: r.Addrs, Time: time.Now()}
	if w.check(effect) != nil {
		return false, nil // an invalid ad must not fail the batch; Commit reports the error when the caller applies that ad
	}
	t.After(t.State.Metrics.Commits.WithLabelValues(effect.Verdict.String()).Inc)
	return true, commitAd(t, w, effect)
}
