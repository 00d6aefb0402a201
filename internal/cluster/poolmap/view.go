package poolmap

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

// View describes the members of the pool according to one version of the pool map. It is immutable.
type View struct {
	version    uint64                // version of the pool map
	replicas   int                   // the pool's default number of replicas
	find       map[peer.ID]string    // base URL of each other member's find API
	urls       []string              // the same URLs, and those of storetheindex members
	publishers map[peer.ID][]peer.ID // the other members to which each publisher is assigned
	addrs      map[peer.ID]string    // see PublisherAddrs
	summary    bool                  // the map does not list publishers, so any member may have any of them
	unread     int                   // see Unread
	alone      bool                  // this indexer is the only member
}

// newView returns the view that the indexer self has of poolMap.
func newView(self peer.ID, poolMap admin.PoolMap) *View {
	mapped := slices.Clip(poolMap.Members)
	for _, s := range poolMap.Summary {
		mapped = append(mapped, admin.MappedMember{ID: s.ID, Find: s.Find, Plain: s.Plain})
	}
	v := &View{
		version:    poolMap.Version,
		replicas:   poolMap.Replicas,
		find:       make(map[peer.ID]string),
		publishers: make(map[peer.ID][]peer.ID),
		addrs:      make(map[peer.ID]string),
		summary:    poolMap.Summary != nil,
		unread:     poolMap.Unread,
		alone:      len(mapped) == 1,
	}
	for _, member := range mapped {
		if member.ID == self {
			continue
		}
		if member.Find == "" {
			v.unread++
			continue
		}
		v.urls = append(v.urls, member.Find)
		if member.Plain {
			continue
		}
		v.find[member.ID] = member.Find
		for _, p := range member.Publishers {
			v.publishers[p.Publisher] = append(v.publishers[p.Publisher], member.ID)
			if p.Addr != "" {
				v.addrs[p.Publisher] = p.Addr
			}
		}
	}
	return v
}

// PublisherAddrs returns the addresses at which the other members have last reached their publishers. The caller must not modify the
// result.
func (v *View) PublisherAddrs() map[peer.ID]string { return v.addrs }

// Members returns the find URLs of the other members that run Signpost. The caller must not modify the result.
func (v *View) Members() map[peer.ID]string { return v.find }

// Unread returns the number of other members whose URL is unknown, because the assigner has not reached them yet, or the map is from a
// release that did not list it.
func (v *View) Unread() int { return v.unread }

// MayHave reports whether another member may have content of the publisher.
func (v *View) MayHave(publisher peer.ID) bool { return v.summary || len(v.publishers[publisher]) > 0 }

// MayKeep is like MayHave for one of the other members.
func (v *View) MayKeep(member, publisher peer.ID) bool {
	return v.summary || slices.Contains(v.publishers[publisher], member)
}
