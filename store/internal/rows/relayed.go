package rows

import (
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"
)

// relayedPrefix begins the peer IDs that relayed records have, and loadPrefix those that stand for
// loads. Each is a varint in a longer form than needed, which no multihash begins with, and so no
// provider's ID either.
const (
	relayedPrefix = "\x80\x00"
	loadPrefix    = "\x81\x00"
)

// Relayed is the peer ID under which the relayed records of a provider are.
func Relayed(provider peer.ID) peer.ID { return relayedPrefix + provider }

// CutRelayed is the reverse of Relayed; false if p is not such an ID.
func CutRelayed(p peer.ID) (provider peer.ID, ok bool) {
	text, ok := strings.CutPrefix(string(p), relayedPrefix)
	return peer.ID(text), ok
}

// MaxLoadName bounds the name of a load, in bytes.
const MaxLoadName = 64

// Load is the peer ID under which the cursors of a load are.
func Load(name string) peer.ID { return peer.ID(loadPrefix + name) }

// Imported is the publisher of the ledger entries of imported advertisements, whose chain is not known.
const Imported = peer.ID(loadPrefix + "imported")
