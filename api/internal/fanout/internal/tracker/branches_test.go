package tracker

import (
	"slices"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

func TestGapQuestionsNeedAStuckReplica(t *testing.T) {
	const publisher = peer.ID("p")
	report := func(indexer peer.ID, gaps []string) Holdings {
		var all shards
		all[shardOf(publisher)] = &shard{[]admin.CoveredPublisher{
			{Publisher: publisher, Role: admin.RoleOwner, Mark: "ad1", Height: 1, Above: 1, Gaps: gaps},
		}}
		return Holdings{Coverage: admin.Coverage{ID: indexer, Replicas: 2}, shards: &all}
	}
	// rounds lists the advertisements that an indexer was missing in the previous polling round, and is missing now.
	type rounds struct{ before, now []string }
	for _, c := range []struct {
		name         string
		asked, other rounds
		want         []string
	}{
		{"both only lag", rounds{nil, []string{"ad2"}}, rounds{nil, []string{"ad3"}}, nil},
		{"the other is stuck", rounds{nil, []string{"ad2"}}, rounds{[]string{"ad3"}, []string{"ad3", "ad4"}}, []string{"ad3"}},
		{"the asked one is stuck", rounds{[]string{"ad2"}, []string{"ad2"}}, rounds{nil, []string{"ad2", "ad3"}}, []string{"ad3"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			asked, other := report("a", c.asked.now), report("b", c.other.now)
			asked.previous, other.previous = new(report("a", c.asked.before)), new(report("b", c.other.before))
			n := shardOf(publisher)
			var got []string
			for _, q := range asked.inShard(n).gapQuestions(gapsOf([]Holdings{asked, other}, n)) {
				got = append(got, q.Other.Ad)
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("got questions about %q, want %q", got, c.want)
			}
		})
	}
}
