package ingest

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/store"
)

// TestFreezeTakesEffectWithinAdInFlight freezes a node while it is applying one of 500 queued ads. The node must not fetch the entries
// of the other ads, and must skip all unfinished ads. It must report that it froze at the last ad before the skipped ones.
func TestFreezeTakesEffectWithinAdInFlight(t *testing.T) {
	c := newTestChain(t)
	before := testMultihashes(t, "before", 20)
	c.put("before", before)
	n := openNode(t, vfs.NewMem(), c)
	n.i.maxLanes = 1
	n.sync(c)
	mark := c.head

	// Each ad has two entry chunks. The publisher withholds the second chunk until the node is frozen.
	const queued = 500
	var ads, firsts, seconds []cid.Cid
	var mhs []multihash.Multihash
	for k := range queued {
		two := testMultihashes(t, fmt.Sprint("queued ", k), 2)
		first := c.entries(two, 1)
		mhs, firsts, seconds = append(mhs, two...), append(firsts, first), append(seconds, c.entries(two[:1], 1))
		ads = append(ads, c.ad(schema.Advertisement{ContextID: fmt.Append(nil, k), Metadata: bitswap, Entries: first}))
	}
	gate := make(chan struct{})
	open := sync.OnceFunc(func() { close(gate) })
	t.Cleanup(open)
	c.setFault(func(k cid.Cid, _ ipnihttp.Hint) error {
		if slices.Contains(seconds, k) {
			<-gate
		}
		return nil
	})
	asked := func(blocks []cid.Cid) (sum int) {
		for _, k := range blocks {
			sum += c.timesAsked(k)
		}
		return sum
	}
	n.notify(c, c.head)
	n.until("all is queued and an ad is in flight", func() bool {
		return n.store.ProgressSummary(c.id()).Pending == queued && asked(seconds) == 1
	})
	if err := n.store.Freeze(timeNow()); err != nil {
		t.Fatal(err)
	}
	open()
	n.idle()
	if got := asked(firsts); got != 1 {
		t.Errorf("entries of %d ads were asked for, want those of the one in flight", got)
	}
	for _, ad := range ads {
		if st := n.verdict(ad); st.Verdict != store.SkippedFrozen {
			t.Fatalf("ad %s is %v, want skipped", ad, st.Verdict)
		}
	}
	n.wantGone(mhs)
	n.wantFound(before, "before")
	if p, ok, err := n.store.Provider(c.id()); err != nil || !ok || p.FrozenAt != mark {
		t.Errorf("frozen at %v, %v; want %v, the last ad below the one in flight", p.FrozenAt, err, mark)
	}
	if p := n.store.ProgressSummary(c.id()); p.Mark.Ad != c.head || p.Pending != 0 {
		t.Errorf("mark %v, %d pending; want the head %v", p.Mark.Ad, p.Pending, c.head)
	}
}

// TestFrozenNodeAppliesEverythingButContent checks that a frozen node applies metadata and address updates, even for contexts and providers
// that it does not have yet, because it does not read those ads again after a thaw.
func TestFrozenNodeAppliesEverythingButContent(t *testing.T) {
	c, other := newTestChain(t), newTestChain(t)
	mhs := testMultihashes(t, "a", 10)
	c.put("a", mhs)
	n := openNode(t, vfs.NewMem(), c, other)
	n.sync(c)
	if err := n.store.Freeze(timeNow()); err != nil {
		t.Fatal(err)
	}
	moved := []string{"/ip4/203.0.113.9/tcp/9"}
	unknown := c.ad(schema.Advertisement{ContextID: []byte("new"), Metadata: bitswap})
	held := c.ad(schema.Advertisement{Addresses: moved})
	stranger := other.ad(schema.Advertisement{Addresses: moved})
	content := other.put("b", testMultihashes(t, "b", 10))
	n.sync(c)
	n.sync(other)
	for ad, want := range map[cid.Cid]store.Verdict{
		held: store.Applied, unknown: store.Applied, stranger: store.Applied, content: store.SkippedFrozen,
	} {
		if st := n.verdict(ad); st.Verdict != want {
			t.Errorf("ad %s is %v, want %v", ad, st.Verdict, want)
		}
	}
	if p, _, err := n.store.Provider(c.id()); err != nil || len(p.Addrs) != 1 || p.Addrs[0] != moved[0] {
		t.Errorf("addresses of the provider that is held: %v, %v", p.Addrs, err)
	}
	if _, ok, err := n.store.Provider(other.id()); !ok || err != nil {
		t.Errorf("the new provider is not registered (error %v)", err)
	}
	if st, err := n.store.Stats(); err != nil || st.Records != 1 {
		t.Errorf("%d records, %v; want one", st.Records, err)
	}
}

