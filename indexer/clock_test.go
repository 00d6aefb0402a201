package indexer

import (
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/signpost-index/signpost/indexer/internal/restore"
	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
	"github.com/signpost-index/signpost/internal/content/segment"
)

const year = 365 * day

// TestHoldEndsAfterClockWasAhead checks that a maintenance hold (a temporary freeze for a restart) lasts no longer than its duration, even
// if its recorded end is far in the future. The indexer must then ingest again.
func TestHoldEndsAfterClockWasAhead(t *testing.T) {
	t.Parallel()
	key, dir := newKey(t), t.TempDir()
	member := func(cfg *Config) { cfg.Key, cfg.DataDir, cfg.AssignedOnly = key, dir, true }
	n := startNode(t, member)
	if err := n.ix.admin.Hold(t.Context(), 2*time.Second, "it is being restarted"); err != nil {
		t.Fatal(err)
	}
	n.stop()

	setHoldEnd(t, dir, time.Now().Add(year))

	n = startNode(t, member)
	if held := n.ix.disk.Frozen().Held; held > 2*time.Second {
		t.Fatalf("held for %v after the restart, want at most 2s", held)
	}
	n.eventually("the indexer is healthy", func() bool {
		resp, err := http.Get(n.find + "/health")
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		return resp.StatusCode == http.StatusOK && !n.ix.store.Frozen()
	})
}

// TestRestoreWaitIsNotEndedByOutdatedReplica restores two indexers from equally old snapshots. The first must not treat the second as an
// up-to-date replica, even if the timestamp of the first restore is in the future.
func TestRestoreWaitIsNotEndedByOutdatedReplica(t *testing.T) {
	t.Parallel()
	g := newGrowing(t)
	first, second := restoredNode(t, g, 3), restoredNode(t, g, 3)
	g.away()
	var cfg Config
	first(&cfg)
	ahead := time.Now().Add(year)
	if err := os.Chtimes(filepath.Join(cfg.DataDir, restore.MarkerFile), ahead, ahead); err != nil {
		t.Fatal(err)
	}
	n, other := startNode(t, first), startNode(t, second)
	meet(t, 1, n, other)
	n.eventually("the publisher is unreachable", func() bool { return n.ix.liveness.IsFailing(g.info.ID) })
	n.eventually("it follows the other owner", func() bool { return len(n.ix.member.FollowedOwners(g.info.ID)) == 1 })
	n.ix.restored.CatchUp(t.Context())
	if !n.ix.restored.Waiting(g.info.ID) {
		t.Fatal("the indexer does not wait for the publisher")
	}
	if n.ix.restored.Replicated(g.info.ID) {
		t.Error("a replica that is as old as the snapshot counts as current")
	}
}

// TestPoolMapVersionIsReported checks that an indexer reports the version of its pool map, the assigner's record of which indexer has which
// publisher. Versions are derived from the clock, so an assigner whose clock is behind needs the stored version in order to write a higher
// one.
func TestPoolMapVersionIsReported(t *testing.T) {
	t.Parallel()
	n := startNode(t, pooled)
	ahead := uint64(time.Now().Add(year).UnixMilli())
	meet(t, ahead, n)
	meet(t, 1, n)
	if status, err := n.roleClient().Node(t.Context()); err != nil || status.PoolMapVersion != ahead {
		t.Errorf("version %d, error %v, want %d", status.PoolMapVersion, err, ahead)
	}
}

// TestExpiryInTheFutureDeletesContentOnlyOnce gives a member an expiry from an assigner whose clock was a year ahead. The publisher has
// returned, so the member must keep its role, and index the chain again.
func TestExpiryInTheFutureDeletesContentOnlyOnce(t *testing.T) {
	t.Parallel()
	n := startNode(t, func(cfg *Config) { cfg.AssignedOnly, cfg.IndexSecret = true, make([]byte, 32) })
	p := newAuthor(t)
	p.publish("kept", "metadata")
	p.own(n)
	p.index(n)

	until := segment.TimeOf(time.Now().Add(year))
	expiry := poolstate.Set{poolpolicy.ExpiredPrefix + p.info.ID.String(): {Stamp: 1, Value: strconv.FormatInt(int64(until), 10)}}
	succeed(t, n.ix.poolState.UpdateState(t.Context(), poolstate.Update{Entries: expiry}))
	n.ix.poolState.Synced()
	n.eventually("the content is in a segment that is newer than the expiry", func() bool {
		segments := n.ix.store.Reader.Logs.Segments(p.info.ID)
		return len(segments) > 0 && segments[0].ID.Born > until && nodes{n}.finds("kept")
	})
}
