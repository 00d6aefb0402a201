package segmentmodel

import (
	"maps"
	"slices"
)

// A Publisher serves a chain, as far as it is willing to.
type Publisher interface {
	Head() (AdID, bool)
	Ad(AdID) (Ad, bool)
	Entries(AdID) bool
}

func (m *Machine) fold() Chain {
	return Fold(slices.Concat(slices.Collect(maps.Values(m.Log))...), m.Forgotten)
}

// Work returns the entries that a reader could write next. It may write any one of them. The rules compare the log with
// the chain, and do not ask who has written an entry. A first sync, a takeover, a thaw, a fork, a closed gap and the end
// of a partition therefore need no rules of their own.
func (m *Machine) Work(p Publisher, members []*Machine, replicas int) []Entry {
	if !m.Owner || m.LogLeaving {
		return nil
	}
	c := m.fold()
	if work := c.Misplaced(); len(work) > 0 && broken != "correct positions" {
		return work
	}
	return slices.Concat(m.unread(c, p), m.unstored(c, p), c.Outdated(), c.Removed(), c.duplicates(members, replicas))
}

// unread fetches a new head, and the advertisements at which walks have stopped.
func (m *Machine) unread(c Chain, p Publisher) (work []Entry) {
	for name, item := range c.Items {
		if item.Migrated() && m.Missing[name] && broken != "no floor while an item is missing" {
			c.Floor = nil // only the chain can tell which additions the item had
		}
	}
	cursors := c.Cursors()
	if head, ok := p.Head(); ok && !c.EndsWalk(head) {
		cursors = append(cursors, Cursor{head, Position{Seen: m.tick()}})
	}
	for _, cursor := range cursors {
		if ad, ok := p.Ad(cursor.Ad); ok {
			work = append(work, Entry{Op: Read, Ad: ad, Position: cursor.Position})
		}
	}
	return work
}

// unstored returns the unstored additions that the machine has room for, and whose entries it can fetch.
func (m *Machine) unstored(c Chain, p Publisher) []Entry {
	return slices.DeleteFunc(c.Unstored(m.Missing), func(e Entry) bool { return m.Room() <= 0 || !p.Entries(e.Ad.ID) })
}

// duplicates finds the items that another item replaces. A duplicate yields only to a newer item, so two readers cannot kill
// each other's items, and only once that item has all of its replicas. A migrated item never yields, because it may have
// further content, and so it is treated as newer than any other.
func (c Chain) duplicates(members []*Machine, replicas int) (work []Entry) {
	all := names(c.Items)
	for _, name := range all {
		item := c.Items[name]
		if item.Migrated() {
			continue
		}
		replaces := func(other Name) bool {
			survivor := c.Items[other]
			newer := survivor.newerThan(item)
			if survivor.Migrated() {
				newer = broken != "duplicate yields to a migrated item"
			}
			return other != name && c.Contains(survivor, item.Ad) && (newer || broken == "newer item survives") &&
				(countPromises(members, other) >= replicas || broken == "survivor has its replicas")
		}
		if slices.ContainsFunc(all, replaces) {
			work = append(work, Entry{Op: Killed, Item: name})
		}
	}
	return work
}

// Adopt writes what a member's content shows, but the log does not have. It matters only after entries have been lost with all
// of their owners, but it is safe at any time. No item moves, or changes its name.
func (m *Machine) Adopt(member *Machine) {
	if !m.Owner || m.LogLeaving || broken == "adopt" {
		return
	}
	c := m.fold()
	m.Clock = max(m.Clock, member.Clock)
	var work []Entry
	for _, name := range names(member.Items) {
		item := member.Items[name]
		if _, known := c.Items[name]; !known && !c.Killed[name] && !m.void(name.Segment) {
			work = append(work, Entry{
				Op: Adopted, Item: name, Ad: item.Ad, Position: item.Position, StoredAt: item.Time, Migration: item.Migration,
			})
		}
		if theirs := member.Metadata[item.Ad.Context]; theirs.newerThan(c.Metadata[item.Ad.Context]) {
			work = append(work, Entry{Op: Described, Ad: item.Ad, Metadata: theirs.Metadata})
		}
	}
	for _, name := range names(c.Items) {
		if _, ok := member.Items[name]; !ok && member.Have[name.Segment] >= name.N {
			work = append(work, Entry{Op: Killed, Item: name})
		}
	}
	for _, e := range work {
		m.write(e)
	}
}
