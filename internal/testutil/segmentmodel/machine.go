package segmentmodel

import (
	"maps"
	"slices"
)

// Disk is the durable state of a machine.
type Disk struct {
	Owner      bool
	Log        map[Segment][]Entry // only at owners
	LogLeaving bool

	Items    map[Name]Entry // the content, by its Stored entry
	Metadata map[int]Entry  // for each context that has items, the newest entry that describes it
	Have     Lengths        // each item among these names is in Items, or has been killed
	Leaving  map[Segment]bool
	Applied  Lengths // the entries that Items and Metadata reflect

	Forgotten Time // segments that were born until then are void
	Clock     Time
}

// NewDisk returns an empty disk.
func NewDisk() Disk {
	return Disk{
		Log: map[Segment][]Entry{}, Items: map[Name]Entry{}, Metadata: map[int]Entry{},
		Have: Lengths{}, Leaving: map[Segment]bool{}, Applied: Lengths{},
	}
}

// Memory is the state that a restart loses.
type Memory struct {
	open        Segment // the segment that this process is writing, if any
	approved    Lengths // what the others have agreed that this machine may drop
	logApproved Lengths
	Missing     map[Name]bool // the assigner's list of the items that no member has
}

// A Machine is an indexer.
type Machine struct {
	Disk
	Memory
	Capacity int // in items
	Now      func() Time
	Random   func() int
}

// segmentItems is the number of items after which a segment is sealed.
const segmentItems = 3

// broken names a rule that a test has turned off, to show that the histories notice.
var broken string

func (m *Machine) Room() int { return m.Capacity - len(m.Items) }

func (m *Machine) tick() Time {
	m.Clock = max(m.Clock+1, m.Now())
	return m.Clock
}

// LogLengths returns the names in the machine's log.
func (m *Machine) LogLengths() Lengths {
	l := Lengths{}
	for s, entries := range m.Log {
		l[s] = len(entries)
	}
	return l
}

// write appends an entry to the machine's open segment, and applies it.
func (m *Machine) write(e Entry) {
	if m.open == (Segment{}) || m.itemsIn(m.open) >= segmentItems {
		m.open = Segment{m.tick(), m.Random()}
	}
	e.Name, e.Time = Name{m.open, len(m.Log[m.open]) + 1}, m.tick()
	m.Log[m.open] = append(m.Log[m.open], e)
	m.Have[m.open] = e.Name.N
	if e.Op == Stored {
		m.Items[e.Name] = e
		m.Metadata[e.Ad.Context] = e
	}
	m.applyOwnLog()
}

func (m *Machine) seal() { m.open = Segment{} }

func (m *Machine) itemsIn(s Segment) (n int) {
	for name := range m.Items {
		if name.Segment == s {
			n++
		}
	}
	return n
}

// Follow takes up to limit entries from an owner. An owner keeps them, and a holder only applies them. They arrive in the
// order of their times, so a log that has an entry also has all that the entry's writer knew. Entries with the same time, such as
// those of a conversion, arrive together even if they exceed the limit, which must be positive.
func (m *Machine) Follow(owner *Machine, limit int) {
	m.Forget(owner.Forgotten)
	keeps := m.Owner && !m.LogLeaving
	var missing []Entry
	for s, entries := range owner.Log {
		has := m.Applied[s]
		if keeps {
			has = len(m.Log[s])
		}
		if has < len(entries) && !m.void(s) {
			missing = append(missing, entries[has:]...)
		}
	}
	slices.SortFunc(missing, Entry.compare)
	for i, e := range missing {
		if i >= limit && (e.Time != missing[i-1].Time || broken == "conversion travels whole") {
			break
		}
		if keeps {
			m.Log[e.Name.Segment] = append(m.Log[e.Name.Segment], e)
		} else {
			m.apply(e)
		}
	}
	m.applyOwnLog()
}

func (m *Machine) applyOwnLog() {
	for _, s := range segments(m.Log) {
		for m.Applied[s] < len(m.Log[s]) {
			m.apply(m.Log[s][m.Applied[s]])
		}
	}
}

func (m *Machine) apply(e Entry) {
	m.Applied[e.Name.Segment] = e.Name.N
	m.Clock = max(m.Clock, e.Time)
	switch e.Op {
	case Stored, Described:
		if old, ok := m.Metadata[e.Ad.Context]; ok && e.newerThan(old) {
			m.Metadata[e.Ad.Context] = e
		}
	case Killed:
		m.deleteItems(func(name Name) bool { return name == e.Item })
	}
}

func (m *Machine) void(s Segment) bool { return s.Born <= m.Forgotten }

