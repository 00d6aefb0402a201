package reconcile_test

import (
	"context"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/storetest"
	"github.com/signpost-index/signpost/store/internal/transfer"
)

// newQuietPool returns a pool with one empty chain, in which nothing happens unless the test asks for it.
func newQuietPool(t *testing.T, replicas, nodes int) (*pool, *chain) {
	c := newChain(0)
	p := &pool{t: t, rand: storetest.Rand(t), replicas: replicas, chains: []*chain{c}, knowledge: newKnowledge(), isSettling: true}
	for range nodes {
		p.addNode()
	}
	return p, c
}

// copyAll copies all of a source's segments.
func (n *node) copyAll(source *node, c *chain) {
	n.t.Helper()
	n.must(source.s.Sync())
	var segments []transfer.Segment
	for id := range source.report(c).Segments {
		segments = append(segments, transfer.Segment{Publisher: c.publisher, ID: id})
	}
	n.must(n.copies.Copy(n.t.Context(), source.copies, segments))
}

// TestRemovalReachesAHolderAfterItsKillIsLost loses an owner while it sends its log. The new owner has passed the item, whose entry was
// obsolete, and has the removal, but not the entry that kills the item. No report shows any entry that it does not have.
func TestRemovalReachesAHolderAfterItsKillIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, c := newQuietPool(t, 1, 3)
		lost, holder, owner := p.nodes[0], p.nodes[1], p.nodes[2]
		removed, kept := c.publish(facts.Addition, "removed"), c.publish(facts.Addition, "kept")
		lost.settle(c)
		holder.copyAll(lost, c)
		c.publish(facts.Removal, "removed")
		lost.settle(c)
		lost.must(lost.s.Sync(), owner.Logs.Own(c.publisher))
		entries, err := lost.Logs.EntriesBeyond(c.publisher, nil, 100)
		lost.must(err)
		kill := slices.IndexFunc(entries, func(e facts.Entry) bool { return e.Op == facts.Killed })
		_, err = owner.Follow(c.publisher, nil, entries[:kill], nil)
		owner.must(err)

		p.nodes, p.destroyed = p.nodes[1:], 1
		p.runUntilIdle()
		if len(p.finders(removed)) != 0 || len(p.finders(kept)) != 1 {
			t.Errorf("%d members find the removed content and %d the other, want 0 and 1", len(p.finders(removed)), len(p.finders(kept)))
		}
	})
}

// TestHoldersKeepTheirItemsWhenAllOwnersAreLost checks that a new owner adopts the items instead of fetching them again, and that a later
// removal reaches them.
func TestHoldersKeepTheirItemsWhenAllOwnersAreLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, c := newQuietPool(t, 1, 3)
		lost, holder, owner := p.nodes[0], p.nodes[1], p.nodes[2]
		removed, kept := c.publish(facts.Addition, "removed"), c.publish(facts.Addition, "kept")
		lost.settle(c)
		holder.copyAll(lost, c)
		holder.setFrozen(true)
		c.publish(facts.Removal, "removed")
		update := c.publish(facts.Update, "kept")

		p.nodes, p.destroyed = p.nodes[1:], 1
		p.runUntilIdle()
		if metadata, _ := holder.found(kept); holder.has(removed) || metadata != update.String() {
			t.Errorf("the holder finds the removed content: %t, and has the metadata %q, want %s", holder.has(removed), metadata, update)
		}
		if n := owner.s.CurrentCounts().Postings; n != 0 {
			t.Errorf("the new owner has stored %d multihashes, want none", n)
		}
	})
}

// TestHolderDoesNotGrow follows a chain with a frozen member that has handed over its log.
func TestHolderDoesNotGrow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, c := newQuietPool(t, 1, 2)
		c.publish(facts.Addition, "old")
		p.runUntilIdle()
		holder := p.node(p.readers[c.publisher])
		holder.setFrozen(true)
		countRows := func() (n int) {
			for _, prefix := range factlog.Prefixes {
				n += storetest.CountRows(t, holder.s, prefix)
			}
			return n
		}
		var counts []int
		for range 2 {
			for i := range 50 {
				c.publishRandom(p.rand, string(rune('a'+i))).Extension = nil
			}
			p.runUntilIdle()
			counts = append(counts, countRows())
		}
		if counts[0] != counts[1] || holder.report(c).Role != segment.Holder {
			t.Errorf("the frozen member has had %v rows, and reports %+v; want a holder that does not grow", counts, holder.report(c))
		}
	})
}

// TestListingWalksDuringACatchUpWritesNothing lists the unfinished walks after each entry that a new owner gets, as its status does. Most
// prefixes of the log end in a walk whose next advertisement has been removed, and has no CID any more.
func TestListingWalksDuringACatchUpWritesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader := openMachine(t, vfs.NewCrashableMem(), engine.Tuning{})
		owner := openMachine(t, vfs.NewCrashableMem(), engine.Tuning{})
		c := newChain(0)
		for _, context := range []string{"a", "b", "c"} {
			c.publish(facts.Addition, context)
			c.publish(facts.Removal, context)
		}
		reader.settle(c)
		reader.must(reader.s.Sync())

		for owner.follow(c, reader, 1) > 0 {
			_, err := owner.Unread(c.publisher, 100)
			owner.must(err)
		}
		if got, want := owner.Logs.Lengths(c.publisher), reader.Logs.Lengths(c.publisher); !maps.Equal(got, want) {
			t.Errorf("the new owner has the entries %v, want only the reader's %v", got, want)
		}
		if work := owner.Work(c.publisher); !work.IsDone() {
			t.Errorf("the new owner has the work %+v, want none", work)
		}
	})
}

