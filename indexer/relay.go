package indexer

import (
	"context"
	"errors"
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/find/deny"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/features/relay"
	"github.com/signpost-index/signpost/store"
)

// relayStore implements relay.Store. It keeps the records of a storetheindex daemon in the indexer's store. The indexer's
// policy does not apply to these records, because storetheindex has its own policy.
type relayStore struct {
	denylist *deny.List // may be nil
	store    *store.Store
	finder   find.Finder // finds only relayed records
}

// Find returns the values for mh, except for those that the denylist blocks.
func (r *relayStore) Find(ctx context.Context, mh multihash.Multihash) (values []relay.Value, err error) {
	for p, err := range r.denylist.Finder(r.finder, false).Find(ctx, mh) {
		if _, denied := errors.AsType[*find.DeniedError](err); denied {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		values = append(values, relay.Value{Provider: p.Provider.ID, ContextID: p.ContextID, Metadata: p.Metadata})
	}
	return values, nil
}

// Put adds the multihashes to a record, and returns when the change is durable.
func (r *relayStore) Put(ctx context.Context, v relay.Value, mhs []multihash.Multihash) error {
	seq, err := r.store.Relay(v.Provider, v.ContextID, v.Metadata, mhs)
	switch {
	case errors.Is(err, store.ErrFrozen):
		return advice.Errorf("%w: the indexer is frozen; for the remedy, run %s on its machine", relay.ErrNoContent, advice.Health.With())
	case errors.Is(err, store.ErrNoSpace):
		return fmt.Errorf("%w: %w", relay.ErrNoContent, err)
	}
	return r.durable(ctx, seq, err)
}

// Remove removes a record, and returns when the change is durable.
func (r *relayStore) Remove(ctx context.Context, provider peer.ID, contextID []byte) error {
	seq, err := r.store.RemoveRelayed(provider, contextID)
	return r.durable(ctx, seq, err)
}

// durable waits until the commit seq is durable. If err is not nil, it returns err immediately.
func (r *relayStore) durable(ctx context.Context, seq store.Seq, err error) error {
	if err != nil {
		return err
	}
	r.store.SyncSoon()
	return r.store.WaitDurable(ctx, seq)
}
