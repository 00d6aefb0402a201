package diskwatch

import (
	"fmt"

	"github.com/dustin/go-humanize"
)

// The store's ledger has a row for every advertisement in the chains of its publishers, so it can fill a quota although the live content
// is constant. Only a larger quota helps then, and the operator must not be led to wait for removals or to compact the store.

const (
	// The description of a quota names the ledger if that is at least 1/notableLedgerDivisor of the data.
	notableLedgerDivisor = 4
	// The ledger fills the quota if it is at least 1/fillingLedgerDivisor of the data.
	fillingLedgerDivisor = 3
)

// hasLedgerShare reports whether v is a quota, and at least 1/divisor of its data is the ledger.
func (v *volume) hasLedgerShare(divisor uint64) bool {
	return v.ledger > 0 && v.ledger >= (v.usage.Used-v.reserved)/divisor
}

// ledgerNote returns the clause about the ledger that ends the description of a quota. It is empty if the ledger is small.
func (v *volume) ledgerNote() string {
	if !v.hasLedgerShare(notableLedgerDivisor) {
		return ""
	}
	return fmt.Sprintf("; %s of the data is the ledger of all past advertisements, which neither removals nor compactions shrink",
		humanize.IBytes(v.ledger))
}

// IsFilledByLedger reports whether the quota is more than half used, and the ledger is a large share of the data.
func (w *Watch) IsFilledByLedger() bool {
	for _, v := range w.last.Load().volumes {
		if v.hasLedgerShare(fillingLedgerDivisor) {
			return true
		}
	}
	return false
}
