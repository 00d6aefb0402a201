package interop

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// TestKuboKeepsItsOtherRouters checks both recipes of doc/manual/clients.md. A node that adds the frontend still finds providers and IPNS
// names through the DHT and its default routers. A node that has the frontend as its only router finds just what is indexed.
func TestKuboKeepsItsOtherRouters(t *testing.T) {
	needKubo(t)
	index := startRouted(t)
	target := rawCID(index.mh).String()
	public := startPublicRouter(t, target)

	neighbor := initPublicKubo(t, public)
	neighbor.start()
	neighborID := neighbor.run("id", "--format", "<id>")[0]
	adding, exclusive := initPublicKubo(t, public), initPublicKubo(t, public)
	adding.follow(addRouter, index.pool.frontend.HTTP)
	exclusive.follow(onlyRouter, index.pool.frontend.HTTP)
	for _, k := range []*kubo{adding, exclusive} {
		k.start()
		k.run("swarm", "connect", neighbor.run("swarm", "addrs", "local")[0]+"/p2p/"+neighborID)
	}
	addingID := adding.run("id", "--format", "<id>")[0]
	neighbor.awaitDHTPeer(addingID)
	adding.awaitDHTPeer(neighborID)

	file := filepath.Join(workDir(t), "file")
	if err := os.WriteFile(file, []byte("known to the DHT"), 0o600); err != nil {
		t.Fatal(err)
	}
	inDHT := neighbor.run("add", "-Q", file)[0]
	neighbor.run("routing", "provide", inDHT)
	neighbor.run("name", "publish", inDHT)

	for _, c := range []struct {
		what         string
		args         []string
		want         string
		isInTheIndex bool
	}{
		{"an indexed provider", []string{"routing", "findprovs", target}, index.providers["bitswap"].id.String(), true},
		{"a provider in the DHT", []string{"routing", "findprovs", inDHT}, neighborID, false},
		{"a provider at the default router", []string{"routing", "findprovs", public.content.String()}, public.provider.String(), false},
		{"a name in the DHT", []string{"name", "resolve", neighborID}, "/ipfs/" + inDHT, false},
		{"a name at the default router", []string{"name", "resolve", public.name.String()}, "/ipfs/" + target, false},
	} {
		if got := adding.run(c.args...); !slices.Contains(got, c.want) {
			t.Errorf("%s, with the frontend added: got %q, want %s", c.what, got, c.want)
		}
		// The command fails if a name does not resolve.
		got, _ := exclusive.command(t.Context(), c.args...).Output()
		if found := slices.Contains(strings.Fields(string(got)), c.want); found != c.isInTheIndex {
			t.Errorf("%s, with only the frontend: found is %t, want %t", c.what, found, c.isInTheIndex)
		}
	}
}

// initPublicKubo creates a node with the default routing. Its default router is public, and its DHT consists of the nodes that the test
// connects. If it cannot fetch its configuration, it falls back to real routers, so a proxy that does not exist keeps it from them.
func initPublicKubo(t *testing.T, public publicRouter) *kubo {
	t.Helper()
	k := initKubo(t, "HTTPS_PROXY=http://127.0.0.1:1")
	k.configure(map[string]string{
		"AutoConf.URL":                      strconv.Quote(public.autoconfURL),
		"Bootstrap":                         "[]",
		"Routing.LoopbackAddressesOnLanDHT": "true",
	})
	return k
}

// awaitDHTPeer waits until a peer is in the node's routing table.
func (k *kubo) awaitDHTPeer(id string) {
	k.t.Helper()
	eventually(k.t, "the DHT has its peer", func(context.Context) error {
		if table := k.run("stats", "dht", "lan"); !slices.Contains(table, id) {
			return fmt.Errorf("the routing table is %q", table)
		}
		return nil
	})
}
