package poolpolicy

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
)

// The entries that result from --follow and --follow-only. Package follow maintains them.
const (
	// UnselectedPrefix precedes the ID of a stored publisher that the flag does not select. The value is Stopped or Announces.
	// It also precedes the IDs with the value Own, whether they are selected or not.
	UnselectedPrefix = "unselected "
	Stopped          = "stopped"   // the publisher is treated as denied
	Announces        = "announces" // it announces to this index itself, so the flag does not apply to it
	Own              = "own"       // like Announces, but over HTTP; see roleops.OwnSharePath

	// SelectionKey has the SelectionDigest of the flag for which all publishers have been examined. Until then, and without that
	// flag, it has the digest of no IDs. It exists only while the pool follows an index.
	SelectionKey = UnselectedPrefix + "by"

	// SyncKey has the value Lacking while the pool lacks content of a followed index, and otherwise identifies the indexes with which it
	// has caught up. It exists only while the pool follows an index.
	SyncKey = UnselectedPrefix + "sync"
	Lacking = "lacking"
)

// SelectionDigest identifies a value of --follow-only.
func SelectionDigest(only []peer.ID) string {
	sum := sha256.Sum256(fmt.Append(nil, slices.Sorted(slices.Values(only))))
	return hex.EncodeToString(sum[:12])
}

// Selection returns the value of SelectionKey, or "".
func (p *Policy) Selection() string { return p.entries[SelectionKey].Value }

// Follows reports whether the pool follows another index.
func (p *Policy) Follows() bool { return p.Selection() != "" }

// LacksFollowed reports whether the pool is known to lack content of a followed index.
func (p *Policy) LacksFollowed() bool { return p.lacksFollowed }

// Stops reports whether --follow-only has stopped a publisher.
func (p *Policy) Stops(publisher peer.ID) bool { return p.stopped[publisher] }
