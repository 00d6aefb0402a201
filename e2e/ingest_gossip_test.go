package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestGossipAloneLeadsToIndexedAd checks that a publisher is indexed even if it sends no HTTP announces, and only gossips with a single
// peer. That peer is either a standalone indexer or the assigner of a pool.
func TestGossipAloneLeadsToIndexedAd(t *testing.T) {
	t.Parallel()
	t.Run("indexer", func(t *testing.T) {
		t.Parallel()
		dir := harness.WorkDir(t)
		ix := harness.StartIndexer(t, dir, "indexer", "--listen-p2p", harness.AnyPort)
		whispered(t, dir, ix.P2P, ix.Find)
	})
	t.Run("assigner", func(t *testing.T) {
		t.Parallel()
		p := harness.StartPool(t, harness.WorkDir(t), 2, "--listen-p2p", harness.AnyPort)
		whispered(t, p.Dir, p.Gossip, p.Frontend)
	})
}

// whispered runs "signpost publish" twice, announcing only by gossip to the peer at addrs. After each run, the content must be found at the
// lookup URL given as the last argument.
func whispered(t *testing.T, dir string, addrs []string, find string) {
	t.Helper()
	if len(addrs) == 0 {
		t.Fatal("the ready line has no p2p address")
	}
	for n := range 2 {
		path := writeTree(t, dir, n)
		pub := harness.Spawn(t, dir, filepath.Base(path),
			harness.PublishArgs(filepath.Join(dir, "publisher"), harness.AnyPort, "none", find,
				"--gossip-peer", addrs[0], path)...)
		pub.Event("indexed")
		if e := pub.Events("announced"); len(e) != 1 || e[0]["to"] != "gossip" {
			t.Errorf("announced %v, want once, to gossip", e)
		}
		rootIsFound(t, find, pub.Event("added"))
		pub.Stop()
	}
}

// writeTree creates a small directory to publish, with different content for each n.
func writeTree(t testing.TB, dir string, n int) string {
	t.Helper()
	path := filepath.Join(dir, "tree-"+string(rune('a'+n)))
	if err := os.MkdirAll(filepath.Join(path, "sub"), 0o755); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"one.txt", "two.txt", "sub/three.txt"} {
		if err := os.WriteFile(filepath.Join(path, name), []byte(path+name), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return path
}

// rootIsFound checks that a lookup of the root CID in an "added" event returns exactly one result.
func rootIsFound(t testing.TB, base string, added map[string]any) {
	t.Helper()
	root, err := cid.Decode(added["roots"].([]any)[0].(string))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := harness.FindJSON(base, root); err != nil || len(got) != 1 {
		t.Errorf("%s: root %s is held by %q, %v; want one holder", added["path"], root, got, err)
	}
}
