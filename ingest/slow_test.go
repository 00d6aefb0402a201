package ingest

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

func TestSlowPublisherIsIndexedAfterOneAnnounce(t *testing.T) {
	for name, match := range map[string]func(*http.Request) bool{
		"head": forHead, "advertisement": forBlocks(ipnihttp.HintAdvertisement), "entries": forBlocks(ipnihttp.HintEntryChunk),
	} {
		for delay, limit := range map[time.Duration]time.Duration{25 * time.Second: 50 * time.Second, 4 * time.Minute: 9 * time.Minute} {
			t.Run(fmt.Sprint(name, " after ", delay), func(t *testing.T) {
				inNetwork(t, func(t *testing.T, n *testNetwork) {
					c := newTestChain(t)
					n.announce(c.add("slow"), n.serve(c).slowDown(delay, match))
					n.wantIndexedWithin(limit, c, "slow")
					time.Sleep(time.Second)
					if failure, _ := n.store.PublisherError(c.id()); failure != "" {
						t.Errorf("the indexed publisher still has the error %q", failure)
					}
				})
			})
		}
	}
}

func TestSlowPublishersDoNotStarveOthers(t *testing.T) {
	const sessions = 2
	for name, tc := range map[string]struct {
		publishers int
		match      func(*http.Request) bool
	}{
		"slow entries":                 {3 * sessions, forBlocks(ipnihttp.HintEntryChunk)},
		"slow heads":                   {3 * sessions, forHead},
		"more than overtime can carry": {7 * sessions, forBlocks(ipnihttp.HintEntryChunk)},
	} {
		t.Run(name, func(t *testing.T) {
			inNetwork(t, func(t *testing.T, n *testNetwork) {
				n.i.slots = newSlots(sessions, sessionTimeSlice)
				quick, quickServer := n.newPublisher()
				var slow []*testServer
				for range tc.publishers {
					_, s := n.newPublisher()
					slow = append(slow, s)
				}
				for _, s := range slow {
					n.announce(s.chain.add("slow"), s.slowDown(150*time.Second, tc.match))
				}
				// At worst, every slow publisher is ahead in the queue and uses one time slice.
				limit := time.Duration(tc.publishers/sessions) * sessionTimeSlice * 3 / 2
				for k := range 20 {
					n.announce(quick.add(fmt.Sprint(k)), quickServer)
					n.wantIndexedWithin(limit, quick, fmt.Sprint(k))
					time.Sleep(15 * time.Second)
				}
				for _, s := range slow {
					n.wantIndexedWithin(15*time.Minute, s.chain, "slow")
				}
			})
		})
	}
}

func TestContentIsFoundSoonAfterALaggingHeadCatchesUp(t *testing.T) {
	const s = time.Second
	for lag, limit := range map[time.Duration]time.Duration{s: 2 * s, 20 * s: 3 * s, 45 * s: 3 * s, 120 * s: 3 * s, 300 * s: 6 * s} {
		t.Run(lag.String(), func(t *testing.T) {
			inNetwork(t, func(t *testing.T, n *testNetwork) {
				c, server := n.newPublisher()
				server.freezeHead()
				n.announce(c.add("second"), server)
				time.Sleep(lag)
				if n.isIndexed(c, "second") {
					t.Fatal("an advertisement was indexed before the signed head named it")
				}
				server.frozenHead.Store(nil)
				n.wantIndexedWithin(limit, c, "second")
			})
		})
	}
}

func TestAnnounceOfUnservedHeadHasBoundedCost(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *testNetwork) {
		_, server := n.newPublisher()
		n.announce(testCID(t, "made up"), server)
		time.Sleep(2 * headLagTimeout)
		n.idle()
		if got := server.headRequests.Load(); got > 300 {
			t.Errorf("got %d requests for the head, want at most 300", got)
		}
	})
}

func TestSlowEntriesAreNotMistakenForBrokenOnes(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *testNetwork) {
		const ads, delay = 200, 25 * time.Second
		c := newTestChain(t)
		for k := range ads {
			c.add(fmt.Sprint(k))
		}
		start := time.Now()
		n.announce(c.head, n.serve(c).slowDown(delay, forBlocks(ipnihttp.HintEntryChunk)))
		for k := range ads {
			n.wantIndexedWithin(ads*delay/firstLanes-time.Since(start), c, fmt.Sprint(k))
		}
		t.Logf("the chain took %v", time.Since(start))
	})
}
