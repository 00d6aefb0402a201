package e2e

import (
	"net/http"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

func TestAlertsAboutAFollowedIndex(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	followed := harness.StartIndexer(t, dir, "followed")
	gone := newLeaver(t, "leaves the followed index")
	gone.Add("first", harness.Multihashes("followed first", 10))
	gone.Announce(followed.Ingest)
	harness.UntilDone(t, followed.Ingest, gone.Chain)
	other := harness.StartIndexer(t, dir, "other")
	o := &observed{t: t, dir: dir, daemons: map[string]string{"indexer": other.Admin}}
	o.untilHealthy()

	f := o.after(func() {
		gone.leave()
		o.daemons["indexer"] = harness.StartIndexer(t, dir, "follower", "--follow", followed.Find, "--follow-interval", "1s").Admin
	}, map[string]string{"indexer": "follow-behind"})
	f.fires(t, dir, map[string][]string{"SignpostFollowBehind": {"indexer"}, "SignpostFollowFailing": nil})

	f = o.after(followed.Kill, map[string]string{"indexer": "follow-failing"})
	f.fires(t, dir, map[string][]string{"SignpostFollowFailing": {"indexer"}})
}

func TestAlertsAboutAProviderThatAFollowerRejects(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	followed := harness.StartIndexer(t, dir, "followed", "--any-publisher")
	agent, customer := harness.NewChain(t, "agent"), harness.NewChain(t, "customer")
	follow := []string{"--follow", followed.Find, "--follow-interval", "1s"}
	plain := harness.NewChain(t, "plain")
	plain.Add("plain", harness.Multihashes("plain", 1))
	plain.Announce(followed.Ingest)
	harness.UntilDone(t, followed.Ingest, plain)
	follower := harness.StartIndexer(t, dir, "follower", follow...)
	o := &observed{t: t, dir: dir, daemons: map[string]string{"indexer": follower.Admin}}
	o.untilHealthy()

	f := o.after(func() {
		agent.AddFor(customer.ID, "signed by the agent")
		agent.Announce(followed.Ingest)
	}, map[string]string{"indexer": "follow-incomplete"})
	f.fires(t, dir, map[string][]string{"SignpostFollowIncomplete": {"indexer"}, "SignpostFollowFailing": nil})

	harness.CommandOK(t, "policy", "publish", customer.ID.String(), agent.ID.String(), "--admin", follower.Admin)
	awaitStatus(t, follower.Find, "signed by the agent", http.StatusOK)
	o.untilHealthy()
}
