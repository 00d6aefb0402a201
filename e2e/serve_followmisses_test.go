package e2e

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// awaitStatus waits until the lookup of the first multihash of a seed has the wanted status.
func awaitStatus(t *testing.T, findURL, seed string, want int) {
	t.Helper()
	harness.Eventually(t, "the lookup of "+seed, func() error {
		a, err := harness.Get(findURL+"/multihash/"+harness.Multihashes(seed, 1)[0].B58String(), "")
		if err != nil || a.Status != want {
			return fmt.Errorf("got status %d and error %v, want %d", a.Status, err, want)
		}
		return nil
	})
}

func TestFollowerDoesNotDenyContentThatItHasNotFetched(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	followed := harness.StartIndexer(t, dir, "followed")
	slow := harness.NewChain(t, "slow")
	slow.Add("content", harness.Multihashes("content", 1))
	slow.Announce(followed.Ingest)
	harness.UntilDone(t, followed.Ingest, slow)

	reached := slow.Gate.Close(slow.Head.String())
	served := harness.StartServed(t, dir, "served", "--allow-private", "--follow", followed.Find, "--follow-interval", "1s")
	slow.Await(reached)
	standalone := harness.StartIndexer(t, dir, "standalone", "--follow", followed.Find, "--follow-interval", "1s")
	followers := []string{served.HTTP, standalone.Find}
	paths := []string{"/multihash/" + harness.Multihashes("content", 1)[0].B58String(), "/routing/v1/providers/" + slow.Head.String()}
	for _, follower := range followers {
		for _, path := range paths {
			a, err := harness.Get(follower+path, "")
			if err != nil || a.Status != http.StatusServiceUnavailable || a.Header.Get("Cache-Control") != "no-store" {
				t.Errorf("%s during the first sync: got status %d, headers %v and error %v, want an uncacheable 503",
					follower+path, a.Status, a.Header, err)
			}
		}
	}

	slow.Gate.LetGo()
	for _, follower := range followers {
		awaitStatus(t, follower, "content", http.StatusOK)
		awaitStatus(t, follower, "never published", http.StatusNotFound)
	}
}

func TestFollowerAcceptsWhatAProviderHasSignedForAThirdParty(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	followed := harness.StartIndexer(t, dir, "followed", "--any-publisher")
	agent, customer := harness.NewChain(t, "agent"), harness.NewChain(t, "customer")
	agent.AddFor(customer.ID, "signed by the agent")
	ad := agent.Ad("genuine", agent.Entries(harness.Multihashes("signed by the provider", 1), 1)[0])
	ad.Provider, ad.PreviousID = customer.ID.String(), agent.Head
	if err := ad.Sign(customer.Key); err != nil {
		t.Fatal(err)
	}
	agent.PushRaw(ad)
	agent.Announce(followed.Ingest)
	harness.UntilDone(t, followed.Ingest, agent)

	follower := harness.StartServed(t, dir, "follower", "--allow-private", "--follow", followed.Find, "--follow-interval", "1s")
	awaitStatus(t, follower.HTTP, "signed by the provider", http.StatusOK)
	follower.AwaitOutput(t, "health", "follow-incomplete", agent.ID.String())
	awaitStatus(t, follower.HTTP, "signed by the agent", http.StatusNotFound)
}
