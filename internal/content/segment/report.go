package segment

import "hash/maphash"

// Role is what a member keeps of a publisher's log.
type Role uint8

const (
	// Holder keeps no entries. It applies them to the items that it has, if any.
	Holder Role = iota
	// Owner keeps the whole log, and can become the reader.
	Owner
	// LeavingOwner still has the log, but no longer promises to keep it.
	LeavingOwner
)

// Report is all that assigners and frontends know about one publisher's log at one member. Apart from Open, it describes only durable
// state. The zero value is the report of a member that has nothing.
type Report struct {
	Role      Role     `json:",omitzero"`
	Forgotten Time     `json:",omitzero"` // the segments that were born until then are void, and are not listed
	Segments  Holdings `json:",omitempty"`
	// Open is the segment that the member is writing, or the zero value. The other members' reports of it may be of different ages.
	Open ID `json:",omitzero"`
	// HasDuplicates is true if the log has several items of one advertisement.
	HasDuplicates bool `json:",omitzero"`
	// IsUnnamed is true if the member may also have items of an older format, which have no names yet and so are not listed.
	IsUnnamed bool `json:",omitzero"`
}

// Holding is what a member has of one segment. Live and Needs may be too high, but are 0 if there are no such items.
type Holding struct {
	Applied uint32 // the entries that the member has applied, which at an owner are those in its log
	Live    uint32 // the length that includes all items that are alive according to an owner's log
	Have    uint32 // the member has each item up to this number, unless that has been killed
	Needs   uint32 // the length that includes all of the member's items
	// Items is the number of the member's items, and LiveItems that of the items that are alive according to an owner's log.
	Items, LiveItems uint32
	// Bytes is the estimated size of the member's items, and LogBytes that of its entries.
	Bytes, LogBytes uint64
	// IsLeaving is true if the member no longer promises to keep its items.
	IsLeaving bool
	// IsIncoming is true if the member has started to copy further items.
	IsIncoming bool
}

// Promises reports whether others may count on the member for the items up to a name.
func (r Report) Promises(name Name) bool {
	h := r.Segments[name.Segment]
	return h.Have >= name.N && !h.IsLeaving
}

// PromisesLog reports whether others may count on the member for all entries that another member has applied.
func (r Report) PromisesLog(other Report) bool { return r.Role == Owner && r.HasApplied(other) }

// HasApplied reports whether the member has applied all entries that another member has, apart from void ones.
func (r Report) HasApplied(other Report) bool { return r.Behind(other) == 0 }

// Behind returns the number of entries that another member has applied, but this one has not.
func (r Report) Behind(other Report) (entries uint64) {
	for id, h := range other.Segments {
		if own := r.Segments[id].Applied; id.Born > r.Forgotten && own < h.Applied {
			entries += uint64(h.Applied - own)
		}
	}
	return entries
}

// Awaits reports whether the member has yet to apply the entry with the given name.
func (r Report) Awaits(name Name) bool {
	return name.Segment.Born > r.Forgotten && r.Segments[name.Segment].Applied < name.N
}

// MayHaveKilledItems reports whether the member may have items that an owner's log has killed. The result is exact for the segments that
// the member has in full.
func (r Report) MayHaveKilledItems(owner Report) bool {
	for id, own := range r.Segments {
		log := owner.Segments[id]
		if own.Items > 0 && own.Applied <= log.Applied && (own.Items > log.LiveItems || own.Have < log.Live) {
			return true
		}
	}
	return false
}

// HasItems reports whether the member may have any item.
func (r Report) HasItems() bool {
	for _, h := range r.Segments {
		if h.Needs > 0 {
			return true
		}
	}
	return r.IsUnnamed
}

// Bytes returns the estimated size of the member's items.
func (r Report) Bytes() (bytes uint64) {
	for _, h := range r.Segments {
		bytes += h.Bytes
	}
	return bytes
}

// LogBytes returns the estimated size of the member's entries.
func (r Report) LogBytes() (bytes uint64) {
	for _, h := range r.Segments {
		bytes += h.LogBytes
	}
	return bytes
}

// Outline returns a hash of the role, and of the state in which the member has each segment. It does not change while a segment only grows.
func (r Report) Outline() uint64 {
	type outline struct {
		id                                       ID
		hasItems, isShort, isLeaving, isIncoming bool
	}
	sum := uint64(r.Role) + uint64(r.Forgotten)<<3
	if r.IsUnnamed {
		sum += 1 << 2
	}
	for id, h := range r.Segments {
		sum += maphash.Comparable(outlineSeed, outline{id, h.Needs > 0, h.Have < h.Live, h.IsLeaving, h.IsIncoming})
	}
	return sum
}

var outlineSeed = maphash.MakeSeed()
