package e2e

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/ingest/ipnisync"
)

func TestPoolFollowsPublisherThatMovesAndReturns(t *testing.T) {
	t.Parallel()
	p := startPool(t, workDir(t), 1)
	ix := p.indexers[0]
	c := newChain(t, "moves")
	var current atomic.Int32 // index of the server that currently serves the chain; the other returns 404
	var addrs []multiaddr.Multiaddr
	for n := range int32(2) {
		addrs = append(addrs, c.serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if current.Load() != n {
				http.NotFound(w, r)
				return
			}
			ipnisync.NewHandler(c.mem).ServeHTTP(w, r)
		})))
	}
	c.add("content", multihashes("moves", 20))
	for _, n := range []int32{0, 1, 0} {
		current.Store(n)
		c.addr = addrs[n]
		c.announce(p.announce)
		eventually(t, "the provider record has the current address", func() error {
			info := providerInfo(t, ix.Find, c.id)
			if info == nil || !multiaddr.Contains(info.Publisher.Addrs, c.addr) {
				return fmt.Errorf("got %+v, want %s", info, c.addr)
			}
			return nil
		})
	}
}
