package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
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
			s := startServed(t, workDir(t), "m", "--allow-private", "--cache-for", "0",
				"--freeze-at", "95", "--disk-quota", fmt.Sprint(tc.quota))
			c := newChain(t, name)
			var peak int64
			// await waits until the first multihash of a context has the given number of results, and measures the directory meanwhile.
			await := func(contextID string, want int) {
				t.Helper()
				within(t, 3*time.Minute, "the lookup of "+contextID, func() error {
					peak = max(peak, diskUse(t, s.dir))
					got, err := findJSON(s.HTTP, raw(multihashes(contextID, 1)[0]))
					if err != nil || len(got) != want {
						return fmt.Errorf("got %d results, %v; want %d", len(got), err, want)
					}
					return nil
				})
			}
			for _, contextID := range []string{"kept", "removed early", "removed late"} {
				c.add(contextID, multihashes(contextID, 1))
				c.announce(s.HTTP)
				await(contextID, 1)
			}

			c.remove("removed early") // the indexer finds this only after it has read all later ads
			for n := range tc.ads {
				c.add(fmt.Sprint(n), multihashes(fmt.Sprint(n), tc.perAd))
			}
			c.announce(s.HTTP)
			await("removed early", 0)
			eventually(t, "the indexer freezes", func() error {
				peak = max(peak, diskUse(t, s.dir))
				if r := s.run(t, "health"); !strings.Contains(r.stdout, "frozen") {
					return fmt.Errorf("health: %s%s", r.stdout, r.stderr)
				}
				return nil
			})
			c.add("skipped", multihashes("skipped", 1))
			c.remove("removed late")
			c.announce(s.HTTP)
			await("removed late", 0)
			await("kept", 1)
			t.Logf("the directory reached %d bytes, and has %d now", peak, diskUse(t, s.dir))
			if peak > int64(tc.quota) || peak < int64(tc.quota/4) {
				t.Errorf("the directory reached %d bytes, want between a quarter and all of the quota of %d", peak, tc.quota)
			}

			if tc.replication == "" {
				s.stop()
				s.args[slices.Index(s.args, "--disk-quota")+1] = "1GiB"
				s.start()
				s.ready()
			} else {
				startServed(t, workDir(t), "m2", append(s.joinFlags(), "--replication", tc.replication)...)
			}
			await("skipped", 1)
			for n := 0; n < tc.ads; n += tc.ads / 30 {
				await(fmt.Sprint(n), 1)
			}
			await("removed early", 0)
			await("removed late", 0)
			await("never published", 0)
			await("kept", 1)
			c.remove("kept")
			c.announce(s.HTTP)
			await("kept", 0)
			if tc.replication != "" && peak > int64(tc.quota) {
				t.Errorf("the directory of the former owner reached %d bytes, want at most %d", peak, tc.quota)
			}
		})
	}
}
