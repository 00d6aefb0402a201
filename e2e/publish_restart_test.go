package e2e

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// placementsOf maps each publisher to the concatenated names of its indexers.
func placementsOf(t testing.TB, p *harness.Pool) map[peer.ID]string {
	t.Helper()
	out := make(map[peer.ID]string)
	for _, ix := range p.Indexers {
		for id := range ix.Assigned() {
			out[id] += ix.Name
		}
	}
	return out
}

// TestPublishRestartContinuesChain checks that after a clean stop or a kill, a restarted publisher keeps its identity and continues the
// same chain without a redundant ad.
func TestPublishRestartContinuesChain(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	ix := harness.StartIndexer(t, dir, "indexer")
	data, listen := filepath.Join(dir, "publisher"), harness.FreeAddr(t)
	ends := []func(*harness.Process){(*harness.Process).Stop, (*harness.Process).Kill, (*harness.Process).Stop, (*harness.Process).Stop}
	paths := []string{writeTree(t, dir, 0), writeTree(t, dir, 1), writeTree(t, dir, 2), writeTree(t, dir, 2)}
	var id string
	var ads []cid.Cid
	var all []map[string]any
	for n, end := range ends {
		pub := harness.Spawn(t, dir, fmt.Sprintf("publish-%d", n), harness.PublishArgs(data, listen, ix.Ingest, ix.Find, paths[n])...)
		head := parseCID(t, pub.Event("indexed")["head"])
		added, serving := pub.Event("added"), pub.Event("serving")
		if n == 0 {
			id = serving["id"].(string)
		} else if serving["id"] != id {
			t.Errorf("run %d: identity %s, in the first %s", n, serving["id"], id)
		}
		if n == 3 { // the last run publishes the same content again, so the head must not change
			if head != ads[2] || added["unchanged"] != true {
				t.Errorf("run %d: head %s, unchanged %v; want still %s", n, head, added["unchanged"], ads[2])
			}
		} else {
			ads = append(ads, head)
			info := peer.AddrInfo{Addrs: []multiaddr.Multiaddr{harness.AddrOf(t, "http://"+listen)}}
			if err := info.ID.UnmarshalText([]byte(id)); err != nil {
				t.Fatal(err)
			}
			if prev := harness.FetchAd(t, info, head).PreviousID; n == 0 && prev.Defined() || n > 0 && prev != ads[n-1] {
				t.Errorf("run %d: head %s follows %s, want %v", n, head, prev, ads[:n])
			}
		}
		all = append(all, added)
		for _, a := range all {
			rootIsFound(t, ix.Find, a)
		}
		end(pub)
	}
}

func parseCID(t testing.TB, text any) cid.Cid {
	t.Helper()
	c, err := cid.Decode(fmt.Sprint(text))
	if err != nil {
		t.Fatal(err)
	}
	return c
}
