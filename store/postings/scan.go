package postings

import (
	"errors"
	"fmt"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// Regions is the number of equal parts into which the hash space is divided. The first byte of a hash is the number of
// its region.
const Regions = regions

// Entries returns the approximate number of postings on disk, including duplicates and the postings of removed records.
func (x *Index) Entries() (n uint64) {
	for _, r := range x.meta.Load().regions {
		n += r.entries
	}
	return n
}

// Posting associates a hash with the ID of a record that contains it.
type Posting struct {
	Hash Hash
	ID   uint64
}

// scanEntries limits the entries read by one call of AppendFrom, so that a call takes on the order of 10 ms.
const scanEntries = 1 << 20

// errStopScan ends a scan early.
var errStopScan = errors.New("enough")

// AppendFrom scans the index, starting at the given hash. It appends to dst the live postings whose IDs satisfy wantID,
// ordered by hash and ID. It stops once dst has at least limit postings, but may stop earlier, even without appending
// any. To continue the scan, call AppendFrom again with the returned hash. The scan is complete when the returned hash
// is zero.
//
// The scan reads only postings on disk. It sees at least the postings that were added before the start of the last
// completed Flush. AppendFrom returns ErrLost if postings may be missing from the region.
func (x *Index) AppendFrom(dst []Posting, from Hash, limit int, wantID func(id uint64) bool) (_ []Posting, next Hash, err error) {
	if err := x.acquireOpen(); err != nil {
		return dst, from, err
	}
	defer x.releaseOpen()
	region, read, turn := from.region(), 0, x.Turn()
	defer turn.End()
	next = Hash{byte(region + 1)}
	err = x.forEachPrefix(from.top(), nil, func(top uint16, ps []posting) error {
		turn.Take()
		for _, p := range ps {
			next = hashOf(top, p.suffix)
			if next.compare(from) < 0 || !wantID(p.id) {
				continue
			}
			if n := len(dst); n >= scanEntries && dst[n-1].Hash != next {
				return errStopScan
			}
			dst = append(dst, Posting{next, p.id})
		}
		next = hashOf(top+1, 0)
		read += len(ps)
		if len(dst) >= limit || read >= scanEntries {
			return errStopScan
		}
		return nil
	})
	if errors.Is(err, errStopScan) {
		err = nil
	}
	if err == nil && x.meta.Load().lost.inRegion(region) {
		err = ErrLost
	}
	if err != nil {
		return dst, from, fmt.Errorf("scan region %d: %w", region, err)
	}
	return dst, next, nil
}

// Scan calls fn with the 64-bit hash prefix of each posting in a region, in ascending order. A prefix is repeated
// if it has several postings. Scan sees the same postings as AppendFrom.
func (x *Index) Scan(region int, fn func(prefix uint64)) error {
	return x.ScanFrom(uint64(region)<<56, func(prefix uint64) bool {
		fn(prefix)
		return true
	})
}

// ScanFrom is like Scan, but starts at the given 64-bit hash prefix and covers the rest of that prefix's region. It
// stops early if fn returns false.
func (x *Index) ScanFrom(from uint64, fn func(prefix uint64) bool) error {
	var ps []Posting
	for at, region := hashAt(from), int(from>>56); at.region() == region; {
		var err error
		if ps, at, err = x.AppendFrom(ps[:0], at, 1<<12, allAlive); err != nil {
			return err
		}
		for i := range ps {
			if !fn(ps[i].Hash.Prefix()) {
				return nil
			}
		}
	}
	return nil
}

// scanBuffers hold the postings of one prefix. In a large index, a call of AppendFrom reads only a few prefixes, so they are pooled.
type scanBuffers struct{ inBuckets, inPages, all []posting }

var spareScanBuffers = sync.Pool{New: func() any { return new(scanBuffers) }}

// forEachPrefix iterates over the live postings of one region, in both buckets and pages. It calls fn once for each
// 16-bit hash prefix, from the given prefix to the end of its region. fn receives the postings that have this prefix,
// and their suffixes hold the other 64 bits. The slice is valid only during the call.
//
// If damageLog is nil, corrupt data causes an error. Otherwise the damage is recorded there, and the corrupt data is
// skipped.
func (x *Index) forEachPrefix(from uint16, damageLog *losses, fn func(top uint16, ps []posting) error) (err error) {
	region := int(from >> 8)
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
	if err := buckets.seek(hashOf(from, 0)); err != nil {
		return err
	}
	if r.pages != nil {
		pages.p, pages.next = r.pages, max(0, r.pages.lastPageBefore(uint32(from)<<16))
	}
	b := spareScanBuffers.Get().(*scanBuffers)
	defer spareScanBuffers.Put(b)
	for top := int(from); top>>8 == region; top++ {
		if b.inBuckets, err = buckets.read(b.inBuckets[:0], uint16(top)); err != nil {
			return err
		}
		if b.inPages, err = pages.read(b.inPages[:0], uint16(top)); err != nil {
			return err
		}
		b.all = mergeRuns(b.all[:0], b.inBuckets, b.inPages)
		if err := fn(uint16(top), dropDead(b.all, x.cfg.Alive)); err != nil {
			return err
		}
	}
	if damageLog != nil && r.pages != nil {
		damageLog.addFile(r.pages)
	}
	return nil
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

// read appends to dst the postings whose hash starts with the given 16 bits.
func (b *bucketReader) read(dst []posting, top uint16) ([]posting, error) {
	for b.valid && uint(b.it.Key()[2]) == b.width {
		h, from := Hash{byte(b.region)}, len(dst)
		copy(h[1:], b.it.Key()[3:])
		if h.top() != top {
			break
		}
		value, err := b.it.ValueAndErr()
		if err == nil {
			dst, b.scratch, err = decode(dst, value, HashBits-b.width, b.scratch)
		}
		if err != nil {
			if b.lost == nil || !isDamage(err) {
				return dst, fmt.Errorf("bucket of %x: %w", h, err)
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
				return dst, err
			}
		}
	}
	return dst, nil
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

// read appends to dst the postings whose hash starts with the given 16 bits.
func (r *pageReader) read(dst []posting, top uint16) (_ []posting, err error) {
	for {
		for r.run.bucket == nil {
			if len(r.rest) == 0 {
				if r.p == nil || r.next == len(r.p.starts) || uint16(r.p.starts[r.next]>>16) > top {
					return dst, nil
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
				return dst, err
			}
		}
		start := r.run.start
		if uint16(start>>16) > top {
			return dst, nil
		}
		if uint16(start>>16) == top {
			from := len(dst)
			if dst, r.scratch, err = decode(dst, r.run.bucket, r.run.width, r.scratch); err != nil {
				return dst, err
			}
			for i := range dst[from:] {
				dst[from+i].suffix += uint64(start) << 48
			}
		}
		r.run.bucket = nil
	}
}
