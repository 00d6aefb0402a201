package rows

import (
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"
)

// Prefixes of the pseudo peer IDs for relayed records and for imports. Each prefix is a non-minimal varint. A real
// peer ID is a multihash, and no valid multihash starts with such a varint, so these IDs cannot collide with real peer
// IDs.
const (
	relayedPrefix = "\x80\x00"
	loadPrefix    = "\x81\x00"
)

// Relayed returns the pseudo peer ID that replaces a provider's ID in the records written by store.Store.Relay.
func Relayed(provider peer.ID) peer.ID { return relayedPrefix + provider }

// CutRelayed is the inverse of Relayed. ok is false if p was not produced by Relayed.
func CutRelayed(p peer.ID) (provider peer.ID, ok bool) {
	text, ok := strings.CutPrefix(string(p), relayedPrefix)
	return peer.ID(text), ok
}

// ImportCursors is the pseudo peer ID under which an unfinished import stores its Cursor rows.
const ImportCursors = peer.ID(loadPrefix + "storetheindex")

// Imported is a pseudo peer ID. It takes the place of the publisher in the outcomes of imported advertisements,
// because their real publisher is unknown.
const Imported = peer.ID(loadPrefix + "imported")
