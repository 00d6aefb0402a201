package ingest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/network/httpath"
	"github.com/signpost-index/signpost/store"
)

var errNobodyThere = errors.New("nobody there")

// TestUnverifiedPublishersLeaveNoTrace checks that a publisher that never serves a valid head is retried for a while, and then deleted
// from disk and memory.
func TestUnverifiedPublishersLeaveNoTrace(t *testing.T) {
	c := newTestChain(t)
	n := openNode(t, vfs.NewMem(), c)
	n.i.tryUnverifiedFor = time.Second
	n.i.cfg.Dial = func(peer.AddrInfo) (Publisher, error) { return nil, errNobodyThere }
	if err := n.i.Announce(t.Context(), peer.AddrInfo{ID: c.id(), Addrs: httpath.Parse([]string{"/ip4/127.0.0.1/tcp/9/http"})}, testCID(t, "head")); err != nil {
		t.Fatal(err)
	}
	n.until("it is tried again and again", func() bool { return len(n.failed) > 3 })
	if st, ok := n.i.Status(c.id()); !ok || len(st.ScanHistory) == 0 || !strings.Contains(st.ScanHistory[0].Error, errNobodyThere.Error()) || st.NextTry.IsZero() {
		t.Errorf("status %+v lacks the cause or the next try", st)
	}
	n.idle()
	announced, err := n.store.Announced()
	if got := n.store.Publishers(); err != nil || len(got) != 0 || len(announced) != 0 {
		t.Errorf("the store knows %v, %v, %v", got, announced, err)
	}
}

// TestUnverifiedPublisherIsRetriedWithoutAnnounce checks that a publisher that was down when it announced is indexed later without another
// announce.
func TestUnverifiedPublisherIsRetriedWithoutAnnounce(t *testing.T) {
	c := newTestChain(t)
	mhs := testMultihashes(t, "a", 3)
	c.put("a", mhs)
	n := openNode(t, vfs.NewMem(), c)
	n.i.tryUnverifiedFor = time.Hour
	var tries atomic.Int32
	dial := n.i.cfg.Dial
	n.i.cfg.Dial = func(ai peer.AddrInfo) (Publisher, error) {
		if tries.Add(1) < 8 {
			return nil, errNobodyThere
		}
		return dial(ai)
	}
	n.notify(c, c.head)
	n.idle()
	n.wantFound(mhs, "a")
}

// TestUnverifiedPublishersShareLimits checks the per-host and global rate limits on requests to publishers that have never served a valid
// head. Without these limits, anyone could flood a victim by announcing publishers at the victim's address.
func TestUnverifiedPublishersShareLimits(t *testing.T) {
	now := time.Now()
	l := newTryLimits(triesASecond, rate.Every(time.Minute/hostTriesAMinute))
	l.lookup = func(context.Context, string) ([]string, error) { return []string{"192.0.2.1"}, nil }
	hosts := func(addr string) map[string]bool { return l.hostsOf(t.Context(), httpath.Parse([]string{addr})) }
	at := func(addr string) time.Duration { return l.try(hosts(addr), 1, now) }
	for port := range hostTriesAMinute {
		if port == hostTriesAMinute-1 {
			if wait := l.try(hosts("/ip4/192.0.2.1/tcp/80/http"), 2, now); wait != 10*time.Second {
				t.Errorf("a retry that would leave none waits for %s, want 10s", wait)
			}
		}
		if wait := at(fmt.Sprintf("/ip4/192.0.2.1/tcp/%d/http", 1+port)); wait != 0 {
			t.Fatalf("try %d waits for %s", port, wait)
		}
	}
	if wait := at("/dns/name.example/tcp/80/http"); wait != 10*time.Second {
		t.Errorf("one more at a name of the same address waits for %s, want 10s", wait)
	}
	if wait := at("/ip4/192.0.2.2/tcp/80/http"); wait != 0 {
		t.Errorf("the first at another address waits for %s", wait)
	}
	l.refund(t.Context(), httpath.Parse([]string{"/ip4/192.0.2.1/tcp/80/http"})[0])
	if wait := at("/ip4/192.0.2.1/tcp/80/http"); wait != 0 {
		t.Errorf("after a success, the next try waits for %s", wait)
	}
	// Use up the global limit. The earlier attempts count towards it, except for the one that was refunded.
	for n := 0; n < triesASecond-hostTriesAMinute-1; n++ {
		if wait := at(fmt.Sprintf("/ip4/192.0.2.%d/tcp/80/http", 10+n)); wait != 0 {
			t.Fatalf("of all, try %d waits for %s", n, wait)
		}
	}
	if wait := at("/ip4/192.0.2.99/tcp/80/http"); wait <= 0 || wait > 100*time.Millisecond {
		t.Errorf("of all, one more in this second waits for %s, want 100ms", wait)
	}
}

