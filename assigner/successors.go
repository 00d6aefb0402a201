package assigner

import (
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner/internal/intents"
)

// TransferIntents moves the pins, drains and exemptions of indexers that are gone to the indexers that were restored from their
// snapshots under new identities. It does nothing until the assigner is active and has read the pool's intents, so the caller must
// repeat it. Signpost's own components use it.
func (a *Assigner) TransferIntents(successors map[peer.ID]peer.ID) error {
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
