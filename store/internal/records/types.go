package records

import (
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/rows"
)

// ContextualSet is the set of extended providers of one context ID.
type ContextualSet struct {
	ContextID []byte
	rows.ExtendedSet
}

// Provider is a registry entry.
type Provider struct {
	ID         peer.ID
	Addrs      []string
	LastAd     cid.Cid
	LastAdTime time.Time
	// Publisher is the publisher of LastAd. The fields PublisherAddrs, FrozenAt, LeftOut and LastError describe this
	// publisher.
	Publisher      peer.ID
	PublisherAddrs []string
	Extended       *rows.ExtendedSet // the extended providers of the whole chain; nil if there are none
	Contextual     []ContextualSet   // the extended providers of individual contexts; at most MaxListed sets
	FrozenAt       cid.Cid           // last ad that was durably done at the freeze or handoff; undefined if none
	FrozenAtTime   time.Time
	LeftOut        uint64 // number of ads whose content was skipped because the store is frozen
	LastError      string
	LastErrorTime  time.Time
}

// MaxListed is the maximum length of each list in a Progress or a Provider. Further items are omitted.
const MaxListed = 1000
