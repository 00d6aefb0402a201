package follow

// This file tracks the own publishers of a pool that follows another index: those that announce to it over HTTP. Package roleops says
// what they get. Gossip does not count, because it carries the announces of the followed publishers too.

import (
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
)

// maxStoredOwn limits the own publishers that are known after a restart. Each of the others is known again from its next announce.
const maxStoredOwn = 1000

// OwnSet is the current set of own publishers. It is safe for concurrent use.
type OwnSet struct{ selector *selector }

// Own returns the set of own publishers. It is empty unless Config.KeepsShare is set.
func (f *Follower) Own() OwnSet { return OwnSet{f.selector} }

// Contains reports whether the publisher is an own publisher.
func (o OwnSet) Contains(publisher peer.ID) bool {
	return (*o.selector.storedOwn.Load())[publisher] || o.selector.direct.Contains(publisher)
}

// IsEmpty reports whether there is no own publisher.
func (o OwnSet) IsEmpty() bool { return len(*o.selector.storedOwn.Load())+o.selector.direct.Len() == 0 }

// ownToStore returns the publishers for which there should be a decision poolpolicy.Own. Announces are unsigned, so a new one must have
// served an advertisement.
func (s *selector) ownToStore() map[peer.ID]bool {
	if !s.keepsShare {
		return nil
	}
	own := make(map[peer.ID]bool)
	knowsAll := s.enforcer.KnowsPublishers()
	for publisher := range *s.storedOwn.Load() {
		own[publisher] = !knowsAll || s.enforcer.HasPublisher(publisher)
	}
	if s.direct.Len() == 0 || len(own) >= maxStoredOwn {
		return own
	}
	progressOf := s.site.Progress()
	for _, publisher := range s.direct.Keys() {
		if own[publisher] || len(own) >= maxStoredOwn {
			continue
		}
		if p := progressOf(publisher); p.Done > 0 || p.Pending > 0 {
			own[publisher] = true
		}
	}
	return own
}

// decideOwn edits the decisions, given the result of ownToStore.
func decideOwn(values map[string]string, own map[peer.ID]bool) {
	if values[poolpolicy.SelectionKey] == "" {
		values[poolpolicy.SelectionKey] = poolpolicy.SelectionDigest(nil)
	}
	for publisher, isOwn := range own {
		if key := decisionKey(publisher); isOwn {
			values[key] = poolpolicy.Own
		} else if values[key] == poolpolicy.Own {
			delete(values, key)
		}
	}
}

// publishersWith returns the publishers for which there is the given decision.
func publishersWith(values map[string]string, decision string) (publishers []peer.ID) {
	for key, value := range values {
		if value != decision {
			continue
		}
		if id, err := userinput.PeerID(strings.TrimPrefix(key, poolpolicy.UnselectedPrefix)); err == nil {
			publishers = append(publishers, id)
		}
	}
	return publishers
}
