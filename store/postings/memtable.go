package postings

import (
	"math/bits"
	"runtime"
	"sync/atomic"
)

// memtable takes postings in until they are flushed. One writer at a time;
// readers take no lock: an entry is published by the atomic store of its
// partition's head.
type memtable struct {
	*arena
	partBits uint
	parts    []atomic.Uint64 // slab of the newest entries << 32 | number of entries
	heads    []uint64        // the same, as the writer has it
	used     uint32          // slabs in use
	entries  int
	base     uint64 // the first ID that is its distance from base; 0: none was put yet
	nIDs     uint32 // of other IDs, which have numbers
	touched  uint64 // keeps the compiler from dropping reads in eachTop
	readers  atomic.Int64
	hashes   [putBatch]Hash // of a batch to be written
	numbers  [putBatch]uint32
}

// shapeOf finds the number of partitions for an arena of so many bytes: up to
// 2^14, with some hundred entries each when full.
func shapeOf(bytes int64) (partBits uint, slabs int) {
	entries := max(bytes/12, 2048)
	partBits = min(14, max(4, uint(bits.Len64(uint64(entries/256)))))
	return partBits, int(entries/slabEntries) + 1<<partBits + 1
}

func newMemtable(a *arena, partBits uint) *memtable {
	return &memtable{arena: a, partBits: partBits, parts: make([]atomic.Uint64, 1<<partBits), heads: make([]uint64, 1<<partBits), used: 1}
}

// put adds postings until there is no room and returns how many it took.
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

// load is put for postings of many IDs.
func (m *memtable) load(ps []Posting) int {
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

// putBatch is the number of entries written before they are published. An
// atomic store waits for all stores before it, which mostly miss the caches,
// so one after each entry would have them wait for one another.
const putBatch = 1024

// write adds a batch, whose IDs have m.numbers, until there is no room, and returns how many it took.
func (m *memtable) write(hs []Hash) int {
	n := m.fill(hs)
	shift := 16 - m.partBits
	for i := range hs[:n] {
		part := uint32(hs[i].top()) >> shift
		m.parts[part].Store(m.heads[part])
	}
	m.entries += n
	return n
}

// fill writes entries where no reader looks yet.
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

// number returns the small number that stands for the ID in this memtable: mostly its distance from
// base. Half of the numbers are left for others.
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

// find appends the IDs of h to dst, in no order, repetitions included.
func (m *memtable) find(dst []uint64, h *Hash) []uint64 {
	shift := 16 - m.partBits
	idBits := 32 - shift
	top, low := uint32(h.top()), h.low()
	rest := top & (1<<shift - 1)
	head := m.parts[top>>shift].Load()
	at, n := uint32(head>>32), uint32(head)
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

// eachTop calls fn with the postings whose hashes have the same first 16 bits, as Index.eachTop does.
func (m *memtable) eachTop(fn func(top uint16, ps []posting) error) error {
	shift := 16 - m.partBits
	idBits := 32 - shift
	tops, order := make([][]posting, 1<<shift), sorter{}
	for part := range m.parts {
		head := m.parts[part].Load()
		// Read a word of each cache line first. These misses overlap; those of the next loop would not.
		for at := uint32(head >> 32); at != 0; at = m.prev[at] {
			s := &m.slabs[at]
			m.touched += s.low[0] + s.low[8] + s.low[16] + s.low[24] + uint64(s.high[0]+s.high[16])
		}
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

// drain waits for the readers that still look at a retired memtable. They
// hold it for microseconds and new ones do not come.
func (m *memtable) drain() {
	for m.readers.Load() > 0 {
		runtime.Gosched()
	}
}
