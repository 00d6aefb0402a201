package postings

import (
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// A query is a special merge operand that lets a lookup search a bucket without merging it. The lookup writes the query
// to the bucket's key in a batch that is never committed, and reads the key through that batch. The merger receives the
// query first and then the bucket's operands, newest first. It searches each operand in place, which is cheaper than
// decoding all operands and encoding their union.
//
//	+------+--------+--------+--------+
//	| 0x00 | token  | limit  | suffix |
//	| (1B) |  (8B)  |  (8B)  |  (8B)  |
//	+------+--------+--------+--------+
//
// No bucket starts with 0x00. The token is random per process, so a query that somehow reached the disk is reported
// as corruption instead of being executed.
//
// The result is an unsorted list of live IDs, 8 bytes each. Each operand contributes its lowest IDs, up to the query's
// limit. All numbers are little-endian.
const (
	queryMark  = 0x00
	queryBytes = 1 + 8 + 8 + 8
)

var queryToken = rand.Uint64()

// isQuery reports whether value is a query rather than a bucket.
func isQuery(value []byte) bool { return len(value) > 0 && value[0] == queryMark }

func appendQuery(dst []byte, limit int, suffix uint64) []byte {
	if limit <= 0 {
		limit = math.MaxInt
	}
	dst = append(dst, queryMark)
	dst = binary.LittleEndian.AppendUint64(dst, queryToken)
	dst = binary.LittleEndian.AppendUint64(dst, uint64(limit))
	return binary.LittleEndian.AppendUint64(dst, suffix)
}

// finder is the pebble.ValueMerger that executes a query. It is also the io.Closer for its result.
type finder struct {
	pool   *sync.Pool
	width  uint
	want   filter
	suffix uint64
	found  []uint64
	out    []byte
}

// begin initializes the finder from an encoded query. It does not retain the query's bytes.
func (f *finder) begin(query []byte, width uint, alive func(uint64) bool) error {
	if len(query) != queryBytes || binary.LittleEndian.Uint64(query[1:]) != queryToken {
		return fmt.Errorf("%w: the database contains a lookup query where a bucket of postings was expected", ErrCorrupt)
	}
	f.width, f.found = width, f.found[:0]
	f.want = filter{alive: alive, limit: int(min(binary.LittleEndian.Uint64(query[9:]), math.MaxInt))}
	f.suffix = binary.LittleEndian.Uint64(query[17:])
	return nil
}

// MergeOlder implements pebble.ValueMerger.
func (f *finder) MergeOlder(value []byte) (err error) {
	f.found, err = find(f.found, value, f.width, f.suffix, &f.want)
	return err
}

// MergeNewer implements pebble.ValueMerger. A query is always the newest operand, so a call indicates corruption.
func (f *finder) MergeNewer([]byte) error {
	return fmt.Errorf("%w: the database contains a lookup query where a bucket of postings was expected", ErrCorrupt)
}

// Finish implements pebble.ValueMerger.
func (f *finder) Finish(bool) ([]byte, io.Closer, error) {
	f.out = f.out[:0]
	for _, id := range f.found {
		f.out = binary.LittleEndian.AppendUint64(f.out, id)
	}
	return f.out, f, nil
}

// Close implements io.Closer. Pebble calls it when it no longer needs the result.
func (f *finder) Close() error {
	f.pool.Put(f)
	return nil
}

// reader holds the batch and buffers for a lookup. Readers are pooled.
type reader struct {
	batch *pebble.Batch // indexed, never committed
	key   []byte
	value []byte
}

// addQuery adds a query for the hash h to the batch, and sets r.key to the key of the bucket that contains h.
func (r *reader) addQuery(h *Hash, width uint, limit int) error {
	r.key = bucketKey(r.key[:0], h, width)
	r.value = appendQuery(r.value[:0], limit, suffixOf(h, width))
	return r.batch.Merge(r.key, r.value, nil)
}

func appendAnswer(dst []uint64, answer []byte) []uint64 {
	for ; len(answer) > 0; answer = answer[8:] {
		dst = append(dst, binary.LittleEndian.Uint64(answer))
	}
	return dst
}

// getReader returns a reader with an empty batch. The caller must return the reader to the pool with putReader. The
// pool grows to the number of concurrent lookups, and idle readers are garbage collected.
func (x *Index) getReader() *reader {
	if r, ok := x.readers.Get().(*reader); ok {
		return r
	}
	return &reader{batch: x.db.NewIndexedBatch()}
}

func (x *Index) putReader(r *reader) {
	r.batch.Reset()
	x.readers.Put(r)
}
