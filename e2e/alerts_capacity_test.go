package e2e

import (
	"fmt"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestHealthWhileAPoolFills makes the three indexers of a pool with two replicas run out of disk space, one after another. The health
// report, the alerts, "signpost pool list" and the pool's web page must describe each stage.
func TestHealthWhileAPoolFills(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	p := harness.StartPool(t, dir, 3, "--replication", "2", "--listen-metrics", harness.AnyPort, "--journal", filepath.Join(dir, "journal"))
	o := &observed{t: t, dir: dir, daemons: map[string]string{"assigner": p.Assigner.AwaitReady().Metrics}}
	c := harness.NewChain(t, "fills the pool")
	c.Add("first", harness.Multihashes("fills the pool", 10))
	c.Announce(p.Announce)

	// fill makes an indexer full by restarting it with a disk reserve larger than any disk. The indexer then freezes although its usage
	// is far below --freeze-at.
	fill := func(ix *harness.Indexer) {
		ix.Kill()
		ix.Extra = append(ix.Extra, "--freeze-at", "99.9", "--disk-reserve", "1000TiB")
		ix.Restart()
	}
	markup := regexp.MustCompile(`\s*(<[^>]*>\s*)+`)
	sources := map[string]func() string{
		"health": func() string { return harness.Command(t, "health", p.Admin).Stdout },
		"list":   func() string { return harness.Command(t, "pool", "list", "--admin", p.Admin).Stdout },
		"metrics": func() string {
			a, _ := harness.Get(o.daemons["assigner"]+"/metrics/", "")
			return string(a.Body)
		},
		"page": func() string {
			a, _ := harness.Get(p.Announce+"/?part=live", "")
			return markup.ReplaceAllString(strings.ReplaceAll(string(a.Body), "<wbr>", ""), " ")
		},
	}
	shows := func(source string, patterns ...string) {
		t.Helper()
		harness.Eventually(t, source+" describes the pool", func() error {
			got := sources[source]()
			for _, pattern := range patterns {
				if !regexp.MustCompile(pattern).MatchString(got) {
					return fmt.Errorf("no %q in\n%s", pattern, got)
				}
			}
			return nil
		})
	}

	shows("list", `1 publisher: 1 indexed`)
	shows("metrics", `signpost_assigner_survives_indexer_loss 1\n`)
	o.untilHealthy()

	f := o.after(func() {
		fill(p.Indexers[0])
		fill(p.Indexers[1])
	}, map[string]string{"assigner": "under-replicated"})
	f.fires(t, dir, map[string][]string{"SignpostUnderReplicated": {"assigner"}, "SignpostAssignerNoRoom": nil})
	f.fires(t, dir, map[string][]string{"SignpostWouldNotSurvive": {"assigner"}})
	shows("list", `^the pool would not survive the loss of one indexer: 1 of 1 publisher .* too few other indexers ingest it\n`)
	shows("health", `1 publisher is under-replicated; for example, new content of \S+ has 1 of 2 replicas`, `free, and the reserve is`)
	shows("metrics", `signpost_assigner_publishers_under_replicated 1\n`)
	shows("list", `replicas +1 publisher under-replicated`, `full now: 2 indexers`, `frozen .* [TP]iB free +now`)
	shows("page", `1 publisher is under-replicated`, `Full now 2 of 3 indexers`, `limit 0.% \(.* reserve\)`)

	fill(p.Indexers[2])
	shows("list", `full now: no indexer can ingest`)
	// Wait for the web page too. "pool list" prints "full now" as soon as the last indexer is down, before the assigner has seen that this
	// indexer is back and full.
	shows("page", `3 indexers are full`)
	c.Add("second", harness.Multihashes("waits for room", 10))
	c.Announce(p.Announce)
	shows("list", `announces +1 waiting for an indexer; the longest wait so far is [0-9.]+ s, for `+c.ID.String())
	shows("metrics", `signpost_assigner_pool_full_seconds 0\n`)
	// Two frozen indexers have the same segments, so either can answer for the other.
	shows("health", `^1 critical; the pool would survive `, `assigner-no-room`, `under-replicated`)
	shows("page", `^ New content is waiting for room; lookups work The pool would survive .* 3 indexers`,
		`Full now no indexer can`, `s longest wait so far.*1 announce waiting`)
	holdsIt := func(ix *harness.Indexer) bool { return len(ix.Roles()) > 0 }
	p.Indexers[slices.IndexFunc(p.Indexers, holdsIt)].Kill()
	harness.Eventually(t, "misses are conclusive without that indexer", func() error {
		return harness.Miss(p.Frontend, harness.Multihashes("nobody has it", 1)[0], http.StatusNotFound, "")
	})
}
