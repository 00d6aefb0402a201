package indexer

import (
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/admin"
)

func (n *node) followed() admin.Followed {
	n.t.Helper()
	status, err := n.ix.Node().Node(n.t.Context())
	if err != nil || len(status.Following) != 1 {
		n.t.Fatalf("got %+v and %v, want one followed index", status.Following, err)
	}
	return status.Following[0]
}

// The interval is an hour, so every change must arrive through the long poll.
func TestTwoIndexersFollowEachOther(t *testing.T) {
	t.Parallel()
	findA, findB := listenAny(t), listenAny(t)
	a := startNode(t, func(c *Config) {
		c.Find = findA
		c.Follow = []string{base(findB)}
		c.FollowInterval = time.Hour
	})
	b := startNode(t, func(c *Config) {
		c.Find = findB
		c.Follow = []string{base(findA)}
		c.FollowInterval = time.Hour
	})
	awaitHead := func(n *node, p *author) {
		t.Helper()
		start := time.Now()
		n.eventually("the follower has the head", func() bool { return n.ix.store.Progress(p.info.ID).Mark.Ad == p.head })
		t.Logf("the change arrived after %v", time.Since(start).Round(time.Millisecond))
	}
	one, two := newAuthor(t), newAuthor(t)
	one.publish("kept", "metadata")
	one.publish("removed", "metadata")
	one.index(a)
	awaitHead(b, one)
	two.publish("other", "metadata")
	two.index(b)
	awaitHead(a, two)
	one.publish("removed", "")
	one.index(b)
	awaitHead(a, one)

	one.away.Store(true)
	one.moveToLibp2p()
	one.publish("moved", "metadata")
	one.index(a)
	awaitHead(b, one)
	for _, n := range []*node{a, b} {
		n.wantFound(map[string]string{"kept": "metadata", "other": "metadata", "moved": "metadata"}, "kept", "removed", "other", "moved")
		n.eventually("both publishers are caught up", func() bool {
			s := n.followed()
			return s.Live && s.CaughtUp == 2 && s.Error == ""
		})
	}
}

func TestFollowingAppliesThePolicyAndTheAddressChecks(t *testing.T) {
	t.Parallel()
	first, p := startNode(t, nil), newAuthor(t)
	p.publish("private", "metadata")
	p.index(first)
	second := startNode(t, func(c *Config) {
		c.AllowPrivate = false
		c.Follow = []string{first.find}
	})
	second.eventually("the private address is refused", func() bool {
		return strings.Contains(second.followed().UnreachableError, "--allow-private")
	})
	if err := second.ix.Registry().Block(t.Context(), p.info.ID); err != nil {
		t.Fatal(err)
	}
	second.eventually("the blocked publisher is excluded", func() bool { return second.followed().Excluded == 1 })
	if publishers := second.ix.store.Publishers(); len(publishers) > 0 {
		t.Errorf("the follower has stored the publishers %v, want none", publishers)
	}
}
