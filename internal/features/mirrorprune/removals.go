package mirrorprune

import (
	"crypto/sha256"
	"encoding/binary"
	"maps"

	"github.com/signpost-index/signpost/ingest/schema"
)

// contextKey is a hash of the provider and the context ID of an ad.
type contextKey [2]uint64

func keyOf(ad *schema.Advertisement) contextKey {
	provider, _ := ad.ProviderID() // an ad with an invalid provider also fails verification
	sum := sha256.Sum256(append([]byte(provider.String()+" "), ad.ContextID...))
	return contextKey{binary.BigEndian.Uint64(sum[:]), binary.BigEndian.Uint64(sum[8:])}
}

// removals is the set of removed contexts that one walk has passed. It covers only the keys whose first half is from low to high, and
// narrows that range whenever it exceeds its limit. Another walk must then cover the rest.
type removals struct {
	low, high uint64
	limit     int
	keys      map[contextKey]struct{}
}

func (r *removals) covers(key contextKey) bool { return r.low <= key[0] && key[0] <= r.high }

func (r *removals) has(key contextKey) bool {
	_, ok := r.keys[key]
	return ok
}

func (r *removals) add(key contextKey) {
	if !r.covers(key) {
		return
	}
	r.keys[key] = struct{}{}
	for len(r.keys) > r.limit && r.low < r.high {
		r.high = r.low + (r.high-r.low)/2
		maps.DeleteFunc(r.keys, func(key contextKey, _ struct{}) bool { return !r.covers(key) })
	}
}
