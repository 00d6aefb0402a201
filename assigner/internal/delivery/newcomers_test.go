package delivery

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/assigner/internal/announcetest"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/features/newcomers"
)

// announceAt returns an announce of a test publisher at a test host. No test connects to that host.
func announceAt(publisher, host int) message.Announce {
	an := announcetest.Of(announcetest.Publisher(publisher), "h")
	an.Publisher.Addrs = []multiaddr.Multiaddr{multiaddr.StringCast(fmt.Sprintf("/ip4/127.1.%d.%d/tcp/80/http", host/256, host%256))}
	return an
}

// assignWanted simulates the pool for d. It assigns the publishers that need an owner, and returns their number. The trial of a
// publisher fails unless works returns true.
func (c *tableCase) assignWanted(d time.Duration, works func(peer.ID) bool) (assigned int) {
	if c.pool.dead == nil {
		c.pool.mu.Lock()
		c.pool.dead = make(map[peer.ID]bool)
		c.pool.mu.Unlock()
	}
	for range d / time.Second {
		for _, id := range c.Publishers() {
			if c.pool.Having(id) != nil {
				continue
			}
			c.pool.mu.Lock()
			c.pool.owned[id], c.pool.dead[id] = true, !works(id)
			c.pool.mu.Unlock()
			c.Send(c.pool, id)
			assigned++
		}
		time.Sleep(time.Second)
		synctest.Wait()
	}
	return assigned
}

func (c *tableCase) size() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.by)
}

func TestCrowdCostsLittleAndIsForgotten(t *testing.T) {
	const hosts, perRound, rounds = 100, 1000, 12
	synctest.Test(t, func(t *testing.T) {
		c := newTableCase(t, JournalConfig{})
		defer c.run()()
		brieflyDown := announceAt(10, hosts)
		if err := c.Hear(t.Context(), brieflyDown); err != nil {
			t.Fatal(err)
		}
		next, assigned, refused := 1000, 0, 0
		for round := range rounds {
			for range perRound {
				next++
				if errors.Is(c.Hear(t.Context(), announceAt(next, next%hosts)), newcomers.ErrCrowded) {
					refused++
				}
			}
			working := announceAt(100+round, hosts+1+round)
			if err := c.Hear(t.Context(), working); err != nil || !slices.Contains(c.Publishers(), working.Publisher.ID) {
				t.Fatalf("round %d: a publisher at another host is not wanted immediately; its announce returned %v", round, err)
			}
			assigned += c.assignWanted(10*time.Second, func(id peer.ID) bool { return id == working.Publisher.ID })
		}
		if total := perRound * rounds; assigned > total/8 || refused < total/2 {
			t.Errorf("of %d publishers, %d were assigned and %d refused; want few assigned, and most refused", total, assigned, refused)
		}
		c.assignWanted(2*time.Minute, func(peer.ID) bool { return false })
		c.pool.mu.Lock()
		owned := len(c.pool.owned) - 10
		c.pool.mu.Unlock()
		if want := rounds + 1; c.size() != want || owned != want || c.pool.Having(brieflyDown.Publisher.ID) == nil {
			t.Errorf("%d announces are kept and %d publishers assigned, want %d: those that work, and the one that is briefly down",
				c.size(), owned, want)
		}
	})
}

func TestManyWorkingPublishersOnOneHostAreAllAssigned(t *testing.T) {
	const count = 2000
	synctest.Test(t, func(t *testing.T) {
		c := newTableCase(t, JournalConfig{})
		defer c.run()()
		for n := range count {
			if err := c.Hear(t.Context(), announceAt(10+n, 1)); err != nil {
				t.Fatal(err)
			}
		}
		const oneIn = 50 // a few of them are dead
		works := func(id peer.ID) bool { return id[len(id)-25]%oneIn != 0 }
		if got := c.assignWanted(10*time.Second, works); got != count {
			t.Errorf("%d publishers were assigned, want %d", got, count)
		}
	})
}

func TestPublisherThatNeverWorksIsReleasedAfterAnHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTableCase(t, JournalConfig{})
		defer c.run()()
		dead, working := announcetest.Publisher(10), announcetest.Publisher(11)
		c.mustHear(10, "h")
		c.mustHear(11, "h")
		c.assignWanted(time.Second, func(id peer.ID) bool { return id == working })
		time.Sleep(pool.StaleAfter - time.Minute)
		if c.pool.Having(dead) == nil {
			t.Error("the publisher was released early, although there is room")
		}
		time.Sleep(2 * time.Minute)
		if got := c.Publishers(); c.pool.Having(dead) != nil || !slices.Equal(got, []peer.ID{working}) {
			t.Errorf("wanted publishers: got %v, want only the one that works", got)
		}
	})
}

func TestHostWithMostAnnouncesMakesRoomInTheJournal(t *testing.T) {
	c := newTableCase(t, JournalConfig{Dir: t.TempDir(), Bytes: 64 << 10})
	var err error
	for n := 100; err == nil; n++ {
		err = c.Hear(t.Context(), announceAt(n, 1))
	}
	if !errors.Is(err, ErrJournalFull) {
		t.Fatalf("got %v, want ErrJournalFull", err)
	}
	if err := c.Accept(t.Context(), announceAt(10, 2)); err != nil {
		t.Errorf("the announce of a new publisher at another host: %v", err)
	}
}

func TestForgottenCrowdLeavesTheQueueOfAnUnresponsiveReceiver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTableCase(t, JournalConfig{})
		c.out.set(errors.New("connection refused"))
		defer c.run()()
		for n := range 4 * newcomers.Room {
			_ = c.Hear(t.Context(), announceAt(10+n, 1))
		}
		c.assignWanted(90*time.Second, func(peer.ID) bool { return false })
		if !c.outside[0].isEmpty() {
			t.Error("the queue still has publishers that the table has forgotten")
		}
	})
}
