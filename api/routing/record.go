package routing

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/ingest/metadata"
	"github.com/signpost-index/signpost/internal/text"
)

// record is a "peer" record: a peer with its addresses and transfer protocols.
type record struct {
	id    peer.ID
	addrs []multiaddr.Multiaddr
	// protocols is sorted by code and has no duplicate codes. It is empty if the metadata could not be parsed.
	protocols []metadata.Record
}

// MarshalJSON encodes the record as indexstar does, with sorted keys: Addrs, ID, Protocols, Schema, and one field
// per protocol. That field has the protocol's name and holds its complete metadata record in base64. Protocols is
// omitted if it is empty.
func (r record) MarshalJSON() ([]byte, error) {
	fields := map[string]any{"Schema": "peer", "ID": r.id.String(), "Addrs": text.All(r.addrs)}
	if len(r.protocols) > 0 {
		names := make([]string, len(r.protocols))
		for i, p := range r.protocols {
			names[i] = p.Code.String()
			fields[names[i]] = base64.StdEncoding.EncodeToString(p.Bytes)
		}
		fields["Protocols"] = names
	}
	return json.Marshal(fields)
}

// key returns the identity of r for deduplication. It covers the peer ID and the protocol metadata, but not the
// addresses.
func (r *record) key() string {
	b := append([]byte(nil), r.id...)
	for _, p := range r.protocols {
		b = binary.AppendUvarint(b, uint64(len(p.Bytes)))
		b = append(b, p.Bytes...)
	}
	return string(b)
}

// add inserts p into r.protocols, which must not contain its code yet.
func (r *record) add(p metadata.Record) {
	i, _ := slices.BinarySearchFunc(r.protocols, p.Code, func(p metadata.Record, c metadata.Code) int {
		return cmp.Compare(p.Code, c)
	})
	r.protocols = slices.Insert(r.protocols, i, p)
}

// merge groups results into records, ordered by peer. A peer gets a single record, unless it has several different
// metadata values for one protocol. Each further value then goes into a further record. Every record of a peer has
// all of the peer's addresses. The output does not depend on the order of the results or on duplicates.
func merge(results []find.ProviderResult) []record {
	records := []record{}
	first := 0 // index of the current peer's first record
	// Each metadata value goes into the peer's first record that has none for its protocol. A peer may have
	// thousands of records, so avoid searching them: having counts the records that have each protocol, which are
	// always the first ones, and placed holds the values already added.
	having, placed := make(map[metadata.Code]int), make(map[string]bool)
	for n, result := range find.Merge(results) {
		if n == 0 || records[first].id != result.Provider.ID {
			first = len(records)
			records = append(records, record{id: result.Provider.ID, addrs: result.Provider.Addrs})
			clear(having)
			clear(placed)
		}
		records[first].addrs = find.UnionAddrs(records[first].addrs, result.Provider.Addrs)
		protocols, _ := metadata.Parse(result.Metadata)
		for _, p := range protocols {
			if placed[string(p.Bytes)] { // Bytes includes the protocol code
				continue
			}
			placed[string(p.Bytes)] = true
			i := first + having[p.Code]
			having[p.Code]++
			if i == len(records) {
				records = append(records, record{id: result.Provider.ID})
			}
			records[i].add(p)
		}
	}
	for i := 1; i < len(records); i++ {
		if records[i].id == records[i-1].id {
			records[i].addrs = records[i-1].addrs
		}
	}
	return records
}
