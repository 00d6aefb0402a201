package postings

import (
	"sync/atomic"
	"unsafe"
)

// slabEntries is the number of entries in a slab. It is small because the last slab of each memtable partition is half
// empty on average, which wastes memory.
const slabEntries = 32

// arena is the memory of a memtable, and is reused by later memtables. It is allocated with mmap, so that the
// garbage collector neither scans it nor counts it toward the heap target.
type arena struct {
	slabs []slab
	prev  []uint32 // for each slab, the previous slab of its partition, or 0
	ids   []atomic.Pointer[idChunk]
	free  func()
}

// slab holds entries of one memtable partition, in insertion order. For entry i, low[i] is the low 64 bits of the hash.
// The hash's top 16 bits start with the partition number, which is not stored. The rest of those 16 bits are in the
// upper bits of high[i]. The lower bits of high[i] hold the record ID in compact form (see memtable.number).
type slab struct {
	low  [slabEntries]uint64
	high [slabEntries]uint32
}

const idChunkSize = 1 << 12

type idChunk [idChunkSize]uint64

// newArena allocates an arena with the given number of slabs. Slab 0 is reserved to mean "none".
func newArena(slabs int) (*arena, error) {
	const slabBytes = int(unsafe.Sizeof(slab{}))
	size := slabs * (slabBytes + 4)
	mem, free, err := mapMemory(size)
	if err != nil {
		return nil, err
	}
	return &arena{
		slabs: unsafe.Slice((*slab)(unsafe.Pointer(&mem[0])), slabs),
		prev:  unsafe.Slice((*uint32)(unsafe.Pointer(&mem[slabs*slabBytes])), slabs),
		ids:   make([]atomic.Pointer[idChunk], slabs*slabEntries/idChunkSize+1),
		free:  free,
	}, nil
}
