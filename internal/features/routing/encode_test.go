package routing

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/base/text"
)

// TestRecordsEncodeLikeAMap compares the record encoder with the output of encoding/json for an equivalent map. It uses one peer with
// changing addresses, so it also detects stale entries in the encoder's cache of peers.
func TestRecordsEncodeLikeAMap(t *testing.T) {
	tcp := multiaddr.StringCast("/ip4/192.0.2.1/tcp/1")
	needsEscaping := multiaddr.StringCast(`/dns/a"<b>/tcp/443/https`)
	pieces := []byte{0xb0, 0x12, 0}
	for _, addrs := range [][]multiaddr.Multiaddr{nil, {tcp}, {needsEscaping}, {tcp, needsEscaping}, nil} {
		for _, md := range [][]byte{nil, bitswap, both, unreadable, vendorOne, slices.Concat(vendorOne, pieces, gateway, bitswap, bitswap)} {
			for _, r := range group([]find.ProviderResult{{Metadata: md, Provider: &peer.AddrInfo{ID: "peer", Addrs: addrs}}}) {
				fields := map[string]any{"Schema": "peer", "ID": r.id.String(), "Addrs": text.All(addrs)}
				var names []string
				for _, p := range r.protocols {
					names = append(names, p.Code.String())
					fields[p.Code.String()] = p.Bytes
					fields["Protocols"] = names
				}
				want, err := json.Marshal(fields)
				if got := r.appendJSON(nil); err != nil || string(got) != string(want) {
					t.Errorf("got  %s\nwant %s (%v)", got, want, err)
				}
			}
		}
	}
}
