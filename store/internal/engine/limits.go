package engine

import (
	"context"
	"errors"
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
	// LedgerBytes returns a recent estimate of the size of the logs and their indexes, which a full store cannot free.
	// It is 0 while less than half of QuotaLimits.Content is used.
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
