package postings

import (
	"fmt"
	"sort"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// This file reads the postings of a region in hash order. It delivers them in groups of a bounded size, because one 16-bit prefix has
// millions of postings in a large index.

const (
	// groupEntries is about the most postings that a group has from the buckets, and from the pages.
	groupEntries = 1 << 15
	// A prefix is divided into slots by the next 16 bits of the hash. A group consists of complete slots, as a page does.
	prefixSlots = 1 << 16
)

// slotOf returns the slot of a hash, given the 64 bits that follow its prefix.
func slotOf(low uint64) int { return int(low >> 48) }

// scanBuffers hold the postings of one group. A call of AppendFrom reads only a few groups, so they are pooled.
type scanBuffers struct{ inBuckets, inPages, all []posting }

var spareScanBuffers = sync.Pool{New: func() any { return new(scanBuffers) }}

// forEachGroup iterates over the live postings from the given hash to the end of its region, in both buckets and pages. The first group
// may also have some postings before that hash.
//
// It calls fn at least once for each 16-bit prefix. fn receives postings with that prefix, whose suffixes hold the other 64 bits, and the
// hash at which the next group starts. The slice is valid only during the call.
//
// If damageLog is nil, corrupt data causes an error. Otherwise the damage is recorded there, and the corrupt data is
// skipped.
func (x *Index) forEachGroup(from Hash, damageLog *losses, fn groupFunc) error {
	return x.forEachRecentGroup(from, 0, damageLog, fn)
}

// groupFunc is the callback of forEachGroup.
type groupFunc func(top uint16, ps []posting, next Hash) error

// forEachRecentGroup is like forEachGroup, but may omit postings whose IDs are below minID.
func (x *Index) forEachRecentGroup(from Hash, minID uint64, damageLog *losses, fn groupFunc) (err error) {
	region := from.region()
	it, err := x.newBucketIter(region)
	if err != nil {
		return wrapCorruption(err)
	}
	defer func() {
		_ = it.Close() // Close can only repeat an error that was already handled
		if err = wrapCorruption(err); isDamage(err) {
			x.scheduleSalvage()
		}
	}()
	// A concurrent compaction may move postings from buckets to pages. To see those postings, the iterator must be
	// created before the region's state is read. If the compaction falls between these two steps, r.pages contains the
	// postings. If it comes later, the iterator still sees the old buckets.
	r, _ := x.region(region)
	defer r.release()
	buckets, pages := bucketReader{it: it, region: region, width: r.width, lost: damageLog}, pageReader{region: region, lost: damageLog}
	if err := buckets.seek(from); err != nil {
		return err
	}
	if r.pages != nil && r.pages.mayHaveIDsFrom(minID) {
		pages.p, pages.next = r.pages, max(0, r.pages.lastPageBefore(uint32(from.Prefix()>>32)))
	}
	b := spareScanBuffers.Get().(*scanBuffers)
	defer spareScanBuffers.Put(b)
	b.inBuckets, b.inPages = b.inBuckets[:0], b.inPages[:0]
	for at := from; at.region() == region; {
		top := at.top()
		end, err := b.readGroup(&buckets, &pages, top, slotOf(at.low()))
		if err != nil {
			return err
		}
		at = hashAt(uint64(top)<<48 + uint64(end)<<32)
		if err := fn(top, dropDead(b.all, x.cfg.Alive), at); err != nil {
			return err
		}
	}
	if damageLog != nil && r.pages != nil {
		damageLog.addFile(r.pages)
	}
	return nil
}

// readGroup sets b.all to the group that starts at a slot of the prefix top, and returns the slot at which it ends. Postings that were
// read beyond that slot stay in the other buffers.
func (b *scanBuffers) readGroup(buckets *bucketReader, pages *pageReader, top uint16, slot int) (end int, err error) {
	// The pages usually have most postings, so they determine the end. What is read beyond it is lost if the scan pauses.
	if b.inPages, end, err = pages.read(b.inPages, top, slot); err != nil {
		return 0, err
	}
	if b.inBuckets, end, err = buckets.read(b.inBuckets, top, slot, end); err != nil {
		return 0, err
	}
	if len(b.inBuckets)+len(b.inPages) == 0 {
		b.all = b.all[:0]
		return end, nil
	}
	countBefore := func(ps []posting) int {
		return sort.Search(len(ps), func(i int) bool { return slotOf(ps[i].suffix) >= end })
	}
	i, j := countBefore(b.inBuckets), countBefore(b.inPages)
	b.all = mergeRuns(b.all[:0], b.inBuckets[:i], b.inPages[:j])
	b.inBuckets, b.inPages = append(b.inBuckets[:0], b.inBuckets[i:]...), append(b.inPages[:0], b.inPages[j:]...)
	return end, nil
}

// newBucketIter returns an iterator over the buckets of a region.
func (x *Index) newBucketIter(region int) (*pebble.Iterator, error) {
	keys := bucketsOf(region, region+1)
	return x.db.NewIter(&pebble.IterOptions{LowerBound: keys.Start, UpperBound: keys.End})
}

// bucketReader reads the buckets of a region in order.
type bucketReader struct {
	it      *pebble.Iterator
	region  int
	width   uint
	lost    *losses
	valid   bool // whether the iterator is positioned at a bucket
	scratch []posting
}

// seek positions the iterator at the first bucket at or after h. If b.lost is set, it skips corrupt data. Each attempt
// to read a corrupt block is slow, because Pebble searches it for a flipped bit, so the range of hashes that is skipped
// doubles after each failure.
func (b *bucketReader) seek(h Hash) error {
	for over := 1; h.region() == b.region; over *= 2 {
		b.valid = b.it.SeekGE(bucketKey(nil, &h, b.width))
		err := b.it.Error()
		if b.lost == nil || !isDamage(err) {
			return err
		}
		for n := 0; n < over && h.region() == b.region; n++ {
			b.lost.add(h.Prefix()>>pieceShift, tableOf(err), err)
			h = hashAt((h.Prefix()>>pieceShift + 1) << pieceShift)
		}
	}
	b.valid = false
	return nil
}

// read is like pageReader.read, but stops at the slot limit at the latest.
func (b *bucketReader) read(dst []posting, top uint16, slot, limit int) (_ []posting, end int, _ error) {
	for b.valid && uint(b.it.Key()[2]) == b.width {
		h, from := Hash{byte(b.region)}, len(dst)
		copy(h[1:], b.it.Key()[3:])
		if h.top() != top || slotOf(h.low()) >= limit {
			break
		}
		if len(dst) >= groupEntries && slotOf(h.low()) > slot {
			return dst, slotOf(h.low()), nil
		}
		value, err := b.it.ValueAndErr()
		if err == nil {
			dst, b.scratch, err = decode(dst, value, HashBits-b.width, b.scratch)
		}
		if err != nil {
			if b.lost == nil || !isDamage(err) {
				return dst, 0, fmt.Errorf("bucket of %x: %w", h, err)
			}
			b.lost.add(h.Prefix()>>pieceShift, tableOf(err), err)
			dst = dst[:from]
		}
		for i := range dst[from:] {
			dst[from+i].suffix |= h.low()
		}
		b.valid = b.it.Next()
		if !b.valid && b.it.Error() != nil {
			if err := b.seek(hashAt(h.Prefix() + 1<<(64-b.width))); err != nil {
				return dst, 0, err
			}
		}
	}
	return dst, limit, nil
}

// pageReader reads the pages of a region in order.
type pageReader struct {
	p       *pageFile // nil if the region has no pages
	next    int       // number of the next page to read
	region  int
	lost    *losses
	page    page
	rest    []byte // the unread bytes of the current page
	run     run    // the next group of postings to decode; run.bucket is nil if there is none
	scratch []posting
}

// read appends postings with the prefix top to dst, until it has passed the given slot and dst has groupEntries postings. It returns the
// first slot that it may not have read completely, which is prefixSlots at the end of the prefix.
func (r *pageReader) read(dst []posting, top uint16, slot int) (_ []posting, end int, err error) {
	for {
		for r.run.bucket == nil {
			if len(r.rest) == 0 {
				if r.p == nil || r.next == len(r.p.starts) || uint16(r.p.starts[r.next]>>16) > top {
					return dst, prefixSlots, nil
				}
				if r.next%aheadPages == 0 && r.p.file != nil {
					// Prefetching is only a hint, so errors are ignored.
					_ = r.p.file.Prefetch(int64(r.next+aheadPages)*pageBytes, aheadPages*pageBytes)
				}
				if r.rest, err = r.p.read(&r.page, r.next); isDamage(err) && r.lost != nil {
					r.lost.addPage(r.p, r.next, r.region, err)
					err = nil
				}
				r.next++
			}
			if err == nil {
				r.run, r.rest, err = nextRun(r.rest)
			}
			if err != nil {
				return dst, 0, err
			}
		}
		start := r.run.start
		if uint16(start>>16) > top {
			return dst, prefixSlots, nil
		}
		if uint16(start>>16) == top {
			if len(dst) >= groupEntries && int(uint16(start)) > slot {
				return dst, int(uint16(start)), nil
			}
			from := len(dst)
			if dst, r.scratch, err = decode(dst, r.run.bucket, r.run.width, r.scratch); err != nil {
				return dst, 0, err
			}
			for i := range dst[from:] {
				dst[from+i].suffix += uint64(start) << 48
			}
		}
		r.run.bucket = nil
	}
}
