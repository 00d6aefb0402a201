package indexer

import (
	"errors"
	"net/http"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/features/snapshot"
)

// roles returns the node's role for each publisher, such as owner, as the node reports it to an assigner.
func (n *node) roles() *admin.Roles {
	n.t.Helper()
	roles, err := n.roleClient().Roles(n.t.Context(), "")
	if err != nil {
		n.t.Fatal(err)
	}
	return roles
}

// own assigns an author's chain to nodes.
func (a *author) own(nodes ...*node) {
	a.t.Helper()
	for _, n := range nodes {
		out, err := n.roleClient().Open(a.t.Context(), []peer.ID{a.info.ID})
		wantAll(a.t, out, err)
	}
}

// lookUpContext looks up one multihash of a context. undecided is true if the lookup is inconclusive.
func (n *node) lookUpContext(context string) (found, undecided bool) {
	for _, err := range n.ix.Finder().Find(n.t.Context(), mhsOf(context)[0]) {
		found = err == nil
		undecided = errors.As(err, new(*find.PartialError))
	}
	return found, undecided
}

func TestBlockedPublishersAreAdoptedOnceAllowed(t *testing.T) {
	t.Parallel()
	dir, a := t.TempDir(), newAuthor(t)
	n := startNode(t, func(c *Config) { c.DataDir = dir })
	a.publish("blocked", "metadata")
	a.index(n)
	if err := n.roleClient().Block(t.Context(), a.info.ID); err != nil {
		t.Fatal(err)
	}
	n.stop()

	// The indexer must not report a role for the blocked publisher. If it did, the pool would copy the content to another indexer,
	// which might not block it.
	n = startNode(t, func(c *Config) { c.DataDir, c.AssignedOnly = dir, true })
	if roles := n.roles(); len(roles.Publishers) > 0 || roles.Unassigned != nil {
		t.Errorf("roles with only hidden content: %+v, want none and nothing unassigned", roles)
	}
	if err := n.roleClient().Allow(t.Context(), a.info.ID); err != nil {
		t.Fatal(err)
	}
	n.eventually("the publisher is adopted", func() bool { return len(n.roles().Publishers) == 1 })
	if role := n.roles().Publishers[0]; role.Mark != a.head.String() {
		t.Errorf("role %+v, want the complete chain", role)
	}
}

// TestReleaseDeletesTheRecordsOfASharedProvider uses a provider with two publishers, and tells the indexer to release (give up) one of
// them. That publisher's records must be deleted. If they were kept, lookups would still find them, and no later removal would apply to
// them.
func TestReleaseDeletesTheRecordsOfASharedProvider(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	member := func(c *Config) { pooled(c); c.DataDir = dir }
	n := startNode(t, member)
	released, kept := newAuthor(t), newAuthor(t)
	released.provider = kept.info.ID
	released.own(n)
	kept.own(n)
	released.publish("released", "metadata")
	released.publish("of both", "metadata")
	released.index(n)
	kept.publish("kept", "metadata")
	kept.publish("of both", "metadata")
	kept.index(n)

	out, err := n.roleClient().Release(t.Context(), []peer.ID{released.info.ID})
	wantAll(t, out, err)
	n.eventually("the released records are gone", func() bool {
		found, _ := n.lookUpContext("released")
		return !found
	})
	n.wantFound(map[string]string{"kept": "metadata", "of both": "metadata"}, "released", "kept", "of both")
	n.runJob(n.roleClient(), admin.JobCheck)

	out, err = n.roleClient().Release(t.Context(), []peer.ID{kept.info.ID})
	wantAll(t, out, err)
	n.stop()
	n = startNode(t, member)
	n.eventually("nothing is unassigned", func() bool { return n.roles().Unassigned == nil })
	if roles := n.roles(); len(roles.Publishers) > 0 {
		t.Errorf("roles after a restart: %+v, want released publishers to stay released", roles.Publishers)
	}
	n.wantFound(map[string]string{}, "released", "kept", "of both")
}

