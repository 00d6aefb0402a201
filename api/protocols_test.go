package api_test

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
)

// TestProtocolFilterKeepsOtherProtocols checks that a provider that matches filter-protocols is returned with all of its protocols,
// including those of its other contexts. This must hold even if those contexts are on another indexer, or if the provider would not fit
// in an unfiltered answer.
func TestProtocolFilterKeepsOtherProtocols(t *testing.T) {
	t.Parallel()
	for _, others := range []int{0, 600} {
		t.Run(fmt.Sprint(others, " other providers"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := providerNumber(0)
				p.Addrs = []multiaddr.Multiaddr{privateAddr}
				first := append(deals(p, 40), recordAt(p, 41, overBitswap))
				second := []find.ProviderResult{recordAt(p, 42, overHTTP)}
				for n := range others {
					second = append(second, recordAt(providerNumber(n+1), 1, overHTTP))
				}
				front := frontendOf(poolOf(time.Minute, indexerOf(t, storeOf(first...)), indexerOf(t, storeOf(second...))))
				want := []string{"transport-bitswap", "transport-graphsync-filecoinv1", "transport-ipfs-gateway-http"}
				for range 3 { // the later answers come from the cache
					got := lookUp(t, front, routingRoute+"?filter-protocols=transport-bitswap", api.MediaJSON)
					if got.status != http.StatusOK || got.truncated() || len(got.records) != 1 || !slices.Equal(got.records[0].Protocols, want) {
						t.Fatalf("got %+v, want one record with %v", got, want)
					}
				}
			})
		})
	}
}

func TestRankingPrefersHTTPSToPlainHTTP(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const plain = "/dns/node.example.org/tcp/80/http"
		var records []find.ProviderResult
		add := func(md []byte, addrs ...string) string {
			p := providerNumber(len(records))
			p.Addrs = nil
			for _, addr := range addrs {
				p.Addrs = append(p.Addrs, multiaddr.StringCast(addr))
			}
			records = append(records, recordAt(p, 1, md))
			return p.ID.String()
		}
		for range 50 {
			add(overHTTP, plain)
			add(overHTTP, plain, "/ip4/10.0.0.1/tcp/443/https")
			add(overHTTP, plain, "/ip4/1.1.1.1/tcp/4001")
			add(slices.Concat(overBitswap, overHTTP), plain)
		}
		usable := []string{
			add(overHTTP, plain, "/dns/node.example.org/tcp/443/https"),
			add(overHTTP, "/dns/node.example.org/tcp/443/tls/http"),
			add(overBitswap, plain, "/ip4/1.1.1.1/tcp/4001"),
		}
		front := frontendOf(poolOf(0, indexerOf(t, storeOf(records...))))
		for _, route := range []string{routingRoute, cidRoute} {
			for n, r := range lookUp(t, front, route, api.MediaJSON).records[:len(usable)] {
				if !slices.Contains(usable, r.provider()) {
					t.Errorf("%s: record %d is of a provider that offers only plain HTTP", route, n)
				}
			}
		}
	})
}
