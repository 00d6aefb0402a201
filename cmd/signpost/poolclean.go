package main

import (
	"fmt"
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/internal/base/advice"
)

const (
	// dropPollInterval is the interval at which signpost pool clean requests the plan, and dropPatience how long it waits for a change.
	dropPollInterval = 2 * time.Second
	dropPatience     = 2 * time.Minute
)

func wishClean(w *poolChange) (assigner.Done, error) {
	done, err := w.client.Clean(w.ctx, w.Bool(flagDryRun), w.why)
	if err != nil || done.DryRun {
		return done, err
	}
	return awaitDrops(w, done)
}

// awaitDrops waits until the pool has dropped its surplus. started is the assigner's description of that surplus.
func awaitDrops(w *poolChange, started assigner.Done) (assigner.Done, error) {
	var last []admin.Transfer
	var changed time.Time // zero until there has been a drop to wait for
	err := pollUntil(w.ctx, dropPollInterval, func() (bool, error) {
		page, err := w.client.Plan(w.ctx)
		drops := slices.DeleteFunc(page.Transfers, func(t admin.Transfer) bool { return t.Kind != admin.TransferDrop })
		if err != nil || len(drops) == 0 {
			return true, err
		}
		if changed.IsZero() && !w.Bool(flagJSON) {
			if err := printDone(w.Context, assigner.Done{Text: started.Text}); err != nil {
				return true, err
			}
		}
		if !slices.Equal(drops, last) {
			last, changed = drops, time.Now()
		}
		if time.Since(changed) > dropPatience {
			return true, advice.Errorf("indexer %s has not dropped its surplus for %v, but keeps trying; %s shows whether it works",
				drops[0].Indexer, dropPatience, advice.Health.With())
		}
		return false, nil
	})
	if err != nil {
		return started, fmt.Errorf("wait for the drops: %w", err)
	}
	if !changed.IsZero() {
		started.Text = "the pool has dropped its surplus"
	}
	return started, nil
}
