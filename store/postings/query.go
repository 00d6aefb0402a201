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

// A query is a merge operand that is in no table: a lookup puts it over its
// bucket in a batch that is never committed, and reads the bucket through the
// batch. The merger then gets the query first and the operands of the bucket
// after it, from the newest to the oldest, and looks into each where it lies,
// instead of decoding all, uniting them and encoding the union for one hash.
//
//	+------+--------+--------+--------+
//	| 0x00 | token  | limit  | suffix |
//	| (1B) |  (8B)  |  (8B)  |  (8B)  |
//	+------+--------+--------+--------+
//
// No bucket begins with 0x00. The token is new with every process, so that a
// query that got on disk somehow is not taken for one.
//
// The answer is the IDs (8B each), alive and at most limit, the lowest of each
// operand, unsorted. Numbers are little-endian.
const (
	queryMark  = 0x00
	queryBytes = 1 + 8 + 8 + 8
)

var queryToken = rand.Uint64()

// isQuery tells queries and buckets apart.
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

// finder answers a query while Pebble merges. It is its own io.Closer.
type finder struct {
	pool   *sync.Pool
	width  uint
	want   filter
	suffix uint64
	found  []uint64
	out    []byte
}

// begin parses a query. query is not kept.
func (f *finder) begin(query []byte, width uint, alive func(uint64) bool) error {
	if len(query) != queryBytes || binary.LittleEndian.Uint64(query[1:]) != queryToken {
		return fmt.Errorf("%w: a lookup among the buckets", ErrCorrupt)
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

// MergeNewer implements pebble.ValueMerger. Nothing is newer than a query but
// what should not be there.
func (f *finder) MergeNewer([]byte) error {
	return fmt.Errorf("%w: a lookup among the buckets", ErrCorrupt)
}

// Finish implements pebble.ValueMerger.
func (f *finder) Finish(bool) ([]byte, io.Closer, error) {
	f.out = f.out[:0]
	for _, id := range f.found {
		f.out = binary.LittleEndian.AppendUint64(f.out, id)
	}
	return f.out, f, nil
}

// Close implements io.Closer: the answer is no longer used.
func (f *finder) Close() error {
	f.pool.Put(f)
	return nil
}

// reader is what a lookup needs to ask, kept between lookups.
type reader struct {
	batch *pebble.Batch // indexed, never committed
	key   []byte
	value []byte
}

// ask puts a query for a hash over its bucket. Afterwards r.key is the key of that bucket.
func (r *reader) ask(h *Hash, width uint, limit int) error {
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

// borrow returns a reader whose batch is empty, for give to take back. There
// are as many as there are lookups at once; those not in use go with the
// garbage.
func (x *Index) borrow() *reader {
	if r, ok := x.readers.Get().(*reader); ok {
		return r
	}
	return &reader{batch: x.db.NewIndexedBatch()}
}

func (x *Index) give(r *reader) {
	r.batch.Reset()
	x.readers.Put(r)
}
