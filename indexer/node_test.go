package indexer

import (
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
)

// TestFreezeAndUnfreezeLive freezes a node through its admin API, restarts it, and unfreezes it. It must then ingest the content
// that it did not accept while it was frozen.
func TestFreezeAndUnfreezeLive(t *testing.T) {
	dir, key := t.TempDir(), newKey(t)
	start := func() (*node, *admin.Client) {
		n := startNode(t, func(c *Config) { c.DataDir, c.Key, c.AssignedOnly = dir, key, true })
		client, err := admin.NewClient(n.admin, http.DefaultClient, "")
		if err != nil {
			t.Fatal(err)
		}
		return n, client
	}
	n, client := start()
	info := vectorPublisher(t)
	ctx := t.Context()
	status := func() admin.NodeStatus {
		t.Helper()
		s, err := client.Node(ctx)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	if s := status(); s.Frozen || !s.FrozenSince.IsZero() || s.FrozenBy != "" || s.ID != n.ix.ID() || s.FreezePercent != -1 {
		t.Errorf("node %+v, want not frozen", s)
	}
	if err := errors.Join(client.Unfreeze(ctx), client.Freeze(ctx), client.Freeze(ctx)); err != nil {
		t.Fatal(err)
	}
	n.stop()
	n, client = start()
	s := status()
	if !s.Frozen || s.FrozenBy != admin.FrozenByRequest || s.FrozenWhy == "" || time.Since(s.FrozenSince) > time.Hour {
		t.Errorf("node after a restart %+v, want frozen on request", s)
	}
	if err := client.Assign(ctx, info.ID); !errors.Is(err, admin.ErrFrozen) {
		t.Errorf("assign to a frozen node: %v", err)
	}
	if err := client.Unfreeze(ctx); err != nil {
		t.Fatal(err)
	}
	if s := status(); s.Frozen || s.FrozenBy != "" {
		t.Errorf("node %+v, want not frozen", s)
	}
	if err := client.Assign(ctx, info.ID); err != nil {
		t.Fatal(err)
	}
	if err := n.announce(info); err != nil {
		t.Fatal(err)
	}
	n.waitIndexed(vectorHead)
	if v, err := n.ix.store.Find(vectorMultihash(t, "hamt1000-7")); err != nil || len(v) == 0 {
		t.Errorf("content that came after unfreezing is not found: %v, %v", v, err)
	}
	if s := status(); s.StoredBytes == 0 || s.Publishers != 1 || s.PendingAds != 0 || len(s.Disks) == 0 || s.Disks[0].TotalBytes == 0 || s.Usage <= 0 {
		t.Errorf("node %+v, want what it has", s)
	}
}

// TestUnfreezeAtAFullQuotaIsRefused checks that a node whose quota is full rejects a request to unfreeze with ErrDiskFull, and
// stays frozen.
func TestUnfreezeAtAFullQuotaIsRefused(t *testing.T) {
	n := startNode(t, func(c *Config) { c.FreezePercent, c.DiskQuotaBytes = 1, 1 })
	client, err := admin.NewClient(n.admin, http.DefaultClient, "")
	if err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(testWait); !n.ix.store.Frozen(); {
		if time.Now().After(deadline) {
			t.Fatal("not frozen at a quota of one byte")
		}
		<-time.After(5 * time.Millisecond)
	}
	if err := client.Unfreeze(t.Context()); !errors.Is(err, admin.ErrDiskFull) {
		t.Errorf("unfreeze: %v, want that the disk is full", err)
	}
	if s, err := client.Node(t.Context()); err != nil || !s.Frozen || s.QuotaBytes != 1 {
		t.Errorf("node %+v, %v", s, err)
	}
}

// TestLastAdvertisementWaitsForContentSkippedDuringAFreeze unfreezes an indexer while the publisher is unreachable. The provider's
// LastAdvertisement must not advance until the indexer has fetched the content that it skipped while frozen.
func TestLastAdvertisementWaitsForContentSkippedDuringAFreeze(t *testing.T) {
	t.Parallel()
	n, a := startNode(t, nil), newAuthor(t)
	client, err := admin.NewClient(n.admin, http.DefaultClient, "")
	if err != nil {
		t.Fatal(err)
	}
	record := func() *find.ProviderInfo {
		info, err := n.ix.Finder().Provider(t.Context(), a.provider)
		if err != nil {
			t.Fatal(err)
		}
		return info
	}
	a.publish("stored", "metadata")
	a.index(n)
	if err := client.Freeze(t.Context()); err != nil {
		t.Fatal(err)
	}
	a.publish("skipped", "metadata")
	a.index(n)

	a.away.Store(true)
	if err := client.Unfreeze(t.Context()); err != nil {
		t.Fatal(err)
	}
	if info := record(); info.LastAdvertisement != a.ads[0] || info.Lag == 0 {
		t.Errorf("got LastAdvertisement %s with lag %d, want %s with a lag", info.LastAdvertisement, info.Lag, a.ads[0])
	}

	a.away.Store(false)
	a.index(n)
	n.eventually("the head is reported", func() bool { return record().LastAdvertisement == a.head })
	if found, _ := n.lookUpContext("skipped"); !found {
		t.Error("the content of the reported advertisement is not found")
	}
}
