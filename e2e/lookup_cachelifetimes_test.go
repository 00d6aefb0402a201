package e2e

import (
	"errors"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestOperatorsSetCacheLifetimes checks that the configured Cache-Control lifetimes of hits, denied lookups and misses apply to every
// lookup route. The lifetimes must change when the settings are reloaded, and a lifetime of 0 must forbid caching.
func TestOperatorsSetCacheLifetimes(t *testing.T) {
	t.Parallel()
	for _, daemon := range []string{"frontend", "indexer"} {
		t.Run(daemon, func(t *testing.T) {
			t.Parallel()
			testCacheLifetimes(t, daemon)
		})
	}
}

// testCacheLifetimes runs the test against one daemon: "frontend", or "indexer" for a standalone indexer.
func testCacheLifetimes(t *testing.T, daemon string) {
	dir := harness.WorkDir(t)
	file := configFile{t, filepath.Join(dir, "signpost.yaml")}
	file.set(daemon+":", "  hit-max-age: 10m", "  miss-max-age: 0")
	denied := harness.Multihashes("denied", 1)[0]
	denylist := configFile{t, filepath.Join(dir, "denylist")}
	denylist.set("multihash " + denied.B58String())
	flags := []string{"--config", file.path, "--denylist", denylist.path}

	var ix *harness.Indexer
	var server *harness.Process
	var base string
	if daemon == "indexer" {
		ix = harness.StartIndexer(t, dir, "indexer", flags...)
		server, base = ix.Process, ix.Find
	} else {
		ix = harness.StartIndexer(t, dir, "indexer")
		server = harness.Spawn(t, dir, "frontend", append([]string{"frontend", "--listen", harness.AnyPort,
			"--pool", harness.WritePool(t, dir, ix)}, flags...)...)
		base = server.AwaitReady().HTTP
	}
	c := harness.NewChain(t, "provider")
	known := harness.Multihashes("known", 1)
	c.Add("context", known)
	harness.IndexedAt(t, ix, c)

	check := func(hit, routingHit, miss string) {
		t.Helper()
		expect := func(path, accept, want string) {
			t.Helper()
			if got := harness.MustGet(t, base+path, accept).Header.Get("Cache-Control"); got != want {
				t.Errorf("%s as %s: Cache-Control is %q, want %q", path, accept, got, want)
			}
		}
		for _, q := range harness.Questions(known[0]) {
			if strings.HasPrefix(q[0], "/routing/") {
				expect(q[0], q[1], routingHit)
			} else {
				expect(q[0], q[1], hit)
			}
		}
		for _, q := range harness.Questions(harness.Multihashes("unknown", 1)[0]) {
			expect(q[0], q[1], miss)
		}
		for _, q := range harness.Questions(denied) {
			expect(q[0], q[1], hit)
		}
		expect("/routing/v1/peers/"+c.ID.String(), harness.AsJSON, routingHit)
		expect("/routing/v1/peers/"+ix.ID, harness.AsJSON, miss)
	}
	check("public, max-age=600", "public, max-age=600, stale-while-revalidate=60, stale-if-error=120", "no-store")

	file.set(daemon+":", "  hit-max-age: 0", "  miss-max-age: 30s")
	server.Signal(syscall.SIGHUP)
	logs(t, server, "settings reloaded", "changed=2")
	check("no-store", "no-store", "public, max-age=30")

	file.set(daemon+":", "  hit-max-age: 2s")
	server.Signal(syscall.SIGHUP)
	harness.Eventually(t, "the second reload", func() error {
		if strings.Count(server.Log(), "settings reloaded") < 2 {
			return errors.New("the log reports only one reload")
		}
		return nil
	})
	check("public, max-age=2", "public, max-age=2, stale-while-revalidate=2, stale-if-error=4", "public, max-age=5")
}
