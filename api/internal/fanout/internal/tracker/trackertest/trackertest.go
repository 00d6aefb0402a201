// Package trackertest builds the reports of indexers from a short notation. It is for tests only.
package trackertest

import (
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

// Frozen returns the report of a frozen indexer. Each space-separated word in words has the form "p[from..to]@height", where p is a
// publisher. With a height, the indexer is an owner of p. Without one, it only stores that part of the chain and ingests no new content
// (admin.RoleHolder). Multiple ranges of one publisher are concatenated, as in "p[..x][y..]".
func Frozen(indexer, words string) admin.Coverage {
	c := admin.Coverage{ID: peer.ID(indexer), Frozen: true}
	for w := range strings.FieldsSeq(words) {
		publisher, rest, _ := strings.Cut(w, "[")
		p := admin.CoveredPublisher{Publisher: peer.ID(publisher), Role: admin.RoleHolder}
		spans, height, owner := strings.Cut(rest, "@")
		if owner {
			p.Role, p.Height = admin.RoleOwner, uint64(height[0]-'0')
		}
		for span := range strings.SplitSeq(strings.TrimSuffix(spans, "]"), "][") {
			from, to, _ := strings.Cut(span, "..")
			p.Ranges = append(p.Ranges, admin.Range{From: from, To: to})
		}
		c.Publishers = append(c.Publishers, p)
	}
	return c
}

// Replica is like Frozen, for an indexer that is not frozen and belongs to a pool with two replicas.
func Replica(indexer, words string) admin.Coverage {
	c := Frozen(indexer, words)
	c.Frozen, c.Replicas = false, 2
	return c
}
