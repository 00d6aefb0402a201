package exchange

import (
	"bytes"
	"crypto/rand"
	"strconv"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
)

// Adoption holds the parameters of Inventory.Adopt.
type Adoption struct {
	Time time.Time
	// Allowed reports whether the policy allows a peer. Other peers are not adopted.
	Allowed func(peer.ID) bool
	// Relayed tells Adopt to convert the records stored for a storetheindex daemon to ordinary records. It must be
	// false while such a daemon uses the store, because the daemon cannot read converted records.
	Relayed bool
	// NamePart returns a new identifier for the stored content of a chain, up to and including the given advertisement.
	NamePart func(end cid.Cid) [16]byte
}

// Unassigned describes content that lookups return although its publisher is not assigned to the store. Both lists are
// sorted.
type Unassigned struct {
	Publishers []peer.ID // publishers that are not assigned to the store
	Relayed    []peer.ID // providers with records stored for a storetheindex daemon
}

// ImportedReason is the reason in the ledger entries that Inventory.AddImportedAds writes.
const ImportedReason = "imported from storetheindex"

// IsPlaceholder reports whether a checkpoint is a placeholder instead of a real advertisement. Inventory.Adopt creates
// placeholders for content whose position in its chain is unknown. No publisher serves a placeholder.
func IsPlaceholder(mark cid.Cid) bool {
	return mark.Defined() && mark.Prefix().MhType == multihash.IDENTITY && bytes.Contains(mark.Hash(), []byte(placeholderText))
}

// NewPlaceholder returns a unique checkpoint for which IsPlaceholder is true.
func NewPlaceholder() cid.Cid {
	// Encode never returns an error.
	hash, _ := multihash.Encode([]byte(strconv.Quote(placeholderText+rand.Text())), multihash.IDENTITY)
	return cid.NewCidV1(cid.DagJSON, hash)
}

const placeholderText = "unknown position "
