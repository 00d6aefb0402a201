package e2e

import "testing"

func TestAlertsAboutAFollowedIndex(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	followed := startIndexer(t, dir, "followed")
	gone := newLeaver(t, "leaves the followed index")
	gone.add("first", multihashes("followed first", 10))
	gone.announce(followed.Ingest)
	untilDone(t, followed.Ingest, gone.chain)
	other := startIndexer(t, dir, "other")
	o := &observed{t: t, dir: dir, daemons: map[string]string{"indexer": other.Admin}}
	o.untilHealthy()

	f := o.after(func() {
		gone.leave()
		o.daemons["indexer"] = startIndexer(t, dir, "follower", "--follow", followed.Find, "--follow-interval", "1s").Admin
	}, map[string]string{"indexer": "follow-behind"})
	f.fires(t, dir, map[string][]string{"SignpostFollowBehind": {"indexer"}, "SignpostFollowFailing": nil})

	f = o.after(followed.kill, map[string]string{"indexer": "follow-failing"})
	f.fires(t, dir, map[string][]string{"SignpostFollowFailing": {"indexer"}})
}
