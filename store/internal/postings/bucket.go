package postings

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math/bits"
	"slices"
)

// posting is one entry of a bucket: the bits of the hash that are not in the
// bucket's key, and a record ID.
type posting struct {
	suffix uint64
	id     uint64
}

// compare orders by suffix, then ID.
func (p posting) compare(q posting) int {
	if p.suffix != q.suffix {
		return cmp.Compare(p.suffix, q.suffix)
	}
	return cmp.Compare(p.id, q.id)
}

// sorter holds reusable buffers for sorting postings. It is not safe for concurrent use.
type sorter struct {
	places []uint32
	out    []posting
}

// maxBinSize is the largest bin for which insertion sort is fast enough. sorter.sort distributes postings into bins,
// and uses a general sort for the larger ones.
const maxBinSize = 32

// sort returns ps sorted and deduplicated. The result is valid until the next call. Suffixes must be below 2^width.
//
// Because hashes are uniformly distributed, a counting sort on the leading bits puts every posting close to its
// final index, and an insertion sort finishes the job. This takes a third of the time of a comparison sort.
func (s *sorter) sort(ps []posting, width uint) []posting {
	placeBits := min(uint(bits.Len(uint(len(ps))))+1, 16)
	shift, most := width-placeBits, uint32(0)
	places := append(s.places[:0], make([]uint32, 1<<placeBits)...)
	out := slices.Grow(s.out[:0], len(ps))[:len(ps)]
	s.places, s.out = places, out
	for _, p := range ps {
		places[p.suffix>>shift]++
	}
	at := uint32(0)
	for i, n := range places {
		places[i], at, most = at, at+n, max(most, n)
	}
	for _, p := range ps {
		out[places[p.suffix>>shift]] = p
		places[p.suffix>>shift]++
	}
	if most > maxBinSize {
		start := uint32(0)
		for _, end := range places {
			if end-start > maxBinSize {
				slices.SortFunc(out[start:end], posting.compare)
			}
			start = end
		}
	}
	for i := range out {
		for j := i; j > 0 && out[j].suffix <= out[j-1].suffix && out[j].compare(out[j-1]) < 0; j-- {
			out[j], out[j-1] = out[j-1], out[j]
		}
	}
	return slices.Compact(out)
}

// minSkippableIDs is the minimum number of IDs in a skippable list. A list of at least this many IDs is prefixed with
// its length in bits, so that a reader looking for another hash can skip the list.
const minSkippableIDs = 64

// encoder holds reusable buffers for encoding buckets. It is not safe for concurrent use.
type encoder struct{ extra []byte }

// encode appends the encoded bucket for ps to dst. ps must be sorted and free of duplicates, and its suffixes must be
// below 2^width. An empty bucket has an encoding of length zero.
func (e *encoder) encode(dst []byte, ps []posting, width uint) []byte {
	if len(ps) == 0 {
		return dst
	}
	unique, shared, base, top := countHashes(ps)
	idBits := uint(bits.Len64(top - base))
	extra, flag := e.extra[:0], uint64(0)
	if shared > 0 {
		extra, flag = encodeShared(extra, ps, shared, width, base, idBits), 1
		e.extra = extra
	}
	dst = binary.AppendUvarint(dst, uint64(unique)<<1|flag)
	dst = binary.AppendUvarint(dst, base)
	dst = append(dst, byte(idBits))
	if shared > 0 {
		dst = binary.AppendUvarint(dst, uint64(shared))
		dst = binary.AppendUvarint(dst, uint64(len(extra)))
	}
	dst = encodeUnique(dst, ps, unique, width, base, idBits)
	return append(dst, extra...)
}

// countHashes returns the number of hashes that have one ID, the number of hashes that have several IDs, and the
// smallest and largest ID.
func countHashes(ps []posting) (unique, shared int, base, top uint64) {
	base = ps[0].id
	for i, p := range ps {
		base, top = min(base, p.id), max(top, p.id)
		switch more := i+1 < len(ps) && ps[i+1].suffix == p.suffix; {
		case i > 0 && ps[i-1].suffix == p.suffix:
		case more:
			shared++
		default:
			unique++
		}
	}
	return unique, shared, base, top
}

func encodeUnique(dst []byte, ps []posting, n int, width uint, base uint64, idBits uint) []byte {
	if n == 0 {
		return dst
	}
	w := bitWriter{buf: dst}
	k := riceParam(width, uint64(n))
	next := uint64(0) // the smallest possible next suffix
	for i, p := range ps {
		if n < len(ps) && (i > 0 && ps[i-1].suffix == p.suffix || i+1 < len(ps) && ps[i+1].suffix == p.suffix) {
			continue
		}
		w.rice(p.suffix-next, k)
		w.write(p.id-base, idBits)
		next = p.suffix + 1
	}
	return w.finish()
}

