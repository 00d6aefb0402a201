package records

import (
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Ad contains the fields of an advertisement that the store needs to apply it. Provider, ContextID and Metadata
// need not be valid if the ad is committed with EffectNone and no ProviderUpdate. This allows an undecodable ad
// to be recorded as rejected.
type Ad struct {
	rows.AdRef
	Publisher, Provider peer.ID
	ContextID           []byte // at most MaxContextIDBytes
	Metadata            []byte // at most MaxMetadataBytes
}

// EffectKind is the change that an advertisement makes to its record.
type EffectKind uint8

const (
	// EffectNone leaves the record unchanged. It is used for address-only, superseded and rejected ads.
	EffectNone EffectKind = iota
	// EffectContent adds the multihashes passed to Put, if any, and replaces the metadata.
	EffectContent
	// EffectMetadata replaces the metadata of all multihashes of the record.
	EffectMetadata
	// EffectRemove removes the record: its metadata, all its multihashes and
	// the extended providers of its context.
	EffectRemove
)

// Effect is the change that an advertisement makes to the store. The caller determines it and passes it to
// Commit.
type Effect struct {
	Kind    EffectKind
	Verdict rows.Verdict // Applied, Superseded, Rejected or SkippedFrozen
	Reason  string       // why the ad was rejected or skipped; truncated to 1 KiB
	// Provider changes the registry entry of the ad's provider; nil leaves it
	// untouched.
	Provider *ProviderUpdate
	// HeldOnly restricts the ad to updating the records, providers and extended provider sets that already exist, as on
	// a frozen store. If the ad would update a record or provider that does not exist, its verdict becomes
	// SkippedFrozen. The verdict SkippedFrozen implies HeldOnly.
	HeldOnly bool
}

// ProviderUpdate is the provider information in an advertisement, which updates the registry.
type ProviderUpdate struct {
	Addrs          []string          // retrieval multiaddrs; empty means unchanged
	PublisherAddrs []string          // addresses at which the publisher was reached; empty means unchanged
	Time           time.Time         // when the ad was ingested; zero means now
	Extended       *rows.ExtendedSet // nil means unchanged
}

// ContextualSet is the set of extended providers of one context ID.
type ContextualSet struct {
	ContextID []byte
	rows.ExtendedSet
}

// Value is one result of Find: a record that contains the multihash.
type Value = exchange.Value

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
	// SkippedAbove is the point in the publisher's chain after which the store skipped ads, during a freeze or after a
	// handoff. It is set from when the store accepts the publisher's content again until the content of those ads has
	// been fetched. Otherwise it is nil.
	SkippedAbove *rows.Stand
}

// MaxListed is the maximum length of each list in a Progress or a Provider. Further items are omitted.
const MaxListed = 1000
