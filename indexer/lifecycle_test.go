package indexer

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/store"
)

const day = 24 * time.Hour

func testMH(n int) multihash.Multihash { return mustSum([]byte(fmt.Sprint("mh-", n))) }

func mustSum(b []byte) multihash.Multihash {
	mh, err := multihash.Sum(b, multihash.SHA2_256, -1)
	if err != nil {
		panic(err)
	}
	return mh
}

func (n *node) finds(client *find.Client) (results int) {
	n.t.Helper()
	for _, err := range client.Find(n.t.Context(), vectorMultihash(n.t, "hamt1000-7")) {
		if err != nil {
			n.t.Fatal(err)
		}
		results++
	}
	return results
}

// TestRemovedPublisherIsIndexedAgain lets a publisher become inactive and then removed. When it returns with an unchanged head, all
// of its content must be found again.
func TestRemovedPublisherIsIndexedAgain(t *testing.T) {
	t.Parallel()
	n := startNode(t, nil)
	info := vectorPublisher(t)
	client, err := find.NewClient(n.find, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if err := n.announce(info); err != nil {
		t.Fatal(err)
	}
	n.waitIndexed(vectorHead)
	full, err := n.ix.store.Stats()
	if err != nil {
		t.Fatal(err)
	}
	state := func() store.Phase { return n.ix.liveness.Snapshot()[info.ID].Phase }

	n.ix.liveness.SetSilence(info.ID, 10*day)
	n.eventually("inactive", func() bool { return state() == store.PhaseInactive })
	n.eventually("inactive, also after a kill", func() bool {
		stored, err := n.ix.store.PublisherStates()
		return err == nil && stored[info.ID].Phase == store.PhaseInactive
	})
	n.eventually("hidden", func() bool { return n.finds(client) == 0 })
	if _, err := client.Provider(t.Context(), info.ID); !errors.Is(err, find.ErrNotFound) {
		t.Errorf("inactive provider: %v", err)
	}
	if all, err := client.Providers(t.Context()); err != nil || len(all) != 1 || !all[0].Inactive {
		t.Errorf("list with an inactive provider: %+v, %v", all, err)
	}
	n.ix.liveness.Reached(info.ID, nil)
	if state() != store.PhaseActive || n.finds(client) == 0 {
		t.Error("hidden after it was heard from")
	}

	n.ix.liveness.SetSilence(info.ID, 16*day)
	n.eventually("removed", func() bool { return state() == store.PhaseRemoved })
	if n.finds(client) != 0 || n.providers() != 0 {
		t.Error("found after removal")
	}
	operator, err := admin.NewClient(n.admin, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	defer operator.CloseIdleConnections()
	if p, err := operator.Publisher(t.Context(), info.ID); err != nil || p.State != "removed" || p.LastAd != vectorHead || len(p.Addrs) != 1 {
		t.Errorf("removed publisher: %+v, %v", p, err)
	}

	if err := n.announce(info); err != nil {
		t.Fatal(err)
	}
	n.eventually("active again", func() bool { return state() == store.PhaseActive })
	n.waitIndexed(vectorHead)
	if n.finds(client) == 0 || n.providers() != 1 {
		t.Error("not found after it returned")
	}
	if again, err := n.ix.store.Stats(); err != nil || again.Postings != full.Postings || again.Records != full.Records {
		t.Errorf("%d postings, %d records after it returned, were %d and %d, %v", again.Postings, again.Records, full.Postings, full.Records, err)
	}
}

// TestBlockedPublisherIsLeftAlone checks that blocking a publisher cancels its sync, hides its provider, rejects its announces,
// and persists across a restart.
func TestBlockedPublisherIsLeftAlone(t *testing.T) {
	var dir string
	n := startNode(t, func(c *Config) { dir = c.DataDir })
	info := vectorPublisher(t)
	client, err := admin.NewClient(n.admin, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	defer client.CloseIdleConnections()
	if err := n.announce(info); err != nil {
		t.Fatal(err)
	}
	n.waitIndexed(vectorHead)
	if err := client.RemoveProvider(t.Context(), info.ID); err != nil {
		t.Fatal(err)
	}
	if err := client.Block(t.Context(), info.ID); err != nil {
		t.Fatal(err)
	}
	check := func(n *node) {
		t.Helper()
		if err := n.announce(info); err == nil {
			t.Error("announce of a blocked publisher is taken")
		}
		if err := n.ix.ingester.Sync(info.ID, ingest.SyncOptions{}); !errors.Is(err, message.ErrNotAllowed) {
			t.Errorf("sync of a blocked publisher: %v", err)
		}
		if _, err := n.ix.Finder().Provider(context.Background(), info.ID); !errors.Is(err, find.ErrNotFound) {
			t.Errorf("blocked provider: %v", err)
		}
	}
	check(n)
	n.stop()
	again := startNode(t, func(c *Config) { c.DataDir = dir })
	check(again)
	if err := again.ix.Registry().Allow(t.Context(), info.ID); err != nil {
		t.Fatal(err)
	}
	if err := again.ix.Admin().Sync(t.Context(), info.ID, admin.SyncOptions{Resync: true}); err != nil {
		t.Fatal(err)
	}
	again.eventually("indexed again", func() bool { return again.providers() == 1 })
}