// Unresponsive publishers wait for a token from the rate limiter before each retry. They must not all wake up for every token, and
// they must not delay the first attempt of a newly announced publisher.
func TestWaitingRetriesAreCheapAndYieldToNewPublishers(t *testing.T) {
	const dead, seconds = 1000, 20
	synctest.Test(t, func(t *testing.T) {
		waiting := &Ingester{ctx: t.Context(), unverified: make(map[peer.ID]*worker), limits: newTryLimits(triesASecond, rate.Inf)}
		for n := range dead {
			id := peer.ID(fmt.Sprint(n))
			waiting.unverified[id] = newWorker(waiting, id)
		}
		var checks, attempts atomic.Int64
		for _, w := range waiting.unverified {
			go func() {
				for wait.For(t.Context(), time.Until(w.retryAt)) {
					checks.Add(1)
					if w.admit() {
						attempts.Add(1)
						return
					}
				}
			}()
		}
		for range seconds {
			time.Sleep(time.Second)
			announced := newWorker(waiting, "new")
			announced.fresh = true
			if !announced.admit() {
				t.Fatal("a new publisher waits behind the retries")
			}
		}
		if got, limit := checks.Load(), int64(dead+5*seconds*triesASecond); got > limit {
			t.Errorf("the workers checked the limits %d times, want at most %d", got, limit)
		}
		if got, least := attempts.Load(), int64(seconds*triesASecond/4); got < least {
			t.Errorf("%d retries were admitted, want at least %d", got, least)
		}
	})
}

// TestUnverifiedPublisherCannotEvadeAddressLimit changes the address of a publisher that is waiting for a rate limit. The rate limit
// of the new address must then apply.
func TestUnverifiedPublisherCannotEvadeAddressLimit(t *testing.T) {
	c := newTestChain(t)
	i := openNode(t, vfs.NewMem(), c).i
	i.limits = newTryLimits(rate.Inf, rate.Every(time.Minute/hostTriesAMinute))
	own, victim := httpath.Parse([]string{"/ip4/192.0.2.1/tcp/80/http"}), httpath.Parse([]string{"/ip4/192.0.2.2/tcp/80/http"})
	for _, addrs := range [][]multiaddr.Multiaddr{own, victim} {
		for range hostTriesAMinute {
			i.limits.try(i.limits.hostsOf(t.Context(), addrs), 1, time.Now())
		}
	}
	w := newWorker(i, c.id())
	w.hasNext, w.next.addrs = true, own
	if w.admit() {
		t.Fatal("tried at an address that has used up its limit")
	}
	i.limits.refund(t.Context(), own[0])
	w.next.addrs = victim
	if w.admit() {
		t.Error("the later announce is tried at an address that has used up its limit")
	}
}

