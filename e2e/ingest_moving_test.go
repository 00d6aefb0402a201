package e2e

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

func TestPoolFollowsPublisherThatMovesAndReturns(t *testing.T) {
	t.Parallel()
	p := harness.StartPool(t, harness.WorkDir(t), 1)
	ix := p.Indexers[0]
	c := harness.NewChain(t, "moves")
	var current atomic.Int32 // index of the server that currently serves the chain; the other returns 404
	var addrs []multiaddr.Multiaddr
	for n := range int32(2) {
		addrs = append(addrs, c.Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if current.Load() != n {
				http.NotFound(w, r)
				return
			}
			ipnihttp.NewHandler(c.Mem).ServeHTTP(w, r)
		})))
	}
	c.Add("content", harness.Multihashes("moves", 20))
	for _, n := range []int32{0, 1, 0} {
		current.Store(n)
		c.Addr = addrs[n]
		c.Announce(p.Announce)
		harness.Eventually(t, "the provider record has the current address", func() error {
			info := harness.ProviderInfo(t, ix.Find, c.ID)
			if info == nil || !multiaddr.Contains(info.Publisher.Addrs, c.Addr) {
				return fmt.Errorf("got %+v, want %s", info, c.Addr)
			}
			return nil
		})
	}
}
