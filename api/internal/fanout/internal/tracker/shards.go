package tracker

import (
	"hash/maphash"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

// A pool can have 100,000 publishers, of which few change between two polling rounds. Reports are therefore split into shards
// by publisher. Every comparison of backends concerns one publisher, so each shard can be evaluated as if it were a small pool of
// its own. Shards are immutable, and a result is reused for as long as the pointers to its shards stay the same.

// shardCount makes a shard about 400 publishers in the largest pools.
const shardCount = 256

var shardSeed = maphash.MakeSeed()

func shardOf(publisher peer.ID) int {
	return int(maphash.String(shardSeed, string(publisher)) % shardCount)
}

// shard is one backend's report about the publishers of one shard. The nil pointer is an empty shard.
type shard struct{ publishers []admin.CoveredPublisher }

func (s *shard) list() []admin.CoveredPublisher {
	if s == nil {
		return nil
	}
	return s.publishers
}

// shards is one backend's report about all publishers. It is immutable.
type shards [shardCount]*shard

// with returns a copy of s with the given changes. The copy shares the shards that do not change.
func (s *shards) with(changed []admin.CoveredPublisher, removed []peer.ID) *shards {
	if len(changed) == 0 && len(removed) == 0 {
		return s
	}
	next := *s
	replaced := make(map[peer.ID]bool, len(changed)+len(removed))
	for _, id := range removed {
		replaced[id] = true
	}
	for i := range changed {
		replaced[changed[i].Publisher] = true
	}
	for id := range replaced {
		if n := shardOf(id); next[n] == s[n] {
			kept := slices.DeleteFunc(slices.Clone(s[n].list()), func(p admin.CoveredPublisher) bool { return replaced[p.Publisher] })
			next[n] = &shard{kept}
		}
	}
	for i := range changed {
		to := next[shardOf(changed[i].Publisher)]
		to.publishers = append(to.publishers, changed[i])
	}
	return &next
}

// len returns the number of publishers.
func (s *shards) len() (n int) {
	for _, part := range s {
		n += len(part.list())
	}
	return n
}

// find returns the entry of a publisher, or nil.
func (s *shards) find(publisher peer.ID) *admin.CoveredPublisher {
	list := s[shardOf(publisher)].list()
	for i := range list {
		if list[i].Publisher == publisher {
			return &list[i]
		}
	}
	return nil
}
