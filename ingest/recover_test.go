package ingest

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/store"
)

// failing returns the configuration of a store that syncs only on request, and a toggle that makes its disk fail.
func failing() (store.Config, *errorfs.Toggle) {
	broken := &errorfs.Toggle{Injector: errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			return errorfs.ErrInjected
		}
		return nil
	})}
	return store.Config{Dir: "data", FS: errorfs.Wrap(vfs.NewMem(), broken), MemoryBytes: 64 << 20,
		SyncEvery: time.Hour, SyncBytes: 1 << 40}, broken
}

// fail fails the store's disk and waits until the store has recovered.
func (n *testNode) fail(broken *errorfs.Toggle) {
	n.t.Helper()
	recovered := n.store.Recovered()
	broken.On()
	if err := n.store.Sync(); !errors.Is(err, store.ErrFailed) {
		n.t.Fatalf("sync on a broken disk: %v", err)
	}
	broken.Off()
	select {
	case <-recovered:
	case <-time.After(testWait):
		n.t.Fatal("the store did not recover")
	}
}

// know durably stores the publisher's address, as a first sync would.
func (n *testNode) know(c *testChain) {
	n.t.Helper()
	err := n.store.SetPublisherAddrs(c.id(), []string{"/ip4/127.0.0.1/tcp/1/http"})
	if err := errors.Join(err, n.store.Sync()); err != nil {
		n.t.Fatal(err)
	}
}

// run runs the ingester until the test ends.
func (n *testNode) run() {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- n.i.Run(ctx) }()
	n.t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			n.t.Error(err)
		}
	})
}

// TestRecoveryReappliesLostAds checks that ads lost in a disk failure are applied again without a new announce.
func TestRecoveryReappliesLostAds(t *testing.T) {
	c := newTestChain(t)
	a, b := testMultihashes(t, "a", 20), testMultihashes(t, "b", 20)
	c.put("a", a)
	cfg, broken := failing()
	n := openNodeOn(t, cfg, nil, c)
	n.i.syncShortly = func() {} // disable the automatic disk sync, so that the failure loses the second ad
	n.know(c)
	n.run()
	n.until("the first ad is applied", func() bool { return n.store.ProgressSummary(c.id()).Mark.Ad == c.head })
	if err := n.store.Sync(); err != nil {
		t.Fatal(err)
	}
	c.put("b", b)
	n.notify(c, c.head)
	n.until("the second ad is applied", func() bool { return n.store.ProgressSummary(c.id()).Mark.Ad == c.head })
	n.idle()
	n.fail(broken)
	n.until("the second ad is applied again", func() bool { return n.store.ProgressSummary(c.id()).Mark.Ad == c.head })
	n.wantFound(a, "a")
	n.wantFound(b, "b")
}

// TestRecoveryLeavesNoGapInRunningSync pauses the sync of a chain just before its second ad, and then loses the first ad in a disk failure.
// After the sync resumes, both ads must be indexed.
func TestRecoveryLeavesNoGapInRunningSync(t *testing.T) {
	c := newTestChain(t)
	a, b := testMultihashes(t, "a", 20), testMultihashes(t, "b", 20)
	c.put("a", a)
	c.put("b", b)
	held, release := make(chan struct{}), make(chan struct{})
	var fetched atomic.Int32
	c.setFault(func(cid.Cid, ipnihttp.Hint) error { // the walk loads both ads before any entries
		if fetched.Add(1) == 5 { // after both ads, and the two chunks of the first
			close(held)
			<-release
		}
		return nil
	})
	cfg, broken := failing()
	n := openNodeOn(t, cfg, nil, c)
	n.i.maxLanes = 1
	n.i.syncShortly = func() {}
	n.know(c)
	n.run()
	<-held
	n.wantFound(a, "a")
	n.fail(broken)
	n.wantGone(a)
	close(release)
	n.until("both ads are applied", func() bool { return n.store.ProgressSummary(c.id()).Mark.Ad == c.head })
	n.wantFound(a, "a")
	n.wantFound(b, "b")
}

// TestKillLosesNoAdThatIsDone checks that an applied ad survives kill -9. The store has not synced the ad to disk, but the operating system
// keeps everything that was written.
func TestKillLosesNoAdThatIsDone(t *testing.T) {
	c := newTestChain(t)
	a := testMultihashes(t, "a", 20)
	c.put("a", a)
	fs := vfs.NewCrashableMem()
	cfg := store.Config{Dir: "data", FS: fs, MemoryBytes: 64 << 20, SyncEvery: time.Hour}
	n := openNodeOn(t, cfg, nil, c)
	n.i.syncShortly = func() {}
	n.know(c)
	n.notify(c, c.head)
	n.idle()
	cfg.FS = fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))})
	openNodeOn(t, cfg, nil, c).wantFound(a, "a")
}

// TestSessionBecomesDurableSoon checks that ads become durable soon after the session (one sync of a chain) that applied them ends. This
// must hold even if the previous session has only just synced the disk.
func TestSessionBecomesDurableSoon(t *testing.T) {
	c := newTestChain(t)
	cfg, _ := failing()
	n := openNodeOn(t, cfg, nil, c)
	for _, name := range []string{"a", "b", "c"} {
		c.put(name, testMultihashes(t, name, 20))
		n.notify(c, c.head)
		n.until("the ad is durable", func() bool { return n.store.DurableProgressSummary(c.id()).Mark.Ad == c.head })
	}
}
