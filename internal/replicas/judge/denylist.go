package judge

import (
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/find"
)

// denying is implemented by a Finder that applies a denylist.
type denying interface {
	Denies(provider peer.ID) (all, maybeSome bool)
}

// DenylistDoubt returns a value for admin.Obstacles.Doubt if the Finder applies a denylist that can affect the providers. A list has
// only hashes of the content that it denies, so such an entry can belong to any provider.
func DenylistDoubt(f find.Finder, providers ...peer.ID) (doubt string) {
	list, ok := f.(denying)
	if !ok {
		return ""
	}
	for _, id := range providers {
		all, maybeSome := list.Denies(id)
		if all {
			return "provider " + id.String() + " is on the denylist"
		}
		if maybeSome {
			doubt = "lookups omit anything that is on the denylist"
		}
	}
	return doubt
}