// TestUnverifiedPublisherWithMostFailuresIsEvicted checks that when there are too many unverified publishers, the one that has failed most
// often is evicted. A publisher that has served a valid head must never be evicted.
func TestUnverifiedPublisherWithMostFailuresIsEvicted(t *testing.T) {
	known, first, second, third := newTestChain(t), newTestChain(t), newTestChain(t), newTestChain(t)
	known.put("a", testMultihashes(t, "a", 1))
	n := openNode(t, vfs.NewMem(), known)
	n.i.tryUnverifiedFor, n.i.maxUnverified = time.Hour, 2
	n.sync(known)
	n.i.cfg.RetryMin, n.i.cfg.AdRetryMax = time.Hour, time.Hour
	n.i.cfg.Dial = func(peer.AddrInfo) (Publisher, error) { return nil, errNobodyThere }
	known.put("b", testMultihashes(t, "b", 1))
	failures := func(id peer.ID) int {
		n.i.mu.Lock()
		defer n.i.mu.Unlock()
		if w := n.i.unverified[id]; w != nil {
			return w.failures
		}
		return -1
	}
	for _, c := range []*testChain{known, first, second} {
		n.notify(c, testCID(t, "head"))
		n.until("it has failed", func() bool { return len(n.failed) > 0 })
		<-n.failed
	}
	n.until("both are counted", func() bool { return failures(first.id()) == 1 && failures(second.id()) == 1 })
	n.i.mu.Lock()
	n.i.unverified[second.id()].failures = 7
	n.i.mu.Unlock()
	n.notify(third, testCID(t, "head"))
	if failures(first.id()) < 0 || failures(second.id()) >= 0 || failures(third.id()) < 0 {
		t.Error("want the second one dropped, which failed most often")
	}
	n.i.mu.Lock()
	defer n.i.mu.Unlock()
	if n.i.workers[known.id()] == nil {
		t.Error("the known publisher was dropped")
	}
}

// TestLaggingHeadIsFoundLater simulates a cache in front of the publisher that serves an outdated head for a while. The ingester must keep
// polling the head until it can index the announced ad.
func TestLaggingHeadIsFoundLater(t *testing.T) {
	c := newTestChain(t)
	old := c.put("old", testMultihashes(t, "old", 3))
	n := openNode(t, vfs.NewMem(), c)
	n.i.headLagTimeout = time.Hour
	n.sync(c)
	mhs := testMultihashes(t, "new", 3)
	head := c.put("new", mhs)
	var shown atomic.Int32
	n.i.cfg.Dial = func(ai peer.AddrInfo) (Publisher, error) {
		return lagging{FromSource(ai.ID, c), func() cid.Cid {
			if shown.Add(1) < 8 {
				return old
			}
			return head
		}}, nil
	}
	n.notify(c, head)
	n.idle()
	n.wantFound(mhs, "new")
}

// lagging is a Publisher behind a cache.
type lagging struct {
	Publisher
	head func() cid.Cid
}

func (l lagging) Head(ctx context.Context) (*schema.SignedHead, error) {
	head, err := l.Publisher.Head(ctx)
	if err != nil {
		return nil, err
	}
	shown := *head
	shown.Head = l.head()
	return &shown, nil
}

// TestAnnounceRetriesDelayedAds checks that each announce immediately retries the failed ads, even if the head is
// unchanged.
func TestAnnounceRetriesDelayedAds(t *testing.T) {
	c := newTestChain(t)
	first, second := testMultihashes(t, "first", 3), testMultihashes(t, "second", 3)
	lost := c.put("first", first)
	n := openNode(t, vfs.NewMem(), c)
	n.i.cfg.AdRetryMin, n.i.cfg.AdRetryMax = time.Hour, time.Hour
	entries := c.entries(first, 10)
	missing := func(k cid.Cid, _ ipnihttp.Hint) error {
		if k == entries {
			return ipnihttp.ErrNotFound
		}
		return nil
	}
	c.setFault(missing)
	for tries := range 3 {
		n.notify(c, c.head)
		n.until("the entries were asked for", func() bool { return c.timesAsked(entries) > tries })
	}
	var trouble store.Trouble
	n.until("the ad is delayed", func() bool { trouble = n.verdict(lost).Trouble; return trouble.Attempts > 0 })
	if trouble.Attempts > 1 || time.Until(trouble.Next) > 90*time.Minute {
		t.Errorf("announces have lengthened the pause: %+v", trouble)
	}
	c.setFault(nil)
	n.notify(c, c.head)
	n.until("it is indexed", func() bool { return len(n.found(first[0])) == 1 })
	c.setFault(missing)
	c.put("second", second)
	n.sync(c)
}

