package exchange

import (
	"context"
	"errors"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// ErrQuotaFull means that the store has no room to record further advertisements.
var ErrQuotaFull = errors.New("the disk quota is full")

// Quota keeps a store within a size on disk. It does nothing until SetLimits is called. It is safe for concurrent use.
type Quota interface {
	// SetLimits sets the limits. The first call takes effect immediately, and later ones within a second.
	SetLimits(QuotaLimits)
	// Refresh measures the store, and applies the limits now. It may compact a store that has reached them.
	Refresh(context.Context) error
	// Usage returns a recent measurement of the bytes that the store needs, and how many of them are reserved for compactions.
	Usage() (needed, reserved int64)
	// LedgerBytes returns a recent estimate of the size of the ledger, including the rows of the advertisements that are done beyond a
	// checkpoint. A full store cannot free those either. It is 0 while less than half of QuotaLimits.Content is used.
	LedgerBytes() int64
	// DataWithin returns the size of the largest store whose usage, including that reserve, does not exceed the given one.
	DataWithin(usage int64) int64
	// Full reports whether the store has reached QuotaLimits.Chains, and has not fallen below QuotaLimits.Content since. It is also true
	// for the rest of a compaction during which the store has used up its room for new advertisements. The store then need not freeze.
	Full() bool
	// StepBytes returns the size that a single write should not exceed.
	StepBytes() int
}

// QuotaLimits are the limits of a store, in bytes. They are negative if other files have used up the quota.
type QuotaLimits struct {
	Content int64 // the usage at which the store rejects content with ErrFrozen; the caller must then freeze it
	Chains  int64 // the usage at which the store rejects newly found advertisements with ErrQuotaFull
	Total   int64 // the size that the store's files must never exceed
}

// UnrecordedAd is an advertisement that a full store applies to its existing records, without recording the advertisement itself.
type UnrecordedAd struct {
	Publisher, Provider peer.ID
	Ad                  cid.Cid
	// Pos must be above the positions of all older recorded ads, and must not be above the position that this ad will get when it is
	// recorded. Among ads with the same Pos, the one that is applied last wins.
	Pos       uint64
	ContextID []byte
	Remove    bool
	Metadata  []byte   // empty to keep the record's metadata
	Addrs     []string // empty to keep the provider's addresses
	// Passed lists the ends of the store's spans that the caller has read on its way back to this ad, including the ad itself.
	Passed []cid.Cid
}
