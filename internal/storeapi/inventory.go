package storeapi

import (
	"bytes"
	"context"
	"crypto/rand"
	"strconv"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
)

// Inventory finds and fixes records whose publisher is not assigned to the store. The assigner knows only about
// assigned publishers, so these records are never replicated and receive no removals. An Inventory is safe for
// concurrent use.
type Inventory interface {
	// Adopt makes the store the owner of every publisher whose content it has without an assignment, and returns those
	// publishers. It skips publishers that were deliberately given up with Store.Unassign or Store.Release. It also
	// works on a frozen store. The assignments are durable when Adopt returns.
	Adopt(ctx context.Context, a Adoption) ([]peer.ID, error)

	// SweepReleased deletes the records that Store.Release leaves behind when it removes a publisher. Release keeps a
	// provider's records if another publisher also publishes for that provider. If leftover records may exist,
	// SweepReleased reads all records. Otherwise it returns immediately.
	// pooled is false for a standalone indexer, whose publishers normally have no role.
	SweepReleased(ctx context.Context, pooled bool) error

	// Departed lists, in order, the publishers that the store has released or removed, and of which it has no content left.
	Departed() []peer.ID

	// Purge deletes all remaining rows of the given departed publishers, and lists, in order, those that are then unknown. It keeps the
	// progress of a publisher to which the rows of a shared provider still refer. It reads all rows. It deletes nothing while a whole chain
	// awaits reprocessing.
	Purge(ctx context.Context, publishers []peer.ID) (purged []peer.ID, err error)

	// Unassigned reports the content whose publishers are not assigned to the store. It ignores peers that isAllowed
	// rejects, because lookups do not return their content. It reads a few records of each provider.
	Unassigned(ctx context.Context, isAllowed func(peer.ID) bool) (Unassigned, error)

	// HasContent reports whether any record of a provider has both metadata and multihashes. It reads a bounded number of
	// records, and returns true if there are more.
	HasContent(provider peer.ID) (bool, error)

	// WasDeleted reports whether Store.RemoveProvider has deleted content of a provider since the store last started the publisher's
	// chain from scratch.
	WasDeleted(publisher, provider peer.ID) (bool, error)

	// Counts returns the length of Store.Publishers, and the sum of their Progress.Pending.
	Counts() (publishers, pendingAds int)

	// Unfinished reports whether a publisher has advertisements that are waiting to be applied or reprocessed.
	Unfinished(publisher peer.ID) bool

	// ProviderVersion returns a number that changes when a provider is added or removed, or gets another publisher.
	ProviderVersion() uint64

	// Retrying reports whether single advertisements of a publisher, whose content is missing, are being reprocessed.
	Retrying(publisher peer.ID) bool

	// Quota returns the store's disk quota.
	Quota() Quota

	// HasRecord reports whether the store has a record with metadata for a provider and context ID.
	HasRecord(provider peer.ID, contextID []byte) (bool, error)

	// ApplyUnrecorded removes or updates an existing record and provider. It does not change the publisher's progress. A store
	// that is not frozen also remembers the removal of a record that it does not have, because older content may still be pending.
	ApplyUnrecorded(ad UnrecordedAd) error

	// SetFreezeReason durably replaces the reason for which the store is frozen. It does nothing if the store is not frozen.
	SetFreezeReason(why string) error

	// EstimatedHeight returns a publisher's checkpoint and its estimated height. ok is false if there is no checkpoint,
	// or if the height is exact because it was counted from the first advertisement.
	EstimatedHeight(publisher peer.ID) (mark cid.Cid, height uint64, ok bool)

	// CorrectHeight replaces the estimated height of a publisher's checkpoint with the height that another indexer
	// reports for the same advertisement. It does nothing if the given checkpoint is not the current one, or if the
	// store is a frozen owner or has no role.
	CorrectHeight(publisher peer.ID, checkpoint cid.Cid, height uint64) error

	// AddImportedAds records that another implementation applied these advertisements, and that
	// their content was imported. It does not change the progress of any chain.
	AddImportedAds(ads []cid.Cid) error
}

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
