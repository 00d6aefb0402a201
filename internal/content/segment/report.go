package segment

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

// Report is all that assigners and frontends know about one publisher's log at one member. It describes only durable state. The zero value
// is the report of a member that has nothing.
type Report struct {
	Role      Role
	Forgotten Time // the segments that were born until then are void, and are not listed
	Segments  map[ID]Holding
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
func (r Report) HasApplied(other Report) bool {
	for id, h := range other.Segments {
		if id.Born > r.Forgotten && r.Segments[id].Applied < h.Applied {
			return false
		}
	}
	return true
}
