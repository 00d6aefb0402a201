package segmentmodel

import (
	"cmp"
	"maps"
	"slices"
)

// An old store has neither the CIDs of its content, nor the links and contexts of its advertisements. Seven rules make up for that:
//
//  1. A migrated item contains an addition if the ledger of its record has applied the addition within that record's span,
//     and the contexts are equal. The reader does not store such an addition again.
//  2. A migrated item's position is that of the newest read advertisement that it is known to contain. Until there is one, only the
//     removals of walks that started after the last write follow it.
//  3. Walks end at the floor, which is the part of the chain that all stores have completed. The reader reads everything above it
//     again, from the head. It does not resume at the old cursors and pending advertisements, because the log would then miss the
//     removals that the store has applied above them.
//  4. The floor applies only while the conversion accounts for all content below it; see floorOf.
//  5. A conversion is written at the time of the last write, so a later expiry, Reset or description overrides it.
//  6. If several stores have the same record, the item is that of the store with the highest checkpoint. The others may have missed a
//     removal, after which the same multihashes were added again. A record above its checkpoint is not matched if its context has
//     others, because a real store forgets the spans that tell which of them contains an addition.
//  7. A store's ledger is omitted if a preceding store has the same checkpoint and floor, and preceding stores have all of its records.

// Outcome is what an old store has done with an advertisement.
type Outcome int

const (
	Applied  Outcome = iota + 1
	Skipped          // the store was frozen, and does not have the content of this addition
	Rejected         // the store has given up on this addition, or the operator has skipped it
)

// A Row is an entry of an old ledger.
type Row struct {
	Outcome Outcome
	Local   int // a position that means nothing to other stores
}

// A Ledger has the advertisements that an old store has finished. Those that are pending, or in a gap, have no row. The real keys
// are hashes, so the reader can recognize an advertisement in a ledger, but cannot fetch it from there.
type Ledger map[AdID]Row

// A Record is the content that an old store has for one context, from additions that no removal can separate. A context has
// several records if there are unfinished advertisements between its additions.
type Record struct {
	Context     int
	Digest      string // of the multihashes
	First, Last int    // the span: the local positions of the oldest and the newest addition
	Metadata    AdID
}

// An OldStore is a store in a format that precedes segments.
type OldStore struct {
	Records    []Record
	Ledger     Ledger
	Checkpoint AdID // all advertisements up to its local position have a row
	LastWrite  Time
}

// A Source is the record that a migrated item was made from.
type Source struct {
	Record
	Ledger Name // the Inherited entry of the record's store
	Newest AdID // the ledger key at Last, which places the item even if the ledger is lost with all owners
}

// Migration is the payload of the entries of a conversion. It is immutable.
type Migration struct {
	Source *Source       // in the Stored entry of a migrated item, whose Ad has only a context
	Ledger Ledger        // in an Inherited entry
	Floor  map[AdID]bool // in a Converted entry
}

// Convert turns old stores into the disks of the given empty machines, one for each store. It needs no publisher, and moves no
// content. A late store, or a snapshot, is converted separately. All entries have the same time, so they travel together.
func Convert(stores []OldStore, machines []*Machine) {
	at := slices.MaxFunc(stores, func(a, b OldStore) int { return cmp.Compare(a.LastWrite, b.LastWrite) }).LastWrite
	if broken == "born at the last write" {
		at = machines[0].tick()
	}

	// write appends to a segment that exactly these machines have. They are given as a bit set.
	open := map[uint]Segment{}
	write := func(holders uint, e Entry) Name {
		s, ok := open[holders]
		if !ok || len(machines[0].Log[s]) >= segmentItems {
			s = Segment{at, machines[0].Random()}
			open[holders] = s
		}
		e.Name, e.Time = Name{s, len(machines[0].Log[s]) + 1}, at
		for i, m := range machines {
			m.Log[s] = append(m.Log[s], e)
			if holders&(1<<i) != 0 {
				m.Have[s] = e.Name.N
				m.Items[e.Name], m.Metadata[e.Ad.Context] = e, e
			}
		}
		return e.Name
	}

	converted := &Migration{}
	write(0, Entry{Op: Converted, Migration: converted})
	type match struct {
		source  Source
		holders uint
	}
	var matches []match
	var kept []OldStore // those whose ledgers are in the log
	metadata, progress := map[int]AdID{}, map[int]int{}
	for _, i := range furthestFirst(stores) {
		store := stores[i]
		var unmatched []Record
		for _, r := range store.Records {
			j := slices.IndexFunc(matches, func(m match) bool { return m.source.Context == r.Context && m.source.Digest == r.Digest })
			if j < 0 || store.isUnmatchable(r) {
				unmatched = append(unmatched, r)
			} else {
				matches[j].holders |= 1 << i
			}
			// The store that has come furthest is the best guess. The reader corrects it if the publisher is alive.
			if len(store.Ledger) > progress[r.Context] {
				metadata[r.Context], progress[r.Context] = r.Metadata, len(store.Ledger)
			}
		}
		if len(unmatched) == 0 && slices.ContainsFunc(kept, store.isLevelWith) {
			continue
		}
		kept = append(kept, store)
		ledger := write(0, Entry{Op: Inherited, Migration: &Migration{Ledger: store.Ledger}})
		for _, r := range unmatched {
			source := Source{r, ledger, store.Ledger.keyAt(r.Last)}
			if broken == "position of the record" {
				source.Newest = slices.Max(slices.Collect(maps.Keys(store.Ledger)))
			}
			matches = append(matches, match{source, 1 << i})
		}
	}
	converted.Floor = commonFloor(kept)
	for _, m := range matches {
		context := m.source.Context
		write(m.holders, Entry{
			Op: Stored, Ad: Ad{Context: context}, Position: Position{Seen: at}, Metadata: metadata[context],
			Migration: &Migration{Source: &m.source},
		})
	}
	for _, id := range rejected(kept) {
		write(0, Entry{Op: Waived, Ad: Ad{ID: id}})
	}
	for _, m := range machines {
		m.Owner = true
		m.applyOwnLog()
	}
}

