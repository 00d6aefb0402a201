// Package message implements announce messages and their HTTP transport.
//
// An announce says "advertisement X of publisher P can be fetched at these addresses", and prompts an indexer to sync
// that publisher's chain. This package encodes and decodes announces, sends them ([Sender]) and receives them
// ([NewHandler]) over HTTP, and detects duplicates ([Seen]). Package gossip sends and receives them over libp2p.
//
// Over HTTP, an announce is a PUT /announce request with a CBOR or JSON body. Over gossip it is always CBOR. The CBOR
// form is a definite-length array of three or four elements:
//
//	83|84              array header: with OrigPeer four elements, else three
//	d8 2a 58 nn 00 …   Cid: tag 42, byte string of 00 and the binary CID
//	8n (4n …)*         Addrs: array of byte strings, binary multiaddrs
//	40 | 4n …          ExtraData: byte string, opaque
//	7n …               OrigPeer: text, peer ID of the publisher of a re-published message
//
// An announce is unsigned and proves nothing. Authorship is established later, during the sync, by the signed head and
// the signatures in the chain. This package guarantees only that an announce is well formed and of bounded size. The
// caller is responsible for policy and for the sync.
//
// Errors for invalid messages match [ErrMalformed]. The callback of a handler refuses an announce by returning
// [ErrNotAllowed] or [ErrUnavailable]. A [Sender] returns a [StatusError] if the receiver refuses the announce.
package message

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/internal/base/userinput"
	_ "github.com/signpost-index/signpost/internal/network/httpath" // registers the httpath multiaddr protocol
)

// MaxMessageBytes is the maximum size of an encoded message, over both HTTP and gossip.
const MaxMessageBytes = 1 << 20

// ErrMalformed matches every error for a message that cannot be decoded or that violates the rules for HTTP or gossip
// announces.
var ErrMalformed = errors.New("malformed announce message")

// malformed wraps an error so that it matches ErrMalformed without changing its text. The text becomes the body of the
// 400 response. If the reference implementation has the same error, use its text, because publishers' logs and tests
// expect that wording.
type malformed struct{ error }

func (e malformed) Unwrap() []error { return []error{ErrMalformed, e.error} }

func malformedf(format string, args ...any) error { return malformed{fmt.Errorf(format, args...)} }

// Message is an announce as it appears on the wire.
type Message struct {
	// Cid is the announced advertisement.
	Cid cid.Cid
	// Addrs are the addresses at which the publisher serves its chain. Over HTTP, each ends in /p2p/<publisher>. Over
	// gossip, they have no /p2p component.
	Addrs []multiaddr.Multiaddr
	// ExtraData is opaque data intended for gateways. Indexers ignore it and do not forward it. Empty and absent are
	// equivalent.
	ExtraData []byte
	// OrigPeer is the publisher's peer ID as text. It is set only when an indexer or assigner has received the announce
	// over HTTP and republishes it over gossip.
	OrigPeer string
}

// Announce is the content of a validated announce message, independent of its transport.
type Announce struct {
	// Head is the announced advertisement. It need not be the newest.
	Head cid.Cid
	// Publisher identifies the publisher and where it serves its chain. The addresses have no /p2p component. If there
	// are none, the receiver must already know them.
	Publisher peer.AddrInfo
	// Direct is true if the announce came by HTTP. Only such announces may be
	// re-published on gossip.
	Direct bool
}

// Direct validates a message that arrived over HTTP and converts it to an Announce. Errors match [ErrMalformed].
//
// As in the reference implementation, the message must have at least one address, and every address must end in
// /p2p/<publisher> with the same publisher. An address that consists only of that component identifies the publisher
// without giving a location. OrigPeer and ExtraData are ignored.
func (m *Message) Direct() (Announce, error) {
	if len(m.Addrs) == 0 {
		// The misspelling matches the reference implementation.
		return Announce{}, malformedf("must specify location to fetch on direct announcments")
	}
	a := Announce{Head: m.Cid, Direct: true}
	for _, addr := range m.Addrs {
		transport, id := peer.SplitAddr(addr)
		if id == "" {
			return Announce{}, malformedf("%w", peer.ErrInvalidAddr)
		}
		if a.Publisher.ID == "" {
			a.Publisher.ID = id
		}
		if id != a.Publisher.ID {
			return Announce{}, malformedf("peer id must be the same for all addresses")
		}
		if len(transport) > 0 {
			a.Publisher.Addrs = append(a.Publisher.Addrs, transport)
		}
	}
	return a, nil
}

// Gossiped validates a message that arrived by gossip and converts it to an Announce. Errors match [ErrMalformed].
//
// The argument is the peer that signed the pubsub message. That peer is the publisher, unless OrigPeer names another
// one. Addresses are optional. A /p2p component that names the publisher is stripped, and an address that names another
// peer is skipped.
func (m *Message) Gossiped(from peer.ID) (Announce, error) {
	publisher := from
	if m.OrigPeer != "" {
		id, err := userinput.PeerID(m.OrigPeer)
		if err != nil {
			return Announce{}, malformedf("bad OrigPeer in announce message: %w", err)
		}
		publisher = id
	}
	if publisher == "" {
		return Announce{}, malformedf("announce message names no publisher")
	}
	a := Announce{Head: m.Cid, Publisher: peer.AddrInfo{ID: publisher}}
	for _, addr := range m.Addrs {
		transport, id := peer.SplitAddr(addr)
		if id != "" && id != publisher || len(transport) == 0 {
			continue
		}
		a.Publisher.Addrs = append(a.Publisher.Addrs, transport)
	}
	return a, nil
}

// directMessage converts an announce to the message that is sent over HTTP. It appends /p2p/<publisher> to every
// address. If there are no addresses, that component becomes the only address.
func directMessage(a Announce) (*Message, error) {
	// Build the /p2p/<publisher> multiaddr from bytes. peer.AddrInfoToP2pAddrs would need two more base58 conversions.
	publisher, addrs := a.Publisher.ID, []multiaddr.Multiaddr(nil)
	p2p, err := userinput.MultiaddrFromBytes(append(binary.AppendUvarint(multiaddr.CodeToVarint(multiaddr.P_P2P), uint64(len(publisher))),
		publisher...))
	err = cmp.Or(publisher.Validate(), err)
	if err != nil {
		return nil, fmt.Errorf("announce %s: publisher: %w", a.Head, err)
	}
	for _, addr := range a.Publisher.Addrs {
		transport, id := peer.SplitAddr(addr)
		if id != "" && id != publisher {
			return nil, fmt.Errorf("announce %s: address %s does not belong to publisher %s", a.Head, addr, publisher)
		}
		addrs = append(addrs, slices.Concat(transport, p2p))
	}
	if len(addrs) == 0 {
		addrs = append(addrs, p2p)
	}
	return &Message{Cid: a.Head, Addrs: addrs}, nil
}
