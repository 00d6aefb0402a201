package ingest

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// wantPrimary lets pending work finish, and then checks that s is the publisher's primary address.
func (n *testNetwork) wantPrimary(s *testServer) {
	n.t.Helper()
	time.Sleep(10 * time.Second)
	if got := n.store.PublisherAddrs(s.chain.id()); got[0] != s.addr.String() {
		n.t.Fatalf("got addresses %v, want %s first", got, s.addr)
	}
}

func TestPublisherMovesOftenAndBack(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *testNetwork) {
		c, first := n.newPublisher()
		at := first
		moveTo := func(next *testServer) {
			at.down.Store(true)
			next.down.Store(false)
			at = next
			n.announce(c.head, next)
			n.wantPrimary(next)
		}
		moveTo(n.serve(c))
		moveTo(first)
		for range 2 * maxPublisherAddrs {
			moveTo(n.serve(c))
		}
		moveTo(first)
		c.add("second")
		n.poll(c)
		n.wantIndexedWithin(time.Second, c, "second")
	})
}

func TestAddressAnnouncedWhileTheOldOneWorksIsUsedLater(t *testing.T) {
	for name, retire := range map[string]func(*testServer){
		"old address fails":      func(s *testServer) { s.down.Store(true) },
		"old address goes stale": func(s *testServer) { s.freezeHead() },
	} {
		t.Run(name, func(t *testing.T) {
			inNetwork(t, func(t *testing.T, n *testNetwork) {
				c, old := n.newPublisher()
				// Forged announces use up the rate limit for checking new addresses. The check of the genuine address must only be
				// postponed.
				for range 20 {
					forged := n.serve(c).slowDown(time.Hour, anyRequest)
					n.announce(c.head, forged)
					time.Sleep(time.Second)
				}
				moved := n.serve(c)
				n.announce(c.head, moved)
				time.Sleep(time.Minute)
				n.wantPrimary(old)
				retire(old)
				c.add("second")
				n.poll(c)
				n.wantIndexedWithin(3*time.Second, c, "second")
				n.wantPrimary(moved)
			})
		})
	}
}

func TestPublisherMovesWithANewChainWhileTheOldServerRuns(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *testNetwork) {
		c, _ := n.newPublisher()
		restarted := chainOf(t, c.key)
		moved := n.serve(restarted)
		n.announce(restarted.add("second"), moved)
		n.wantIndexedWithin(3*time.Second, c, "second")
		n.poll(c)
		n.wantPrimary(moved)
	})
}

func TestPublisherMovesWithABacklog(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *testNetwork) {
		c, old := n.newPublisher()
		old.slowDown(time.Second, forBlocks("EntryChunk"))
		for k := range 200 {
			c.add(fmt.Sprint(k))
		}
		n.announce(c.head, old)
		time.Sleep(time.Second / 2)
		old.down.Store(true)
		time.Sleep(time.Minute)
		n.announce(c.head, n.serve(c))
		for k := range 200 {
			n.wantIndexedWithin(10*time.Second, c, fmt.Sprint(k))
		}
	})
}

func TestOldAddressThatHangsDoesNotDelayAMove(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *testNetwork) {
		c, old := n.newPublisher()
		old.slowDown(time.Hour, anyRequest)
		n.poll(c)
		time.Sleep(5 * time.Minute) // by now, the pending request to the old address has the longest possible timeout
		n.announce(c.add("second"), n.serve(c))
		n.wantIndexedWithin(3*time.Second, c, "second")
	})
}

func TestForgedAnnouncesDoNotDisplaceWorkingAddresses(t *testing.T) {
	for name, delay := range map[string]time.Duration{"quick publisher": 0, "slow publisher": 4 * time.Second} {
		t.Run(name, func(t *testing.T) {
			inNetwork(t, func(t *testing.T, n *testNetwork) {
				c, genuine := n.newPublisher()
				genuine.slowDown(delay, forHead)
				fallback := n.serve(c)
				n.announce(c.head, genuine, fallback)
				time.Sleep(time.Minute)
				for range 2 * maxPublisherAddrs {
					n.announce(c.head, n.serve(c).freezeHead())
					n.wantPrimary(genuine)
					n.announce(testCID(t, "made up"), n.serve(c).freezeHead())
					n.wantPrimary(genuine)
				}
				if got := n.store.PublisherAddrs(c.id()); !slices.Contains(got, fallback.addr.String()) {
					t.Errorf("got addresses %v, want %s among them", got, fallback.addr)
				}
			})
		})
	}
}

func TestForgedAddressesThatHangDoNotDelayNewContent(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *testNetwork) {
		c, genuine := n.newPublisher()
		for k := range 10 {
			var forged []*testServer
			for range maxAnnouncedAddrs {
				forged = append(forged, n.serve(c).slowDown(time.Hour, anyRequest))
			}
			n.announce(testCID(t, "made up"), forged...)
			time.Sleep(time.Second)
			n.announce(c.add(fmt.Sprint(k)), genuine)
			n.wantIndexedWithin(2*time.Second, c, fmt.Sprint(k))
		}
	})
}

func TestForgedAddressLosesThePlaceItWonDuringAnOutage(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *testNetwork) {
		c, genuine := n.newPublisher()
		genuine.down.Store(true)
		n.announce(c.head, n.serve(c))
		time.Sleep(time.Minute)
		genuine.down.Store(false)
		n.announce(c.head, genuine)
		n.wantPrimary(genuine)
	})
}

// An indexer that has taken over a chain does not know the advertisements from before the takeover. A replayed old head therefore
// looks new to the indexer.
func TestReplayedOldHeadDoesNotRestoreRemovedContent(t *testing.T) {
	inNetwork(t, func(t *testing.T, n *testNetwork) {
		c := newTestChain(t)
		oldHead := c.add("removed")
		replay := n.serve(c).freezeHead()
		takenOverAt := c.remove("removed")
		if err := n.store.SetMark(c.id(), takenOverAt); err != nil {
			t.Fatal(err)
		}
		genuine := n.serve(c)
		n.announce(c.add("kept"), genuine)
		n.wantIndexedWithin(time.Second, c, "kept")
		n.announce(oldHead, replay)
		n.wantPrimary(genuine)
		n.poll(c)
		n.wantPrimary(genuine)
		if n.isIndexed(c, "removed") {
			t.Error("removed content is found again")
		}
	})
}
