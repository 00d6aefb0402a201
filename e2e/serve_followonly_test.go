package e2e

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

func TestFollowOnlyAddedLater(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"serve", "indexer"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			dir := harness.WorkDir(t)
			followed := harness.StartIndexer(t, dir, "followed")
			wanted, other, direct := harness.NewChain(t, "wanted"), harness.NewChain(t, "other"), harness.NewChain(t, "direct")
			flags := []string{"--allow-private", "--follow", followed.Find}
			var daemon *harness.Process
			var find, ingest string
			var access, overview []string
			if kind == "serve" {
				s := harness.StartServed(t, dir, kind, flags...)
				daemon, find, ingest, access, overview = s.Process, s.HTTP, s.HTTP, []string{"--data", s.Dir}, []string{"pool", "list"}
			} else {
				ix := harness.StartIndexer(t, dir, kind, flags...)
				ix.Stop()
				ix.Restart() // with fixed ports
				daemon, find, ingest, access, overview = ix.Process, ix.Find, ix.Ingest, []string{"--admin", ix.Admin}, []string{"status"}
			}
			args := daemon.Args
			startWithOnly := func(ids string) {
				daemon.Args = slices.Concat(args, []string{"--follow-only", ids})
				daemon.Start().AwaitReady()
			}
			awaitText := func(words []string, want string) {
				t.Helper()
				harness.Eventually(t, "the output has "+want, func() error {
					if r := harness.Command(t, slices.Concat(words, access)...); !strings.Contains(r.Stdout+r.Stderr, want) {
						return fmt.Errorf("got %q", r.Stdout+r.Stderr)
					}
					return nil
				})
			}
			awaitLookup := func(c *harness.Chain, contextID string, want int) {
				t.Helper()
				harness.Eventually(t, "the lookup of "+contextID, func() error {
					a, err := harness.Get(find+"/multihash/"+harness.Multihashes(c.ID.String()+contextID, 1)[0].B58String(), "")
					if err != nil || a.Status != want {
						return fmt.Errorf("got status %d, %v; want %d", a.Status, err, want)
					}
					return nil
				})
			}
			publish := func(contextID string) {
				for _, c := range []*harness.Chain{wanted, other, direct} {
					c.Add(contextID, harness.Multihashes(c.ID.String()+contextID, 1))
					c.Announce(followed.Ingest)
					harness.UntilIndexed(t, followed.Ingest, c.Head)
				}
			}
			publish("old")
			for _, c := range []*harness.Chain{wanted, other, direct} {
				awaitLookup(c, "old", http.StatusOK)
			}

			daemon.Stop()
			publish("new")
			unlisted := harness.NewChain(t, "unlisted").ID.String()
			startWithOnly(wanted.ID.String() + "," + unlisted)
			awaitText(overview, "has stopped 2 publishers")
			awaitText(overview, unlisted)
			awaitText([]string{"health"}, "follow-only")
			remove := []string{"store", "remove-unfollowed"}
			mustFail(t, slices.Concat(remove, access), unlisted)
			awaitLookup(wanted, "new", http.StatusOK)
			awaitLookup(direct, "new", http.StatusNotFound)
			direct.Announce(ingest)
			awaitLookup(direct, "new", http.StatusOK)

			daemon.Stop()
			startWithOnly(wanted.ID.String())
			awaitText(append(remove, "--dry-run"), "1 provider: "+other.ID.String())
			awaitLookup(other, "new", http.StatusNotFound)
			awaitLookup(other, "old", http.StatusOK)
			harness.CommandOK(t, slices.Concat(remove, access)...)
			awaitLookup(other, "old", http.StatusNotFound)
			awaitLookup(direct, "old", http.StatusOK)
			awaitLookup(wanted, "old", http.StatusOK)
			awaitText([]string{"store", "status", "--json"}, `"Postings":4`)

			// Freeing space is no reason to hide the provider in the results of another index, but a block is.
			daemon.Stop()
			args = slices.Concat(args, []string{"--fallback", followed.Find})
			startWithOnly(wanted.ID.String())
			awaitLookup(other, "old", http.StatusOK)
			harness.CommandOK(t, slices.Concat([]string{"policy", "block", other.ID.String()}, access)...)
			awaitLookup(other, "old", http.StatusNotFound)
		})
	}
}
