// Package apiform converts values of the store to their form in the admin API.
package apiform

import (
	"fmt"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/store"
)

// CID returns the text of c, or "" if c is undefined.
func CID(c cid.Cid) string {
	if !c.Defined() {
		return ""
	}
	return c.String()
}

// Role converts a stored role.
func Role(r store.Role) admin.Role {
	if r == store.RoleHolder {
		return admin.RoleHolder
	}
	return admin.RoleOwner
}

// PublisherRole converts a stored role to its API representation. awaited is the result of Ingester.Awaited.
func PublisherRole(st store.RoleState, awaited bool) admin.PublisherRole {
	role := admin.PublisherRole{
		Publisher: st.Publisher, Role: Role(st.Role), Since: st.Time.UTC(), Continued: st.Continued,
		Mark: CID(st.Ad), Height: st.Height, LeftOut: int(st.LeftOut), Pending: st.Pending, Gaps: st.Gaps,
		Multihashes: st.Multihashes, LastError: st.LastError, Awaited: awaited,
	}
	if len(st.Addrs) > 0 {
		role.Addr = st.Addrs[0]
	}
	return role
}

// ErrNotOwner is the API's form of store.ErrNotOwner.
var ErrNotOwner = fmt.Errorf("%w: this indexer is not an owner of the publisher; without --admin, the command finds one", admin.ErrRefused)
