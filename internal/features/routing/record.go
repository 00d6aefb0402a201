package routing

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/ingest/metadata"
	"github.com/signpost-index/signpost/internal/content/selection"
)

// record is a "peer" record: a peer with its addresses and transfer protocols.
type record struct {
	id    peer.ID
	addrs []multiaddr.Multiaddr
	// protocols is sorted by code and has no duplicate codes. It is empty if the metadata could not be parsed.
	protocols []metadata.Record
}

// key returns the identity of r for deduplication. It covers the peer ID and the protocol metadata, but not the
// addresses.
func (r *record) key() string {
	b := append(make([]byte, 0, 128), r.id...)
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

// group combines ordered results into records. A peer normally gets a single record. If a peer has several different
// metadata values for one protocol, each additional value goes into an additional record. The additional records come
// after the first records of all peers. Every record of a peer has all of the peer's addresses.
func group(results []find.ProviderResult) []record {
	if len(results) == 1 { // the usual case, and the only one for NDJSON
		protocols, _ := metadata.Parse(results[0].Metadata)
		if strictlySorted(protocols) {
			return []record{{id: results[0].Provider.ID, addrs: results[0].Provider.Addrs, protocols: protocols}}
		}
	}
	// Each metadata value goes into the peer's first record that does not have that protocol yet. A peer may have
	// thousands of records, so keep counts instead of searching the records.
	type peerRecords struct {
		addrs   []multiaddr.Multiaddr
		records []record
		counts  map[metadata.Code]int // by protocol: how many of the peer's records have it
		placed  map[string]bool       // the metadata values that are already in a record, by their encoding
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
		for protocol := range metadata.Records(result.Metadata) {
			if p.placed[string(protocol.Bytes)] {
				continue
			}
			p.placed[string(protocol.Bytes)] = true
			i := p.counts[protocol.Code]
			p.counts[protocol.Code]++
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

// strictlySorted reports whether protocols is sorted by code and has no duplicate codes.
func strictlySorted(protocols []metadata.Record) bool {
	for i := 1; i < len(protocols); i++ {
		if protocols[i-1].Code >= protocols[i].Code {
			return false
		}
	}
	return true
}

// filterRecords returns the records that match the filter f, each with only its matching addresses. It overwrites the
// given slice.
func filterRecords(records []record, f selection.Filter) []record {
	kept := records[:0]
	for _, r := range records {
		if f.WantsAddrs(r.addrs) && f.WantsProtocols(r.protocols) {
			r.addrs = f.MatchingAddrs(r.addrs)
			kept = append(kept, r)
		}
	}
	return kept
}
