package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/multiformats/go-multihash"
)

// awaitSource waits until every kind of lookup finds mh, and names the given source. That is empty for a local hit.
func awaitSource(t *testing.T, base string, mh multihash.Multihash, source string) {
	t.Helper()
	for _, q := range questions(mh) {
		eventually(t, "a hit at "+base+q[0], func() error {
			a, err := get(base+q[0], q[1])
			if got := a.header.Get("X-Signpost-Source"); err == nil && (got != source || !strings.Contains(string(a.body), `"ID"`)) {
				err = fmt.Errorf("got %d %s from %q, want results from %q", a.status, a.body, got, source)
			}
			return err
		})
	}
}

// TestServeFallsBack gives --fallback to the second machine of a pool, and uses the first.
func TestServeFallsBack(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	other := startIndexer(t, dir, "other")
	remote, theirs := newChain(t, "remote"), multihashes("theirs", 1)
	remote.add("theirs", theirs)
	remote.announce(other.Ingest)
	untilIndexed(t, other.Ingest, remote.head)

	first := startServed(t, dir, "first", "--allow-private", "--listen-metrics", anyPort)
	awaitStatus := func(t *testing.T, mh multihash.Multihash, status int, missing string) {
		t.Helper()
		eventually(t, fmt.Sprint("status ", status), func() error { return miss(first.HTTP, mh, status, missing) })
	}
	awaitStatus(t, theirs[0], http.StatusNotFound, "")
	local, ours := newChain(t, "local"), multihashes("ours", 1)
	local.add("ours", ours)
	local.announce(first.HTTP)
	awaitSource(t, first.HTTP, ours[0], "")

	second := startServed(t, dir, "second", append(first.joinFlags(), "--fallback", other.Find)...)
	first.awaitActive(t, 2)
	for _, s := range []*served{second, first} {
		awaitSource(t, s.HTTP, theirs[0], other.Find)
		awaitSource(t, s.HTTP, ours[0], "")
	}
	awaitStatus(t, multihashes("absent", 1)[0], http.StatusNotFound, "")

	t.Run("share", func(t *testing.T) {
		first.awaitOutput(t, "pool list", "% of recent hits were answered locally")
		page := spawn(t, dir, "page", "pool", "page", "--data", first.dir, "--listen", anyPort, "--json")
		var printed struct{ Page string }
		page.await(0, "the URL of the page", func(line []byte) bool { return json.Unmarshal(line, &printed) == nil })
		for url, want := range map[string]string{
			printed.Page:                        "Hits answered locally",
			first.Metrics + "/frontend/metrics": "signpost_fallback_local_hit_ratio 0.",
		} {
			if a := mustGet(t, url, "text/html"); !strings.Contains(string(a.body), want) {
				t.Errorf("%s does not contain %q:\n%s", url, want, a.body)
			}
		}
	})

	t.Run("commands", func(t *testing.T) {
		key, manifest := raw(theirs[0]).String(), filepath.Join(dir, "manifest")
		if err := os.WriteFile(manifest, []byte(key+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if r := command(t, "find", key, "--find", first.HTTP); r.code != 0 || !strings.Contains(r.stderr, other.Find) {
			t.Errorf("find: got %+v, want results and their source", r)
		}
		if r := command(t, "compare", other.Find, first.HTTP, "--manifest", manifest); r.code != 1 {
			t.Errorf("compare: got %+v, want a difference", r)
		}
		if r := command(t, "status", key, "--find", first.HTTP); r.code == 0 || !strings.Contains(r.stdout, "No provider is known") {
			t.Errorf("status: got %+v, want that the content is not indexed", r)
		}
		args := publishArgs(filepath.Join(dir, "publisher"), anyPort, other.Ingest, first.HTTP, "--wait", "--wait-limit", "2s", manifest)
		if r := command(t, args...); r.code == 0 || !strings.Contains(r.stdout+r.stderr, "not indexed") {
			t.Errorf("publish --wait: got %+v, want that the content is not indexed", r)
		}
	})

	t.Run("block", func(t *testing.T) {
		frontend := spawn(t, dir, "frontend", append([]string{"frontend", "--listen", anyPort}, first.joinFlags()...)...).ready().HTTP
		awaitSource(t, frontend, theirs[0], other.Find)
		commandOK(t, "policy", "block", remote.id.String(), "--data", second.dir)
		eventually(t, "the block at a frontend", func() error { return miss(frontend, theirs[0], http.StatusNotFound, "") })
		awaitStatus(t, theirs[0], http.StatusNotFound, "")
	})

	t.Run("outage", func(t *testing.T) {
		other.kill()
		failed := func() float64 {
			var sum float64
			for series, value := range scrape(t, map[string]string{"frontend": first.Metrics + "/frontend"}) {
				if strings.HasPrefix(series, "signpost_find_undecided_total") {
					sum += value
				}
			}
			return sum
		}
		const lookups = 20
		before := failed()
		for _, mh := range multihashes("during the outage", lookups) {
			awaitStatus(t, mh, http.StatusServiceUnavailable, "fallback")
		}
		if failed()-before >= lookups {
			t.Error("the failures of the fallback count as failures of the pool, which are critical")
		}
		first.awaitOutput(t, "health", "fallback-failing")
		awaitSource(t, first.HTTP, ours[0], "")
		if a := mustGet(t, first.HTTP+"/health", ""); a.status != http.StatusOK {
			t.Errorf("/health: got %d %s, want 200", a.status, a.body)
		}
	})

	t.Run("off", func(t *testing.T) {
		second.stop()
		startServed(t, dir, "second", first.joinFlags()...)
		awaitStatus(t, multihashes("afterwards", 1)[0], http.StatusNotFound, "")
	})
}

func TestAlertAboutTheFallback(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	other := startIndexer(t, dir, "other")
	ix := startIndexer(t, dir, "indexer", "--fallback", other.Find)
	o := &observed{t: t, dir: dir, daemons: map[string]string{"indexer": ix.Admin}}
	o.untilHealthy()
	f := o.after(func() {
		other.kill()
		if err := miss(ix.Find, multihashes("absent", 1)[0], http.StatusServiceUnavailable, "fallback"); err != nil {
			t.Error(err)
		}
	}, map[string]string{"indexer": "fallback-failing"})
	f.fires(t, dir, map[string][]string{"SignpostFallbackFailing": {"indexer"}, "SignpostLookupsUndecided": nil})
}
