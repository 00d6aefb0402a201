package postings

import (
	"math/bits"
	"runtime"
	"sync/atomic"
)

// memtable buffers postings until they are flushed. It is partitioned by the leading bits of the hash, and each
// partition is a linked list of slabs, newest first.
//
// There is one writer at a time. Readers take no lock: the writer publishes entries by atomically storing the head
// of their partition.
type memtable struct {
	*arena
	partBits uint
	parts    []atomic.Uint64 // each partition's head, as seen by readers: newest slab << 32 | number of entries
	heads    []uint64        // the writer's copy of the partition heads, including entries not yet visible to readers
	used     uint32          // slabs in use
	entries  int
	base     uint64 // base for encoding record IDs as offsets (see memtable.number); 0 before the first put
	nIDs     uint32 // number of IDs stored in arena.ids
	touched  uint64 // accumulates prefetched values, so that the compiler cannot eliminate those reads
	readers  atomic.Int64
	hashes   [putBatch]Hash // buffer for the batch being written
	numbers  [putBatch]uint32

	filter      atomic.Pointer[bloom] // Bloom filter of the hashes' first 64 bits, or nil (see filters.go)
	wantsFilter atomic.Bool           // set by a lookup that would have benefited from a filter
	searches    atomic.Int64          // lookups that had no filter
}

// shapeOf returns the layout of a memtable with the given size in bytes: the number of hash bits that select a
// partition, and the number of slabs. There are at most 2^14 partitions, each with a hundred or more entries when the
// memtable is full.
func shapeOf(bytes int64) (partBits uint, slabs int) {
	entries := max(bytes/12, 2048)
	partBits = min(14, max(4, uint(bits.Len64(uint64(entries/256)))))
	return partBits, int(entries/slabEntries) + 1<<partBits + 1
}

func newMemtable(a *arena, partBits uint) *memtable {
	return &memtable{arena: a, partBits: partBits, parts: make([]atomic.Uint64, 1<<partBits), heads: make([]uint64, 1<<partBits), used: 1}
}

// put adds postings until the memtable is full, and returns the number added.
func (m *memtable) put(id uint64, hs []Hash) int {
	number, ok := m.number(id)
	taken := 0
	for ok && taken < len(hs) {
		batch := hs[taken:min(taken+putBatch, len(hs))]
		for i := range batch {
			m.numbers[i] = number
		}
		n := m.write(batch)
		taken += n
		ok = n == len(batch)
	}
	return taken
}

// percentUsed returns how full the memtable is. Only the memtable's writer may call it.
func (m *memtable) percentUsed() int64 {
	return 100 * int64(m.entries) / int64(len(m.slabs)*slabEntries)
}

// putPostings is like memtable.put, but each posting has its own record ID.
func (m *memtable) putPostings(ps []Posting) int {
	taken := 0
	for ok := true; ok && taken < len(ps); {
		hs := m.hashes[:0]
		for _, p := range ps[taken:min(taken+putBatch, len(ps))] {
			if m.numbers[len(hs)], ok = m.number(p.ID); !ok {
				break
			}
			hs = append(hs, p.Hash)
		}
		n := m.write(hs)
		taken += n
		ok = ok && n == len(hs)
	}
	return taken
}

// putBatch is the number of entries that are written before an atomic store makes them visible to readers. An atomic
// store waits for all earlier stores, most of which miss the CPU cache. With one atomic store per entry, the CPU could
// not overlap those misses.
const putBatch = 1024

// write adds a batch of entries and makes them visible to readers. It stops when the memtable is full, and returns the
// number of entries added. m.numbers must contain each entry's compact record ID (see memtable.number).
func (m *memtable) write(hs []Hash) int {
	n := m.fill(hs)
	if f := m.filter.Load(); f != nil {
		// Prefetch the words of the Bloom filter. The CPU can overlap the cache misses of loads, but not those of
		// atomic updates.
		for i := range hs[:n] {
			word, _ := f.locate(hs[i].Prefix())
			m.touched += word.Load()
		}
		for i := range hs[:n] {
			f.add(hs[i].Prefix())
		}
	}
	shift := 16 - m.partBits
	for i := range hs[:n] {
		part := uint32(hs[i].top()) >> shift
		m.parts[part].Store(m.heads[part])
	}
	m.entries += n
	return n
}

// fill writes entries without making them visible to readers, and returns the number written.
func (m *memtable) fill(hs []Hash) int {
	shift := 16 - m.partBits
	idBits := 32 - shift
	for i := range hs {
		top := uint32(hs[i].top())
		head := m.heads[top>>shift]
		at, n := uint32(head>>32), uint32(head)
		if n%slabEntries == 0 {
			if int(m.used) == len(m.prev) {
				return i
			}
			m.prev[m.used] = at
			at = m.used
			m.used++
		}
		s := &m.slabs[at]
		s.low[n%slabEntries] = hs[i].low()
		s.high[n%slabEntries] = (top&(1<<shift-1))<<idBits | m.numbers[i]
		m.heads[top>>shift] = uint64(at)<<32 | uint64(n+1)
	}
	return len(hs)
}

// number returns the compact number that represents a record ID in this memtable. A number in the lower half of the
// range is the ID's offset from m.base, which is the common case. A number in the upper half is an index into
// arena.ids, which holds all other IDs. The boolean is false if the memtable has run out of numbers.
func (m *memtable) number(id uint64) (uint32, bool) {
	near := m.nearIDs()
	if m.base == 0 {
		m.base = max(id, near/2+1) - near/2
	}
	if id-m.base < near {
		return uint32(id - m.base), true
	}
	return m.farNumber(id)
}

