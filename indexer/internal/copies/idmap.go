package copies

import (
	"math"
	"math/bits"
)

// Each pass of a copy scans the source's whole index, and covers only as many records as the target can map in memory. A compact map of
// record IDs therefore saves passes. The IDs are divided into blocks of consecutive values. A block in which many IDs belong to the copy
// is stored as an array with 4 bytes per ID. The IDs of all other blocks share one Go map.
const (
	blockIDs   = 256
	blockBytes = 4 * blockIDs
	// idBytes is the memory for one entry of the Go map.
	idBytes = 40
	// denseIDs is the threshold at which a block becomes an array. With this many IDs, the array needs less memory than the entries in the
	// Go map.
	denseIDs = blockBytes/idBytes + 1
	// maxBlocks limits the length of idMap.blocks. IDs beyond the last block stay in the Go map.
	maxBlocks = 1 << 24
)

// idMap maps the source's record IDs to local ones. The zero value is empty.
type idMap struct {
	sparse map[uint64]uint64
	blocks []*[blockIDs]uint32
	// counts has the number of mapped IDs in each block. A block's count is updated only until the block gets an array.
	counts []uint8
}

// set maps one of the source's IDs to a local ID. If local is 0, the target has not stored the record.
func (m *idMap) set(id, local uint64) {
	if array := m.arrayFor(id); array != nil && local <= math.MaxUint32 {
		array[id%blockIDs] = uint32(local)
		return
	}
	if m.sparse == nil {
		m.sparse = make(map[uint64]uint64)
	}
	m.sparse[id] = local
}

// arrayFor counts a new ID, and returns the array of its block, or nil if the block is too sparse for one.
func (m *idMap) arrayFor(id uint64) *[blockIDs]uint32 {
	block := id / blockIDs
	if block >= maxBlocks {
		return nil
	}
	if missing := int(block) + 1 - len(m.blocks); missing > 0 {
		m.blocks = append(m.blocks, make([]*[blockIDs]uint32, missing)...)
		m.counts = append(m.counts, make([]uint8, missing)...)
	}
	if m.blocks[block] != nil {
		return m.blocks[block]
	}
	m.counts[block]++
	if m.counts[block] < denseIDs {
		return nil
	}
	m.blocks[block] = new([blockIDs]uint32)
	for other := block * blockIDs; other < (block+1)*blockIDs; other++ {
		if local, ok := m.sparse[other]; ok {
			delete(m.sparse, other)
			m.set(other, local)
		}
	}
	return m.blocks[block]
}

// local returns the local ID, or 0 if there is none.
func (m *idMap) local(id uint64) uint64 {
	if block := id / blockIDs; block < uint64(len(m.blocks)) && m.blocks[block] != nil {
		if local := m.blocks[block][id%blockIDs]; local != 0 {
			return uint64(local)
		}
	}
	return m.sparse[id]
}

// idSet is a bitmap of the record IDs that the source has selected.
type idSet struct {
	blocks   [][blockIDs / 64]uint64
	n        uint64
	lowest   uint64
	mapBytes uint64 // the approximate size of an idMap with these IDs
}

func (s *idSet) add(id uint64) {
	if missing := int(id/blockIDs) + 1 - len(s.blocks); missing > 0 {
		s.blocks = append(s.blocks, make([][blockIDs / 64]uint64, missing)...)
	}
	block, earlier := &s.blocks[id/blockIDs], 0
	for _, word := range block {
		earlier += bits.OnesCount64(word)
	}
	if earlier < denseIDs || id/blockIDs >= maxBlocks {
		s.mapBytes += idBytes
	}
	block[id%blockIDs/64] |= 1 << (id % 64)
	if s.n == 0 || id < s.lowest {
		s.lowest = id
	}
	s.n++
}

func (s *idSet) has(id uint64) bool {
	return id/blockIDs < uint64(len(s.blocks)) && s.blocks[id/blockIDs][id%blockIDs/64]&(1<<(id%64)) != 0
}
