// Package apiform converts values of the store to their form in the admin API.
package apiform

import (
	"cmp"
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

// Ranges converts stored ranges of advertisements.
func Ranges(ranges []store.Range) []admin.Range {
	out := make([]admin.Range, len(ranges))
	for i, g := range ranges {
		out[i] = admin.Range{From: CID(g.From), To: CID(g.To)}
	}
	return out
}

// Spans is like Ranges, but returns nil for an empty list.
func Spans(ranges []store.Range) []admin.Range {
	if len(ranges) == 0 {
		return nil
	}
	return Ranges(ranges)
}

// Layout converts the layout of a stored role.
func Layout(st store.RoleState) *admin.Layout {
	if st.Layout == nil {
		return nil
	}
	layout := &admin.Layout{
		Runs: Spans(st.Layout.Runs), Complete: st.Layout.Complete, Uncounted: Spans(st.Layout.Uncounted), Forked: st.Layout.Forked,
	}
	for _, ad := range st.Layout.Order {
		layout.Order = append(layout.Order, CID(ad))
	}
	if len(st.Layout.Heights) > 0 {
		layout.Heights = make(map[string]uint64, len(st.Layout.Heights))
	}
	for ad, height := range st.Layout.Heights {
		layout.Heights[CID(ad)] = height
	}
	if len(st.Layout.Abandoned) > 0 {
		layout.Abandoned = make(map[string]admin.Range, len(st.Layout.Abandoned))
	}
	for name, r := range st.Layout.Abandoned {
		layout.Abandoned[name] = admin.Range{From: CID(r.From), To: CID(r.To)}
	}
	return layout
}

// PublisherRole converts a stored role to its API representation. awaited is the result of Ingester.Awaited.
func PublisherRole(st store.RoleState, awaited bool) admin.PublisherRole {
	role := admin.PublisherRole{
		Publisher: st.Publisher, Role: Role(st.Role), Since: st.Time.UTC(), Continued: st.Continued,
		Ranges: Ranges(st.Ranges), Mark: CID(st.Ad), Height: st.Height, Top: st.Top, Unsure: st.Uncounted(),
		LeftOut: int(st.LeftOut), Passed: CID(st.Passed.Ad), PassedHeight: st.Passed.Height,
		OffChain: st.OffChain, OffChainParts: st.OffChainParts, Pending: st.Pending, Gaps: st.Gaps,
		Filling: st.Filling, Multihashes: st.Multihashes, LastError: st.LastError,
		Awaited: awaited, Above: st.AppliedAbove, AboveHeight: st.AboveHeight, BeyondGap: CID(st.BeyondGap),
		Spans: Spans(st.Spans), Filled: st.Filled, Borrowed: Spans(st.Borrowed), Layout: Layout(st),
	}
	if len(st.Also()) > 0 {
		role.Top = cmp.Or(st.AlsoHeight, st.Height)
	}
	if len(st.Addrs) > 0 {
		role.Addr = st.Addrs[0]
	}
	return role
}

// ErrNotOwner is the API's form of store.ErrNotOwner.
var ErrNotOwner = fmt.Errorf("%w: this indexer is not an owner of the publisher; without --admin, the command finds one", admin.ErrRefused)