func (m *memtable) nearIDs() uint64 { return 1 << (15 + m.partBits) }

func (m *memtable) farNumber(id uint64) (uint32, bool) {
	near := uint32(m.nearIDs())
	n := m.nIDs
	if int(n/idChunkSize) >= len(m.ids) || n == near {
		return 0, false
	}
	chunk := m.ids[n/idChunkSize].Load()
	if chunk == nil {
		chunk = new(idChunk)
		m.ids[n/idChunkSize].Store(chunk)
	}
	chunk[n%idChunkSize] = id
	m.nIDs = n + 1
	return near + n, true
}

func (m *memtable) id(number uint32) uint64 {
	if near := uint32(m.nearIDs()); number >= near {
		number -= near
		return m.ids[number/idChunkSize].Load()[number%idChunkSize]
	}
	return m.base + uint64(number)
}

// partitionEntries returns the number of entries in the partition of h.
func (m *memtable) partitionEntries(h *Hash) uint32 {
	return uint32(m.parts[h.top()>>(16-m.partBits)].Load())
}

// regionEntries estimates the number of entries in a region. It is far from the average during a load of sorted postings.
func (m *memtable) regionEntries(region int) (n uint64) {
	perRegion := len(m.parts) / regions
	if perRegion == 0 {
		return uint64(m.entries) / regions
	}
	for part := region * perRegion; part < (region+1)*perRegion; part++ {
		n += uint64(uint32(m.parts[part].Load()))
	}
	return n
}

// buildFilter installs a Bloom filter, sized at one byte for each entry that the memtable can hold. It calls paceFn
// between partitions. Only the memtable's writer may call buildFilter.
func (m *memtable) buildFilter(paceFn func()) {
	shift := 16 - m.partBits
	idBits := 32 - shift
	f := newBloom(len(m.slabs) * slabEntries / 8)
	for part, head := range m.heads {
		paceFn()
		for at, n := uint32(head>>32), uint32(head); n > 0; at = m.prev[at] {
			in := (n-1)%slabEntries + 1
			s := &m.slabs[at]
			for i, high := range s.high[:in] {
				top := uint64(part)<<shift | uint64(high>>idBits)
				f.add(top<<48 | s.low[i]>>16)
			}
			n -= in
		}
	}
	m.filter.Store(f)
}

// find appends the IDs of h to dst. They are unsorted and may contain duplicates.
func (m *memtable) find(dst []uint64, h *Hash) []uint64 {
	shift := 16 - m.partBits
	idBits := 32 - shift
	top, low := uint32(h.top()), h.low()
	rest := top & (1<<shift - 1)
	head := m.parts[top>>shift].Load()
	at, n := uint32(head>>32), uint32(head)
	// Prefetch the complete slabs, as forEachPrefix does.
	touched := uint64(0)
	for older := m.prev[at]; older != 0; older = m.prev[older] {
		s := &m.slabs[older]
		touched += s.low[0] + s.low[8] + s.low[16] + s.low[24]
	}
	runtime.KeepAlive(touched)
	for n > 0 {
		in := (n-1)%slabEntries + 1
		s := &m.slabs[at]
		for i, l := range s.low[:in] {
			if l != low {
				continue
			}
			if high := s.high[i]; high>>idBits == rest {
				dst = append(dst, m.id(high&(1<<idBits-1)))
			}
		}
		n -= in
		at = m.prev[at]
	}
	return dst
}

// forEachPrefix groups the postings by the first 16 bits of their hash, and calls fn for each non-empty group in order.
// The range must consist of complete partitions. See Index.forEachPrefix.
func (m *memtable) forEachPrefix(prefixes prefixRange, fn func(top uint16, ps []posting) error) error {
	shift := 16 - m.partBits
	idBits := 32 - shift
	tops, order := make([][]posting, 1<<shift), sorter{}
	for part := prefixes.from >> shift; part < prefixes.to>>shift; part++ {
		head := m.parts[part].Load()
		// Prefetch by reading one word of each cache line. The CPU can overlap the cache misses of this simple loop,
		// but could not overlap them in the loop that follows.
		touched := uint64(0)
		for at := uint32(head >> 32); at != 0; at = m.prev[at] {
			s := &m.slabs[at]
			touched += s.low[0] + s.low[8] + s.low[16] + s.low[24] + uint64(s.high[0]+s.high[16])
		}
		runtime.KeepAlive(touched)
		for at, n := uint32(head>>32), uint32(head); n > 0; at = m.prev[at] {
			in := (n-1)%slabEntries + 1
			s := &m.slabs[at]
			for i, high := range s.high[:in] {
				tops[high>>idBits] = append(tops[high>>idBits], posting{s.low[i], m.id(high & (1<<idBits - 1))})
			}
			n -= in
		}
		for rest, ps := range tops {
			if len(ps) == 0 {
				continue
			}
			if err := fn(uint16(part<<shift|rest), order.sort(ps, 64)); err != nil {
				return err
			}
			tops[rest] = ps[:0]
		}
	}
	return nil
}

// drain waits until a retired memtable has no readers. Spinning is acceptable because a reader uses a memtable for only
// microseconds, and no new readers arrive.
func (m *memtable) drain() {
	for m.readers.Load() > 0 {
		runtime.Gosched()
	}
}