// TestAnnounceFloodCausesFewRetries checks that announces trigger at most maxEarlyRetries retries. After that, the normal backoff
// applies.
func TestAnnounceFloodCausesFewRetries(t *testing.T) {
	c := newTestChain(t)
	mhs := testMultihashes(t, "lost", 3)
	entries := c.entries(mhs, 10)
	c.put("lost", mhs)
	n := openNode(t, vfs.NewMem(), c)
	n.i.cfg.AdRetryMin, n.i.cfg.AdRetryMax = time.Hour, time.Hour
	c.setFault(func(k cid.Cid, _ ipnihttp.Hint) error {
		if k == entries {
			return ipnihttp.ErrNotFound
		}
		return nil
	})
	for heads := range int32(5 * maxEarlyRetries) {
		n.notify(c, c.head)
		n.until("the head was asked for", func() bool { return c.heads.Load() > heads })
	}
	if asked := c.timesAsked(entries); asked < 2 || asked > maxEarlyRetries+1 {
		t.Errorf("the entries were asked for %d times", asked)
	}
}

// TestLaggingHeadIsPolledAtNextAnnounce checks that after the publisher has served an outdated head, the next announce makes the
// ingester request the head immediately, regardless of the current backoff.
func TestLaggingHeadIsPolledAtNextAnnounce(t *testing.T) {
	c := newTestChain(t)
	old := c.put("old", testMultihashes(t, "old", 3))
	n := openNode(t, vfs.NewMem(), c)
	n.i.headLagTimeout, n.i.cfg.RetryMax = time.Hour, time.Hour
	n.sync(c)
	mhs := testMultihashes(t, "new", 3)
	head := c.put("new", mhs)
	c.setHead(old)
	n.notify(c, head)
	n.until("the next try is far away", func() bool {
		st, ok := n.i.Status(c.id())
		return ok && time.Until(st.NextTry) > time.Second
	})
	c.setHead(head)
	before, _ := n.i.Status(c.id())
	n.notify(c, head)
	n.until("it is indexed", func() bool { return len(n.found(mhs[0])) == 1 })
	if !time.Now().Before(before.NextTry) {
		t.Error("it was found with the next try only")
	}
}

// TestLaggingHeadDoesNotWaitForBacklog checks that an outdated head is polled again while a session is still busy with older ads.
func TestLaggingHeadDoesNotWaitForBacklog(t *testing.T) {
	c := newTestChain(t)
	slow := testMultihashes(t, "slow", 3)
	entries := c.entries(slow, 10)
	old := c.put("slow", slow)
	n := openNode(t, vfs.NewMem(), c)
	n.i.headLagTimeout, n.i.cfg.RetryMin, n.i.cfg.RetryMax = time.Hour, 50*time.Millisecond, 50*time.Millisecond
	let := make(chan struct{})
	goOn := sync.OnceFunc(func() { close(let) })
	t.Cleanup(goOn)
	c.setFault(func(k cid.Cid, _ ipnihttp.Hint) error {
		if k == entries {
			<-let
		}
		return nil
	})
	n.notify(c, old)
	n.until("a lane works", func() bool { return c.timesAsked(entries) > 0 })
	mhs := testMultihashes(t, "new", 3)
	head := c.put("new", mhs)
	c.setHead(old)
	n.notify(c, head)
	n.until("the next try waits", func() bool { st, _ := n.i.Status(c.id()); return !st.NextTry.IsZero() })
	c.setHead(head)
	n.until("the new ad is indexed", func() bool { return len(n.found(mhs[0])) == 1 })
	goOn()
	n.idle()
}
