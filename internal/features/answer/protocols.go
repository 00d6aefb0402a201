package answer

import (
	"context"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/content/selection"
)

// withOtherProtocols sets found.Others, where found is the outcome of a lookup with the given filter.
//
// This takes a second lookup, without the protocol filter. That lookup cannot replace the first one, because its limit
// may exclude all matching providers. Nor can indexers add the other protocols themselves, because a provider's records
// may be on different indexers.
func (s *Server[R, P]) withOtherProtocols(ctx context.Context, mh multihash.Multihash, filter selection.Filter, found Found[R]) Found[R] {
	if len(filter.Protocols) == 0 || len(found.Results) == 0 || found.Omitted == selection.Nothing || !resultsUsable(found.Err) {
		return found
	}
	listed := make(map[peer.ID]selection.Protocols)
	for i := range found.Results {
		it := P(&found.Results[i]).Item()
		// A provider that matches only as "unknown" would stop matching if it gained a protocol.
		if protocols := selection.ProtocolsOf(it.Metadata); protocols.Known() {
			listed[it.Provider.ID] |= protocols
		}
	}
	q := selection.Query{Distinct: true, Filter: selection.Filter{Addrs: filter.Addrs}, LocalOnly: found.Source == ""}
	all := s.Collect(ctx, mh, q)
	if found.Err == nil {
		found.Err = all.Err
	}
	for i := range all.Results {
		it := P(&all.Results[i]).Item()
		has, ok := listed[it.Provider.ID]
		if protocols := selection.ProtocolsOf(it.Metadata); ok && protocols&^has != 0 {
			listed[it.Provider.ID] |= protocols
			found.Others = append(found.Others, all.Results[i])
		}
	}
	return found
}
