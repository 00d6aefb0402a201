package routing

import (
	"encoding/base64"
	"encoding/json"
	"slices"
	"strings"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/ingest/metadata"
	"github.com/signpost-index/signpost/internal/base/text"
)

// maxRecordBytes limits the size of an encoded record, so that a provider with very many addresses cannot fill a
// response.
const maxRecordBytes = 64 << 10

// appendJSON appends the JSON encoding of the record to b. It drops addresses from the end as necessary to stay within
// maxRecordBytes.
func (r record) appendJSON(b []byte) []byte {
	for {
		longer := r.appendComplete(b)
		if len(longer)-len(b) <= maxRecordBytes || len(r.addrs) == 0 {
			return longer
		}
		r.addrs = r.addrs[:len(r.addrs)/2]
	}
}

// appendComplete encodes the record as indexstar does, with sorted keys: Addrs, ID, Protocols, Schema, and one field
// per protocol. A protocol's field is named after the protocol, and holds the protocol's complete metadata record in
// base64. Protocols is omitted if it is empty. Protocol names and peer IDs need no escaping.
func (r *record) appendComplete(b []byte) []byte {
	known := peerTextOf(r.id, r.addrs)
	byName := append(make([]metadata.Record, 0, 4), r.protocols...)
	slices.SortFunc(byName, func(x, y metadata.Record) int { return strings.Compare(x.Code.String(), y.Code.String()) })

	b = append(append(b, `{"Addrs":`...), known.addrsJSON...)
	// An unknown protocol is named "Code(N)", which sorts before "ID".
	for len(byName) > 0 && byName[0].Code.String() < "ID" {
		b = appendProtocol(b, byName[0])
		byName = byName[1:]
	}
	b = append(append(append(b, `,"ID":"`...), known.id...), '"')
	if len(r.protocols) > 0 {
		b = append(b, `,"Protocols":[`...)
		for _, p := range r.protocols {
			b = append(append(append(b, '"'), p.Code.String()...), `",`...)
		}
		b[len(b)-1] = ']'
	}
	b = append(b, `,"Schema":"peer"`...)
	for _, p := range byName {
		b = appendProtocol(b, p)
	}
	return append(b, '}')
}

func appendProtocol(b []byte, p metadata.Record) []byte {
	b = append(append(append(b, `,"`...), p.Code.String()...), `":"`...)
	return append(base64.StdEncoding.AppendEncode(b, p.Bytes), '"')
}

// peerText holds the text encodings of a peer's ID and addresses. It also keeps the original addresses, to detect when
// they change.
type peerText struct {
	addrs     []multiaddr.Multiaddr
	id        string
	addrsJSON []byte
}

// peerTexts caches the text of peers whose addresses take up to maxPeerText bytes. Most responses contain the same few
// peers, and formatting them takes microseconds.
var peerTexts, _ = lru.New[peer.ID, *peerText](4096) // fails only if the size is below 1

const maxPeerText = 2 << 10

func peerTextOf(id peer.ID, addrs []multiaddr.Multiaddr) *peerText {
	if known, ok := peerTexts.Get(id); ok && slices.EqualFunc(known.addrs, addrs, multiaddr.Multiaddr.Equal) {
		return known
	}
	t := &peerText{id: id.String()}
	t.addrsJSON, _ = json.Marshal(text.All(addrs)) // marshaling strings cannot fail
	if len(t.addrsJSON) <= maxPeerText {
		t.addrs = slices.Clone(addrs) // copy, so that the cache does not retain a much longer list
		peerTexts.Add(id, t)
	}
	return t
}
