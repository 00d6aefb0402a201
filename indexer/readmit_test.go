package indexer

import (
	"fmt"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/store"
)

var (
	strictPolicy  = admin.Policy{Allow: true}
	relaxedPolicy = admin.Policy{Allow: true, Publish: true}
)

func TestRelaxedPolicyAppliesAfterARestart(t *testing.T) {
	t.Parallel()
	dir, key, p := t.TempDir(), newKey(t), newAuthor(t)
	start := func(anyPublisher bool) *node {
		return startNode(t, func(c *Config) { c.DataDir, c.Key, c.AnyPublisher = dir, key, anyPublisher })
	}
	p.provider = newPeer(t)
	p.publish("kept", "old")
	p.publish("removed", "old")
	p.publish("removed", "")
	p.publish("kept", "new")
	n := start(false)
	p.index(n)
	n.stop()

	n = start(false)
	nodes{n}.awaitText(p.info.ID, "serves none of")
	n.stop()

	n = start(true)
	nodes{n}.awaitText(p.info.ID, "find all of")
	n.wantFound(map[string]string{"kept": "new"}, "kept", "removed")
}

func TestRelaxedPolicyAppliesARejectedRemoval(t *testing.T) {
	t.Parallel()
	s, p, customer := nodes{startNode(t, nil)}, newPlainAuthor(t), newPeer(t)
	s.setPolicy(relaxedPolicy)
	p.add(modelAd{provider: customer, context: "reused", content: "old"})
	p.index(s...)
	s.setPolicy(strictPolicy)
	p.add(modelAd{provider: customer, context: "reused"})
	p.index(s...)
	removal := p.head

	// Make the removal ad unavailable, so that the indexer applies newer content of the same context before it can fetch the removal
	// again.
	p.lost.Store(removal.String(), true)
	s.setPolicy(relaxedPolicy)
	p.add(modelAd{provider: customer, context: "reused", content: "new"})
	p.index(s...)
	p.lost.Clear()
	p.add(modelAd{provider: customer, context: "other", content: "other"})
	p.index(s...)
	s[0].eventually("the removal is applied", func() bool { return !s.finds("old") })
	s[0].wantFound(map[string]string{"new": "metadata"}, "old", "new")
}

func TestRelaxedPolicyWaitsForTheEndOfAFreeze(t *testing.T) {
	t.Parallel()
	n, p := startNode(t, nil), newAuthor(t)
	s := nodes{n}
	p.provider = newPeer(t)
	p.publish("before", "metadata")
	p.index(n)
	succeed(t, n.ix.Admin().Freeze(t.Context()))
	p.publish("during", "metadata")
	p.index(n)
	s.setPolicy(relaxedPolicy)
	n.eventually("the frozen indexer has retried", func() bool {
		state, _, _ := n.ix.store.AdState(p.head)
		left, _ := n.ix.store.ReapplyingOf()
		return state.Verdict == store.SkippedFrozen && len(left) == 0
	})
	s.awaitText(p.info.ID, "serves none of")
	succeed(t, n.ix.Node().Unfreeze(t.Context()))
	n.eventually("all content is found", func() bool { return s.finds("before") && s.finds("during") })
}

func TestRelaxedPolicySyncsAnUnblockedPublisher(t *testing.T) {
	t.Parallel()
	s, p := nodes{startNode(t, nil)}, newAuthor(t)
	p.publish("removed", "metadata")
	p.index(s...)
	s.setPolicy(admin.Policy{Allow: true, AllowExcept: []peer.ID{p.info.ID}})
	p.publish("removed", "")
	p.publish("new", "metadata")
	s.setPolicy(strictPolicy)
	s[0].eventually("the chain is current", func() bool { return s.finds("new") && !s.finds("removed") })
}

// TestRelaxedPolicyAppliesALongChain uses several times as many rejected ads as the store lists or changes at a time. All of them must
// be reported after a restart, and must be applied once the policy allows them.
func TestRelaxedPolicyAppliesALongChain(t *testing.T) {
	if testing.Short() {
		t.Skip("publishes thousands of advertisements")
	}
	const ads = 3_100
	dir, key, p := t.TempDir(), newKey(t), newAuthor(t)
	start := func() *node { return startNode(t, func(c *Config) { c.DataDir, c.Key = dir, key }) }
	p.provider = newPeer(t)
	for n := range ads {
		p.publish(fmt.Sprint(n, "/"), "metadata")
	}
	n := start()
	p.index(n)
	n.stop()

	s := nodes{start()}
	s.awaitText(p.info.ID, "refused 3,100 advertisements")
	s.setPolicy(relaxedPolicy)
	s.awaitText(p.info.ID, "find all of")
	if stats, err := s[0].ix.Finder().Stats(t.Context()); err != nil || stats.EntriesCount != 10*ads {
		t.Errorf("got %d entries and %v, want %d", stats.EntriesCount, err, 10*ads)
	}
}
