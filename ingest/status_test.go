package ingest

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// TestIndexTimesAreBounded checks that a publisher's status keeps at most a week of indexing times, in periods of six hours.
func TestIndexTimesAreBounded(t *testing.T) {
	at := time.Date(2026, 12, 1, 5, 59, 0, 0, time.UTC)
	times := addIndexTime(nil, at, 3*time.Second)
	times = addIndexTime(times, at, time.Second)
	if got := times[0]; len(times) != 1 || got != (IndexTime{at.Truncate(indexPeriod), 2, 1, 3}) {
		t.Errorf("two ads in one period: %+v", times)
	}
	for range 1000 {
		at = at.Add(time.Hour)
		times = addIndexTime(times, at, time.Second)
	}
	if len(times) != indexPeriods || at.Sub(times[0].Start) >= indexPeriod || at.Sub(times[indexPeriods-1].Start) > indexPeriods*indexPeriod {
		t.Errorf("%d periods from %v to %v", len(times), times[len(times)-1].Start, times[0].Start)
	}
}

// TestStatusReadDoesNotAllocate checks that taking a snapshot of a status does not allocate, because an assigner reads the status of
// every publisher each second. Later updates of the status must nevertheless leave the snapshot unchanged.
func TestStatusReadDoesNotAllocate(t *testing.T) {
	e := statusEntry{noteChange: func() {}}
	for range 2 * historyLength {
		e.begin(1)
		e.indexed(time.Second)
		e.end(nil)
	}
	before := e.snapshot(time.Now())
	if n := testing.AllocsPerRun(100, func() { e.snapshot(time.Now()) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
	e.indexed(time.Minute)
	e.begin(1)
	e.end(nil)
	if got := before.IndexTimes[0]; got.Ads != 2*historyLength || len(before.ScanHistory) != historyLength {
		t.Errorf("a status has changed after it was read: %+v", got)
	}
}

// TestStatusAwaitsOnlyNewAdOfUnreachablePublisher checks that Awaited is true only while a newly announced ad cannot be fetched. It is
// false if the announce repeats a known ad, or if the announced ad turns out not to be in the chain.
func TestStatusAwaitsOnlyNewAdOfUnreachablePublisher(t *testing.T) {
	c := newTestChain(t)
	old := c.put("old", testMultihashes(t, "old", 3))
	n := openNode(t, vfs.NewMem(), c)
	// Retry slowly, because each failed attempt is queued in n.failed.
	n.i.cfg.RetryMin, n.i.cfg.RetryMax = 100*time.Millisecond, 200*time.Millisecond
	n.i.headLagTimeout = time.Hour
	var away atomic.Bool
	dial := n.i.cfg.Dial
	n.i.cfg.Dial = func(ai peer.AddrInfo) (Publisher, error) {
		pub, err := dial(ai)
		if away.Load() {
			pub = silent{pub}
		}
		return pub, err
	}
	awaited := func(head cid.Cid, failure string) bool {
		t.Helper()
		n.notify(c, head)
		n.until(failure, func() bool {
			said, _ := n.store.PublisherError(c.id())
			return strings.Contains(said, failure)
		})
		return n.i.Awaited(c.id())
	}
	n.notify(c, old)
	n.untilApplied(c, old)
	n.idle()
	away.Store(true)
	if awaited(old, "timed out") {
		t.Error("an ad that is indexed is awaited")
	}
	head := c.put("new", testMultihashes(t, "new", 3))
	n.notify(c, head)
	n.until("the new ad is awaited", func() bool { return n.i.Awaited(c.id()) })
	away.Store(false)
	if awaited(testCID(t, "forged"), ErrNotInChain.Error()) {
		t.Error("a forged ad is awaited")
	}
}

func TestGoodAnnounceEndsTheErrorOfAWrongOne(t *testing.T) {
	c := newTestChain(t)
	old := c.put("old", testMultihashes(t, "old", 3))
	n := openNode(t, vfs.NewMem(), c)
	n.i.cfg.RetryMin, n.i.cfg.RetryMax = 100*time.Millisecond, 200*time.Millisecond
	n.i.headLagTimeout = time.Hour
	hasError := func() bool {
		said, _ := n.store.PublisherError(c.id())
		return said != ""
	}
	n.notify(c, old)
	n.untilApplied(c, old)
	n.notify(c, testCID(t, "forged"))
	n.until("the wrong announce is reported", hasError)
	head := c.put("new", testMultihashes(t, "new", 3))
	n.notify(c, head)
	n.untilApplied(c, head)
	n.until("the error ends", func() bool { return !hasError() })
}

func TestHeadFoundByTheRetryOfAWrongAnnounceIsNotTimedFromIt(t *testing.T) {
	c := newTestChain(t)
	old := c.put("old", testMultihashes(t, "old", 3))
	n := openNode(t, vfs.NewMem(), c)
	n.i.cfg.RetryMin, n.i.cfg.RetryMax = 100*time.Millisecond, 200*time.Millisecond
	n.i.headLagTimeout = time.Hour
	n.notify(c, old)
	n.untilApplied(c, old)
	n.notify(c, testCID(t, "forged"))
	n.until("the wrong announce is reported", func() bool {
		said, _ := n.store.PublisherError(c.id())
		return said != ""
	})
	published := time.Now()
	head := c.put("new", testMultihashes(t, "new", 3))
	n.untilApplied(c, head)
	if stages, _ := n.i.Stages(head); stages.Announced.Before(published) {
		t.Errorf("the ad counts as announced %v before it was published", published.Sub(stages.Announced))
	}
}
