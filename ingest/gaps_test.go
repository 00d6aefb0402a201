package ingest

import (
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/store"
)

const agedContexts = 40

func succeed(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// age appends agedContexts contexts, and then removes those with even numbers. Finally it reuses context 0 for other content.
func (c *testChain) age() {
	for k := range agedContexts {
		c.put(fmt.Sprint(k), testMultihashes(c.t, fmt.Sprint(k), 2))
	}
	for k := 0; k < agedContexts; k += 2 {
		c.remove(fmt.Sprint(k))
	}
	c.put("0", testMultihashes(c.t, "reused", 2))
}

// wantAged checks that the node has exactly the live content of testChain.age.
func (n *testNode) wantAged() {
	n.t.Helper()
	for k := 0; k < agedContexts; k += 2 {
		n.wantGone(testMultihashes(n.t, fmt.Sprint(k), 2))
		n.wantFound(testMultihashes(n.t, fmt.Sprint(k+1), 2), fmt.Sprint(k+1))
	}
	n.wantFound(testMultihashes(n.t, "reused", 2), "0")
}

// lose makes the publisher respond with "not found" to requests for the given blocks, and for no others.
func (c *testChain) lose(blocks ...cid.Cid) {
	c.setFault(func(k cid.Cid, _ ipnihttp.Hint) error {
		if slices.Contains(blocks, k) {
			return ipnihttp.ErrNotFound
		}
		return nil
	})
}

func (n *testNode) untilGapAt(c *testChain, ad cid.Cid) {
	n.t.Helper()
	n.until("the gap is known", func() bool {
		scans, err := n.store.Scans(c.id())
		return err == nil && len(scans) > 0 && scans[0].Next == ad && scans[0].Trouble.Attempts > 0
	})
}

func TestLateContentHonorsNewerRemovals(t *testing.T) {
	freezeAndAge := func(t *testing.T, n *testNode, c *testChain) {
		succeed(t, n.store.Freeze(timeNow()))
		c.age()
		n.sync(c)
		succeed(t, n.store.Unfreeze())
	}
	for name, reprocess := range map[string]func(*testing.T, *testNode, *testChain){
		"unfreeze": func(t *testing.T, n *testNode, c *testChain) {
			freezeAndAge(t, n, c)
			n.notify(c, c.head)
		},
		"resync after an unfreeze": func(t *testing.T, n *testNode, c *testChain) {
			freezeAndAge(t, n, c)
			succeed(t, n.i.Sync(c.id(), SyncOptions{Resync: true}))
		},
		"requeue of a skipped gap": func(t *testing.T, n *testNode, c *testChain) {
			c.age()
			gap := c.put("gap", testMultihashes(t, "gap", 2))
			c.put("newest", testMultihashes(t, "newest", 2))
			c.lose(gap)
			n.notify(c, c.head)
			n.untilGapAt(c, gap)
			succeed(t, n.i.Skip(c.id(), gap, "it is lost"))
			n.idle()
			c.lose()
			_, err := n.i.Requeue(gap)
			succeed(t, err)
			n.idle()
			n.wantFound(testMultihashes(t, "gap", 2), "gap")
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTestChain(t)
			c.put("first", testMultihashes(t, "first", 2))
			n := openNode(t, vfs.NewMem(), c)
			n.know(c)
			n.sync(c)
			reprocess(t, n, c)
			n.idle()
			n.wantAged()
			if request, left, err := n.store.Revisit(c.id()); left || err != nil {
				t.Errorf("got the unfinished request %+v and error %v, want neither", request, err)
			}
		})
	}
}

func TestGapBeyondTheLimitIsRejectedAndCanBeRequeued(t *testing.T) {
	c := newTestChain(t)
	n := openNode(t, vfs.NewMem(), c)
	n.i.maxGaps = 2
	n.know(c)
	var gaps []cid.Cid
	for k := range 3 {
		c.put(fmt.Sprint(k), testMultihashes(t, fmt.Sprint(k), 2))
		gaps = append(gaps, c.ad(schema.Advertisement{}))
		c.ad(schema.Advertisement{})
		c.lose(gaps...)
		n.notify(c, c.head)
		n.untilGapAt(c, gaps[k])
	}
	c.lose()
	n.idle()
	if st := n.verdict(gaps[0]); st.Verdict != store.Rejected {
		t.Fatalf("got the outcome %v for the oldest gap, want a rejection", st.Verdict)
	}
	_, err := n.i.Requeue(gaps[0])
	succeed(t, err)
	n.idle()
	for k := range gaps {
		n.wantFound(testMultihashes(t, fmt.Sprint(k), 2), fmt.Sprint(k))
	}
}