func encodeShared(dst []byte, ps []posting, n int, width uint, base uint64, idBits uint) []byte {
	w := bitWriter{buf: dst}
	k := riceParam(width, uint64(n))
	next := uint64(0)
	for i := 0; i < len(ps); {
		j := i + 1
		for j < len(ps) && ps[j].suffix == ps[i].suffix {
			j++
		}
		if j > i+1 {
			w.rice(ps[i].suffix-next, k)
			next = ps[i].suffix + 1
			encodeIDs(&w, ps[i:j], base, idBits)
		}
		i = j
	}
	return w.finish()
}

func encodeIDs(w *bitWriter, ps []posting, base uint64, idBits uint) {
	n := uint64(len(ps))
	w.gamma(n - 1)
	k := riceParam(idBits, n)
	if n >= minSkippableIDs {
		size, next := uint64(0), base
		for _, p := range ps {
			size += (p.id-next)>>k + 1 + uint64(k)
			next = p.id + 1
		}
		w.gamma(size)
	}
	next := base
	for _, p := range ps {
		w.rice(p.id-next, k)
		next = p.id + 1
	}
}

// header is the parsed header of a bucket.
type header struct {
	unique       uint64
	shared       uint64
	base         uint64
	idBits       uint
	uniqueStream []byte // stream of hashes with one ID
	sharedStream []byte // stream of hashes with several IDs
}

func corrupt(what string) error { return fmt.Errorf("%w: bucket: %s", ErrCorrupt, what) }

// parse reads the header of a non-empty bucket and checks that its counts and lengths fit the size of the bucket.
func parse(b []byte) (h header, err error) {
	var extra uint64
	n, b, ok := uvarint(b)
	if !ok {
		return h, corrupt("count")
	}
	if h.base, b, ok = uvarint(b); !ok || len(b) == 0 {
		return h, corrupt("base ID")
	}
	h.unique, h.idBits, b = n>>1, uint(b[0]), b[1:]
	if h.idBits > 64 {
		return h, corrupt("ID width")
	}
	if n&1 == 1 {
		if h.shared, b, ok = uvarint(b); !ok || h.shared == 0 {
			return h, corrupt("invalid count of shared hashes")
		}
		if extra, b, ok = uvarint(b); !ok || extra > uint64(len(b)) {
			return h, corrupt("invalid length of shared hashes")
		}
	}
	cut := uint64(len(b)) - extra
	h.uniqueStream, h.sharedStream = b[:cut], b[cut:]
	// Every entry takes at least one bit, so a count cannot exceed the number of bits in its stream.
	if h.unique > cut*8 || h.shared > extra*8 || h.unique+h.shared == 0 {
		return h, corrupt("count")
	}
	return h, nil
}

func uvarint(b []byte) (uint64, []byte, bool) {
	v, n := binary.Uvarint(b)
	if n <= 0 {
		return 0, nil, false
	}
	return v, b[n:], true
}

// decode appends the postings of bucket b to dst in sorted order. It may use the slice scratch as a temporary buffer,
// and returns that buffer as its second result for reuse.
func decode(dst []posting, b []byte, width uint, scratch []posting) (out, buf []posting, err error) {
	if len(b) == 0 {
		return dst, scratch, nil
	}
	h, err := parse(b)
	if err != nil {
		return dst, scratch, err
	}
	if h.shared == 0 {
		dst, err = h.decodeUnique(dst, width)
		return dst, scratch, err
	}
	ones, err := h.decodeUnique(scratch[:0], width)
	if err != nil {
		return dst, ones, err
	}
	many, err := h.decodeShared(ones, width)
	if err != nil {
		return dst, many, err
	}
	return mergeRuns(dst, many[:len(ones)], many[len(ones):]), many, nil
}

func (h *header) decodeUnique(dst []posting, width uint) ([]posting, error) {
	if h.unique == 0 {
		if len(h.uniqueStream) > 0 {
			return dst, corrupt("trailing bytes")
		}
		return dst, nil
	}
	r := bitReader{buf: h.uniqueStream}
	k := riceParam(width, h.unique)
	limit := suffixMask(width)
	dst = slices.Grow(dst, int(h.unique))
	next := uint64(0)
	for i := range h.unique {
		v := next + r.rice(k)
		if v < next || v > limit || i > 0 && next == 0 {
			return dst, corrupt("suffix")
		}
		dst = append(dst, posting{v, h.base + r.read(h.idBits)})
		next = v + 1
	}
	if !r.atEnd() {
		return dst, corrupt("stream of hashes")
	}
	return dst, nil
}

