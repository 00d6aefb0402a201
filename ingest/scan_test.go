package ingest

import (
	"fmt"
	"net/http"
	"path"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/network/httpath"
)

var busyAddrs = httpath.Parse([]string{"/ip4/127.0.0.1/tcp/1/http"})

// announceContinuously announces the chain again during each request for its head. Another sync is then always due, as with a
// publisher that announces more than once per round trip.
func announceContinuously(t *testing.T, n *testNode, c *testChain) {
	announce := func() { _ = n.i.Notify(peer.AddrInfo{ID: c.id(), Addrs: busyAddrs}, cid.Undef) }
	c.onHead.Store(&announce)
	t.Cleanup(func() { c.onHead.Store(nil) })
}

func TestFrequentAnnouncesDoNotStarveTheBacklog(t *testing.T) {
	t.Parallel()
	c, _ := longChain(t, 5*minWalkAds)
	n := openNode(t, vfs.NewMem(), c)
	announceContinuously(t, n, c)
	n.notify(c, c.head)
	n.until("the whole chain is applied", func() bool { return n.store.ProgressSummary(c.id()).Mark.Ad == c.head })
}

func TestFrequentAnnouncesDoNotStarveReprocessing(t *testing.T) {
	t.Parallel()
	c, ads := longChain(t, 5*minWalkAds)
	n := openNode(t, vfs.NewMem(), c)
	n.sync(c)
	before := c.timesAsked(ads[0])
	announceContinuously(t, n, c)
	if err := n.i.Sync(c.id(), SyncOptions{Addrs: busyAddrs, Resync: true}); err != nil {
		t.Fatal(err)
	}
	n.until("the oldest advertisement is fetched again", func() bool { return c.timesAsked(ads[0]) > before })
}

// TestCancelledWalkAppliesItsRemovals stops a sync in the middle of a chain, as a shutdown or a handoff does. The indexer reports the
// recorded advertisements as read, so frontends rely on their removals.
func TestCancelledWalkAppliesItsRemovals(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *testNetwork) {
		const contexts = 20
		c, server := n.newPublisher()
		for i := range contexts {
			n.announce(c.add(fmt.Sprint(i)), server)
			n.wantIndexedWithin(time.Minute, c, fmt.Sprint(i))
		}
		for i := range contexts {
			slow := c.add(fmt.Sprint("slow ", i))
			server.slowDown(time.Hour, func(r *http.Request) bool { return path.Base(r.URL.Path) == slow.String() })
			n.announce(c.remove(fmt.Sprint(i)), server)
			time.Sleep(stallDelay / 2)
			n.i.Forget(c.id())
			if n.isIndexed(c, fmt.Sprint(i)) {
				t.Fatalf("context %d is found, although the walk has read its removal", i)
			}
		}
	})
}
