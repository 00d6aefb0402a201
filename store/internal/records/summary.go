package records

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// A posting contains only a record ID, so the provider of a record is unknown until its row has been read. To find
// every provider of a multihash, a lookup must therefore read the rows of all records of that multihash. A summary
// caches the result in 32 bytes per record, and can be updated by reading only the rows that have changed.

// summary describes all records of one multihash at one point in time, including records of removed providers that have
// not been deleted yet. A summary is immutable. The zero value describes a multihash without postings.
type summary struct {
	ids      []uint64  // the IDs in all postings of the multihash, ascending, including IDs without a record
	forwards []forward // the IDs that differ from their record's ID, sorted by the record's ID
	keys     []groupKey
	groups   []Group // groups[i] has the key keys[i]
}

// forward maps the ID in a posting to the ID of its record. It is needed only if the two IDs differ.
type forward struct{ id, record uint64 }

// groupKey identifies a group of records in a summary. Records are in the same group if all of these fields are equal.
type groupKey struct {
	provider  uint32
	protocols string // the protocol codes in the metadata, as uvarints
	publisher uint32
	extended  uint64 // hash of the context's extended providers; 0 if there are none
}

// dependsOn reports whether the summary may change when the row with the given record ID is modified.
func (m *summary) dependsOn(id uint64) bool {
	if len(m.ids) > 0 && id <= m.ids[len(m.ids)-1] && contains(m.ids, id) {
		return true
	}
	_, ok := slices.BinarySearchFunc(m.forwards, id, func(f forward, id uint64) int { return cmp.Compare(f.record, id) })
	return ok
}

func contains(sorted []uint64, id uint64) bool {
	_, ok := slices.BinarySearch(sorted, id)
	return ok
}

// update returns a new summary, based on the old summary m and the snapshot r. postingIDs lists the IDs in the current
// postings of the multihash. modifiedIDs must include all records of m whose rows have changed since m was built.
func (m *summary) update(s *state.State, r engine.Reader, postingIDs, modifiedIDs []uint64) (*summary, error) {
	next := &summary{ids: postingIDs}
	var stale, reread []uint64
	if len(m.ids) == 0 {
		reread = postingIDs
	} else {
		stale, reread, next.forwards = m.invalidate(postingIDs, modifiedIDs)
	}
	found, err := scanRecords(s, r, reread)
	if err != nil {
		return nil, err
	}
	next.forwards = append(next.forwards, found.forwards...)
	slices.SortFunc(next.forwards, func(a, b forward) int { return cmp.Compare(a.record, b.record) })

	var unread []int // groups whose newest record has to be read
	add := func(key groupKey, old Group, added []Ref) {
		refs := mergeRefs(withoutStale(old.Refs, stale), added)
		if len(refs) == 0 {
			return
		}
		if len(old.Refs) == 0 || refs[0] != old.Refs[0] || contains(stale, refs[0].ID) {
			unread = append(unread, len(next.groups))
		}
		next.keys = append(next.keys, key)
		next.groups = append(next.groups, Group{Newest: old.Newest, Extended: key.extended != 0, Refs: refs})
	}
	for i, key := range m.keys {
		add(key, m.groups[i], found.takeGroup(key))
	}
	for _, key := range found.keys {
		add(key, Group{}, found.takeGroup(key))
	}
	return next, next.readNewest(s, r, unread)
}

// invalidate determines which parts of the summary are outdated by new postings and modified rows. It returns:
//
//   - stale, the IDs of the records that must be dropped from the groups, in ascending order;
//   - reread, the posting IDs that must be resolved again, in ascending order;
//   - forwards, the entries of m.forwards that remain valid.
func (m *summary) invalidate(ids, modified []uint64) (stale, reread []uint64, forwards []forward) {
	stale = sortedSet(append(symmetricDifference(m.ids, ids), modified...))
	var targets []uint64
	for _, f := range m.forwards {
		if contains(stale, f.id) {
			targets = append(targets, f.record)
		}
	}
	stale = sortedSet(append(stale, targets...))
	reread = slices.Clone(stale)
	for _, f := range m.forwards {
		if contains(stale, f.record) {
			reread = append(reread, f.id)
		} else {
			forwards = append(forwards, f)
		}
	}
	reread = slices.DeleteFunc(sortedSet(reread), func(id uint64) bool { return !contains(ids, id) })
	return stale, reread, forwards
}

