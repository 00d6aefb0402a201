package copies

import "math"

// idMap maps the source's record IDs to local ones.
//
// Postings arrive in the order of their hashes, so each one has a random ID. A Go map of a large index's IDs does not fit into the CPU's
// cache, so idMap uses an array if the IDs are dense.
type idMap struct {
	sparse map[uint64]uint64
	dense  []uint64 // starts with the ID first
	first  uint64
}

// maxSpread is the most array elements that an idMap uses per ID. The array is then no larger than the map.
const maxSpread = 4

// newIDMap returns an idMap with the contents of ids, which the caller must not change afterwards.
func newIDMap(ids map[uint64]uint64) *idMap {
	var first, last uint64 = math.MaxUint64, 0
	for id := range ids {
		first, last = min(first, id), max(last, id)
	}
	if last-first >= maxSpread*uint64(len(ids)) {
		return &idMap{sparse: ids}
	}
	m := &idMap{dense: make([]uint64, last-first+1), first: first}
	for id, local := range ids {
		m.dense[id-first] = local
	}
	return m
}

// local returns the local ID, or 0 if there is none.
func (m *idMap) local(id uint64) uint64 {
	if i := id - m.first; i < uint64(len(m.dense)) {
		return m.dense[i]
	}
	return m.sparse[id]
}
