package ingest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/internal/testutil/seedtest"
	"github.com/signpost-index/signpost/store"
)

func timeNow() time.Time { return time.Now() }

// crashRounds returns the number of power losses in TestPowerLossAnywhere.
func crashRounds() int {
	if os.Getenv("SIGNPOST_SOAK") != "" {
		return 1000
	}
	return 30
}

// TestPowerLossAnywhere repeatedly simulates a power loss at a random block fetch, reopens the node and continues. After each power
// loss, all content of the ads that were reported as durable must be found. At the end, the index must have exactly the expected
// content.
func TestPowerLossAnywhere(t *testing.T) {
	seed := seedtest.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	c := newTestChain(t)
	want := make(map[string][]multihash.Multihash) // expected multihashes of each context at the end
	ads := make(map[cid.Cid][]multihash.Multihash)
	var removed []multihash.Multihash
	for k := range 40 {
		ctxID := fmt.Sprintf("ctx-%d", rng.IntN(8))
		if rng.IntN(5) == 0 {
			c.remove(ctxID)
			removed = append(removed, want[ctxID]...)
			for ad, mhs := range ads {
				if len(mhs) > 0 && len(want[ctxID]) > 0 && containsMH(want[ctxID], mhs[0]) {
					delete(ads, ad)
				}
			}
			delete(want, ctxID)
			continue
		}
		mhs := testMultihashes(t, fmt.Sprintf("ad-%d", k), 1+rng.IntN(60))
		ads[c.put(ctxID, mhs)] = mhs
		want[ctxID] = append(want[ctxID], mhs...)
	}

	fs := vfs.NewCrashableMem()
	n := openNode(t, fs, c)
	for round := range crashRounds() {
		var clone *vfs.MemFS
		var fuse atomic.Int64
		fuse.Store(int64(1 + rng.IntN(20)))
		durable := make(map[cid.Cid]bool) // ads reported as durable before the power loss
		note := func() {
			for ad := range ads {
				if st, ok, _ := n.store.AdState(ad); ok && st.Durable && st.Verdict == store.Applied {
					durable[ad] = true
				}
			}
		}
		crash := rand.New(rand.NewPCG(seed, uint64(round)))
		fired := make(chan struct{})
		c.setFault(func(cid.Cid, ipnihttp.Hint) error {
			left := fuse.Add(-1)
			if left > 0 {
				return nil
			}
			if left == 0 {
				note()
				clone = fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * (round % 2), RNG: crash})
				close(fired)
			}
			return errors.New("power lost")
		})
		n.notify(c, c.head)
		n.until("the fuse blew or all is done", func() bool {
			select {
			case <-fired:
				return true
			default:
			}
			n.i.mu.Lock()
			defer n.i.mu.Unlock()
			return len(n.i.workers) == 0
		})
		select {
		case <-fired:
		default: // the sync finished before the chosen fetch, so crash now
			note()
			clone = fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * (round % 2), RNG: crash})
		}
		n.close()
		fs = clone
		c.setFault(nil)
		n = openNode(t, fs, c)
		for ad := range durable {
			n.wantAll(ads[ad])
		}
		// Every ad that the store considers applied must be complete, even if it was not reported as durable.
		n.checkMark(c, ads)
	}
	n.sync(c)
	for ctxID, mhs := range want {
		n.wantFound(mhs, ctxID)
	}
	n.wantGone(removed)
}

// TestPowerLossLeavesNoRemovalPending simulates a power loss whenever the indexer validates an advertisement or fetches a block. The
// indexer reports the recorded advertisements as read, so their removals must not be left to the backlog.
func TestPowerLossLeavesNoRemovalPending(t *testing.T) {
	c := newTestChain(t)
	fs := vfs.NewCrashableMem()
	var (
		n       *testNode
		mu      sync.Mutex
		crashes []*vfs.MemFS
	)
	crash := func(_, _ peer.ID) bool {
		mu.Lock()
		defer mu.Unlock()
		if err := n.store.Sync(); err != nil {
			t.Error(err)
		}
		crashes = append(crashes, fs.CrashClone(vfs.CrashCloneCfg{}))
		return true
	}
	n = openNodeOn(t, store.Config{Dir: "data", FS: fs, MemoryBytes: 64 << 20}, crash, c)
	c.setFault(func(cid.Cid, ipnihttp.Hint) error { // a walk validates a whole batch first, so the test needs these later moments
		crash("", "")
		return nil
	})
	first, second := testMultihashes(t, "first", 1), testMultihashes(t, "second", 1)
	c.put("first", first)
	c.put("second", second)
	n.sync(c)
	removed := map[cid.Cid]multihash.Multihash{c.remove("first"): first[0]}
	c.put("third", testMultihashes(t, "third", 1))
	removed[c.remove("second")] = second[0]
	n.sync(c)
	n.close()

	recorded := 0
	for _, clone := range crashes {
		restarted := openNode(t, clone) // the publisher is unreachable
		for removal, mh := range removed {
			known, err := restarted.store.InChain(c.id(), removal)
			if err != nil {
				t.Fatal(err)
			}
			if known {
				recorded++
				restarted.wantGone([]multihash.Multihash{mh})
			}
		}
		restarted.close()
	}
	if recorded == 0 {
		t.Error("no power loss came after a removal had been recorded")
	}
}

