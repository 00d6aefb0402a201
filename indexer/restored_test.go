package indexer

import (
	"bytes"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/internal/features/filter"
	"github.com/signpost-index/signpost/internal/features/snapshot"
)

// restoredNode returns a configuration that starts an indexer from a snapshot. The snapshot contains the chain up to its n-th ad,
// and the multihash "kept". The original indexer had indexed the entire chain before it was lost.
func restoredNode(t *testing.T, g *growing, n int) func(*Config) {
	t.Helper()
	key, secret := newKey(t), bytes.Repeat([]byte{7}, 32)
	same := func(c *Config) { pooled(c); c.Key, c.IndexSecret, c.Relay = key, secret, listenAny(t) }
	lost := startNode(t, same)
	out, err := lost.roleClient().Open(t.Context(), []peer.ID{g.info.ID})
	wantDone(t, out, err)
	g.grow(n, lost)
	if _, err := lost.ix.store.Relay(lost.ix.ID(), []byte("context"), []byte("metadata"), []multihash.Multihash{vectorMultihash(t, "kept")}); err != nil {
		t.Fatal(err)
	}
	point, err := lost.ix.Snapshots().BeginSnapshot(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	place, dir := filepath.Join(t.TempDir(), "place"), filepath.Join(t.TempDir(), "data")
	if _, err := snapshot.Take(t.Context(), snapshot.TakeConfig{URL: place, Checkpoint: point.Dir,
		Head: snapshot.Manifest{Time: point.Time, Node: point.Node, Format: point.Format, Secret: point.Secret}}); err != nil {
		t.Fatal(err)
	}
	g.grow(len(g.ads)-1, lost)
	lost.stop()
	if _, err := snapshot.Restore(t.Context(), snapshot.RestoreConfig{URL: place, Dir: dir, Secret: secret}); err != nil {
		t.Fatal(err)
	}
	return func(c *Config) { same(c); c.DataDir = dir }
}

// away makes the publisher abort all requests until the returned function is called.
func (g *growing) away() (back func()) {
	g.before.Store(new(func(string) { panic(http.ErrAbortHandler) }))
	return func() { g.before.Store(nil) }
}

// lookUp returns the number of results for a multihash, and whether the indexer reports that results may be missing.
func (n *node) lookUp(name string) (found int, partial bool) {
	n.t.Helper()
	client, err := find.NewClient(n.find, nil)
	if err != nil {
		n.t.Fatal(err)
	}
	defer client.Close()
	for _, err := range client.Find(n.t.Context(), vectorMultihash(n.t, name)) {
		switch {
		case err == nil:
			found++
		case errors.As(err, new(*find.PartialError)):
			partial = true
		default:
			n.t.Fatal(err)
		}
	}
	return found, partial
}

// catchingUp returns the detail of the store-restored health condition, or "" if it is absent. It fails the test if the
// indexer reports a critical condition, because a restore is not damage.
func (n *node) catchingUp() (detail string) {
	for _, c := range n.ix.board.Report().Conditions {
		if c.Severity == health.Critical {
			n.t.Errorf("a restored indexer reports the critical condition %s: %s", c.Code, c.Detail)
		}
		if c.Code == health.StoreRestored {
			detail = c.Detail
		}
	}
	return detail
}

// TestRestoredIndexerReportsMissesAfterCatchingUp checks that until a restored indexer has caught up, its misses are
// inconclusive and frontends get no fingerprints from it. This must survive a restart.
func TestRestoredIndexerReportsMissesAfterCatchingUp(t *testing.T) {
	t.Parallel()
	g := newGrowing(t)
	restored := restoredNode(t, g, 3)
	back := g.away()
	var n *node
	for range 2 {
		if n != nil {
			n.stop()
		}
		n = startNode(t, restored)
		if found, partial := n.lookUp("hamt1000-7"); found > 0 || !partial {
			t.Errorf("published after the snapshot: %d results, partial %v; want an undecided lookup", found, partial)
		}
		if found, partial := n.lookUp("kept"); found != 1 || partial {
			t.Errorf("in the snapshot: %d results, partial %v", found, partial)
		}
		if _, err := (localKeys{n.ix.store, n.ix.restored}).OpenKeys(t.Context(), "frontend"); !errors.Is(err, filter.ErrGone) {
			t.Errorf("keys of an indexer that has not caught up: %v", err)
		}
		n.eventually("health names the publisher", func() bool { return strings.Contains(n.catchingUp(), g.info.ID.String()) })
	}
	back()
	n.eventually("it has caught up", func() bool {
		found, partial := n.lookUp("hamt1000-7")
		if found == 0 && !partial {
			t.Fatal("not found, although it was published")
		}
		return found > 0
	})
	n.eventually("a miss is a miss", func() bool {
		_, partial := n.lookUp("never published")
		return !partial
	})
	n.eventually("health has forgotten it", func() bool { return n.catchingUp() == "" })
	n.stop()
	back = g.away()
	defer back()
	if _, partial := startNode(t, restored).lookUp("never published"); partial {
		t.Error("the next start waits again")
	}
}

// TestDamagedPostingsMakeMissInconclusive checks that a miss in a damaged part of the postings is inconclusive. It must not be
// reported as a failure of the indexer, which would make frontends avoid the indexer for a while. It must not prevent the other
// keys of a batch from being answered either.
func TestDamagedPostingsMakeMissInconclusive(t *testing.T) {
	dir, key, secret := t.TempDir(), newKey(t), bytes.Repeat([]byte{7}, 32)
	same := func(c *Config) { c.DataDir, c.Key, c.IndexSecret = dir, key, secret }
	g := newGrowing(t)
	n := startNode(t, same)
	g.grow(len(g.ads)-1, n)
	if err := n.ix.store.Compact(t.Context()); err != nil {
		t.Fatal(err)
	}
	n.stop()
	tables, err := filepath.Glob(filepath.Join(dir, "store", "postings", "buckets", "*.sst"))
	if err != nil {
		t.Fatal(err)
	}
	for _, table := range tables {
		text, err := os.ReadFile(table)
		if err == nil && len(text) > 8<<10 {
			text[len(text)/2] ^= 1
			err = os.WriteFile(table, text, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	defer g.away()()
	n = startNode(t, same)
	if _, err := n.ix.store.Repair(t.Context()); err != nil || n.ix.store.Condition().LostShare == 0 {
		t.Fatalf("nothing is lost of %d tables, %v", len(tables), err)
	}
	if _, err := n.ix.store.Relay(n.ix.ID(), []byte("context"), []byte("metadata"), []multihash.Multihash{vectorMultihash(t, "kept")}); err != nil {
		t.Fatal(err)
	}
	if found, partial := n.lookUp("hamt1000-7"); found > 0 || !partial {
		t.Errorf("%d results, partial %v; want an undecided lookup", found, partial)
	}
	client, err := find.NewClient(n.find, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	b, err := client.FindBatch(t.Context(), []multihash.Multihash{vectorMultihash(t, "hamt1000-7"), vectorMultihash(t, "kept")})
	if err != nil || len(b.Results) != 1 || len(b.Unknown) != 1 {
		t.Errorf("batch: %+v, %v", b, err)
	}
}

// TestRestoredIndexerStopsWaitingForPublisher checks that a restored indexer stops waiting for a publisher when an operator
// marks the store as complete, when the publisher becomes inactive, and when the publisher is released.
func TestRestoredIndexerStopsWaitingForPublisher(t *testing.T) {
	t.Parallel()
	g := newGrowing(t)
	for name, settle := range map[string]func(n *node) error{
		"marked as whole": func(n *node) error { return n.roleClient().MarkWhole(t.Context(), false) },
		"marked as whole during a sync": func(n *node) error { // a sync can be running, because an assigner requests one at startup
			if err := n.ix.Admin().Sync(t.Context(), g.info.ID, admin.SyncOptions{}); err != nil {
				return err
			}
			return n.roleClient().MarkWhole(t.Context(), false)
		},
		"inactive": func(n *node) error {
			n.eventually("the publisher is inactive", func() bool {
				n.ix.liveness.SetSilence(g.info.ID, 10*day)
				return n.ix.liveness.IsInactive(g.info.ID)
			})
			return nil
		},
		"released": func(n *node) error { _, err := n.roleClient().Release(t.Context(), []peer.ID{g.info.ID}); return err },
	} {
		t.Run(name, func(t *testing.T) {
			g.before.Store(nil)
			restored := restoredNode(t, g, 3)
			defer g.away()()
			n := startNode(t, restored)
			if _, partial := n.lookUp("never published"); !partial {
				t.Fatal("it does not wait")
			}
			if err := settle(n); err != nil {
				t.Fatal(err)
			}
			n.eventually("a miss is a miss", func() bool {
				_, partial := n.lookUp("never published")
				return !partial
			})
		})
	}
}
