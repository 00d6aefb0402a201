package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/ingest/ipnisync"
)

// TestDevDemo runs "signpost dev --demo", which publishes a real directory to a complete pool in one process, looks it up, fetches it
// and exits. The test then runs the command twice more with the same data directory, first to publish the same content and then to
// publish other content. Every run must succeed, and the daemons must keep their identities.
func TestDevDemo(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	src := librarySource(t)
	var ids []string
	for n, path := range []string{filepath.Join(src, "net"), filepath.Join(src, "net"), filepath.Join(src, "fmt")} {
		dev := spawn(t, dir, fmt.Sprintf("dev-%d", n), "dev", "--data", filepath.Join(dir, "data"),
			"--listen", anyPort, "--listen-announce", anyPort, "--listen-p2p", "none", "--demo", path, "--exit")
		r := dev.ready()
		checkDevReady(t, r)
		dev.succeeds()
		if lines := dev.lines.all(); len(lines) != 1 {
			t.Errorf("run %d: %d lines on stdout, want the ready line alone", n, len(lines))
		}
		ids = append(ids, r.ID+" "+r.Indexers[0].ID+" "+r.Indexers[1].ID)
		if ids[n] != ids[0] {
			t.Errorf("run %d: identities %s, in the first run %s", n, ids[n], ids[0])
		}
		for _, step := range []string{"publish", "announce", "index", "find", "fetch", "verified"} {
			if log := dev.log(); !strings.Contains(log, step) {
				t.Errorf("run %d does not tell of step %q:\n%s", n, step, log)
			}
		}
	}
}

// checkDevReady checks that the ready line of "signpost dev" describes every component of the pool.
func checkDevReady(t *testing.T, r readyLine) {
	t.Helper()
	if len(r.Indexers) != 2 || r.Assigner == nil || r.Frontend == nil {
		t.Fatalf("ready line lacks a part: %+v", r)
	}
	for _, ix := range r.Indexers {
		if !ix.Ready || ix.ID == "" || ix.Find == "" || ix.Ingest == "" || ix.Admin == "" {
			t.Errorf("indexer in the ready line: %+v", ix)
		}
	}
	if r.Assigner.Page != r.Assigner.Admin+"/" {
		t.Errorf("the pool's page is at %q", r.Assigner.Page)
	}
	for _, part := range []*readyLine{r.Assigner, r.Frontend} {
		if !part.Ready || part.ID == "" || part.HTTP == "" {
			t.Errorf("part in the ready line: %+v", *part)
		}
	}
}

// TestDevPoolAcceptsAddedIndexer checks that lookups also query an indexer that was added to a dev pool.
func TestDevPoolAcceptsAddedIndexer(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	data := filepath.Join(dir, "data")
	r := spawn(t, dir, "dev", "dev", "--data", data, "--listen", anyPort, "--listen-announce", anyPort, "--listen-p2p", "none").ready()
	ix := startIndexer(t, dir, "joins", "--index-secret", filepath.Join(data, "index-secret"))
	mhs := multihashes("of an indexer that joins", 1)
	c := newChain(t, "publisher")
	c.add("context", mhs)
	c.announce(ix.Ingest)
	untilIndexed(t, ix.Ingest, c.head)
	commandOK(t, "pool", "add", "find="+ix.Find, "ingest="+ix.Ingest, "admin="+ix.Admin, "--admin", r.Assigner.Admin)
	finds(t, r.Frontend.HTTP, raw(mhs[0]))
}

// TestDevWithFollowReachesOnlyExplicitlyPrivateAddresses checks that "dev --follow" fetches from a private address only if the
// announce contains that address literally. A DNS name that resolves to loopback must be refused. Redirects go through the same check,
// but a test on loopback cannot exercise them.
func TestDevWithFollowReachesOnlyExplicitlyPrivateAddresses(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	followed := startIndexer(t, dir, "followed")
	r := spawn(t, dir, "dev", "dev", "--data", filepath.Join(dir, "data"), "--follow", followed.Find,
		"--listen", anyPort, "--listen-announce", anyPort, "--listen-p2p", "none").ready()
	mhs := multihashes("of a local publisher", 1)
	c := newChain(t, "publisher")
	c.add("context", mhs)

	// Only the exact spelling "localhost" counts as an explicitly private address. "LocalHost" is resolved like any other name.
	named := c.announced()
	addr := strings.Replace(named.Publisher.Addrs[0].String(), "/ip4/127.0.0.1", "/dns4/LocalHost", 1)
	named.Publisher.Addrs = []multiaddr.Multiaddr{multiaddr.StringCast(addr)}
	send(t, r.Assigner.HTTP, named)
	eventually(t, "the name is refused", func() error {
		a, err := get(r.Frontend.HTTP+"/sync/status/"+c.id.String(), "application/json")
		if err == nil && !strings.Contains(string(a.body), ipnisync.ErrPrivateAddress.Error()) {
			err = fmt.Errorf("the status is %s", a.body)
		}
		return err
	})

	c.announce(r.Assigner.HTTP)
	untilIndexed(t, r.Frontend.HTTP, c.head)
	finds(t, r.Frontend.HTTP, raw(mhs[0]))
}