// furthestFirst returns the indexes of some stores, in descending order of their checkpoints.
func furthestFirst(stores []OldStore) (order []int) {
	for i := range stores {
		order = append(order, i)
	}
	if broken != "placed by the furthest store" {
		height := func(i int) int { return stores[i].Ledger[stores[i].Checkpoint].Local }
		slices.SortStableFunc(order, func(i, j int) int { return cmp.Compare(height(j), height(i)) })
	}
	return order
}

// isUnmatchable reports whether a record is above the checkpoint, in a context that has several.
func (s OldStore) isUnmatchable(r Record) bool {
	hasOthers := slices.ContainsFunc(s.Records, func(other Record) bool { return other.Context == r.Context && other != r })
	return hasOthers && r.Last > s.Ledger[s.Checkpoint].Local
}

// isLevelWith reports whether two stores have the same checkpoint and the same floor.
func (s OldStore) isLevelWith(other OldStore) bool {
	return s.Checkpoint == other.Checkpoint && maps.Equal(commonFloor([]OldStore{s}), commonFloor([]OldStore{other}))
}

func (l Ledger) keyAt(local int) AdID {
	for id, row := range l {
		if row.Local == local {
			return id
		}
	}
	return 0
}

// rejected returns the additions that some store has rejected, and that none has applied.
func rejected(stores []OldStore) (ids []AdID) {
	for _, store := range stores {
		for id, row := range store.Ledger {
			applied := slices.ContainsFunc(stores, func(s OldStore) bool { return s.Ledger[id].Outcome == Applied })
			if row.Outcome == Rejected && !applied && broken != "old rejections are waivers" {
				ids = append(ids, id)
			}
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// commonFloor returns the advertisements that every store has at or below its checkpoint, and below all of its skipped content.
func commonFloor(stores []OldStore) map[AdID]bool {
	floor := map[AdID]bool{}
	for id := range stores[0].Ledger {
		floor[id] = true
	}
	if broken == "floor of all stores" {
		stores = stores[:1]
	}
	for _, store := range stores {
		top := store.Ledger[store.Checkpoint].Local
		for _, row := range store.Ledger {
			if row.Outcome == Skipped && broken != "floor below skipped content" {
				top = min(top, row.Local-1)
			}
		}
		maps.DeleteFunc(floor, func(id AdID, _ bool) bool {
			row, ok := store.Ledger[id]
			return !ok || (row.Local > top && broken != "floor below the checkpoint")
		})
	}
	return floor
}

// floorOf returns the floor of a log that has no void entries. The removals in a floor have been applied only to the records of its own
// conversion. It therefore ends no walks if the log has any other content that may be as old: that of a second conversion, an adopted
// item, or an advertisement that was read within the floor. A Reset, or a requeue within it, asks for those advertisements
// to be read. Without a floor the reader fetches more advertisements, but not the entries that a migrated item contains.
func floorOf(entries []Entry) map[AdID]bool {
	floor, conversions := map[AdID]bool{}, 0
	for _, e := range entries {
		if e.Op == Converted {
			maps.Copy(floor, e.Migration.Floor)
			conversions++
		}
	}
	if conversions > 1 && broken != "no floor with two conversions" {
		return nil
	}
	for _, e := range entries {
		switch {
		case e.Op == Reset && broken != "no floor after a reset",
			e.Op == Adopted && broken != "no floor after an adoption",
			e.Op == Read && floor[e.Ad.ID] && broken != "no floor after a read within it",
			e.Op == Requeued && floor[e.Ad.ID] && broken != "no floor after a requeue within it":
			return nil
		}
	}
	return floor
}

// Migrated reports whether an item was an old record.
func (e Entry) Migrated() bool { return e.Migration != nil && e.Migration.Source != nil }

// Contains reports whether an item is known to have the content of an advertisement. A refill of that advertisement goes to such an item.
func (c Chain) Contains(item Entry, ad Ad) bool {
	if !item.Migrated() {
		return item.Ad.ID == ad.ID
	}
	if ad.Kind != Add || ad.Context != item.Ad.Context {
		return false
	}
	s := item.Migration.Source
	row := c.Ledgers[s.Ledger][ad.ID]
	applied := row.Outcome == Applied || (row.Outcome != 0 && broken == "contains only what was applied")
	inSpan := (s.First <= row.Local && row.Local <= s.Last) || broken == "contains only its span"
	return applied && inSpan
}

// migratedPosition returns the highest position of the read advertisements that are known to be in a migrated item.
func (c Chain) migratedPosition(item Entry) (highest Position, found bool) {
	for id, ad := range c.Ads {
		newest := item.Migration.Source.Newest == id
		known := (newest && broken != "placed by its newest addition") || (c.Contains(item, ad) && broken != "placed by any addition")
		if known && (!found || c.Positions[id].Compare(highest) > 0) {
			highest, found = c.Positions[id], true
		}
	}
	return highest, found
}
