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
	"github.com/signpost-index/signpost/ingest/ipnisync"
	"github.com/signpost-index/signpost/internal/httpath"
)

// A check fetches a publisher's head. The first check of a publisher has a short timeout, so that unresponsive hosts do
// not use up the limit on concurrent checks. Retries have a longer timeout, to allow for slow publishers.
const (
	firstCheckTimeout = 5 * time.Second
	retryCheckTimeout = 30 * time.Second
)

// check is one attempt to fetch a publisher's signed head and announce it to the local indexer or pool.
type check struct {
	publisher peer.ID
	hint      *hint
	// siteAddr is where the local indexer or pool last reached the publisher. It is tried last, in case the addresses
	// from the followed index are stale.
	siteAddr string
	server   string
	doubtful bool
	timeout  time.Duration // applies to each address separately

	// The run method stores its results in these fields.
	head    cid.Cid
	err     error // the publisher did not serve a valid head
	refused error // the local indexer or pool did not accept the announce
}

func (c *check) run(ctx context.Context, fetchHead HeadFunc, site Site) {
	texts := c.hint.addrs
	if c.siteAddr != "" && !slices.Contains(texts, c.siteAddr) {
		texts = append(slices.Clone(texts), c.siteAddr)
	}
	var addrs []multiaddr.Multiaddr
	for _, addr := range httpath.Parse(texts) {
		if transport, _ := peer.SplitAddr(addr); len(transport) > 0 {
			addrs = append(addrs, transport)
		}
	}
	c.err = errors.New("the followed index lists no valid address")
	for n, addr := range addrs {
		attempt, cancel := context.WithTimeout(ctx, c.timeout)
		info := peer.AddrInfo{ID: c.publisher, Addrs: []multiaddr.Multiaddr{addr}}
		head, err := fetchHead(attempt, info)
		cancel()
		if err == nil {
			c.head = head
			c.err = nil
			c.refused = site.Announce(ctx, message.Announce{Head: head, Publisher: info})
			return
		}
		if n == 0 {
			c.err = err
		}
	}
	if errors.Is(c.err, ipnisync.ErrPrivateAddress) {
		c.err = fmt.Errorf("%w; to ingest from such publishers, add --allow-private", c.err)
	}
}