// TestConcurrentReadersKeepTheNewestAddresses lets the reader that writes last see only an older part of the chain.
func TestConcurrentReadersKeepTheNewestAddresses(t *testing.T) {
	t.Run("both stay", func(t *testing.T) { testConcurrentAddresses(t, false) })
	t.Run("the other one is leaving", func(t *testing.T) { testConcurrentAddresses(t, true) })
}

func testConcurrentAddresses(t *testing.T, isLeaving bool) {
	synctest.Test(t, func(t *testing.T) {
		first := openMachine(t, vfs.NewCrashableMem(), engine.Tuning{})
		second := openMachine(t, vfs.NewCrashableMem(), engine.Tuning{})
		c := newChain(0)
		c.publish(facts.Addition, "a").Addrs = []string{"/dns/old"}
		old := c.head
		c.publish(facts.Addition, "b").Addrs = []string{"/dns/new"}
		first.settle(c)
		time.Sleep(time.Second)
		second.poll(c, old, 100)
		if isLeaving {
			first.must(first.Logs.WithdrawLog(c.publisher))
		}

		for range 2 {
			first.must(first.s.Sync(), second.s.Sync())
			first.follow(c, second, 100)
			second.follow(c, first, 100)
		}
		for i, m := range []*machine{first, second} {
			got, _, err := records.On(m.s).Provider(provider)
			if err != nil || !slices.Equal(got.Addrs, c.head.Addrs) || got.LastAd != c.head.CID {
				t.Errorf("machine %d has the addresses %v from %s, %v; want %v from %s",
					i, got.Addrs, c.byCID[got.LastAd], err, c.head.Addrs, c.head)
			}
		}
	})
}

// TestCopyFromAnOutdatedSource copies from a holder that has missed a removal and an update, which the target has already received.
func TestCopyFromAnOutdatedSource(t *testing.T) {
	for _, isOwner := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			p, c := newQuietPool(t, 1, 3)
			reader, source, target := p.nodes[0], p.nodes[1], p.nodes[2]
			c.publish(facts.Addition, "first")
			reader.settle(c)
			target.copyAll(reader, c)
			if isOwner {
				target.must(target.Logs.Own(c.publisher))
			}
			removed, updated := c.publish(facts.Addition, "removed"), c.publish(facts.Addition, "updated")
			reader.settle(c)
			source.copyAll(reader, c)
			c.publish(facts.Removal, "removed")
			update := c.publish(facts.Update, "updated")
			reader.settle(c)
			reader.must(reader.s.Sync())
			p.followAll(target, reader, c)

			// A batch that was requested before the copy must not make the target skip the entries that it has to apply again.
			c.publish(facts.Neutral, "")
			reader.settle(c)
			reader.must(reader.s.Sync())
			applyDelayed := p.requestEntries(target, reader, c, 100)
			target.copyAll(source, c)
			if isOwner && target.has(removed) {
				t.Error("an owner shows content that its log has removed")
			}
			applyDelayed()
			p.followAll(target, reader, c)
			if metadata, _ := target.found(updated); target.has(removed) || metadata != update.String() {
				t.Errorf("the target (owner: %t) finds the removed content: %t, and has the metadata %q, want %s",
					isOwner, target.has(removed), metadata, update)
			}
		})
	}
}

// lateSource calls beforeItems when a copy has loaded its postings.
type lateSource struct {
	transfer.Source
	beforeItems func()
}

func (s lateSource) Items(ctx context.Context, of transfer.Segment, after uint32) (facts.ItemPage, error) {
	s.beforeItems()
	return s.Source.Items(ctx, of, after)
}

func TestOwnerDiscardsWhatIsRemovedDuringACopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, c := newQuietPool(t, 1, 3)
		reader, source, target := p.nodes[0], p.nodes[1], p.nodes[2]
		removed, kept := c.publish(facts.Addition, "removed"), c.publish(facts.Addition, "kept")
		reader.settle(c)
		source.copyAll(reader, c)
		target.must(target.Logs.Own(c.publisher))
		p.followAll(target, reader, c)

		remove := func() {
			c.publish(facts.Removal, "removed")
			reader.settle(c)
			reader.must(reader.s.Sync())
			p.followAll(target, reader, c)
		}
		segments := []transfer.Segment{{Publisher: c.publisher, ID: reader.Logs.Segments(c.publisher)[0].ID}}
		target.must(target.copies.Copy(t.Context(), lateSource{source.copies, remove}, segments))
		if target.has(removed) || !target.has(kept) {
			t.Errorf("the target finds the removed content: %t, and the other: %t", target.has(removed), target.has(kept))
		}
		target.checkPostings(c)
	})
}

// TestLostItemStaysGivenUp loses the only replica of an item whose publisher no longer serves it. Once the addition has been rejected, a
// later census must not make the reader fetch it again.
func TestLostItemStaysGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, c := newQuietPool(t, 1, 2)
		lost, owner := p.nodes[0], p.nodes[1]
		a := c.publish(facts.Addition, "lost")
		lost.settle(c)
		lost.must(lost.s.Sync(), owner.Logs.Own(c.publisher))
		entries, err := lost.Logs.EntriesBeyond(c.publisher, nil, 100)
		lost.must(err)
		_, err = owner.Follow(c.publisher, nil, entries, nil)
		owner.must(err, owner.Replace(t.Context(), c.publisher, nil))

		_, err = owner.Reject(c.publisher, a.CID, "skipped")
		owner.must(err, owner.Replace(t.Context(), c.publisher, nil))
		if work := owner.Work(c.publisher); work.Unread+work.Unstored != 0 {
			t.Errorf("got the work %+v, want nothing to fetch", work)
		}
	})
}
