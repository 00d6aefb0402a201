package e2e

import (
	"errors"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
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
	dir := workDir(t)
	file := configFile{t, filepath.Join(dir, "signpost.yaml")}
	file.set(daemon+":", "  hit-max-age: 10m", "  miss-max-age: 0")
	denied := multihashes("denied", 1)[0]
	denylist := configFile{t, filepath.Join(dir, "denylist")}
	denylist.set("multihash " + denied.B58String())
	flags := []string{"--config", file.path, "--denylist", denylist.path}

	var ix *indexer
	var server *process
	var base string
	if daemon == "indexer" {
		ix = startIndexer(t, dir, "indexer", flags...)
		server, base = ix.process, ix.Find
	} else {
		ix = startIndexer(t, dir, "indexer")
		server = spawn(t, dir, "frontend", append([]string{"frontend", "--listen", anyPort, "--pool", writePool(t, dir, ix)}, flags...)...)
		base = server.ready().HTTP
	}
	c := newChain(t, "provider")
	known := multihashes("known", 1)
	c.add("context", known)
	indexedAt(t, ix, c)

	check := func(hit, routingHit, miss string) {
		t.Helper()
		expect := func(path, accept, want string) {
			t.Helper()
			if got := mustGet(t, base+path, accept).header.Get("Cache-Control"); got != want {
				t.Errorf("%s as %s: Cache-Control is %q, want %q", path, accept, got, want)
			}
		}
		for _, q := range questions(known[0]) {
			if strings.HasPrefix(q[0], "/routing/") {
				expect(q[0], q[1], routingHit)
			} else {
				expect(q[0], q[1], hit)
			}
		}
		for _, q := range questions(multihashes("unknown", 1)[0]) {
			expect(q[0], q[1], miss)
		}
		for _, q := range questions(denied) {
			expect(q[0], q[1], hit)
		}
		expect("/routing/v1/peers/"+c.id.String(), asJSON, routingHit)
		expect("/routing/v1/peers/"+ix.ID, asJSON, miss)
	}
	check("public, max-age=600", "public, max-age=600, stale-while-revalidate=60, stale-if-error=120", "no-store")

	file.set(daemon+":", "  hit-max-age: 0", "  miss-max-age: 30s")
	server.signal(syscall.SIGHUP)
	logs(t, server, "settings reloaded", "changed=2")
	check("no-store", "no-store", "public, max-age=30")

	file.set(daemon+":", "  hit-max-age: 2s")
	server.signal(syscall.SIGHUP)
	eventually(t, "the second reload", func() error {
		if strings.Count(server.log(), "settings reloaded") < 2 {
			return errors.New("the log reports only one reload")
		}
		return nil
	})
	check("public, max-age=2", "public, max-age=2, stale-while-revalidate=2, stale-if-error=4", "public, max-age=5")
}
