package main

import (
	"net"
	"strings"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/cmd/signpost/internal/publisher"
)

// defaultPublishPort is the port at which signpost publish serves without --listen. A test replaces it.
var defaultPublishPort = "3104"

// listenHTTP opens the listener for the chain and the content, and sets the addresses from which indexers fetch the chain. It returns the
// address that it has chosen, in the form of --listen.
//
// Without --listen, other machines can connect only if the publisher tells one of them about its content, or advertises an address for
// them. The page at / lists all content, so a listener on all interfaces would otherwise expose it to the whole network.
func (p *publishing) listenHTTP() (ln net.Listener, addr string, err error) {
	if err := checkListen(p.c, flagListen); err != nil {
		return nil, "", err
	}
	facing := localIPFacing(p.server.Own.Announce)
	isChosen := p.settings.IsChosen(flagListen)
	addr = p.c.String(flagListen)
	guess := &publisher.Guess{
		Temporary: p.server.Own.Wait && (!isChosen || strings.HasSuffix(addr, ":0")),
		Unrouted:  !p.c.IsSet(flagAnnounce) || len(p.server.Own.Announce) == 0,
	}
	if !isChosen && facing.IsLoopback() {
		if ip := p.server.OnlyLoopback(p.c.Context, facing, *guess); ip != nil {
			addr = net.JoinHostPort(ip.String(), defaultPublishPort)
		}
	}
	if ln = p.listenOn(flagListen, addr); p.err != nil {
		return nil, "", p.err
	}
	if len(p.server.Addrs) > 0 { // from --publisher-addr in this or an earlier run
		return ln, addr, nil
	}
	guess.Unrouted = guess.Unrouted && ln.Addr().(*net.TCPAddr).IP.IsUnspecified()
	guessed, err := publisher.ParseAddr(urlAt(ln, facing))
	p.server.Guess, p.server.Addrs = guess, append(p.server.Addrs, guessed)
	return ln, addr, err
}

// localIPFacing returns the local IP address from which this machine would connect to the first URL of another machine. If there is none,
// it returns a loopback address. It sends no packet, because connecting a UDP socket only looks up the route.
func localIPFacing(urls []string) net.IP {
	var loopback net.IP
	for _, text := range urls {
		u, err := api.ParseBaseURL(text)
		if err != nil {
			continue
		}
		conn, err := net.Dial("udp", net.JoinHostPort(u.Hostname(), "9"))
		if err != nil {
			continue
		}
		ip := conn.LocalAddr().(*net.UDPAddr).IP
		_ = conn.Close()
		if !ip.IsLoopback() {
			return ip
		}
		if loopback == nil {
			loopback = ip
		}
	}
	if loopback == nil {
		return net.IPv4(127, 0, 0, 1)
	}
	return loopback
}
