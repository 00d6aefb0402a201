package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// The quota bounds the data directory at all times, whether content or tiny advertisements fill it.
//
// The test does not run in parallel with others. It keeps two CPUs busy, and takes ten times as long if it has to share them.
func TestServeStaysWithinItsDiskQuota(t *testing.T) {
	for name, tc := range map[string]struct {
		quota, ads, perAd int
		replication       string // if set, a second machine provides room, instead of a larger quota
	}{
		"content":  {4 << 20, 30, 10_000, ""},
		"tiny-ads": {1 << 20, 40_000, 1, ""},
		"handoff":  {1 << 20, 6_000, 1, "1"},
		"replica":  {1 << 20, 6_000, 1, "2"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := harness.StartServed(t, harness.WorkDir(t), "m", "--allow-private", "--cache-for", "0",
				"--freeze-at", "95", "--disk-quota", fmt.Sprint(tc.quota))
			c := harness.NewChain(t, name)
			var peak int64
			// await waits until the first multihash of a context has the given number of results, and measures the directory meanwhile.
			await := func(contextID string, want int) {
				t.Helper()
				harness.Within(t, 3*time.Minute, "the lookup of "+contextID, func() error {
					peak = max(peak, harness.DiskUse(t, s.Dir))
					got, err := harness.FindJSON(s.HTTP, harness.Raw(harness.Multihashes(contextID, 1)[0]))
					if err != nil || len(got) != want {
						return fmt.Errorf("got %d results, %v; want %d", len(got), err, want)
					}
					return nil
				})
			}
			for _, contextID := range []string{"kept", "removed early", "removed late"} {
				c.Add(contextID, harness.Multihashes(contextID, 1))
				c.Announce(s.HTTP)
				await(contextID, 1)
			}

			c.Remove("removed early") // the indexer finds this only after it has read all later ads
			for n := range tc.ads {
				c.Add(fmt.Sprint(n), harness.Multihashes(fmt.Sprint(n), tc.perAd))
			}
			c.Announce(s.HTTP)
			await("removed early", 0)
			harness.Eventually(t, "the indexer freezes", func() error {
				peak = max(peak, harness.DiskUse(t, s.Dir))
				if r := s.Run(t, "health"); !strings.Contains(r.Stdout, "frozen") {
					return fmt.Errorf("health: %s%s", r.Stdout, r.Stderr)
				}
				return nil
			})
			c.Add("skipped", harness.Multihashes("skipped", 1))
			c.Remove("removed late")
			c.Announce(s.HTTP)
			await("removed late", 0)
			await("kept", 1)
			t.Logf("the directory reached %d bytes, and has %d now", peak, harness.DiskUse(t, s.Dir))
			if peak > int64(tc.quota) || peak < int64(tc.quota/4) {
				t.Errorf("the directory reached %d bytes, want between a quarter and all of the quota of %d", peak, tc.quota)
			}

			if tc.replication == "" {
				s.Stop()
				s.Args[slices.Index(s.Args, "--disk-quota")+1] = "1GiB"
				s.Start()
				s.AwaitReady()
			} else {
				harness.StartServed(t, harness.WorkDir(t), "m2", append(s.JoinFlags(), "--replication", tc.replication)...)
			}
			await("skipped", 1)
			for n := 0; n < tc.ads; n += tc.ads / 30 {
				await(fmt.Sprint(n), 1)
			}
			await("removed early", 0)
			await("removed late", 0)
			await("never published", 0)
			await("kept", 1)
			c.Remove("kept")
			c.Announce(s.HTTP)
			await("kept", 0)
			if tc.replication != "" && peak > int64(tc.quota) {
				t.Errorf("the directory of the former owner reached %d bytes, want at most %d", peak, tc.quota)
			}
		})
	}
}
