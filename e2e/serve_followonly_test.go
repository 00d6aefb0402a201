package e2e

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
)

func TestFollowOnlyAddedLater(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"serve", "indexer"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			dir := workDir(t)
			followed := startIndexer(t, dir, "followed")
			wanted, other, direct := newChain(t, "wanted"), newChain(t, "other"), newChain(t, "direct")
			flags := []string{"--allow-private", "--follow", followed.Find}
			var daemon *process
			var find, ingest string
			var access, overview []string
			if kind == "serve" {
				s := startServed(t, dir, kind, flags...)
				daemon, find, ingest, access, overview = s.process, s.HTTP, s.HTTP, []string{"--data", s.dir}, []string{"pool", "list"}
			} else {
				ix := startIndexer(t, dir, kind, flags...)
				ix.stop()
				ix.restart() // with fixed ports
				daemon, find, ingest, access, overview = ix.process, ix.Find, ix.Ingest, []string{"--admin", ix.Admin}, []string{"status"}
			}
			args := daemon.args
			startWithOnly := func(ids string) {
				daemon.args = slices.Concat(args, []string{"--follow-only", ids})
				daemon.start().ready()
			}
			awaitText := func(words []string, want string) {
				t.Helper()
				eventually(t, "the output has "+want, func() error {
					if r := command(t, slices.Concat(words, access)...); !strings.Contains(r.stdout+r.stderr, want) {
						return fmt.Errorf("got %q", r.stdout+r.stderr)
					}
					return nil
				})
			}
			awaitLookup := func(c *chain, contextID string, want int) {
				t.Helper()
				eventually(t, "the lookup of "+contextID, func() error {
					a, err := get(find+"/multihash/"+multihashes(c.id.String()+contextID, 1)[0].B58String(), "")
					if err != nil || a.status != want {
						return fmt.Errorf("got status %d, %v; want %d", a.status, err, want)
					}
					return nil
				})
			}
			publish := func(contextID string) {
				for _, c := range []*chain{wanted, other, direct} {
					c.add(contextID, multihashes(c.id.String()+contextID, 1))
					c.announce(followed.Ingest)
					untilIndexed(t, followed.Ingest, c.head)
				}
			}
			publish("old")
			for _, c := range []*chain{wanted, other, direct} {
				awaitLookup(c, "old", http.StatusOK)
			}

			daemon.stop()
			publish("new")
			unlisted := newChain(t, "unlisted").id.String()
			startWithOnly(wanted.id.String() + "," + unlisted)
			awaitText(overview, "has stopped 2 publishers")
			awaitText(overview, unlisted)
			awaitText([]string{"health"}, "follow-only")
			remove := []string{"store", "remove-unfollowed"}
			mustFail(t, slices.Concat(remove, access), unlisted)
			awaitLookup(wanted, "new", http.StatusOK)
			awaitLookup(direct, "new", http.StatusNotFound)
			direct.announce(ingest)
			awaitLookup(direct, "new", http.StatusOK)

			daemon.stop()
			startWithOnly(wanted.id.String())
			awaitText(append(remove, "--dry-run"), "1 provider: "+other.id.String())
			awaitLookup(other, "new", http.StatusNotFound)
			awaitLookup(other, "old", http.StatusOK)
			commandOK(t, slices.Concat(remove, access)...)
			awaitLookup(other, "old", http.StatusNotFound)
			awaitLookup(direct, "old", http.StatusOK)
			awaitLookup(wanted, "old", http.StatusOK)
			awaitText([]string{"store", "status", "--json"}, `"Postings":4`)

			// Freeing space is no reason to hide the provider in the results of another index, but a block is.
			daemon.stop()
			args = slices.Concat(args, []string{"--fallback", followed.Find})
			startWithOnly(wanted.id.String())
			awaitLookup(other, "old", http.StatusOK)
			commandOK(t, slices.Concat([]string{"policy", "block", other.id.String()}, access)...)
			awaitLookup(other, "old", http.StatusNotFound)
		})
	}
}
