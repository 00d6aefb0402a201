package main

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/cmd/signpost/internal/publisher"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/internal/base/text"
)

func addrFlag(c *cli.Context, flag string) ([]multiaddr.Multiaddr, error) {
	if isAutoAddr(c, flag) {
		return nil, nil
	}
	var out []multiaddr.Multiaddr
	for _, text := range settings.ListOf(c, flag) {
		if text == publisher.AutoAddr {
			return nil, misused("--%s %s cannot be combined with another --%[1]s", flag, text)
		}
		a, err := publisher.ParseAddr(text)
		if err != nil {
			return nil, misused("--%s %q: %w; give a multiaddr such as /dns/example.com/tcp/443/https, or a URL", flag, text, err)
		}
		if _, err := a.ValueForProtocol(multiaddr.P_HTTP_PATH); err == nil && flag == flagProviderAddr {
			return nil, misused(
				"--%s %q: clients ask for /ipfs/CID at the root of the server and drop the path; give the address without one", flag, text)
		}
		out = append(out, a)
	}
	return out, nil
}

func isAutoAddr(c *cli.Context, flag string) bool {
	return slices.Equal(settings.ListOf(c, flag), []string{publisher.AutoAddr})
}

// ownAddrFlag is like addrFlag for addresses of the given peer. It removes a trailing /p2p component that names this
// peer, and refuses one that names another.
func ownAddrFlag(c *cli.Context, flag string, own peer.ID) ([]multiaddr.Multiaddr, error) {
	addrs, err := addrFlag(c, flag)
	for i, addr := range addrs {
		transport, id := peer.SplitAddr(addr)
		switch {
		case id != "" && id != own && flag == flagProviderAddr:
			return nil, misused("--%s %s: the advertisements name peer %s as the provider, so clients would not connect to peer %s; "+
				"give an HTTP address of that node, or use its key as identity.key in a new --%s", flag, addr, own, id, flagData)
		case id != "" && id != own:
			return nil, misused("--%s %s: the address belongs to peer %s, but the publisher is %s", flag, addr, id, own)
		case len(transport) == 0:
			return nil, misused("--%s %s: the address has no host", flag, addr)
		}
		addrs[i] = transport
	}
	return addrs, err
}

// readAddrFlags sets the addresses that --publisher-addr and --provider-addr give for the peer with this key.
func (p *publishing) readAddrFlags(key crypto.PrivKey) error {
	id, err := peer.IDFromPrivateKey(key)
	if err != nil {
		return err
	}
	if p.server.Addrs, err = ownAddrFlag(p.c, flagPublisherAddr, id); err != nil {
		return err
	}
	provider, err := ownAddrFlag(p.c, flagProviderAddr, id)
	p.server.Own.Addrs = text.All(provider)
	p.server.AutoAddrs, p.server.Own.AutoAddrs = isAutoAddr(p.c, flagPublisherAddr), isAutoAddr(p.c, flagProviderAddr)
	return err
}
