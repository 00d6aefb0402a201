package assigner

import (
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/internal/cluster/lost"
)

// TransferIntents moves the pins, drains and exemptions of indexers that are gone to the indexers that were restored from their
// snapshots under new identities. It does nothing until the assigner is active and has read the pool's intents, so the caller must
// repeat it. It is internal to Signpost, and may change.
func TransferIntents(a *Assigner, successors lost.Successors) error {
	if len(successors) == 0 || !a.active() || !a.pool.Complete() {
		return nil
	}
	trial := a.intents.Current()
	if changed, err := trial.Transfer(successors); !changed || err != nil {
		return err
	}
	return a.intents.Change(func(in *intents.Requests) error {
		_, err := in.Transfer(successors)
		return err
	})
}
