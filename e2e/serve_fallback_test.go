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

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// awaitSource waits until every kind of lookup finds mh, and names the given source. That is empty for a local hit.
func awaitSource(t *testing.T, base string, mh multihash.Multihash, source string) {
	t.Helper()
	for _, q := range harness.Questions(mh) {
		harness.Eventually(t, "a hit at "+base+q[0], func() error {
			a, err := harness.Get(base+q[0], q[1])
			if got := a.Header.Get("X-Signpost-Source"); err == nil && (got != source || !strings.Contains(string(a.Body), `"ID"`)) {
				err = fmt.Errorf("got %d %s from %q, want results from %q", a.Status, a.Body, got, source)
			}
			return err
		})
	}
}

// TestServeFallsBack gives --fallback to the second machine of a pool, and uses the first.
func TestServeFallsBack(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	other := harness.StartIndexer(t, dir, "other")
	remote, theirs := harness.NewChain(t, "remote"), harness.Multihashes("theirs", 1)
	remote.Add("theirs", theirs)
	remote.Announce(other.Ingest)
	harness.UntilIndexed(t, other.Ingest, remote.Head)

	first := harness.StartServed(t, dir, "first", "--allow-private", "--listen-metrics", harness.AnyPort)
	awaitStatus := func(t *testing.T, mh multihash.Multihash, status int, missing string) {
		t.Helper()
		harness.Eventually(t, fmt.Sprint("status ", status), func() error { return harness.Miss(first.HTTP, mh, status, missing) })
	}
	awaitStatus(t, theirs[0], http.StatusNotFound, "")
	local, ours := harness.NewChain(t, "local"), harness.Multihashes("ours", 1)
	local.Add("ours", ours)
	local.Announce(first.HTTP)
	awaitSource(t, first.HTTP, ours[0], "")

	second := harness.StartServed(t, dir, "second", append(first.JoinFlags(), "--fallback", other.Find)...)
	first.AwaitActive(t, 2)
	for _, s := range []*harness.Served{second, first} {
		awaitSource(t, s.HTTP, theirs[0], "fallback")
		awaitSource(t, s.HTTP, ours[0], "")
	}
	awaitStatus(t, harness.Multihashes("absent", 1)[0], http.StatusNotFound, "")

	t.Run("share", func(t *testing.T) {
		first.AwaitOutput(t, "pool list", "% of recent hits were answered locally")
		page := harness.Spawn(t, dir, "page", "pool", "page", "--data", first.Dir, "--listen", harness.AnyPort, "--json")
		var printed struct{ Page string }
		page.Await(0, "the URL of the page", func(line []byte) bool { return json.Unmarshal(line, &printed) == nil })
		for url, want := range map[string]string{
			printed.Page:                        "Hits answered locally",
			first.Metrics + "/frontend/metrics": "signpost_fallback_local_hit_ratio 0.",
		} {
			if a := harness.MustGet(t, url, "text/html"); !strings.Contains(string(a.Body), want) {
				t.Errorf("%s does not contain %q:\n%s", url, want, a.Body)
			}
		}
	})

	t.Run("commands", func(t *testing.T) {
		key, manifest := harness.Raw(theirs[0]).String(), filepath.Join(dir, "manifest")
		if err := os.WriteFile(manifest, []byte(key+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if r := harness.Command(t, "find", key, "--find", first.HTTP); r.Code != 0 || !strings.Contains(r.Stderr, "fallback index") {
			t.Errorf("find: got %+v, want results and their source", r)
		}
		if r := harness.Command(t, "compare", other.Find, first.HTTP, "--manifest", manifest); r.Code != 1 {
			t.Errorf("compare: got %+v, want a difference", r)
		}
		if r := harness.Command(t, "status", key, "--find", first.HTTP); r.Code != 0 || !strings.Contains(r.Stdout, "through the fallback") {
			t.Errorf("status: got %+v, want that clients find the content through the fallback", r)
		}
		provider := remote.ID.String()
		if r := harness.Command(t, "status", provider, "--find", first.HTTP); r.Code == 0 || !strings.Contains(r.Stdout, "through the fallback") {
			t.Errorf("status: got %+v, want that only the fallback has the provider", r)
		}
		args := harness.PublishArgs(filepath.Join(dir, "publisher"), harness.AnyPort, other.Ingest, first.HTTP, "--wait",
			"--wait-limit", "2s", manifest)
		if r := harness.Command(t, args...); r.Code == 0 || !strings.Contains(r.Stdout+r.Stderr, "not indexed") {
			t.Errorf("publish --wait: got %+v, want that the content is not indexed", r)
		}
	})

	t.Run("block", func(t *testing.T) {
		frontend := harness.Spawn(t, dir, "frontend",
			append([]string{"frontend", "--listen", harness.AnyPort}, first.JoinFlags()...)...).AwaitReady().HTTP
		awaitSource(t, frontend, theirs[0], "fallback")
		harness.CommandOK(t, "policy", "block", remote.ID.String(), "--data", second.Dir)
		harness.Eventually(t, "the block at a frontend", func() error { return harness.Miss(frontend, theirs[0], http.StatusNotFound, "") })
		awaitStatus(t, theirs[0], http.StatusNotFound, "")
	})

	t.Run("outage", func(t *testing.T) {
		other.Kill()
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
		for _, mh := range harness.Multihashes("during the outage", lookups) {
			awaitStatus(t, mh, http.StatusServiceUnavailable, "fallback")
		}
		if failed()-before >= lookups {
			t.Error("the failures of the fallback count as failures of the pool, which are critical")
		}
		first.AwaitOutput(t, "health", "fallback-failing")
		awaitSource(t, first.HTTP, ours[0], "")
		if a := harness.MustGet(t, first.HTTP+"/health", ""); a.Status != http.StatusOK {
			t.Errorf("/health: got %d %s, want 200", a.Status, a.Body)
		}
	})

	t.Run("off", func(t *testing.T) {
		second.Stop()
		harness.StartServed(t, dir, "second", first.JoinFlags()...)
		awaitStatus(t, harness.Multihashes("afterwards", 1)[0], http.StatusNotFound, "")
	})
}

func TestAlertAboutTheFallback(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	other := harness.StartIndexer(t, dir, "other")
	ix := harness.StartIndexer(t, dir, "indexer", "--fallback", other.Find)
	o := &observed{t: t, dir: dir, daemons: map[string]string{"indexer": ix.Admin}}
	o.untilHealthy()
	f := o.after(func() {
		other.Kill()
		if err := harness.Miss(ix.Find, harness.Multihashes("absent", 1)[0], http.StatusServiceUnavailable, "fallback"); err != nil {
			t.Error(err)
		}
	}, map[string]string{"indexer": "fallback-failing"})
	f.fires(t, dir, map[string][]string{"SignpostFallbackFailing": {"indexer"}, "SignpostLookupsUndecided": nil})
}
