package postings

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/signpost-index/signpost/store/internal/database"
)

// Find returns the live record IDs of h in ascending order. It sees every Put that returned before Find was called.
// It never writes, and never waits for a writer.
func (x *Index) Find(h Hash) ([]uint64, error) { return x.AppendFind(nil, h, 0) }

// AppendFind is like Find, but appends the IDs to dst. If limit is positive, it appends only the lowest limit IDs.
func (x *Index) AppendFind(dst []uint64, h Hash, limit int) ([]uint64, error) {
	x.pace.noteLookup()
	return x.appendFind(dst, h, limit)
}

// Has reports whether Find(h) would return id. It is meant for writers: unlike Find, it does not cause background
// work to be throttled.
func (x *Index) Has(h Hash, id uint64) (bool, error) {
	ids, err := x.appendFind(nil, h, 0)
	return slices.Contains(ids, id), err
}

func (x *Index) appendFind(dst []uint64, h Hash, limit int) ([]uint64, error) {
	if err := x.acquireOpen(); err != nil {
		return dst, err
	}
	defer x.releaseOpen()
	return x.findOnDisk(x.findInMemory(dst, &h), len(dst), &h, limit, readAhead{})
}

func (x *Index) findInMemory(dst []uint64, h *Hash) []uint64 {
	begin, v := len(dst), x.acquire()
	if x.mayBeInMemtable(v.active, h) {
		dst = v.active.find(dst, h)
	}
	if v.flushing != nil && x.mayBeInMemtable(v.flushing, h) {
		dst = v.flushing.find(dst, h)
	}
	v.release()
	return dst[:begin+len(slices.DeleteFunc(dst[begin:], func(id uint64) bool { return !x.cfg.Alive(id) }))]
}

// acquire returns the current set of memtables. Their memory is not reused until view.release is called.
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
		v.release() // the memtables were rotated, so the memory of those in v may already have been reused
	}
}

func (v *view) release() {
	v.active.readers.Add(-1)
	if v.flushing != nil {
		v.flushing.readers.Add(-1)
	}
}

// region returns the state of a region and the newest meta row, which contains that state. The region's page file stays
// open until regionMeta.release is called.
func (x *Index) region(number int) (*regionMeta, *meta) {
	for {
		m := x.next.Load()
		r := &m.regions[number]
		if r.pages == nil || r.pages.inUse.TryRLock() {
			// Fails if the page file has been replaced, in which case the loop retries.
			return r, m
		}
	}
}

func (r *regionMeta) release() {
	if r.pages != nil {
		r.pages.inUse.RUnlock()
	}
}

// findOnDisk merges the IDs of h from buckets and pages with the memtable results in dst[begin:]. If the region is
// compacted during the read, postings move from the buckets to a new page file, and the read may miss them. The read is
// retried in that case.
func (x *Index) findOnDisk(dst []uint64, begin int, h *Hash, limit int, ahead readAhead) (_ []uint64, err error) {
	want := filter{x.cfg.Alive, limit}
	if limit <= 0 {
		want.limit = math.MaxInt
	}
	for inMemory := len(dst); ; dst, err = dst[:inMemory], nil {
		r, m := x.region(h.region())
		if ahead.read && ahead.pageFile == r.pages {
			dst = append(dst, ahead.ids...)
		} else if x.mayBeInBuckets(r, h) {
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
			err = m.missError(h)
		}
		if err != nil {
			return dst[:begin], fmt.Errorf("read bucket of %x: %w", *h, wrapCorruption(err))
		}
		return merge(dst, begin, limit), nil
	}
}

// findAt appends to dst the IDs that the buckets contain for the hash h. The width is the number of hash bits in the
// bucket keys of the region.
func (x *Index) findAt(dst []uint64, h *Hash, width uint, limit int) ([]uint64, error) {
	r := x.getReader()
	defer x.putReader(r)
	if err := r.addQuery(h, width, limit); err != nil {
		return dst, err
	}
	value, closer, err := r.batch.Get(r.key)
	if err != nil {
		return dst, err
	}
	return appendAnswer(dst, value), closer.Close()
}

// wrapCorruption wraps Pebble's corruption errors in ErrCorrupt, and returns other errors unchanged.
func wrapCorruption(err error) error {
	if isDamage(err) && !errors.Is(err, ErrCorrupt) {
		return fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return err
}

// isDamage reports whether err indicates corrupt or missing data, so that retrying the read would not help.
func isDamage(err error) bool {
	if err == errStopScan { // it ends most scans, and Pebble's test for corruption is slow
		return false
	}
	return errors.Is(err, ErrCorrupt) || database.IsDamage(err)
}

// merge sorts and deduplicates dst[begin:], and truncates it to limit IDs if limit is positive.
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