func (n *testNode) wantAll(mhs []multihash.Multihash) {
	n.t.Helper()
	for _, mh := range mhs {
		if len(n.found(mh)) == 0 {
			n.t.Fatalf("a multihash of a durable ad is not found")
		}
	}
}

// checkMark checks that all multihashes of every applied ad in ads are found. The caller must omit ads whose context was removed later.
func (n *testNode) checkMark(c *testChain, ads map[cid.Cid][]multihash.Multihash) {
	n.t.Helper()
	for ad, mhs := range ads {
		st, ok, err := n.store.AdState(ad)
		if err != nil {
			n.t.Fatal(err)
		}
		if ok && st.Verdict == store.Applied {
			n.wantAll(mhs)
		}
	}
}

func containsMH(list []multihash.Multihash, mh multihash.Multihash) bool {
	for _, x := range list {
		if string(x) == string(mh) {
			return true
		}
	}
	return false
}

// TestPowerLossResumesLargeAd simulates a power loss in the middle of an ad's entries. Only the chunks after the last durable cursor
// may be fetched again.
func TestPowerLossResumesLargeAd(t *testing.T) {
	c := newTestChain(t)
	mhs := testMultihashes(t, "large", 300) // 30 chunks; the node saves its progress (a cursor) after every second chunk
	ad := c.put("ctx", mhs)
	fs := vfs.NewCrashableMem()
	n := openNode(t, fs, c)
	var clone *vfs.MemFS
	blocks := 0
	cut := make(chan struct{})
	c.setFault(func(cid.Cid, ipnihttp.Hint) error {
		if blocks++; blocks < 21 { // serve the first 20 blocks: the ad and 19 chunks
			return nil
		}
		if blocks == 21 {
			if err := n.store.Sync(); err != nil {
				t.Error(err)
			}
			clone = fs.CrashClone(vfs.CrashCloneCfg{})
			close(cut)
		}
		return errors.New("power lost")
	})
	n.notify(c, c.head)
	<-cut
	n.close()

	c.setFault(nil)
	before := c.timesAskedAll()
	n = openNode(t, clone, c)
	n.sync(c)
	n.wantFound(mhs, "ctx")
	if st, ok, err := n.store.AdState(ad); err != nil || !ok || st.Verdict != store.Applied {
		t.Errorf("state %+v %v %v", st, ok, err)
	}
	if got, err := n.store.Counts(); err != nil || got.Postings != 300 {
		t.Errorf("counts %+v %v", got, err)
	}
	// Only the last 12 chunks may be fetched again, because the last durable cursor is at chunk 18.
	const want = 12
	if again := c.timesAskedAll() - before; again != want {
		t.Errorf("%d blocks fetched after the power came back, want %d", again, want)
	}
}

func (c *testChain) timesAskedAll() (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, times := range c.asked {
		n += times
	}
	return n
}

func TestEntriesCursorRoundTrip(t *testing.T) {
	c := newTestChain(t)
	root, next := c.entries(testMultihashes(t, "a", 1), 1), c.entries(testMultihashes(t, "b", 1), 1)
	for _, want := range []entriesCursor{{1, next}, {65_536, next}, {7, cid.Undef}} {
		if got := decodeEntriesCursor(want.encode(), root); got != want {
			t.Errorf("%v came back as %v", want, got)
		}
	}
	for _, b := range [][]byte{nil, {}, {0}, {0x80}, {3, 1, 2, 3}} {
		if got := decodeEntriesCursor(b, root); got != (entriesCursor{next: root}) {
			t.Errorf("%x is %v, want the start", b, got)
		}
	}
}
