package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestOwnContentComesFirst fills the quotas of a follower with followed content, and then announces to the follower directly.
func TestOwnContentComesFirst(t *testing.T) {
	t.Parallel()
	const peakAds, entriesPerAd = 60, 5000
	for _, machines := range []int{1, 2} {
		t.Run(fmt.Sprint(machines, " machines"), func(t *testing.T) {
			t.Parallel()
			dir := harness.WorkDir(t)
			followed := harness.StartIndexer(t, dir, "followed")
			public, own := harness.NewChain(t, "public"), harness.NewChain(t, "own")
			publish := func(c *harness.Chain, url, contextID string, entries int) {
				c.Add(contextID, harness.Multihashes(contextID, entries))
				c.Announce(url)
			}
			publish(public, followed.Ingest, "early", 1)
			publish(own, followed.Ingest, "own and listed", 1)

			flags := []string{"--allow-private", "--freeze-at", "95", "--disk-quota", "4MiB", "--store-memory", "64MiB"}
			first := harness.StartServed(t, dir, "m1", slices.Concat(flags, []string{"--follow", followed.Find})...)
			for n := 2; n <= machines; n++ {
				other := harness.StartServed(t, dir, fmt.Sprint("m", n), slices.Concat(flags, first.JoinFlags())...)
				defer other.Kill() // an orderly shutdown would wait for the other replica
			}
			defer first.Kill()
			first.AwaitActive(t, machines)
			awaitLookup := func(contextID string, want int) {
				t.Helper()
				harness.Eventually(t, "the lookup of "+contextID, func() error {
					a, err := harness.Get(first.HTTP+"/multihash/"+harness.Multihashes(contextID, 1)[0].B58String(), "")
					if err != nil || a.Status != want {
						return fmt.Errorf("got status %d, %v; want %d", a.Status, err, want)
					}
					return nil
				})
			}
			awaitMachines := func(text string) {
				t.Helper()
				harness.Eventually(t, "all machines report "+text, func() error {
					if out := first.Run(t, "pool", "list", "--json").Stdout; strings.Count(out, `"FrozenWhy":"`+text) != machines {
						return fmt.Errorf("got %s", out)
					}
					return nil
				})
			}
			awaitLookup("early", http.StatusOK)
			awaitLookup("own and listed", http.StatusOK)

			for n := range peakAds {
				publish(public, followed.Ingest, "peak "+strconv.Itoa(n), entriesPerAd)
			}
			awaitMachines("")
			publish(own, first.HTTP, "own", 100)
			awaitLookup("own", http.StatusOK)
			awaitMachines("only publishers that announce directly")
			first.AwaitOutput(t, "health", "only publishers that announce directly")

			// The followed publisher still has its removals applied, but gets no space. Its backlog makes misses inconclusive.
			publish(public, followed.Ingest, "skipped", 1)
			public.Remove("early")
			public.Announce(followed.Ingest)
			awaitLookup("early", http.StatusServiceUnavailable)
			awaitLookup("skipped", http.StatusServiceUnavailable)

			first.Kill()
			first.Start().AwaitReady()
			publish(own, first.HTTP, "own after a restart", 100)
			awaitLookup("own after a restart", http.StatusOK)

			for n := range peakAds {
				public.Remove("peak " + strconv.Itoa(n))
			}
			public.Announce(followed.Ingest)
			awaitLookup("skipped", http.StatusOK)
			awaitLookup("early", http.StatusNotFound)
			awaitLookup("own", http.StatusOK)
			first.AwaitActive(t, machines)
		})
	}
}

func TestIndexForKnownPublishersOnly(t *testing.T) {
	t.Parallel()
	s := harness.StartServed(t, harness.WorkDir(t), "index", "--allow-private")
	known, unknown := harness.NewChain(t, "known"), harness.NewChain(t, "unknown")
	harness.CommandOK(t, "pool", "deny", "all", "--data", s.Dir)
	harness.CommandOK(t, "pool", "allow", known.ID.String(), "--data", s.Dir)
	s.Stop()
	s.Start().AwaitReady()
	s.AwaitActive(t, 1) // the ready line waits only briefly for the assigner, without which an announce gets 503

	unknown.Add("refused", harness.Multihashes("refused", 1))
	err := message.NewSender(harness.Client).Send(t.Context(), s.HTTP, unknown.Announced())
	if status := new(message.StatusError); !errors.As(err, &status) || status.Code != http.StatusForbidden {
		t.Errorf("the announce of an unknown publisher: got %v, want status 403", err)
	}
	known.Add("accepted", harness.Multihashes("accepted", 1))
	known.Announce(s.HTTP)
	harness.UntilIndexed(t, s.HTTP, known.Head)
}