// Forget voids the segments that were born until the given time, so a publisher that returns is new. Members pass the
// latest such time on to each other. It cannot be a log entry, because it must outlive the log.
func (m *Machine) Forget(until Time) {
	if until <= m.Forgotten {
		return
	}
	m.Forgotten, m.Clock = until, max(m.Clock, until)
	m.deleteItems(func(name Name) bool { return m.void(name.Segment) })
	maps.DeleteFunc(m.Log, func(s Segment, _ []Entry) bool { return m.void(s) })
	maps.DeleteFunc(m.Have, func(s Segment, _ int) bool { return m.void(s) })
	maps.DeleteFunc(m.Applied, func(s Segment, _ int) bool { return m.void(s) })
	if m.void(m.open) {
		m.seal()
	}
}

func (m *Machine) deleteItems(match func(Name) bool) {
	maps.DeleteFunc(m.Items, func(name Name, _ Entry) bool { return match(name) })
	used := map[int]bool{}
	for _, item := range m.Items {
		used[item.Ad.Context] = true
	}
	maps.DeleteFunc(m.Metadata, func(context int, _ Entry) bool { return !used[context] })
}

// Copy takes the items of a segment that the source has beyond this machine's, if they fit. It is the only way in
// which content moves: the live stream is this step, without a scan of the source's postings.
func (m *Machine) Copy(source *Machine, s Segment) {
	var items []Entry
	for _, name := range names(source.Items) {
		if name.Segment == s && name.N > m.Have[s] {
			items = append(items, source.Items[name])
		}
	}
	if m.void(s) || m.Leaving[s] || source.Have[s] <= m.Have[s] || len(items) > m.Room() {
		return
	}
	for _, item := range items {
		m.Items[item.Name] = item
		if theirs := source.Metadata[item.Ad.Context]; theirs.newerThan(m.Metadata[item.Ad.Context]) {
			m.Metadata[item.Ad.Context] = theirs
		}
	}
	m.Have[s] = source.Have[s]
	m.Clock = max(m.Clock, source.Clock)

	// The new items reflect only what the source has applied, so the remainder must be applied again.
	if broken != "replay after a copy" {
		for t, n := range m.Applied {
			m.Applied[t] = min(n, source.Applied[t])
		}
	}
	m.applyOwnLog()
}

// Needs returns the shortest lengths that include all of the machine's items.
func (m *Machine) Needs() Lengths { return lengthsOf(m.Items) }

func lengthsOf(items map[Name]Entry) Lengths {
	l := Lengths{}
	for name := range items {
		l[name.Segment] = max(l[name.Segment], name.N)
	}
	return l
}

// Promises reports whether others may count on this machine for an item.
func (m *Machine) Promises(name Name) bool {
	return m.Have[name.Segment] >= name.N && (!m.Leaving[name.Segment] || broken == "withdraw before a drop")
}

func countPromises(machines []*Machine, name Name) (n int) {
	for _, m := range machines {
		if m.Promises(name) {
			n++
		}
	}
	return n
}

// Withdraw is the first step of a drop. The machine still serves the segment, but no longer promises to keep it.
func (m *Machine) Withdraw(s Segment) {
	m.Leaving[s] = true
	if m.open == s {
		m.seal()
	}
}

// WithdrawLog is the first step of an owner's change into a holder.
func (m *Machine) WithdrawLog() {
	m.LogLeaving = m.Owner
	m.seal()
}

// Ask is the second step of a drop. If too few of the others promise what it has withdrawn, the machine promises it again.
func (m *Machine) Ask(others []*Machine, replicas int) {
	m.approved, m.logApproved = Lengths{}, nil
	needs := m.Needs()
	for s := range m.Leaving {
		if needs[s] == 0 || countPromises(others, Name{s, needs[s]}) >= replicas {
			m.approved[s] = m.Have[s]
		} else {
			delete(m.Leaving, s)
		}
	}
	if m.LogLeaving {
		log, keepers := m.LogLengths(), 0
		for _, o := range others {
			if o.Owner && !o.LogLeaving && o.LogLengths().Contains(log) {
				keepers++
			}
		}
		if m.LogLeaving = keepers >= replicas; m.LogLeaving {
			m.logApproved = log
		}
	}
}

// Delete is the last step of a drop.
func (m *Machine) Delete() {
	for s := range m.approved {
		m.deleteItems(func(name Name) bool { return name.Segment == s })
		delete(m.Have, s)
		delete(m.Leaving, s)
	}
	if m.logApproved != nil {
		m.Owner, m.LogLeaving, m.Log = false, false, map[Segment][]Entry{}
	}
	m.approved, m.logApproved = nil, nil
}