// readNewest sets the Newest field of the groups with the given indexes.
func (m *summary) readNewest(s *state.State, r engine.Reader, groups []int) error {
	refs := make([]Ref, len(groups))
	for i, g := range groups {
		refs[i] = m.groups[g].Refs[0]
	}
	values, err := readRefs(s, r, refs)
	if err != nil {
		return err
	}
	for i, g := range groups {
		if values[i] == nil {
			return fmt.Errorf("record %d does not match its summary: %w", refs[i].ID, rows.ErrCorrupt)
		}
		m.groups[g].Newest = *values[i]
	}
	return nil
}

// groupBytes is the approximate fixed memory of a group. It excludes the group's Refs, and the context ID and metadata
// of the group's newest record.
const groupBytes = 256

// bytes returns the approximate memory that the summary uses.
func (m *summary) bytes() int64 {
	n := 8*cap(m.ids) + 16*cap(m.forwards)
	for i := range m.groups {
		g := &m.groups[i]
		n += groupBytes + 24*cap(g.Refs) + len(m.keys[i].protocols) + len(g.Newest.ContextID) + len(g.Newest.Metadata)
	}
	return int64(n)
}

// readRefs reads the records that refs point to. It reads them in key order, and bypasses the record cache. The i-th
// result belongs to refs[i]. It is nil if r does not contain the record, or contains a different version of it.
func readRefs(s *state.State, r engine.Reader, refs []Ref) ([]*Value, error) {
	if len(refs) == 0 {
		return nil, nil
	}
	order := make([]int, len(refs))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int { return cmp.Compare(refs[a].ID, refs[b].ID) })
	cursor, err := newRecordCursor(s, r)
	if err != nil {
		return nil, err
	}
	values := make([]Value, len(refs))
	found := make([]*Value, len(refs))
	var last rows.RecordHead
	var provider, publisher peer.ID
	for _, i := range order {
		head, err := cursor.head(refs[i].ID)
		if err != nil {
			return nil, errors.Join(err, cursor.close())
		}
		if uint64(head.Pos) != refs[i].Pos {
			continue
		}
		if head.Provider != last.Provider || head.Writer != last.Writer {
			last = head
			if provider, publisher, err = peersOf(s, r, head.Provider, head.Writer); err != nil {
				return nil, errors.Join(err, cursor.close())
			}
		}
		values[i] = valueOf(provider, publisher, head.Pos, append([]byte(nil), head.ContextID...), append([]byte(nil), head.Metadata...))
		found[i] = &values[i]
	}
	return found, cursor.close()
}

// newestFirst is a comparison function for the records of one publisher. It sorts by the position of each record's last
// ad, and then by record ID, both in descending order.
func newestFirst(a, b Ref) int {
	if a.Pos != b.Pos {
		return cmp.Compare(b.Pos, a.Pos)
	}
	return cmp.Compare(b.ID, a.ID)
}

// withoutStale returns refs with the references to stale IDs removed. It does not modify refs, but may return the same
// slice.
func withoutStale(refs []Ref, stale []uint64) []Ref {
	isStale := func(ref Ref) bool {
		return ref.ID >= stale[0] && ref.ID <= stale[len(stale)-1] && contains(stale, ref.ID)
	}
	if len(stale) == 0 || !slices.ContainsFunc(refs, isStale) {
		return refs
	}
	return slices.DeleteFunc(slices.Clone(refs), isStale)
}

// mergeRefs returns the union of two lists that are sorted by newestFirst. If one list is empty, it returns the other
// list without copying.
func mergeRefs(a, b []Ref) []Ref {
	if len(a) == 0 {
		return b
	}
	if len(b) == 0 {
		return a
	}
	merged := make([]Ref, 0, len(a)+len(b))
	for _, ref := range b {
		n, duplicate := slices.BinarySearchFunc(a, ref, newestFirst)
		merged = append(merged, a[:n]...)
		a = a[n:]
		if !duplicate {
			merged = append(merged, ref)
		}
	}
	return append(merged, a...)
}

func sortedSet(ids []uint64) []uint64 {
	slices.Sort(ids)
	return slices.Compact(ids)
}

// symmetricDifference returns the IDs that are in exactly one of two ascending lists.
func symmetricDifference(a, b []uint64) []uint64 {
	var ids []uint64
	for len(a) > 0 && len(b) > 0 {
		switch {
		case a[0] < b[0]:
			ids = append(ids, a[0])
			a = a[1:]
		case a[0] > b[0]:
			ids = append(ids, b[0])
			b = b[1:]
		default:
			a, b = a[1:], b[1:]
		}
	}
	return append(append(ids, a...), b...)
}
