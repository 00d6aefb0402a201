package ingest

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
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
