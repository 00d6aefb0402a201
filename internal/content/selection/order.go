package selection

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/signpost-index/signpost/ingest/metadata"
)

// Item holds the properties of a record that the selection depends on.
type Item struct {
	Provider  *peer.AddrInfo
	ContextID []byte
	Metadata  []byte
	// Height is the height of the record's advertisement, or 0 if it is unknown. A higher record is newer.
	Height uint64
	// Unreachable is set if the record's publisher does not respond.
	Unreachable bool
	// Remote is set if the record comes from the fallback index.
	Remote bool
}

// Record is the constraint for a pointer to a record that Choose can order. R is find.ProviderResult.
type Record[R any] interface {
	*R
	Item() Item
}

// Protocols is a bit set of transfer protocols. Protocols that have no constant here may share a bit.
type Protocols uint64

const (
	bitswap Protocols = 1 << iota
	gateway
	graphsync
	pieces
	unreadable
	firstUnnamed
)

// ProtocolsOf returns the protocols in the metadata md. If md has no readable protocol, the result has only the special
// bit for unreadable metadata.
func ProtocolsOf(md []byte) Protocols {
	var set Protocols
	for r := range metadata.Records(md) {
		switch r.Code {
		case metadata.Bitswap:
			set |= bitswap
		case metadata.IPFSGatewayHTTP:
			set |= gateway
		case metadata.GraphsyncFilecoinV1:
			set |= graphsync
		case metadata.FilecoinPieceHTTP:
			set |= pieces
		default:
			set |= firstUnnamed << (r.Code % 59)
		}
	}
	return cmp.Or(set, unreadable)
}

// Known reports whether p has a protocol from readable metadata.
func (p Protocols) Known() bool { return p&^unreadable != 0 }

// Rank estimates how likely a client can use the record; lower is better. In order of importance, a record should have
// a public address, offer HTTP or Bitswap, not depend on plain HTTP, and have a publisher that responds. Kubo and
// browsers cannot fetch over plain HTTP.
func (it Item) Rank() int {
	return rank(ProtocolsOf(it.Metadata), addrKindsOf(it.Provider), it.Unreachable)
}

func rank(protocols Protocols, addrs addrKinds, unreachable bool) int {
	rank := 0
	if !addrs.public {
		rank += 8
	}
	secure := protocols&gateway != 0 && addrs.https || protocols&bitswap != 0 && addrs.libp2p
	if protocols&(bitswap|gateway) == 0 {
		rank += 4
	} else if addrs.plainHTTP && !secure {
		rank += 2
	}
	if unreachable {
		rank++
	}
	return rank
}

// addrKinds says which kinds of address a provider has. If it has a public address, its private ones are ignored.
type addrKinds struct{ public, plainHTTP, https, libp2p bool }

func addrKindsOf(p *peer.AddrInfo) addrKinds {
	var public, private addrKinds
	for _, addr := range p.Addrs {
		kinds := &private
		if manet.IsPublicAddr(addr) {
			kinds = &public
			kinds.public = true
		}
		var http, tls bool
		for i := range addr {
			code := addr[i].Code()
			http = http || code == multiaddr.P_HTTP || code == multiaddr.P_HTTPS
			tls = tls || code == multiaddr.P_TLS || code == multiaddr.P_HTTPS
		}
		switch {
		case http && tls:
			kinds.https = true
		case http:
			kinds.plainHTTP = true
		default:
			kinds.libp2p = true
		}
	}
	return cmp.Or(public, private)
}

// entry is a record that passed the filters.
type entry struct {
	Item
	index     int // position in the input slice
	protocols Protocols
	rank      int
}

// provider holds the entries of one provider.
type provider struct {
	entries []*entry
	tie     uint64 // orders providers of equal rank
	// covering is the number of leading entries that are local and have a protocol that no earlier entry has.
	covering int
}

// Choose returns the records that q selects, in the order that the package comment describes. It also reports what kind
// of records it omitted. It does not modify the input slice, but may return that slice.
func Choose[R any, P Record[R]](records []R, q Query) ([]R, Omitted) {
	if len(records) == 0 || len(records) == 1 && q.Wants(P(&records[0]).Item()) {
		return records, Nothing
	}
	providers := group[R, P](records, &q)
	wanted, local := 0, 0
	for i := range providers {
		providers[i].sortEntries(q.Distinct)
		wanted += len(providers[i].entries)
		if providers[i].covering > 0 {
			local++
		}
	}
	if !q.Unranked {
		slices.SortFunc(providers, func(a, b provider) int {
			return cmp.Or(cmp.Compare(a.entries[0].rank, b.entries[0].rank), cmp.Compare(a.tie, b.tie))
		})
	}
	isMixed := local > 0 && local < len(providers)
	if isMixed {
		slices.SortStableFunc(providers, func(a, b provider) int { return localFirst(a.entries[0], b.entries[0]) })
	}
	if q.MaxProviders > 0 {
		providers = providers[:min(len(providers), q.MaxProviders)]
	}

	chosen := make([]R, 0, min(wanted, q.Max()))
	if isMixed {
		var leading []provider
		leading, providers = splitLocal(providers)
		chosen = fillInTurns(chosen, records, leading)
	}
	chosen = fillInTurns(chosen, records, providers)
	switch {
	case len(chosen) < wanted:
		return chosen, Truncated
	case len(chosen) < len(records):
		return chosen, Unwanted
	}
	return chosen, Nothing
}