// TestUnfrozenNodeFetchesWhatItSkipped checks that skipped ads are fetched after Unfreeze, even across a restart. Until then, the node
// reports the ad at which it was frozen.
func TestUnfrozenNodeFetchesWhatItSkipped(t *testing.T) {
	for _, restart := range []bool{false, true} {
		c := newTestChain(t)
		fs := vfs.NewMem()
		n := openNode(t, fs, c)
		n.know(c)
		c.put("a", testMultihashes(t, "a", 10))
		n.sync(c)
		if err := n.store.Freeze(timeNow()); err != nil {
			t.Fatal(err)
		}
		skipped := c.put("skipped", testMultihashes(t, "skipped", 10))
		removed := c.put("removed", testMultihashes(t, "removed", 10))
		c.ad(schema.Advertisement{ContextID: []byte("removed"), IsRm: true})
		n.sync(c)
		if err := n.store.Unfreeze(); err != nil {
			t.Fatal(err)
		}
		if restart {
			n.close()
			n = openNode(t, fs, c)
			n.know(c)
		}
		c.put("later", testMultihashes(t, "later", 10))
		n.sync(c)
		n.wantFound(testMultihashes(t, "skipped", 10), "skipped")
		n.wantFound(testMultihashes(t, "later", 10), "later")
		n.wantGone(testMultihashes(t, "removed", 10))
		if st := n.verdict(skipped); st.Verdict != store.Applied {
			t.Errorf("skipped ad is %v after the node was unfrozen (restarted: %v)", st.Verdict, restart)
		}
		if st := n.verdict(removed); st.Indexed() {
			t.Errorf("ad whose context was removed is %v", st.Verdict)
		}
		if ids, err := n.store.Revisits(); err != nil || len(ids) > 0 {
			t.Errorf("to be looked at still: %v, %v", ids, err)
		}
	}
}

// TestUnfreezeDuringASync unfreezes a node while it is fetching an ad. The sync that the unfreeze requests is merged with an announce.
func TestUnfreezeDuringASync(t *testing.T) {
	c := newTestChain(t)
	c.put("before", testMultihashes(t, "before", 2))
	n := openNode(t, vfs.NewMem(), c)
	n.sync(c)
	if err := n.store.Freeze(timeNow()); err != nil {
		t.Fatal(err)
	}
	skipped := testMultihashes(t, "skipped", 2)
	c.put("skipped", skipped)
	n.sync(c)

	slow := c.put("slow", testMultihashes(t, "slow", 2))
	requested, released := make(chan struct{}), make(chan struct{})
	noteRequest := sync.OnceFunc(func() { close(requested) })
	c.setFault(func(k cid.Cid, _ ipnihttp.Hint) error {
		if k == slow {
			noteRequest()
			<-released
		}
		return nil
	})
	n.notify(c, slow)
	<-requested
	err := n.store.Unfreeze()
	n.notify(c, cid.Undef)
	n.notify(c, slow)
	close(released)
	if err != nil {
		t.Fatal(err)
	}
	n.until("the skipped content is found", func() bool { return len(n.found(skipped[1])) > 0 })
}

// TestUnfreezeFetchesSkippedContentBehindAGap freezes a node, and makes it skip ads on both sides of one that the publisher does not
// serve. After the freeze, the node must fetch the content of all skipped ads, although it cannot follow the chain through the gap.
func TestUnfreezeFetchesSkippedContentBehindAGap(t *testing.T) {
	c := newTestChain(t)
	c.put("before", testMultihashes(t, "before", 2))
	n := openNode(t, vfs.NewMem(), c)
	n.sync(c)
	if err := n.store.Freeze(timeNow()); err != nil {
		t.Fatal(err)
	}
	older, newer := testMultihashes(t, "older", 2), testMultihashes(t, "newer", 2)
	c.put("older", older)
	n.sync(c)

	c.put("hidden", testMultihashes(t, "hidden", 2))
	lost := c.put("lost", testMultihashes(t, "lost", 2))
	c.setFault(func(k cid.Cid, _ ipnihttp.Hint) error {
		if k == lost {
			return ipnihttp.ErrNotFound
		}
		return nil
	})
	n.notify(c, c.put("newer", newer))
	n.until("the newest ad is skipped", func() bool { return n.store.ProgressSummary(c.id()).AppliedCount == 1 })

	if err := n.store.Unfreeze(); err != nil {
		t.Fatal(err)
	}
	n.notify(c, c.head)
	n.until("the skipped content is found", func() bool { return len(n.found(older[1])) > 0 && len(n.found(newer[1])) > 0 })
}

// TestUnfreezeKeepsSeekingSkippedContent makes the publisher lose the entries of an ad that the node has skipped. The node must not report
// the checkpoint that it reached while it was frozen until an operator has given up that content.
func TestUnfreezeKeepsSeekingSkippedContent(t *testing.T) {
	c := newTestChain(t)
	before, _ := c.content("before", 2)
	n := openNode(t, vfs.NewMem(), c)
	n.sync(c)
	succeed(t, n.store.Freeze(timeNow()))
	lost, lostEntries := c.content("lost", 2)
	newest, _ := c.content("newest", 2)
	n.sync(c)

	c.lose(lost, lostEntries)
	succeed(t, n.store.Unfreeze())
	n.notify(c, c.head)
	reports := func(ad cid.Cid) bool {
		st, err := n.store.ChainState(c.id())
		return err == nil && st.Ad == ad
	}
	n.until("the node keeps retrying", func() bool { return c.timesAsked(lostEntries) > 8 && n.verdict(newest).Verdict == store.Applied })
	n.wantFound(testMultihashes(t, "newest", 2), "newest")
	succeed(t, n.store.Sync())
	if !reports(before) {
		t.Fatal("the node does not report the checkpoint before the freeze")
	}
	succeed(t, n.i.Skip(c.id(), lost, "it is lost"))
	n.until("the node reports the newest checkpoint", func() bool { return reports(newest) })
	if st := n.verdict(lost); st.Verdict != store.Rejected {
		t.Errorf("got the outcome %v after Skip, want a rejection", st.Verdict)
	}
}
