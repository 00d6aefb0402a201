package ingest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/internal/features/newcomers"
	"github.com/signpost-index/signpost/internal/network/httpath"
)

func defaultTryLimits() *tryLimits {
	return newTryLimits(triesASecond, rate.Every(time.Minute/hostTriesAMinute))
}

// hostAddrs returns the address of the nth test host. No test connects to it.
func hostAddrs(n int) []multiaddr.Multiaddr {
	return httpath.Parse([]string{fmt.Sprintf("/ip4/127.1.%d.%d/tcp/80/http", n/256, n%256)})
}

// waitForAttempt returns how long an attempt at addrs has to wait.
func waitForAttempt(t *testing.T, l *tryLimits, id peer.ID, addrs []multiaddr.Multiaddr, announced bool) time.Duration {
	start := time.Now()
	l.roster.Add(id, newcomers.HostOf(addrs), start)
	a := l.request(id, l.hosts.Resolve(t.Context(), addrs), announced)
	defer l.withdraw(a)
	select {
	case <-a.granted:
	case <-t.Context().Done():
	}
	return time.Since(start).Round(time.Millisecond)
}

// TestUnverifiedPublishersShareLimits checks the per-host and global rate limits on requests to publishers that have never served a valid
// head. Without these limits, anyone could flood a victim by announcing publishers at the victim's address.
func TestUnverifiedPublishersShareLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := defaultTryLimits()
		l.hosts.Lookup = func(context.Context, string) ([]net.IPAddr, error) {
			return []net.IPAddr{{IP: net.IPv4(192, 0, 2, 1)}}, nil
		}
		expect := func(what, addr string, announced bool, want time.Duration) {
			t.Helper()
			if got := waitForAttempt(t, l, "publisher", httpath.Parse([]string{addr}), announced); got != want {
				t.Errorf("%s waits for %s, want %s", what, got, want)
			}
		}
		const victim = "/ip4/192.0.2.1/tcp/80/http"
		for port := range hostTriesAMinute {
			expect("an attempt within the burst", fmt.Sprintf("/ip4/192.0.2.1/tcp/%d/http", 1+port), true, 0)
		}
		expect("the first attempt at another address", "/ip4/192.0.2.2/tcp/80/http", true, 0)
		expect("one more at a name of the same address", "/dns/name.example/tcp/80/http", true, 10*time.Second)
		expect("a retry, which must leave one token,", victim, false, 20*time.Second)
		expect("the attempt that takes this token", victim, true, 0)

		time.Sleep(time.Second)
		l.refund(t.Context(), httpath.Parse([]string{victim})[0])
		expect("the attempt after a success", victim, true, 0)
		l.refund(t.Context(), httpath.Parse([]string{victim})[0])
		for n := range triesASecond {
			expect("an attempt within the total burst", fmt.Sprintf("/ip4/192.0.2.%d/tcp/80/http", 10+n), true, 0)
		}
		expect("one more in this second", "/ip4/192.0.2.99/tcp/80/http", true, 100*time.Millisecond)
	})
}

// Thousands of publishers wait for their first attempt or for a retry, and more keep arriving. A publisher at another host must go first.
func TestNewPublisherIsTriedBeforeACrowd(t *testing.T) {
	const crowd, hosts, seconds = 3000, 500, 20
	for name, announced := range map[string]bool{"first attempts": true, "retries": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := defaultTryLimits()
				var attempts atomic.Int64
				join := func(n int) {
					waitForAttempt(t, l, peer.ID(fmt.Sprint(n)), hostAddrs(n%hosts), announced)
					attempts.Add(1)
				}
				for n := range crowd {
					go join(n)
				}
				synctest.Wait()
				for n := range seconds {
					time.Sleep(time.Second)
					go join(crowd + n)
					if got := waitForAttempt(t, l, peer.ID(fmt.Sprint("new", n)), hostAddrs(hosts+n), true); got > time.Second/2 {
						t.Fatalf("a new publisher waits for %s", got)
					}
				}
				if got, least := attempts.Load(), int64(seconds*triesASecond/2); got < least {
					t.Errorf("the crowd got %d attempts, want at least %d", got, least)
				}
			})
		})
	}
}

