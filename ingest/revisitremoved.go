package ingest

import (
	"crypto/sha256"
	"errors"
	"maps"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/store"
)

// maxRemovedInMemory limits the removals that one reprocessing walk keeps in memory, at about 40 bytes each. An unfreeze starts a walk for
// every publisher, so the limit is low.
const maxRemovedInMemory = 1 << 14

// contextOf returns a hash of the ad's provider and context ID.
func contextOf(ad *schema.Advertisement) (key store.ContextHash) {
	provider, err := ad.ProviderID()
	if err != nil {
		provider = peer.ID(ad.Provider)
	}
	sum := sha256.Sum256(append([]byte(provider+"\x00"), ad.ContextID...))
	copy(key[:], sum[:])
	return key
}

// removedSet is the set of contexts whose removals a reprocessing walk has passed. Whenever its part in memory is full, it moves that part
// to the store. The zero value is an empty set.
type removedSet struct {
	recent  map[store.ContextHash]struct{}
	spilled bool // the store has a part of the set
}

func (r *removedSet) isEmpty() bool { return len(r.recent) == 0 && !r.spilled }

// add adds the context of a removal. It may be repeated after an error.
func (r *removedSet) add(s *session, removal *schema.Advertisement) error {
	if len(r.recent) >= s.i.maxRemovedInMemory {
		if err := r.spill(s); err != nil {
			return err
		}
	}
	if r.recent == nil {
		r.recent = make(map[store.ContextHash]struct{})
	}
	r.recent[contextOf(removal)] = struct{}{}
	return nil
}

func (r *removedSet) spill(s *session) error {
	if !r.spilled { // an earlier walk may have failed to delete its set
		if err := s.i.reprocessing().ClearRemoved(s.publisher); err != nil {
			return err
		}
		r.spilled = true
	}
	for batch := range slices.Chunk(slices.Collect(maps.Keys(r.recent)), s.i.scanBatchAds()) {
		if err := s.i.reprocessing().AddRemoved(s.publisher, batch); err != nil {
			return err
		}
	}
	clear(r.recent)
	return nil
}

// supersedes reports whether an ad adds to or updates a context in the set.
func (r *removedSet) supersedes(s *session, ad *schema.Advertisement) (bool, error) {
	if ad.IsRm || r.isEmpty() {
		return false, nil
	}
	key := contextOf(ad)
	if _, found := r.recent[key]; found || !r.spilled {
		return found, nil
	}
	found, err := s.i.reprocessing().HasRemoved(s.publisher, key)
	return found, errors.Join(err, s.checkNotRecovered())
}

func (i *Ingester) reprocessing() *store.Reprocessing { return i.cfg.Store.Reprocessing }
