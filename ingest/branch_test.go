package ingest

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/internal/network/httpath"
	"github.com/signpost-index/signpost/store"
)

// TestBranchFromBackupIsFollowed covers a publisher that restores a backup and continues from there. The checkpoint must follow the
// new branch. Content that is only on the old branch is still found until it is removed.
func TestBranchFromBackupIsFollowed(t *testing.T) {
	c := newTestChain(t)
	n := openNode(t, vfs.NewMem(), c)
	first, old, late := testMultihashes(t, "first", 15), testMultihashes(t, "old", 15), testMultihashes(t, "new", 15)
	backup := c.put("first", first)
	c.put("old", old)
	lost := c.put("removed", testMultihashes(t, "removed", 15))
	n.sync(c)

	c.setHead(backup) // the backup is restored, but there are no new ads yet
	n.notify(c, backup)
	n.idle()
	if mark := n.store.ProgressSummary(c.id()).Mark.Ad; mark != lost {
		t.Errorf("a head that lags has moved the mark back to %s", mark)
	}
	c.put("new", late)
	n.sync(c)
	n.wantFound(first, "first")
	n.wantFound(old, "old")
	n.wantFound(late, "new")
	c.remove("old")
	n.sync(c)
	n.wantGone(old)
	c.setHead(cid.Undef) // the publisher starts a new chain
	again := testMultihashes(t, "again", 15)
	c.put("again", again)
	n.sync(c)
	n.wantFound(again, "again")
	n.wantFound(first, "first")
}

// TestBranchKeepsRemovalsOfOldBranch checks that content removed on an abandoned branch stays removed until the operator requests
// a resync.
func TestBranchKeepsRemovalsOfOldBranch(t *testing.T) {
	c := newTestChain(t)
	n := openNode(t, vfs.NewMem(), c)
	first := testMultihashes(t, "first", 15)
	backup := c.put("first", first)
	c.remove("first")
	n.sync(c)
	c.setHead(backup)
	c.put("new", testMultihashes(t, "new", 15))
	n.sync(c)
	n.wantGone(first)
	if err := n.i.Sync(c.id(), SyncOptions{Resync: true, Addrs: httpath.Parse([]string{"/ip4/127.0.0.1/tcp/1/http"})}); err != nil {
		t.Fatal(err)
	}
	n.idle()
	n.wantFound(first, "first")
}

// TestBranchesCostNoMoreThanTheirAds alternates between two branches, as happens if two machines use the same key or the publisher
// is malicious. Each ad must be fetched only once.
func TestBranchesCostNoMoreThanTheirAds(t *testing.T) {
	c := newTestChain(t)
	n := openNode(t, vfs.NewMem(), c)
	c.put("first", testMultihashes(t, "first", 5))
	n.sync(c)
	ads, heads := []cid.Cid{c.head}, [2]cid.Cid{c.head, c.head}
	for k := range 20 {
		c.setHead(heads[k%2])
		n.notify(c, c.head) // this head is already known
		heads[k%2] = c.put(string(rune('a'+k)), testMultihashes(t, string(rune('a'+k)), 5))
		ads = append(ads, c.head)
		n.sync(c)
	}
	for k, ad := range ads {
		if asked := c.timesAsked(ad); asked != 1 {
			t.Errorf("advertisement %d was fetched %d times", k, asked)
		}
	}
}

// TestBranchUnblocksResync checks that a resync that is stuck at a lost ad continues when the publisher starts a new branch.
func TestBranchUnblocksResync(t *testing.T) {
	c := newTestChain(t)
	n := openNode(t, vfs.NewMem(), c)
	n.know(c)
	first := testMultihashes(t, "first", 5)
	backup := c.put("first", first)
	lost := c.put("lost", testMultihashes(t, "lost", 5))
	n.sync(c)
	if _, err := n.store.RemoveProvider(c.id()); err != nil {
		t.Fatal(err)
	}
	c.setFault(func(k cid.Cid, _ ipnihttp.Hint) error {
		if k == lost {
			return ipnihttp.ErrNotFound
		}
		return nil
	})
	if err := n.i.Sync(c.id(), SyncOptions{Resync: true}); err != nil {
		t.Fatal(err)
	}
	n.until("the lost ad is looked for", func() bool { return c.timesAsked(lost) > 1 })
	c.setHead(backup)
	c.put("new", testMultihashes(t, "new", 5))
	n.notify(c, c.head)
	n.until("the rest is applied again", func() bool { return len(n.i.Syncing()) == 0 })
	n.idle()
	n.wantFound(first, "first")
}

// TestBranchIsNotBlockedByLostAds covers a publisher that has lost ads and entries that were not applied yet. They must not
// block the new branch, and must be applied if they become available again.
func TestBranchIsNotBlockedByLostAds(t *testing.T) {
	c := newTestChain(t)
	n := openNode(t, vfs.NewMem(), c)
	backup := c.put("first", testMultihashes(t, "first", 5))
	n.sync(c)
	missing := c.put("missing", testMultihashes(t, "missing", 5))
	half, late := testMultihashes(t, "half", 5), testMultihashes(t, "late", 5)
	entries := c.entries(half, 10)
	waits := c.put("half", half)
	gone := map[cid.Cid]bool{missing: true, entries: true}
	c.setFault(func(k cid.Cid, _ ipnihttp.Hint) error {
		if gone[k] {
			return ipnihttp.ErrNotFound
		}
		return nil
	})
	n.notify(c, waits)
	n.until("the old branch waits", func() bool { return n.store.ProgressSummary(c.id()).Pending > 0 })
	c.setHead(backup)
	c.put("late", late)
	n.notify(c, c.head)
	n.until("the mark is on the new branch", func() bool { return n.store.ProgressSummary(c.id()).Mark.Ad == c.head })
	n.wantFound(late, "late")
	if st := n.verdict(waits); st.Verdict != store.Pending {
		t.Errorf("the advertisement that waits is %s", st.Verdict)
	}
	c.setFault(nil)
	n.until("the old branch is applied", func() bool {
		st, _, err := n.store.AdState(waits)
		return err == nil && st.Verdict == store.Applied
	})
	n.wantFound(half, "half")
	n.idle()
}