// TestUnverifiedPublisherCannotEvadeAddressLimit changes the address of a publisher that is waiting for a rate limit. The rate limit
// of the new address must then apply.
func TestUnverifiedPublisherCannotEvadeAddressLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i := &Ingester{ctx: t.Context(), limits: defaultTryLimits()}
		own, victim := hostAddrs(1), hostAddrs(2)
		for range hostTriesAMinute {
			i.limits.hosts.Take(i.limits.hosts.Resolve(t.Context(), append(own, victim...)), time.Now())
		}
		w := newWorker(i, "publisher")
		w.put(syncRequest{addrs: own})
		var admitted atomic.Bool
		go func() {
			for w.ctx.Err() == nil && !admitted.Load() {
				admitted.Store(w.admit())
			}
		}()
		synctest.Wait()
		i.mu.Lock()
		w.next.addrs = victim
		i.mu.Unlock()
		i.limits.refund(t.Context(), own[0])
		synctest.Wait()
		if admitted.Load() {
			t.Error("the later announce is tried at an address that has used up its limit")
		}
	})
}

// crowdedNode returns a node at which only c responds, and a function that announces a new, dead publisher at the nth host.
func crowdedNode(t *testing.T, c *testChain) (n *testNode, announce func(host int) (peer.ID, error)) {
	n = openNode(t, vfs.NewMem(), c)
	n.i.tryUnverifiedFor = time.Hour
	n.i.cfg.RetryMin, n.i.cfg.AdRetryMax, n.i.cfg.Failed = time.Hour, time.Hour, nil
	n.i.limits = defaultTryLimits()
	dial := n.i.cfg.Dial
	n.i.cfg.Dial = func(info peer.AddrInfo) (Publisher, error) {
		if info.ID != c.id() {
			return nil, errNobodyThere
		}
		return dial(info)
	}
	return n, func(host int) (peer.ID, error) {
		id := newTestChain(t).id()
		return id, n.i.Announce(t.Context(), peer.AddrInfo{ID: id, Addrs: hostAddrs(host)}, testCID(t, "head"))
	}
}

func TestCrowdIsRefusedAndForgotten(t *testing.T) {
	c := newTestChain(t)
	c.content("a", 3)
	n, announce := crowdedNode(t, c)
	brieflyDown, err := announce(1)
	for count := 0; count < newcomers.Room && err == nil; count++ {
		_, err = announce(2)
	}
	if err != nil {
		t.Fatal(err)
	}
	n.until("the crowd is refused", func() bool {
		_, err := announce(2)
		return errors.Is(err, ErrBusy) && errors.Is(err, newcomers.ErrCrowded)
	})
	n.notify(c, c.head)
	n.untilApplied(c, c.head)

	n.i.forgetCrowd(time.Now().Add(2 * time.Minute))
	n.until("only the publisher that is briefly down is left", func() bool {
		stored, err := n.store.Announced()
		n.i.mu.Lock()
		defer n.i.mu.Unlock()
		return err == nil && len(stored) == 1 && len(n.i.workers) == 1 && n.i.workers[brieflyDown] != nil && n.i.status.Len() == 2
	})
}

func TestHostWithMostUnverifiedPublishersMakesRoom(t *testing.T) {
	n, announce := crowdedNode(t, newTestChain(t))
	n.i.maxUnverified = 20
	brieflyDown, _ := announce(1)
	n.until("it has failed", func() bool { return n.i.Unfetched().Publishers == 1 })
	for range 2 * n.i.maxUnverified {
		_, _ = announce(2) // some are refused
	}
	if _, err := announce(3); err != nil {
		t.Errorf("the first publisher at a host: %v", err)
	}
	n.i.mu.Lock()
	defer n.i.mu.Unlock()
	if len(n.i.unverified) > n.i.maxUnverified || n.i.unverified[brieflyDown] == nil {
		t.Errorf("%d publishers are kept, want at most %d, including the only one of its host", len(n.i.unverified), n.i.maxUnverified)
	}
}

// The store has room for a limited number of announces from unverified publishers, so those of released publishers must not stay.
func TestReleasedPublisherLeavesNoAnnounce(t *testing.T) {
	n, announce := crowdedNode(t, newTestChain(t))
	id, _ := announce(1)
	n.until("it has failed", func() bool { return n.i.Unfetched().Publishers == 1 })
	n.i.Forget(id)
	if stored, err := n.store.Announced(); err != nil || len(stored) > 0 {
		t.Errorf("stored announces: got %v, %v, want none", stored, err)
	}
}
