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
	"github.com/signpost-index/signpost/internal/selection"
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

// maxRecordBytes limits the size of an encoded record, so that a provider with very many addresses cannot fill a
// response.
const maxRecordBytes = 64 << 10

// encode returns r as JSON. It drops addresses from the end as necessary to stay within maxRecordBytes.
func (r record) encode() []byte {
	for {
		b, _ := r.MarshalJSON() // cannot fail: a record contains only strings
		if len(b) <= maxRecordBytes || len(r.addrs) == 0 {
			return b
		}
		r.addrs = r.addrs[:len(r.addrs)/2]
	}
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

// group combines ordered results into records. A peer gets a single record, unless it has several different metadata
// values for one protocol. Each further value then goes into a further record, and those follow the first records of
// all peers. Every record of a peer has all of the peer's addresses.
func group(results []find.ProviderResult) []record {
	// Each metadata value goes into the peer's first record that has none for its protocol. A peer may have thousands
	// of records, so avoid searching them.
	type peerRecords struct {
		addrs   []multiaddr.Multiaddr
		records []record
		having  map[metadata.Code]int // the number of records that have each protocol; they are always the first ones
		placed  map[string]bool       // the values already added, including their protocol codes
	}
	var peers []*peerRecords
	byID := make(map[peer.ID]*peerRecords)
	for _, result := range results {
		id := result.Provider.ID
		p := byID[id]
		if p == nil {
			p = &peerRecords{result.Provider.Addrs, []record{{id: id}}, make(map[metadata.Code]int), make(map[string]bool)}
			byID[id] = p
			peers = append(peers, p)
		}
		p.addrs = find.UnionAddrs(p.addrs, result.Provider.Addrs)
		protocols, _ := metadata.Parse(result.Metadata)
		for _, protocol := range protocols {
			if p.placed[string(protocol.Bytes)] {
				continue
			}
			p.placed[string(protocol.Bytes)] = true
			i := p.having[protocol.Code]
			p.having[protocol.Code]++
			if i == len(p.records) {
				p.records = append(p.records, record{id: id})
			}
			p.records[i].add(protocol)
		}
	}
	records := []record{}
	for round := 0; len(peers) > 0; round++ {
		for _, p := range peers {
			p.records[round].addrs = p.addrs
			records = append(records, p.records[round])
		}
		peers = slices.DeleteFunc(peers, func(p *peerRecords) bool { return len(p.records) == round+1 })
	}
	return records
}

// filtered returns the records that match f, each with only its matching addresses. It overwrites records.
func filtered(records []record, f selection.Filter) []record {
	kept := records[:0]
	for _, r := range records {
		if f.WantsAddrs(r.addrs) && f.WantsProtocols(r.protocols) {
			r.addrs = f.MatchingAddrs(r.addrs)
			kept = append(kept, r)
		}
	}
	return kept
}
