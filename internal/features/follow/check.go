package follow

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/internal/network/httpath"
)

// A check fetches a publisher's head. The first check of a publisher has a short timeout, so that unresponsive hosts do
// not use up the limit on concurrent checks. Retries have a longer timeout, to allow for slow publishers.
const (
	firstCheckTimeout = 5 * time.Second
	retryCheckTimeout = 30 * time.Second
)

// maxHTTPAttempts limits the HTTP addresses that one check tries, because each can take a full timeout.
const maxHTTPAttempts = 8

// check is one attempt to fetch a publisher's signed head and announce it to the local indexer or pool.
type check struct {
	publisher peer.ID
	hint      *hint
	// siteAddr is where the local indexer or pool last reached the publisher. It is also tried, in case the addresses
	// from the followed index are stale.
	siteAddr string
	server   string
	doubtful bool
	timeout  time.Duration // applies to each attempt separately

	// The run method stores its results in these fields.
	head    cid.Cid
	err     error // the publisher did not serve a valid head
	refused error // the local indexer or pool did not accept the announce
}

// attempts returns the publisher's addresses in the order in which to try them. Each HTTP address is a separate attempt.
// All libp2p addresses share one, because libp2p dials them concurrently.
func (c *check) attempts() (attempts [][]multiaddr.Multiaddr) {
	var seen []multiaddr.Multiaddr
	overHTTP := 0
	overLibp2p := -1 // index in attempts
	for _, addr := range httpath.Parse(slices.Concat(c.hint.addrs, []string{c.siteAddr}, c.hint.providerAddrs)) {
		addr, _ = peer.SplitAddr(addr)
		if len(addr) == 0 || multiaddr.Contains(seen, addr) {
			continue
		}
		seen = append(seen, addr)
		alone := []multiaddr.Multiaddr{addr}
		switch {
		case len(httpath.Servers(alone)) > 0:
			overHTTP++
			if overHTTP <= maxHTTPAttempts {
				attempts = append(attempts, alone)
			}
		case overLibp2p < 0:
			overLibp2p = len(attempts)
			attempts = append(attempts, alone)
		default:
			attempts[overLibp2p] = append(attempts[overLibp2p], addr)
		}
	}
	return attempts
}

func (c *check) run(ctx context.Context, fetchHead HeadFunc, announce func(context.Context, message.Announce, *hint) error) {
	c.err = errors.New("the followed index lists no valid address")
	for n, addrs := range c.attempts() {
		attempt, cancel := context.WithTimeout(ctx, c.timeout)
		head, addr, err := fetchHead(attempt, peer.AddrInfo{ID: c.publisher, Addrs: addrs})
		cancel()
		if err == nil {
			c.head = head
			c.err = nil
			// Announce only the address that served the head. The others have not passed the address checks.
			info := peer.AddrInfo{ID: c.publisher, Addrs: []multiaddr.Multiaddr{addr}}
			c.refused = announce(ctx, message.Announce{Head: head, Publisher: info}, c.hint)
			return
		}
		if n == 0 || errors.Is(c.err, ipnihttp.ErrNoAddress) {
			c.err = err
		}
	}
	if errors.Is(c.err, ipnihttp.ErrPrivateAddress) {
		c.err = fmt.Errorf("%w; to ingest from such publishers, add --allow-private", c.err)
	}
}
