package poolpolicy

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
)

// The entries that result from --follow-only. Package follow maintains them.
const (
	// UnselectedPrefix precedes the ID of a stored publisher that the flag does not select. The value is Stopped or Announces.
	UnselectedPrefix = "unselected "
	Stopped          = "stopped"   // the publisher is treated as denied
	Announces        = "announces" // it announces to this index itself, so the flag does not apply to it

	// SelectionKey has the SelectionDigest of the flag for which all publishers have been examined.
	SelectionKey = UnselectedPrefix + "by"
)

// SelectionDigest identifies a value of --follow-only.
func SelectionDigest(only []peer.ID) string {
	sum := sha256.Sum256(fmt.Append(nil, slices.Sorted(slices.Values(only))))
	return hex.EncodeToString(sum[:12])
}

// Selection returns the value of SelectionKey, or "".
func (p *Policy) Selection() string { return p.entries[SelectionKey].Value }

// Stops reports whether --follow-only has stopped a publisher.
func (p *Policy) Stops(publisher peer.ID) bool { return p.stopped[publisher] }
