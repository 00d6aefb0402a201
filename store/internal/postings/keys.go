package postings

import (
	"encoding/binary"
	"fmt"
)

// Key prefixes. Buckets and the meta row have disjoint key ranges, so reading a bucket never touches the meta row, and
// vice versa.
const (
	prefixMeta   = 0x00
	prefixBucket = 0x01
)

const (
	regions  = 256
	minWidth = 16 // minimum number of hash bits in a bucket key, so that the remaining bits fit in a uint64
	maxWidth = 40
)

// metaKey is the key of the meta row.
var metaKey = []byte{prefixMeta}

// bucketKey appends to dst the key of the bucket that contains h at the given width.
//
//	+------+--------+-------+---------------------------------------+
//	| 0x01 | region | width | bits 8 … width of the hash,           |
//	| (1B) |  (1B)  | (1B)  | left-aligned in the fewest bytes      |
//	+------+--------+-------+---------------------------------------+
//
// The width is the number of hash bits in the key. It precedes those bits in the key, so the buckets of a region at one
// width form a contiguous key range.
func bucketKey(dst []byte, h *Hash, width uint) []byte {
	rest := binary.BigEndian.Uint64(h[1:9]) &^ (1<<(72-width) - 1)
	dst = append(dst, prefixBucket, h[0], byte(width))
	for n := width - 8; n > 0; n -= min(n, 8) {
		dst = append(dst, byte(rest>>56))
		rest <<= 8
	}
	return dst
}

// suffixOf returns the bits of h that are not part of its bucket key.
func suffixOf(h *Hash, width uint) uint64 { return h.low() & suffixMask(HashBits-width) }

// keySuffixWidth validates a bucket key and returns the number of bits in that bucket's suffixes.
func keySuffixWidth(key []byte) (uint, error) {
	if len(key) < 3 || key[0] != prefixBucket {
		return 0, fmt.Errorf("%w: merge at key %x", ErrCorrupt, key)
	}
	width := uint(key[2])
	if width < minWidth || width > maxWidth || len(key) != 3+int(width-8+7)/8 {
		return 0, fmt.Errorf("%w: bucket key %x", ErrCorrupt, key)
	}
	return HashBits - width, nil
}

// meta is the index's metadata, which is stored in the row at metaKey. Every ingestion of tables into Pebble includes
// this row, so it always describes exactly the data on disk.
type meta struct {
	fingerprint uint64
	flushed     uint64 // every Put at or below this position is on disk
	regions     [regions]regionMeta
	lost        pieces // the parts of the hash space where postings may be missing
}

type regionMeta struct {
	width uint
	// entries is the number of the region's entries on disk: those in the page file, plus those flushed to buckets
	// since that file was written. It includes duplicates and the entries of removed records.
	entries     uint64
	pageEntries uint64    // the number of the region's entries that are in the page file
	pages       *pageFile // nil if the region has no pages
	filter      *bloom    // Bloom filter of the region's buckets, or nil; kept only in memory
}

func (r *regionMeta) bucketEntries() uint64 { return r.entries - r.pageEntries }

// formatNumber is the newest supported format of keys and values. The meta row is written with the lowest format that
// can represent the index:
//
//	1  all postings are in Rice-coded buckets, and the hash space has 256 regions
//	2  the meta row also lists hash ranges in which postings were lost
//	3  some postings are in page files
const formatNumber = 3

// encode returns the meta row in this layout:
//
//	+--------+-------------+---------+--------------------------------+ - - - - - - - - - - - - - - - - - - - +
//	| format | fingerprint | flushed | 256 × ( width | entries )      | spans | spans × ( gap | last - first  |
//	| uvarint| (8B, LE)    | uvarint |         (1B)    uvarint        | uvarint          uvarint  uvarint )   |
//	+--------+-------------+---------+--------------------------------+ - - - - - - - - - - - - - - - - - - - +
//
// The dashed part lists the spans (ranges of hashes) in which postings were lost, and is present from format 2 on. A
// gap is the distance from the end of the previous span, or from zero, to the start of this one. From format 3 on, 256
// pairs of uvarints follow: the number of the region's page file (0 for none) and the number of the region's entries
// that are in pages.
func (m *meta) encode() []byte {
	format := uint64(1)
	if m.lost != (pieces{}) {
		format = 2
	}
	if len(m.files()) > 0 {
		format = 3
	}
	b := binary.AppendUvarint(nil, format)
	b = binary.LittleEndian.AppendUint64(b, m.fingerprint)
	b = binary.AppendUvarint(b, m.flushed)
	for _, r := range m.regions {
		b = append(b, byte(r.width))
		b = binary.AppendUvarint(b, r.entries)
	}
	if format > 1 {
		b = m.lost.encode(b)
	}
	for _, r := range m.regions {
		if format < 3 {
			break
		}
		number := uint64(0)
		if r.pages != nil {
			number = r.pages.number
		}
		b = binary.AppendUvarint(binary.AppendUvarint(b, number), r.pageEntries)
	}
	return b
}

func decodeMeta(b []byte) (*meta, error) {
	bad := fmt.Errorf("%w: meta row", ErrCorrupt)
	format, b, ok := uvarint(b)
	if !ok {
		return nil, bad
	}
	if format > formatNumber {
		return nil, fmt.Errorf("%w: format %d, but this binary supports up to %d", ErrNewerFormat, format, formatNumber)
	}
	if format < 1 || len(b) < 8 {
		return nil, bad
	}
	m := &meta{fingerprint: binary.LittleEndian.Uint64(b)}
	if m.flushed, b, ok = uvarint(b[8:]); !ok {
		return nil, bad
	}
	for i := range m.regions {
		if len(b) == 0 || b[0] < minWidth || b[0] > maxWidth {
			return nil, bad
		}
		m.regions[i].width = uint(b[0])
		if m.regions[i].entries, b, ok = uvarint(b[1:]); !ok {
			return nil, bad
		}
	}
	if format > 1 {
		if b, ok = m.lost.decode(b); !ok {
			return nil, bad
		}
	}
	files := make(map[uint64]*pageFile)
	for i := 0; format > 2 && i < regions; i++ {
		var number uint64
		r := &m.regions[i]
		if number, b, ok = uvarint(b); ok {
			r.pageEntries, b, ok = uvarint(b)
		}
		if !ok || r.pageEntries > r.entries || number == 0 && r.pageEntries > 0 {
			return nil, bad
		}
		if files[number] == nil && number > 0 {
			files[number] = &pageFile{name: pagesName(number), number: number}
		}
		r.pages = files[number]
	}
	if len(b) != 0 {
		return nil, bad
	}
	return m, nil
}

// missError returns the error for a lookup of h that found nothing: ErrLost if postings of h may be lost, otherwise
// nil.
func (m *meta) missError(h *Hash) error {
	if m.lost.has(h.Prefix() >> pieceShift) {
		return ErrLost
	}
	return nil
}
