package ingest

import (
	"fmt"
	"net/http"
	"path"
	"testing"
	"time"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

// announceBacklog announces a chain whose entries are each served after the given delay. Later ads have no delay.
func (n *testNetwork) announceBacklog(ads int, delay time.Duration) *testServer {
	c := newTestChain(n.t)
	old := make(map[string]bool)
	for k := range ads {
		_, entries := c.content(fmt.Sprintf("%sold %d", c.id(), k), 1) // the multihash that isIndexed looks up
		old[entries.String()] = true
	}
	server := n.serve(c).slowDown(delay, func(r *http.Request) bool {
		return forBlocks(ipnihttp.HintEntryChunk)(r) && old[path.Base(r.URL.Path)]
	})
	n.announce(c.head, server)
	return server
}

// occupyCPU takes all CPU slots of a capacity, and returns them.
func (n *testNetwork) occupyCPU(c capacity) (taken []*slot) {
	for range max(n.i.cfg.Processors, 2) + spareCPUSlots {
		s, err := c.cpuSlots.acquire(n.t.Context(), new(account))
		if err != nil {
			n.t.Fatal(err)
		}
		taken = append(taken, s)
	}
	return taken
}

// Lanes keep their CPU slots while the store makes their content wait for a compaction.
func TestRemovalsDoNotWaitForTheCPUSlotsOfLanes(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *testNetwork) {
		c, server := n.newPublisher()
		for _, s := range append(n.occupyCPU(n.i.capacity), n.occupyCPU(n.i.express)...) {
			defer s.release()
		}
		removal := c.remove("removed")
		n.announce(removal, server)
		time.Sleep(time.Second)
		if got := n.store.ProgressSummary(c.id()).Mark.Ad; got != removal {
			t.Errorf("got the checkpoint %s, want the removal %s", got, removal)
		}
	})
}

func TestNewAdsOvertakeABacklogThatHasAllCPUs(t *testing.T) {
	for name, ads := range map[string]int{"short backlog": 100, "throttled walk": maxFresh/4 + 2*scanBatch} {
		t.Run(name, func(t *testing.T) {
			inNetwork(t, func(t *testing.T, n *testNetwork) {
				caughtUp, caughtUpServer := n.newPublisher()
				n.occupyCPU(n.i.capacity)
				busy := n.announceBacklog(ads, 0)
				for k := range 3 * maxExpressLanes {
					time.Sleep(time.Second)
					name := fmt.Sprint("new ", k)
					n.announce(busy.chain.add(name), busy)
					n.announce(caughtUp.add(name), caughtUpServer)
					n.wantIndexedWithin(time.Second, busy.chain, name)
					n.wantIndexedWithin(time.Second, caughtUp, name)
				}
			})
		})
	}
}

// A session whose time slice has ended must not leave an announce waiting until its lanes have finished.
func TestNewAdsDoNotWaitForTheEndOfASession(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *testNetwork) {
		n.i.slots = newSlots(1, sessionTimeSlice)
		first := n.announceBacklog(2, 18*time.Second)
		time.Sleep(time.Second)
		n.announceBacklog(2, 18*time.Second)
		time.Sleep(2 * sessionTimeSlice)
		n.announce(first.chain.add("new"), first)
		n.wantIndexedWithin(time.Second, first.chain, "new")
		n.wantIndexedWithin(time.Minute, first.chain, "old 0")
	})
}

func TestAnnouncesOvertakeSessionsThatContinueABacklog(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *testNetwork) {
		const slice = time.Second
		n.i.slots = newSlots(1, slice)
		n.i.unverifiedSlots = newSlots(1, time.Hour)
		n.i.maxLanes = 2
		c, server := n.newPublisher()
		var backlogs []*testServer
		for range 8 {
			backlogs = append(backlogs, n.announceBacklog(100, 100*time.Millisecond))
		}
		time.Sleep(12 * slice)
		for k, s := range backlogs {
			if !n.isIndexed(s.chain, "old 0") {
				t.Errorf("publisher %d has had no turn", k)
			}
		}
		n.announce(c.add("new"), server)
		n.wantIndexedWithin(2*slice, c, "new")
		for _, s := range backlogs {
			n.wantIndexedWithin(time.Minute, s.chain, "old 99")
		}
	})
}
