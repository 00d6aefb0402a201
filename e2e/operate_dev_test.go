package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

// TestDevDemo runs "signpost dev --demo", which publishes a real directory to a complete pool in one process, looks it up, fetches it
// and exits. The test then runs the command twice more with the same data directory, first to publish the same content and then to
// publish other content. Every run must succeed, and the daemons must keep their identities.
func TestDevDemo(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	src := librarySource(t)
	var ids []string
	for n, path := range []string{filepath.Join(src, "net"), filepath.Join(src, "net"), filepath.Join(src, "fmt")} {
		dev := harness.Spawn(t, dir, fmt.Sprintf("dev-%d", n), "dev", "--data", filepath.Join(dir, "data"),
			"--listen", harness.AnyPort, "--listen-announce", harness.AnyPort, "--listen-p2p", "none", "--demo", path, "--exit")
		r := dev.AwaitReady()
		checkDevReady(t, r)
		dev.Succeeds()
		if lines := dev.Lines.All(); len(lines) != 1 {
			t.Errorf("run %d: %d lines on stdout, want the ready line alone", n, len(lines))
		}
		ids = append(ids, r.ID+" "+r.Indexers[0].ID+" "+r.Indexers[1].ID)
		if ids[n] != ids[0] {
			t.Errorf("run %d: identities %s, in the first run %s", n, ids[n], ids[0])
		}
		for _, step := range []string{"publish", "announce", "index", "find", "fetch", "verified"} {
			if log := dev.Log(); !strings.Contains(log, step) {
				t.Errorf("run %d does not tell of step %q:\n%s", n, step, log)
			}
		}
	}
}

// checkDevReady checks that the ready line of "signpost dev" describes every component of the pool.
func checkDevReady(t *testing.T, r harness.ReadyLine) {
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
	for _, part := range []*harness.ReadyLine{r.Assigner, r.Frontend} {
		if !part.Ready || part.ID == "" || part.HTTP == "" {
			t.Errorf("part in the ready line: %+v", *part)
		}
	}
}

// TestDevPoolAcceptsAddedIndexer checks that lookups also query an indexer that was added to a dev pool.
func TestDevPoolAcceptsAddedIndexer(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	data := filepath.Join(dir, "data")
	r := harness.Spawn(t, dir, "dev", "dev", "--data", data, "--listen", harness.AnyPort, "--listen-announce", harness.AnyPort,
		"--listen-p2p", "none").AwaitReady()
	ix := harness.StartIndexer(t, dir, "joins", "--index-secret", filepath.Join(data, "index-secret"))
	mhs := harness.Multihashes("of an indexer that joins", 1)
	c := harness.NewChain(t, "publisher")
	c.Add("context", mhs)
	c.Announce(ix.Ingest)
	harness.UntilIndexed(t, ix.Ingest, c.Head)
	harness.CommandOK(t, "pool", "add", "find="+ix.Find, "ingest="+ix.Ingest, "admin="+ix.Admin, "--admin", r.Assigner.Admin)
	finds(t, r.Frontend.HTTP, harness.Raw(mhs[0]))
}

// TestDevWithFollowReachesOnlyExplicitlyPrivateAddresses checks that "dev --follow" fetches from a private address only if the
// announce contains that address literally. A DNS name that resolves to loopback must be refused. Redirects go through the same check,
// but a test on loopback cannot exercise them.
func TestDevWithFollowReachesOnlyExplicitlyPrivateAddresses(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	followed := harness.StartIndexer(t, dir, "followed")
	r := harness.Spawn(t, dir, "dev", "dev", "--data", filepath.Join(dir, "data"), "--follow", followed.Find,
		"--listen", harness.AnyPort, "--listen-announce", harness.AnyPort, "--listen-p2p", "none").AwaitReady()
	mhs := harness.Multihashes("of a local publisher", 1)
	c := harness.NewChain(t, "publisher")
	c.Add("context", mhs)

	// Only the exact spelling "localhost" counts as an explicitly private address. "LocalHost" is resolved like any other name.
	named := c.Announced()
	addr := strings.Replace(named.Publisher.Addrs[0].String(), "/ip4/127.0.0.1", "/dns4/LocalHost", 1)
	named.Publisher.Addrs = []multiaddr.Multiaddr{multiaddr.StringCast(addr)}
	harness.Send(t, r.Assigner.HTTP, named)
	harness.Eventually(t, "the name is refused", func() error {
		a, err := harness.Get(r.Frontend.HTTP+"/sync/status/"+c.ID.String(), "application/json")
		if err == nil && !strings.Contains(string(a.Body), ipnihttp.ErrPrivateAddress.Error()) {
			err = fmt.Errorf("the status is %s", a.Body)
		}
		return err
	})

	c.Announce(r.Assigner.HTTP)
	harness.UntilIndexed(t, r.Frontend.HTTP, c.Head)
	finds(t, r.Frontend.HTTP, harness.Raw(mhs[0]))
}
