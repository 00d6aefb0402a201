package postings

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/signpost-index/signpost/store/internal/database"
)

// Find returns the record IDs of a hash that are alive, ascending. It sees
// every Put that had returned when it began, and never writes or waits for a
// writer.
func (x *Index) Find(h Hash) ([]uint64, error) { return x.AppendFind(nil, h, 0) }

// AppendFind is Find that appends to dst, at most limit IDs, the lowest, if
// limit is above 0.
func (x *Index) AppendFind(dst []uint64, h Hash, limit int) ([]uint64, error) {
	x.pace.lookup()
	return x.appendFind(dst, h, limit)
}

// Has tells whether Find has an ID for a hash. It is for writers: other work does not give way to it.
func (x *Index) Has(h Hash, id uint64) (bool, error) {
	ids, err := x.appendFind(nil, h, 0)
	return slices.Contains(ids, id), err
}

func (x *Index) appendFind(dst []uint64, h Hash, limit int) ([]uint64, error) {
	if err := x.enter(); err != nil {
		return dst, err
	}
	defer x.leave()
	return x.findOnDisk(x.findInMemory(dst, &h), len(dst), &h, limit, readAhead{})
}

func (x *Index) findInMemory(dst []uint64, h *Hash) []uint64 {
	begin, v := len(dst), x.acquire()
	dst = v.active.find(dst, h)
	if v.flushing != nil {
		dst = v.flushing.find(dst, h)
	}
	v.release()
	return dst[:begin+len(slices.DeleteFunc(dst[begin:], func(id uint64) bool { return !x.cfg.Alive(id) }))]
}

// acquire returns the view of now, whose memtables stay what they are until
// release.
func (x *Index) acquire() *view {
	for {
		v := x.view.Load()
		v.active.readers.Add(1)
		if v.flushing != nil {
			v.flushing.readers.Add(1)
		}
		if x.view.Load() == v {
			return v
		}
		v.release() // it may be in reuse
	}
}

func (v *view) release() {
	v.active.readers.Add(-1)
	if v.flushing != nil {
		v.flushing.readers.Add(-1)
	}
}

// region returns what is known of a region, in the present meta row. Its pages stay open until release.
func (x *Index) region(number int) (*regionMeta, *meta) {
	for {
		m := x.next.Load()
		r := &m.regions[number]
		if r.pages == nil || r.pages.use.TryRLock() { // else there are newer ones
			return r, m
		}
	}
}

func (r *regionMeta) release() {
	if r.pages != nil {
		r.pages.use.RUnlock()
	}
}

// findOnDisk unites what buckets and pages say of a hash with what memory has, from begin on. If the region was settled
// meanwhile, postings may have been in neither, and all begins again.
func (x *Index) findOnDisk(dst []uint64, begin int, h *Hash, limit int, ahead readAhead) (_ []uint64, err error) {
	want := filter{x.cfg.Alive, limit}
	if limit <= 0 {
		want.limit = math.MaxInt
	}
	for inMemory := len(dst); ; dst, err = dst[:inMemory], nil {
		r, m := x.region(h.region())
		if ahead.read && ahead.beside == r.pages {
			dst = append(dst, ahead.ids...)
		} else if r.unsettled() > 0 {
			dst, err = x.findAt(dst, h, r.width, limit)
		}
		if err == nil && r.pages != nil {
			dst, err = r.pages.find(dst, h, want)
		}
		r.release()
		if isDamage(err) {
			x.sawDamage(err)
		}
		if now := &x.next.Load().regions[h.region()]; now.pages != r.pages {
			continue
		}
		if err == nil && len(dst) == begin {
			err = m.miss(h)
		}
		if err != nil {
			return dst[:begin], fmt.Errorf("read bucket of %x: %w", *h, damage(err))
		}
		return merge(dst, begin, limit), nil
	}
}

// findAt appends what is in the bucket of a hash at a width.
func (x *Index) findAt(dst []uint64, h *Hash, width uint, limit int) ([]uint64, error) {
	r := x.borrow()
	defer x.give(r)
	if err := r.ask(h, width, limit); err != nil {
		return dst, err
	}
	value, closer, err := r.batch.Get(r.key)
	if err != nil {
		return dst, err
	}
	return appendAnswer(dst, value), closer.Close()
}

// damage makes an error of Pebble about what is on disk an ErrCorrupt.
func damage(err error) error {
	if isDamage(err) && !errors.Is(err, ErrCorrupt) {
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return err
}

// isDamage tells whether reading again would not help.
func isDamage(err error) bool {
	return errors.Is(err, ErrCorrupt) || database.IsDamage(err)
}

// merge sorts what was found from begin on and leaves out repetitions and what
// is above the limit.
func merge(dst []uint64, begin, limit int) []uint64 {
	found := dst[begin:]
	if len(found) > 1 {
		slices.Sort(found)
		found = slices.Compact(found)
	}
	if limit > 0 {
		found = found[:min(limit, len(found))]
	}
	return dst[:begin+len(found)]
}
