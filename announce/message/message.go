// Package message has announces: the note "advertisement X of publisher P can be
// fetched at these addresses", which makes an indexer look at a chain. It encodes
// and decodes them, sends them by HTTP ([Sender]), receives them by HTTP
// ([NewHandler]) and recognises repetitions ([Seen]). Package gossip sends and
// receives them by libp2p gossip.
//
// An announce by HTTP is a PUT /announce with a body in CBOR or JSON. By gossip it
// is always CBOR: one definite-length array of three or four elements.
//
//	83|84              array header: with OrigPeer four elements, else three
//	d8 2a 58 nn 00 …   Cid: tag 42, byte string of 00 and the binary CID
//	8n (4n …)*         Addrs: array of byte strings, binary multiaddrs
//	40 | 4n …          ExtraData: byte string, opaque
//	7n …               OrigPeer: text, peer ID of the publisher of a re-published message
//
// An announce is not signed and proves nothing. The signed head and the signatures
// in the chain show later which peer published the advertisement. This package promises
// only that an announce is well formed and bounded. Policy and the sync itself are
// the caller's.
//
// Errors about a message that cannot be used match [ErrMalformed]. A handler's
// function returns [ErrNotAllowed] or [ErrUnavailable]. A [Sender] returns a
// [StatusError] if the receiver refuses the announce.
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

	_ "github.com/signpost-index/signpost/internal/httpath" // publishers announce such addresses
)

// MaxMessageBytes is the size of the largest encoded message, by HTTP and by gossip.
const MaxMessageBytes = 1 << 20

// ErrMalformed matches every error about a message that does not decode, or that
// breaks the rules of HTTP or gossip announces.
var ErrMalformed = errors.New("malformed announce message")

// malformed is an ErrMalformed whose text is the whole error text. By HTTP the
// text is the body of the 400 answer, and publishers' logs and tests know the
// reference implementation's words, so those are kept where they exist.
type malformed struct{ error }

func (e malformed) Unwrap() []error { return []error{ErrMalformed, e.error} }

func malformedf(format string, args ...any) error { return malformed{fmt.Errorf(format, args...)} }

// Message is one announce message as sent.
type Message struct {
	// Cid is the announced advertisement.
	Cid cid.Cid
	// Addrs say where the publisher serves its chain. By HTTP each ends in
	// /p2p/<publisher>; by gossip they carry no /p2p part.
	Addrs []multiaddr.Multiaddr
	// ExtraData is opaque, meant for gateways; indexers ignore it and do not
	// forward it. Empty and absent are the same.
	ExtraData []byte
	// OrigPeer is the publisher's peer ID as text, set only by an indexer or
	// assigner that re-publishes a direct announce on gossip.
	OrigPeer string
}

// Announce is the content of an announce message that came by HTTP or by gossip.
type Announce struct {
	// Head is the announced advertisement. It need not be the newest.
	Head cid.Cid
	// Publisher serves the chain at its addresses, which have no /p2p part. Without
	// addresses, the receiver has to know them already.
	Publisher peer.AddrInfo
	// Direct is true if the announce came by HTTP. Only such announces may be
	// re-published on gossip.
	Direct bool
}

// Direct reads the message by the rules of PUT /announce: there is at least one
// address, each ends in /p2p/<publisher>, and all name the same publisher. An
// address of only that part names the publisher and no place. OrigPeer and
// ExtraData are ignored. Errors match [ErrMalformed]. The reference implementation
// has the same rules.
func (m *Message) Direct() (Announce, error) {
	if len(m.Addrs) == 0 {
		// Spelled as the reference does.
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

// Gossiped reads the message by the rules of gossip: the publisher is OrigPeer
// if that is set, else from, the signer of the pubsub message. There may be no
// address. A /p2p part naming the publisher is cut off; an address that names
// another peer is not the publisher's and is left out. Errors match
// [ErrMalformed].
func (m *Message) Gossiped(from peer.ID) (Announce, error) {
	publisher := from
	if m.OrigPeer != "" {
		id, err := peer.Decode(m.OrigPeer)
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

// directMessage is the message that tells a by HTTP: every address ends in
// /p2p/<publisher>, and if none is known that part stands alone.
func directMessage(a Announce) (*Message, error) {
	// From bytes, as peer.AddrInfoToP2pAddrs goes through base58 twice more.
	publisher, addrs := a.Publisher.ID, []multiaddr.Multiaddr(nil)
	p2p, err := multiaddr.NewMultiaddrBytes(append(binary.AppendUvarint(multiaddr.CodeToVarint(multiaddr.P_P2P), uint64(len(publisher))), publisher...))
	if err = cmp.Or(publisher.Validate(), err); err != nil {
		return nil, fmt.Errorf("announce %s: publisher: %w", a.Head, err)
	}
	for _, addr := range a.Publisher.Addrs {
		transport, id := peer.SplitAddr(addr)
		if id != "" && id != publisher {
			return nil, fmt.Errorf("announce %s: address %s is not of publisher %s", a.Head, addr, publisher)
		}
		addrs = append(addrs, slices.Concat(transport, p2p))
	}
	if len(addrs) == 0 {
		addrs = append(addrs, p2p)
	}
	return &Message{Cid: a.Head, Addrs: addrs}, nil
}
