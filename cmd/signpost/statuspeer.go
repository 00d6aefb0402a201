package main

import (
	"context"
	"net/http"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/content/selection"
)

// withPeerRouting adds the peer lookups of delegated routing to a client. Unlike /providers, they use the server's fallback.
type withPeerRouting struct {
	find.Finder
	selection.Selector[find.ProviderResult]
	server *fetch.Server
}

// SelectPeer implements selection.PeerSelector. It omits the addresses of the peer.
func (f withPeerRouting) SelectPeer(ctx context.Context, id peer.ID, _ selection.Query) (*peer.AddrInfo, string, error) {
	const maxResponseBytes, maxSourceLength = 1 << 20, 256
	var response struct{ Peers []struct{} }
	server := *f.server
	server.Refused = func(resp *http.Response) error {
		if missing := resp.Header.Get(find.HeaderPartial); missing != "" {
			return &find.PartialError{Missing: []string{missing}}
		}
		return api.ReadStatusError(resp)
	}
	header, err := server.Do(ctx, fetch.Ask{Path: "routing/v1/peers/" + id.String(), Limit: maxResponseBytes}, &response)
	if err != nil || len(response.Peers) == 0 {
		return nil, "", err
	}
	return &peer.AddrInfo{ID: id}, api.PlainText(header.Get("X-Signpost-Source"), maxSourceLength), nil
}
