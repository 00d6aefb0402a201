package indexer

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/testutil/race"
	"github.com/signpost-index/signpost/internal/testutil/storefill"
)

// TestRestartedIndexerIngestsNothingDuringHold checks that a restarted indexer ingests nothing until its maintenance hold
// ends, which frontends rely on. It must then unfreeze automatically, and /health must indicate when the next indexer may be
// restarted.
func TestRestartedIndexerIngestsNothingDuringHold(t *testing.T) {
	key, dir, draining := newKey(t), t.TempDir(), make(chan struct{})
	member := func(cfg *Config) {
		cfg.Key, cfg.DataDir, cfg.AssignedOnly = key, dir, true
	}
	until := func(n *node, frozen bool) {
		t.Helper()
		for began := time.Now(); n.ix.store.Frozen() != frozen; time.Sleep(10 * time.Millisecond) {
			if time.Since(began) > time.Minute {
				t.Fatalf("after a minute it is not frozen: %v", frozen)
			}
		}
	}
	health := func(n *node, want int) {
		t.Helper()
		resp, err := http.Get(n.find + "/health")
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("/health is %s, want %d", resp.Status, want)
		}
	}
	n := startNode(t, func(cfg *Config) {
		member(cfg)
		cfg.Draining, cfg.AwayFor, cfg.Left = draining, 10*time.Minute, func() {}
	})
	health(n, http.StatusOK)
	close(draining)
	until(n, true)
	n.stop()

	n = startNode(t, member)
	c, err := n.ix.admin.Coverage(t.Context())
	if err != nil || !c.Frozen || c.HeldSeconds < 1 {
		t.Errorf("after the restart frontends hear %+v, %v; want that it is held", c, err)
	}
	health(n, http.StatusServiceUnavailable)
	n.stop()

	setHoldEnd(t, dir, time.Now().Add(time.Second))
	n = startNode(t, member)
	until(n, false)
	health(n, http.StatusOK)
}

// TestHealthFailsUntilSkippedContentIsIndexed checks the moment right after a maintenance hold, when the cached coverage
// report still describes the frozen indexer. A rolling restart must not continue with the next indexer at that moment.
func TestHealthFailsUntilSkippedContentIsIndexed(t *testing.T) {
	n := startNode(t, func(cfg *Config) { cfg.AssignedOnly, cfg.coverageAge = true, time.Hour })
	publisher := peer.ID("\x00\x24\x08\x01\x12\x20" + string(digest("unreachable publisher")[2:]))
	for _, err := range n.ix.store.Open([]peer.ID{publisher}, time.Now()) {
		if err != nil {
			t.Fatal(err)
		}
	}
	chain := storefill.NewChain(publisher, publisher)
	chain.Add(t, n.ix.store.Reader, "first", "m", digest("first"))
	if err := n.ix.admin.Hold(t.Context(), 10*time.Minute, "test"); err != nil {
		t.Fatal(err)
	}
	succeed(t, storefill.Record(n.ix.store.Reader, publisher, chain.Next(facts.Addition, "skipped", "m")))
	succeed(t, n.ix.store.Sync())

	if cached, err := n.ix.admin.Coverage(t.Context()); err != nil || !cached.Frozen {
		t.Fatalf("got the coverage %+v, %v; want that of a frozen indexer", cached, err)
	}
	if err := n.ix.store.Unfreeze(); err != nil {
		t.Fatal(err)
	}
	// The test has bypassed the disk watch, which reports its previous state while it is busy.
	n.eventually("the disk watch sees the end of the freeze", func() bool { return !n.ix.disk.Frozen().Frozen })
	if ready, reason := n.ix.ready(); ready || !strings.Contains(reason, "catching up") {
		t.Errorf("ready() = %v, %q; want false, because the content that the indexer skipped is not indexed", ready, reason)
	}
}

// TestShutdownWithManyPublishersEndsInTime checks that a graceful shutdown finishes within the ten seconds after which Docker
// kills a container. With SIGNPOST_SOAK=1, the indexer has 200,000 publishers, all of which have a replica on another indexer.
func TestShutdownWithManyPublishersEndsInTime(t *testing.T) {
	many := 2000
	if race.Enabled {
		many = 200 // the race detector makes a coverage report 30 times slower, but the time limits stay the same
	}
	if os.Getenv("SIGNPOST_SOAK") != "" {
		many = 200_000
	}
	draining, left := make(chan struct{}), make(chan struct{})
	n := startNode(t, func(cfg *Config) {
		cfg.AssignedOnly, cfg.Draining, cfg.AwayFor, cfg.Left = true, draining, time.Minute, func() { close(left) }
	})
	ids := make([]peer.ID, many)
	for i := range ids {
		ids[i] = peer.ID("\x00\x24\x08\x01\x12\x20" + string(digest(fmt.Sprint("publisher ", i))[2:]))
	}
	for _, err := range n.ix.store.Open(ids, time.Now()) {
		if err != nil {
			t.Fatal(err)
		}
	}
	other := admin.MappedMember{ID: peer.ID("\x00\x24\x08\x01\x12\x20" + string(digest("other")[2:])), Admin: "http://other.invalid:3002", Find: "http://other.invalid:3000"}
	for i, id := range ids {
		storefill.NewChain(id, id).Add(t, n.ix.store.Reader, "c", "m", digest(fmt.Sprint("content ", i)))
		other.Publishers = append(other.Publishers, admin.MappedPublisher{Publisher: id, Role: admin.RoleOwner, Height: 1})
	}
	self := other
	self.ID, self.Admin, self.Find = n.ix.id, n.admin, n.find
	if err := n.ix.admin.SetPoolMap(t.Context(), admin.PoolMap{Version: 1, Members: []admin.MappedMember{self, other}}); err != nil {
		t.Fatal(err)
	}
	frontend, err := admin.NewClient(n.find, http.DefaultClient, "")
	if err != nil {
		t.Fatal(err)
	}
	began, told := time.Now(), make(chan struct{})
	close(draining)
	go func() {
		defer close(told)
		for c := (admin.Coverage{}); c.HeldSeconds == 0; {
			asked := time.Now()
			if c, err = frontend.Coverage(t.Context()); err != nil || len(c.Publishers) != many {
				t.Errorf("a frontend hears of %d publishers, %v", len(c.Publishers), err)
				return
			}
			t.Logf("after %v a frontend has an answer, which took %v; held: %v", time.Since(began), time.Since(asked), c.HeldSeconds > 0)
		}
	}()
	select {
	case <-left:
	case <-time.After(7 * time.Second): // the daemon waits no longer than this
	}
	n.stop()
	if took := time.Since(began); took > 10*time.Second {
		t.Errorf("it has left after %v", took)
	} else {
		t.Logf("it has left after %v", took)
	}
	<-told
}

// setHoldEnd changes when the maintenance hold of a stopped indexer ends.
func setHoldEnd(t *testing.T, dir string, end time.Time) {
	t.Helper()
	path := filepath.Join(dir, "hold.json")
	var stored map[string]any
	data, err := os.ReadFile(path)
	if err := errors.Join(err, json.Unmarshal(data, &stored)); err != nil {
		t.Fatal(err)
	}
	stored["Until"] = end
	data, err = json.Marshal(stored)
	if err := errors.Join(err, os.WriteFile(path, data, 0o600)); err != nil {
		t.Fatal(err)
	}
}
