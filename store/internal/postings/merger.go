package postings

import (
	"io"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// mergerName is recorded in the Pebble database. It must change whenever the bucket encoding changes.
const mergerName = "signpost.postings.1"

// newMerger returns the merge operator for buckets. It computes the union of its operands and drops dead (removed)
// record IDs. Union is commutative and idempotent, so operands can be merged in any order and more than once. Dead IDs
// stay dead, so their entries can be dropped at any level without tombstones. The operator also answers lookups; see
// queryMark.
func newMerger(alive func(id uint64) bool) *pebble.Merger {
	pool := &sync.Pool{New: func() any { return new(union) }}
	finders := &sync.Pool{New: func() any { return new(finder) }}
	return &pebble.Merger{
		Name: mergerName,
		Merge: func(key, value []byte) (pebble.ValueMerger, error) {
			width, err := keySuffixWidth(key)
			if err != nil {
				return nil, err
			}
			if isQuery(value) {
				f := finders.Get().(*finder)
				f.pool = finders
				return f, f.begin(value, width, alive)
			}
			u := pool.Get().(*union)
			u.pool, u.alive, u.width = pool, alive, width
			u.raw, u.all = append(u.raw[:0], value...), u.all[:0]
			return u, nil
		},
	}
}

// union holds the state of one merge of buckets. It is also the io.Closer for the result of the merge.
type union struct {
	pool    *sync.Pool
	alive   func(id uint64) bool
	width   uint
	raw     []byte    // the first operand, and later the result
	all     []posting // concatenated postings of the other operands
	scratch []posting
	order   sorter
	enc     encoder
}

// MergeNewer implements pebble.ValueMerger.
func (u *union) MergeNewer(value []byte) error { return u.MergeOlder(value) }

// MergeOlder implements pebble.ValueMerger.
func (u *union) MergeOlder(value []byte) (err error) {
	u.all, u.scratch, err = decode(u.all, value, u.width, u.scratch)
	return err
}

// Finish implements pebble.ValueMerger. A bucket whose entries are all dead becomes an empty value. Deleting the bucket
// through pebble.DeletableValueMerger is unsafe: in Pebble v2.1.7 (internal/compact/iterator.go), a compaction panics
// with "skip=true, but iterator is at iterPosNext" if the deleted key has several operands and is in the middle of a
// table. There is no upstream issue for this.
func (u *union) Finish(bool) (_ []byte, _ io.Closer, err error) {
	united := len(u.all) > 0
	if u.all, u.scratch, err = decode(u.all, u.raw, u.width, u.scratch); err != nil {
		return nil, nil, err
	}
	if kept := dropDead(u.all, u.alive); united || len(kept) < len(u.all) {
		u.raw = u.enc.encode(u.raw[:0], u.order.sort(kept, u.width), u.width)
	}
	return u.raw, u, nil
}

// Close implements io.Closer. Pebble calls it when it no longer needs the result.
func (u *union) Close() error {
	u.pool.Put(u)
	return nil
}

// dropDead removes the postings with dead IDs from ps, in place.
func dropDead(ps []posting, alive func(id uint64) bool) []posting {
	return slices.DeleteFunc(ps, func(p posting) bool { return !alive(p.id) })
}