func (h *header) decodeShared(dst []posting, width uint) ([]posting, error) {
	r := bitReader{buf: h.sharedStream}
	k := riceParam(width, h.shared)
	limit := suffixMask(width)
	next := uint64(0)
	for i := range h.shared {
		v := next + r.rice(k)
		if v < next || v > limit || i > 0 && next == 0 {
			return dst, corrupt("invalid suffix of a shared hash")
		}
		next = v + 1
		n, idK, _, ok := h.listHeader(&r)
		if !ok {
			return dst, corrupt("count of IDs")
		}
		nextID := h.base
		for j := range n {
			id := nextID + r.rice(idK)
			if id < nextID || j > 0 && nextID == 0 {
				return dst, corrupt("ID")
			}
			dst = append(dst, posting{v, id})
			nextID = id + 1
		}
	}
	if !r.atEnd() {
		return dst, corrupt("invalid encoding of shared hashes")
	}
	return dst, nil
}

// listHeader reads the header of the ID list of a shared hash (a hash with several IDs). It returns the number of IDs,
// their Rice parameter, and the length of the list in bits. The length is 0 for a list with fewer than minSkippableIDs
// IDs.
func (h *header) listHeader(r *bitReader) (n uint64, k uint, size uint64, ok bool) {
	n = r.gamma() + 1
	if n == 0 || n > r.bitsLeft() {
		return 0, 0, 0, false
	}
	if n >= minSkippableIDs {
		size = r.gamma()
		if size > r.bitsLeft() {
			return 0, 0, 0, false
		}
	}
	return n, riceParam(h.idBits, n), size, true
}

// filter restricts a lookup to live (not removed) record IDs, and limits the number of IDs returned.
type filter struct {
	alive func(id uint64) bool
	limit int // must be positive
}

// add appends id to dst if the ID is alive (not removed), and reports whether there is room for more IDs. The first n
// elements of dst do not count toward the limit.
func (f *filter) add(dst []uint64, id uint64, n int) ([]uint64, bool) {
	if f.alive(id) {
		dst = append(dst, id)
	}
	return dst, len(dst)-n < f.limit
}

// find searches the bucket b for the hash with the given suffix, and appends that hash's live IDs to dst in ascending
// order. It appends at most want.limit IDs. It stops decoding once it has passed the suffix, and skips the long ID
// lists of other hashes.
func find(dst []uint64, b []byte, width uint, suffix uint64, want *filter) ([]uint64, error) {
	if len(b) == 0 {
		return dst, nil
	}
	h, err := parse(b)
	if err != nil {
		return dst, err
	}
	if h.unique > 0 {
		r := bitReader{buf: h.uniqueStream}
		id, ok := h.findUnique(&r, width, suffix)
		if r.overrun() {
			return dst, corrupt("stream of hashes")
		}
		if ok {
			dst, _ = want.add(dst, id, len(dst))
			return dst, nil
		}
	}
	if h.shared == 0 {
		return dst, nil
	}
	r := bitReader{buf: h.sharedStream}
	dst, err = h.findShared(dst, &r, width, suffix, want)
	if err == nil && r.overrun() {
		err = corrupt("invalid encoding of shared hashes")
	}
	return dst, err
}

// findUnique searches the stream of hashes that have one ID.
func (h *header) findUnique(r *bitReader, width uint, suffix uint64) (id uint64, ok bool) {
	k := riceParam(width, h.unique)
	next := uint64(0)
	for range h.unique {
		v := next + r.rice(k)
		if v >= suffix {
			if v > suffix {
				return 0, false
			}
			return h.base + r.read(h.idBits), true
		}
		r.off += h.idBits
		next = v + 1
	}
	return 0, false
}

func (h *header) findShared(dst []uint64, r *bitReader, width uint, suffix uint64, want *filter) ([]uint64, error) {
	begin := len(dst)
	k := riceParam(width, h.shared)
	next := uint64(0)
	for range h.shared {
		v := next + r.rice(k)
		if v > suffix {
			return dst, nil
		}
		next = v + 1
		n, idK, size, ok := h.listHeader(r)
		if !ok {
			return dst, corrupt("count of IDs")
		}
		if v < suffix && size > 0 {
			r.off += uint(size)
			continue
		}
		nextID := h.base
		for range n {
			id := nextID + r.rice(idK)
			nextID = id + 1
			if v < suffix {
				continue
			}
			more := false
			if dst, more = want.add(dst, id, begin); !more {
				return dst, nil
			}
		}
		if v == suffix {
			return dst, nil
		}
	}
	return dst, nil
}

// mergeRuns appends the union of two sorted runs to dst.
func mergeRuns(dst, a, b []posting) []posting {
	dst = slices.Grow(dst, len(a)+len(b))
	for len(a) > 0 && len(b) > 0 {
		switch c := a[0].compare(b[0]); {
		case c < 0:
			dst = append(dst, a[0])
			a = a[1:]
		case c > 0:
			dst = append(dst, b[0])
			b = b[1:]
		default:
			dst = append(dst, a[0])
			a, b = a[1:], b[1:]
		}
	}
	dst = append(dst, a...)
	return append(dst, b...)
}

// suffixMask returns the largest suffix of the given width, which is at most 64.
func suffixMask(width uint) uint64 { return 1<<width - 1 }
