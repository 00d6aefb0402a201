package records

import (
	"cmp"
	"encoding/binary"
	"math/bits"
	"sync"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/state"
)

// PutPostings maps multihashes to a record ID, if the store accepts content from the publisher. It returns the number of distinct ones.
// If it succeeds, it also passes their hashes to share, which must not retain them.
func PutPostings(s *state.State, publisher peer.ID, id uint64, mhs []multihash.Multihash, share func([]postings.Hash)) (uint64, error) {
	buf := putBuffers.Get().(*putBuffer)
	defer buf.release()
	buf.hs = s.Index.HashAll(buf.hs[:0], mhs)
	hs := buf.dedupe()
	err := s.Admit(publisher, 0, func() error { // the store may have frozen during hashing
		err := s.LogPostings(id, hs)
		return cmp.Or(s.Disk.Err(), err)
	})
	if err != nil {
		return 0, err
	}
	share(hs)
	s.Metrics.Puts.Add(float64(len(hs)))
	return uint64(len(hs)), nil
}

// CheckMultihashes calls CheckMultihash for each element, and returns the first error.
func CheckMultihashes(mhs []multihash.Multihash) error {
	for _, mh := range mhs {
		if err := CheckMultihash(mh); err != nil {
			return err
		}
	}
	return nil
}

// putBuffer is scratch space for one call to PutPostings. Buffers are pooled and shared by all writers.
type putBuffer struct {
	hs    []postings.Hash
	table []uint32
}

var putBuffers = sync.Pool{New: func() any { return new(putBuffer) }}

// maxPooledHashes is the maximum capacity of a pooled buffer, in hashes. It is enough for several chunks of
// entries.
const maxPooledHashes = 1 << 17

func (b *putBuffer) release() {
	if cap(b.hs) <= maxPooledHashes {
		putBuffers.Put(b)
	}
}

// dedupe removes duplicates from b.hs in place, preserving the order, and returns the result. This keeps the
// posting counts accurate. b.table is an open-addressing hash table whose entries are indexes into b.hs plus
// one, so that zero marks an empty slot.
func (b *putBuffer) dedupe() []postings.Hash {
	hs := b.hs
	size := 1 << bits.Len(uint(max(2*len(hs), 16)-1))
	if len(b.table) < size {
		b.table = make([]uint32, size)
	}
	t := b.table[:size]
	clear(t)
	mask := uint64(size - 1)
	n := 0
next:
	for i := range hs {
		for at := binary.LittleEndian.Uint64(hs[i][2:]) & mask; ; at = (at + 1) & mask {
			k := t[at]
			if k == 0 {
				hs[n] = hs[i]
				n++
				t[at] = uint32(n)
				continue next
			}
			if hs[k-1] == hs[i] {
				continue next
			}
		}
	}
	return hs[:n]
}
