package indexer

import (
	"testing"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/api/admin"
)

// TestReplicaCountExcludesNewOwnerForOlderContent hands a publisher off without copying its content. The new owner must report its
// replica as partial. If it counted as a second replica, content that only the previous owner has would appear to be replicated.
func TestReplicaCountExcludesNewOwnerForOlderContent(t *testing.T) {
	t.Parallel()
	from, to, a := startNode(t, pooled), startNode(t, pooled), newAuthor(t)
	a.own(from)
	a.publish("old", "metadata")
	a.index(from)
	m := admin.PoolMap{Version: 100, Replicas: 2}
	for _, n := range []*node{from, to} {
		m.Members = append(m.Members, admin.MappedMember{ID: n.ix.id, Admin: n.admin, Find: n.find})
	}
	if err := to.roleClient().SetPoolMap(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	succeed(t, from.handOff(to, a.info.ID))
	a.publish("new", "metadata")
	a.index(to)

	info, err := to.ix.Finder().Provider(t.Context(), a.provider)
	if err != nil {
		t.Fatal(err)
	}
	if info.Replica == nil || !info.Replica.Partial {
		t.Errorf("got the replica %+v, want a partial one", info.Replica)
	}
	statuses, err := to.ix.status.Ads(t.Context(), []cid.Cid{a.head})
	if err != nil {
		t.Fatal(err)
	}
	if got := statuses[0]; !got.Indexed || got.Complete {
		t.Errorf("got the status %+v, want Indexed but not Complete", got)
	}
}
