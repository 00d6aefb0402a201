package postings

import (
	"io"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// mergerName is kept by Pebble in the database; it changes with the codec.
const mergerName = "signpost.postings.1"

// newMerger makes the merge operator of buckets: union, less what alive says
// is dead. Union takes operands in any order and any number of times. An ID
// that is dead stays dead, so its entries may be dropped at any level, and
// buckets need no tombstones. A lookup gets its answer through it too: query.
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

// union is one merge of operands under way. It is its own io.Closer.
type union struct {
	pool    *sync.Pool
	alive   func(id uint64) bool
	width   uint
	raw     []byte    // the first operand, and later the result
	all     []posting // of the operands after the first, one after the other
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

// Finish implements pebble.ValueMerger. A bucket whose entries are all dead
// becomes an empty value. It is not deleted, which pebble.DeletableValueMerger
// would allow: in Pebble v2.1.7 (internal/compact/iterator.go, no issue yet)
// a compaction panics when that happens to a key with several operands in the
// middle of a table ("skip=true, but iterator is at iterPosNext").
func (u *union) Finish(bool) (_ []byte, _ io.Closer, err error) {
	united := len(u.all) > 0
	if u.all, u.scratch, err = decode(u.all, u.raw, u.width, u.scratch); err != nil {
		return nil, nil, err
	}
	if kept := living(u.all, u.alive); united || len(kept) < len(u.all) {
		u.raw = u.enc.encode(u.raw[:0], u.order.sort(kept, u.width), u.width)
	}
	return u.raw, u, nil
}

// Close implements io.Closer: the result is no longer used.
func (u *union) Close() error {
	u.pool.Put(u)
	return nil
}

// living removes the dead from ps in place.
func living(ps []posting, alive func(id uint64) bool) []posting {
	return slices.DeleteFunc(ps, func(p posting) bool { return !alive(p.id) })
}