// fillInTurns appends one record of each provider per round, up to the capacity of chosen. It overwrites providers.
func fillInTurns[R any](chosen, records []R, providers []provider) []R {
	for round := 0; len(providers) > 0 && len(chosen) < cap(chosen); round++ {
		for _, p := range providers[:min(len(providers), cap(chosen)-len(chosen))] {
			chosen = append(chosen, records[p.entries[round].index])
		}
		providers = slices.DeleteFunc(providers, func(p provider) bool { return len(p.entries) == round+1 })
	}
	return chosen
}

// splitLocal separates the covering entries of the local providers from all other entries. Among those, the providers that have no
// covering entry come first.
func splitLocal(providers []provider) (leading, rest []provider) {
	var further []provider
	for _, p := range providers {
		if p.covering == 0 {
			rest = append(rest, p)
			continue
		}
		leading = append(leading, provider{entries: p.entries[:p.covering]})
		if p.covering < len(p.entries) {
			further = append(further, provider{entries: p.entries[p.covering:]})
		}
	}
	return leading, append(rest, further...)
}

// group filters and ranks the records, and groups them by provider.
func group[R any, P Record[R]](records []R, q *Query) []provider {
	var providers []provider
	indexOf := make(map[peer.ID]int)
	entries := make([]entry, len(records))
	var previous *peer.AddrInfo // consecutive records usually have the same provider
	var addrs addrKinds
	for i := range records {
		it := P(&records[i]).Item()
		if !q.Wants(it) {
			continue
		}
		if it.Provider != previous {
			previous = it.Provider
			addrs = addrKindsOf(it.Provider)
		}
		protocols := ProtocolsOf(it.Metadata)
		entries[i] = entry{Item: it, index: i, protocols: protocols, rank: rank(protocols, addrs, it.Unreachable)}
		n, ok := indexOf[it.Provider.ID]
		if !ok {
			n = len(providers)
			indexOf[it.Provider.ID] = n
			providers = append(providers, provider{tie: uint64(n)})
			if q.Seed != 0 {
				providers[n].tie = Tie(q.Seed, it.Provider.ID)
			}
		}
		providers[n].entries = append(providers[n].entries, &entries[i])
	}
	return providers
}

// Tie returns the sort key that orders providers of equal rank. For a given seed, the key is the same on all nodes.
func Tie(seed uint64, id peer.ID) uint64 {
	h := seed
	for i := range len(id) {
		h = (h ^ uint64(id[i])) * 0x9e3779b97f4a7c15
		h ^= h >> 29
	}
	return h
}

// sortEntries sorts a provider's entries. The best entry for each protocol comes first, and any local entry is better than a remote one.
// The remaining entries follow, newest first.
func (p *provider) sortEntries(distinct bool) {
	if len(p.entries) == 1 {
		if !p.entries[0].Remote {
			p.covering = 1
		}
		return
	}
	slices.SortFunc(p.entries, newestFirst)
	if distinct {
		// Two records are duplicates only if their ranks are equal too. An extended provider can have the same metadata
		// from several publishers. If the record from an unreachable publisher replaced the record from a responsive
		// one, the provider's rank would get worse.
		type key struct {
			metadata string
			rank     int
		}
		seen := make(map[key]bool)
		p.entries = slices.DeleteFunc(p.entries, func(e *entry) bool {
			k := key{string(e.Metadata), e.rank}
			duplicate := seen[k]
			seen[k] = true
			return duplicate
		})
	}
	var covered Protocols
	for rest := p.entries; ; rest = rest[1:] {
		best := -1
		for i, e := range rest {
			if e.protocols&^covered != 0 && (best < 0 || e.rank < rest[best].rank && e.Remote == rest[best].Remote) {
				best = i
			}
		}
		if best < 0 {
			return
		}
		e := rest[best]
		covered |= e.protocols
		if !e.Remote {
			p.covering++
		}
		copy(rest[1:], rest[:best])
		rest[0] = e
	}
}

func localFirst(a, b *entry) int {
	switch {
	case a.Remote == b.Remote:
		return 0
	case a.Remote:
		return 1
	}
	return -1
}

// newestFirst orders the entries of a provider. Remote entries come last, because their age is unknown.
func newestFirst(a, b *entry) int {
	if a.Remote != b.Remote {
		return localFirst(a, b)
	}
	if a.Height != b.Height {
		return cmp.Compare(b.Height, a.Height)
	}
	return cmp.Or(bytes.Compare(a.ContextID, b.ContextID), cmp.Compare(a.index, b.index))
}