// TestReleaseDeletesAPendingAnnounce releases a publisher that has announced a head which it does not serve. A stored announce would keep
// the store from purging the publisher's rows.
func TestReleaseDeletesAPendingAnnounce(t *testing.T) {
	t.Parallel()
	n, a := startNode(t, pooled), newAuthor(t)
	a.own(n)
	a.publish("old", "metadata")
	a.index(n)
	if err := n.ix.ingester.Announce(t.Context(), a.info, cid.NewCidV1(cid.Raw, mhsOf("made up")[0])); err != nil {
		t.Fatal(err)
	}
	out, err := n.roleClient().Release(t.Context(), []peer.ID{a.info.ID})
	wantAll(t, out, err)
	if announces, err := n.ix.store.Announced(); err != nil || len(announces) > 0 {
		t.Errorf("stored announces after the release: %v, %v; want none", announces, err)
	}
}

// takeSnapshot returns a function that starts a node from a snapshot of n as it is now.
func (n *node) takeSnapshot() (restore func() *node) {
	t := n.t
	t.Helper()
	point, err := n.ix.Snapshots().BeginSnapshot(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	place := filepath.Join(t.TempDir(), "place")
	head := snapshot.Manifest{Time: point.Time, Node: point.Node, Format: point.Format, Secret: point.Secret}
	if _, err := snapshot.Take(t.Context(), snapshot.TakeConfig{URL: place, Checkpoint: point.Dir, Head: head}); err != nil {
		t.Fatal(err)
	}
	return func() *node {
		dir := filepath.Join(t.TempDir(), "data")
		if _, err := snapshot.Restore(t.Context(), snapshot.RestoreConfig{URL: place, Dir: dir, Secret: n.ix.cfg.IndexSecret}); err != nil {
			t.Fatal(err)
		}
		return startNode(t, func(c *Config) {
			pooled(c)
			c.DataDir, c.Key, c.IndexSecret = dir, n.ix.cfg.Key, n.ix.cfg.IndexSecret
		})
	}
}

// TestRestoredIndexerDistrustsOutdatedReplicas restores an indexer from a snapshot that lacks the last advertisement. Every other
// replica lacks its content too, so the indexer must keep waiting for the publisher.
func TestRestoredIndexerDistrustsOutdatedReplicas(t *testing.T) {
	t.Parallel()
	nodes, a := inOnePool(t, 4), newAuthor(t)
	lost, alsoLost, frozen, late := nodes[0], nodes[1], nodes[2], nodes[3]
	a.publish("first", "metadata")
	a.own(lost, alsoLost, frozen)
	a.index(lost, alsoLost, frozen)
	if err := frozen.roleClient().Freeze(t.Context()); err != nil {
		t.Fatal(err)
	}
	restores := []func() *node{lost.takeSnapshot(), alsoLost.takeSnapshot()}
	a.publish("forgotten", "metadata")
	a.index(lost, alsoLost, frozen)
	a.away.Store(true)
	lost.stop()
	alsoLost.stop()

	restored := restores[0]()
	meet(t, 2, restored, restores[1](), frozen, late)
	a.own(late) // it can get only what the other members have now
	restored.eventually("it follows the other owners", func() bool { return len(restored.ix.member.FollowedOwners(a.info.ID)) == 3 })
	restored.ix.restored.CatchUp(t.Context())
	if restored.ix.restored.Replicated(a.info.ID) || !restored.ix.restored.Waiting(a.info.ID) {
		t.Error("the indexer no longer waits for the publisher, although no replica has its last advertisement")
	}
}

// TestRelayedContentIsReportedWhileTheRelayRuns checks that a pool member with a running relay reports the relayed content as unassigned.
// The signpost command does not allow a relay on a pool member, so only Go programs can configure this.
func TestRelayedContentIsReportedWhileTheRelayRuns(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	member := func(c *Config) { pooled(c); c.DataDir = dir }
	r := startRelay(t, member)
	provider, path, body := relayedTo(t, mhsOf("relayed")[0])
	r.want(http.StatusAccepted, http.MethodPut, path, body)
	r.stop()

	r = startRelay(t, member)
	want := &admin.Unassigned{Relayed: []peer.ID{provider}}
	if roles := r.roles(); len(roles.Publishers) > 0 || !reflect.DeepEqual(roles.Unassigned, want) {
		t.Errorf("roles %+v with unassigned %+v, want no roles and %+v", roles.Publishers, roles.Unassigned, want)
	}
}
