package ingest

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/store"
)

const year = 365 * 24 * time.Hour

// openResumableNode opens a node that has stored the publisher's address, so that it syncs after a restart without an announce.
func openResumableNode(t *testing.T, c *testChain) *testNode {
	t.Helper()
	n := openNode(t, vfs.NewMem(), c)
	if err := n.store.SetPublisherAddrs(c.id(), []string{"/ip4/127.0.0.1/tcp/1/http"}); err != nil {
		t.Fatal(err)
	}
	return n
}

// withhold makes the publisher answer 404 for one block.
func (c *testChain) withhold(block cid.Cid) {
	c.setFault(func(k cid.Cid, _ ipnihttp.Hint) error {
		if k == block {
			return ipnihttp.ErrNotFound
		}
		return nil
	})
}

// shifted returns the retry state t with its times moved by d, as if the clock had been wrong by that amount.
func shifted(t store.Trouble, d time.Duration) store.Trouble {
	t.Since = t.Since.Add(d)
	t.Next = t.Next.Add(d)
	return t
}

// stopWithFailingAd returns a stopped node with an ad that has failed because its entries are missing. The stored retry times look as
// if the node's clock had been wrong by d.
func stopWithFailingAd(t *testing.T, d time.Duration) (n *testNode, c *testChain, ad cid.Cid) {
	c = newTestChain(t)
	c.put("first", testMultihashes(t, "first", 3))
	mhs := testMultihashes(t, "late", 3)
	entries := c.entries(mhs, 10)
	ad = c.put("late", mhs)
	c.withhold(entries)
	n = openResumableNode(t, c)
	n.notify(c, c.head)
	n.until("the ad was tried twice", func() bool {
		st, ok, _ := n.store.AdState(ad)
		return ok && st.Trouble.Attempts >= 2
	})
	if err := n.i.Close(); err != nil {
		t.Fatal(err)
	}
	st := n.verdict(ad)
	if err := n.store.Reader.SetTrouble(c.id(), ad, shifted(st.Trouble, d)); err != nil {
		t.Fatal(err)
	}
	n.close()
	return n, c, ad
}

func TestClockAheadDoesNotBlockAdRetry(t *testing.T) {
	t.Parallel()
	n, c, ad := stopWithFailingAd(t, year)
	c.withhold(cid.Undef)
	n = openNodeOn(t, n.cfg, nil, c)
	n.i.resume()
	n.until("the ad is applied", func() bool { return n.verdict(ad).Verdict == store.Applied })
}

func TestClockAheadDoesNotBlockAdRejection(t *testing.T) {
	t.Parallel()
	n, c, ad := stopWithFailingAd(t, year)
	n = openNodeOn(t, n.cfg, nil, c)
	n.i.cfg.GiveUpAfter = 10 * time.Millisecond
	n.i.resume()
	n.until("the ad is rejected", func() bool { return n.verdict(ad).Verdict == store.Rejected })
}

func TestClockJumpDoesNotRejectAd(t *testing.T) {
	t.Parallel()
	n, c, ad := stopWithFailingAd(t, -year)
	n = openNodeOn(t, n.cfg, nil, c)
	before := n.verdict(ad).Trouble.Attempts
	n.i.resume()
	n.until("the ad was tried again", func() bool {
		st := n.verdict(ad)
		return st.Verdict != store.Pending || st.Trouble.Attempts >= before+3
	})
	if st := n.verdict(ad); st.Verdict != store.Pending {
		t.Errorf("verdict %v (%s) after less than a minute of retries, want pending", st.Verdict, st.Reason)
	}
}

func TestClockAheadDoesNotBlockGapRetry(t *testing.T) {
	t.Parallel()
	c := newTestChain(t)
	mhs := testMultihashes(t, "old", 3)
	c.withhold(c.put("old", mhs))
	c.put("new", testMultihashes(t, "new", 3))
	n := openResumableNode(t, c)
	n.notify(c, c.head)
	var gap store.Scan
	n.until("the gap is recorded", func() bool {
		scans, err := n.store.Scans(c.id())
		if err == nil && len(scans) == 1 {
			gap = scans[0]
		}
		return gap.Trouble.Attempts > 0
	})
	if err := n.i.Close(); err != nil {
		t.Fatal(err)
	}
	if err := n.store.Reader.SetTrouble(c.id(), gap.Next, shifted(gap.Trouble, year)); err != nil {
		t.Fatal(err)
	}
	n.close()

	c.withhold(cid.Undef)
	n = openNodeOn(t, n.cfg, nil, c)
	n.i.resume()
	n.until("the gap is closed", func() bool { return len(n.found(mhs[0])) == 1 })
}

// TestClockAheadDoesNotBlockAnnounceExpiry checks that a stored announce with a future timestamp still expires. Otherwise the indexer would
// request the head every RetryMin until that date.
func TestClockAheadDoesNotBlockAnnounceExpiry(t *testing.T) {
	t.Parallel()
	c := newTestChain(t)
	c.put("a", testMultihashes(t, "a", 3))
	n := openResumableNode(t, c)
	n.i.cfg.Failed = func(peer.AddrInfo, cid.Cid) {}
	n.sync(c)
	neverPublished := c.entries(testMultihashes(t, "b", 3), 10)
	if _, err := n.store.SetAnnounced(store.Announced{Publisher: c.id(), Head: neverPublished, Time: time.Now().Add(year)}); err != nil {
		t.Fatal(err)
	}
	n.i.resume()
	n.until("the announce is given up", func() bool {
		left, err := n.store.Announced()
		return err == nil && len(left) == 0
	})
}
