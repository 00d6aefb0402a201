// Package roletest builds the reports of indexers for the assigner's tests.
package roletest

import (
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/content/segment"
)

// ItemBytes is the size of each item.
const ItemBytes = 100

// Owner returns the role of an owner that has the given number of advertisements, all in one segment.
func Owner(publisher peer.ID, ads uint64) admin.PublisherRole {
	r, n := WithSegments(publisher, admin.RoleOwner, ""), uint32(ads)
	if ads > 0 {
		r.Mark, r.Height = fmt.Sprint("ad ", ads), ads
		r.Log.Segments[Segment(1)] = segment.Holding{Applied: n, Live: n, Have: n, Needs: n, Items: n, LiveItems: n, Bytes: ads * ItemBytes}
	}
	return r
}

// WithSegments returns a role for a chain with one segment for each advertisement. items has a character for each that the indexer knows,
// which is "+" if it has the item, and otherwise "-".
func WithSegments(publisher peer.ID, role admin.Role, items string) admin.PublisherRole {
	r := admin.PublisherRole{Publisher: publisher, Role: role, Log: &admin.Log{Report: segment.Report{Segments: make(segment.Holdings)}}}
	if role == admin.RoleOwner {
		r.Log.Role = segment.Owner
	}
	for _, item := range items {
		h := segment.Holding{Applied: 1}
		if role == admin.RoleOwner {
			h.Live, h.LiveItems = 1, 1
		}
		if item == '+' {
			h.Have, h.Needs, h.Items, h.Bytes = 1, 1, 1, ItemBytes
		}
		r.Height++
		r.Mark, r.Log.Segments[Segment(r.Height)] = fmt.Sprint("ad ", r.Height), h
	}
	return r
}

// Segment returns the ID of the nth segment, counted from 1.
func Segment(n uint64) segment.ID { return segment.ID{Born: segment.Time(n)} }
