package e2e

import (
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
