package message

import (
	"context"
	"encoding/json"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
)

// TestProbeDeliversLongResult checks that SendProbe returns a result of about 15 kB intact. Probing a publisher with many addresses
// produces results of this size.
func TestProbeDeliversLongResult(t *testing.T) {
	want := strings.Repeat("the address does not respond; ", 500)
	accept := func(context.Context, Announce) error { return nil }
	srv := httptest.NewServer(NewProbingHandler(accept, func(context.Context, Announce) (any, error) { return want, nil }))
	defer srv.Close()
	id, err := peer.Decode(providerID)
	if err != nil {
		t.Fatal(err)
	}
	publisher := peer.AddrInfo{ID: id, Addrs: []multiaddr.Multiaddr{multiaddr.StringCast("/ip4/192.0.2.1/tcp/80/http")}}
	body, err := NewSender(srv.Client()).SendProbe(t.Context(), srv.URL, Announce{Head: cid.MustParse(someAd), Publisher: publisher})
	if err != nil {
		t.Fatal(err)
	}
	var got string
	if err := json.Unmarshal(body, &got); err != nil || got != want {
		t.Errorf("got %d bytes, %v; want %d", len(got), err, len(want))
	}
}
