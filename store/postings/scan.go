package postings

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
)

// Regions is how many parts the hash space has; a hash is in that of its first byte.
const Regions = regions

// Entries is about how many postings the buckets have, some twice.
func (x *Index) Entries() (n uint64) {
	for _, r := range x.meta.Load().regions {
		n += r.entries
	}
	return n
}

// Posting is a hash with the ID of a record that it belongs to.
type Posting struct {
	Hash Hash
	ID   uint64
}

// scanEntries bounds the entries that one call of AppendFrom reads, to some ten milliseconds.
const scanEntries = 1 << 20

// errEnough ends a scan early.
var errEnough = errors.New("enough")

// AppendFrom appends to dst the postings from a hash on of which want is true, in the order of hashes
// and IDs, until there are limit, or a few more. They are alive and in the buckets: of all that was put
// before the last Flush began, and maybe of more. The next call goes on at next, and dst may be empty
// until then; the zero Hash: these were the last. ErrLost: postings may be missing there.
func (x *Index) AppendFrom(dst []Posting, from Hash, limit int, want func(id uint64) bool) (_ []Posting, next Hash, err error) {
	if err := x.enter(); err != nil {
		return dst, from, err
	}
	defer x.leave()
	region, read, turn := from.region(), 0, x.Turn()
	defer turn.End()
	next = Hash{byte(region + 1)}
	err = x.eachTop(from.top(), nil, func(top uint16, ps []posting) error {
		turn.Take()
		for _, p := range ps {
			if next = hashOf(top, p.suffix); next.compare(from) < 0 || !want(p.id) {
				continue
			}
			if n := len(dst); n >= scanEntries && dst[n-1].Hash != next {
				return errEnough
			}
			dst = append(dst, Posting{next, p.id})
		}
		next = hashOf(top+1, 0)
		if read += len(ps); len(dst) >= limit || read >= scanEntries {
			return errEnough
		}
		return nil
	})
	if errors.Is(err, errEnough) {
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

// Scan calls fn with the first 64 bits of the hash of each posting of a region, ascending, with
// repetitions. It sees the postings that AppendFrom sees.
func (x *Index) Scan(region int, fn func(prefix uint64)) error {
	return x.ScanFrom(uint64(region)<<56, func(prefix uint64) bool {
		fn(prefix)
		return true
	})
}

// ScanFrom is Scan for those prefixes of a region that are from or more, until fn returns false.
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

// eachTop calls fn with the living postings of a region from a hash on, whether they are settled or not: at once with all
// whose hashes have the same first 16 bits. The suffix of such a posting has the other 64. ps is valid during the call.
// What cannot be read is an error, or, if lost is not nil, noted there and passed over.
func (x *Index) eachTop(from uint16, lost *losses, fn func(top uint16, ps []posting) error) (err error) {
	region := int(from >> 8)
	it, err := x.db.NewIter(&pebble.IterOptions{LowerBound: []byte{prefixBucket, byte(region)}, UpperBound: []byte{prefixBucket, byte(region), maxWidth + 1}})
	if err != nil {
		return damage(err)
	}
	defer func() {
		_ = it.Close() // its error is one that was met
		if err = damage(err); isDamage(err) {
			x.metDamage()
		}
	}()
	// What is settled from now on is still in the iterator. If its buckets have another width, all of them are settled.
	r, _ := x.region(region)
	defer r.release()
	buckets, pages := bucketReader{it: it, region: region, width: r.width, lost: lost}, pageReader{region: region, lost: lost}
	if err := buckets.seek(hashOf(from, 0)); err != nil {
		return err
	}
	if r.pages != nil {
		pages.p, pages.next = r.pages, max(0, r.pages.before(uint32(from)<<16))
	}
	var ps, settled, all []posting
	for top := int(from); top>>8 == region; top++ {
		if ps, err = buckets.read(ps[:0], uint16(top)); err != nil {
			return err
		}
		if settled, err = pages.read(settled[:0], uint16(top)); err != nil {
			return err
		}
		all = mergeRuns(all[:0], ps, settled)
		if err := fn(uint16(top), living(all, x.cfg.Alive)); err != nil {
			return err
		}
	}
	if lost != nil && r.pages != nil {
		lost.addFile(r.pages)
	}
	return nil
}

// bucketReader reads the buckets of a region in order.
type bucketReader struct {
	it      *pebble.Iterator
	region  int
	width   uint
	lost    *losses
	more    bool // it is at a bucket
	scratch []posting
}

// seek goes to the first bucket from a hash on. Each try to read a damaged block takes Pebble a moment, as it looks for a
// flipped bit. So behind one piece that cannot be read seek passes over one, then over two, then over four.
func (b *bucketReader) seek(h Hash) error {
	for over := 1; h.region() == b.region; over *= 2 {
		b.more = b.it.SeekGE(bucketKey(nil, &h, b.width))
		err := b.it.Error()
		if b.lost == nil || !isDamage(err) {
			return err
		}
		for n := 0; n < over && h.region() == b.region; n++ {
			b.lost.add(h.Prefix()>>pieceShift, tableOf(err), err)
			h = hashAt((h.Prefix()>>pieceShift + 1) << pieceShift)
		}
	}
	b.more = false
	return nil
}

// read appends the postings of the buckets whose hashes begin with top.
func (b *bucketReader) read(dst []posting, top uint16) ([]posting, error) {
	for b.more && uint(b.it.Key()[2]) == b.width {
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
		if b.more = b.it.Next(); !b.more && b.it.Error() != nil {
			if err := b.seek(hashAt(h.Prefix() + 1<<(64-b.width))); err != nil {
				return dst, err
			}
		}
	}
	return dst, nil
}

// pageReader reads the pages of a region in order.
type pageReader struct {
	p       *pages // nil: there are none
	next    int    // page
	region  int
	lost    *losses
	page    page
	rest    []byte // runs of the page before that were not read
	run     run    // the first one that was not taken; without a bucket: there is none
	scratch []posting
}

// read appends the postings whose hashes begin with top.
func (r *pageReader) read(dst []posting, top uint16) (_ []posting, err error) {
	for {
		for r.run.bucket == nil {
			if len(r.rest) == 0 {
				if r.p == nil || r.next == len(r.p.starts) || uint16(r.p.starts[r.next]>>16) > top {
					return dst, nil
				}
				if r.next%aheadPages == 0 && r.p.file != nil {
					_ = r.p.file.Prefetch(int64(r.next+aheadPages)*pageBytes, aheadPages*pageBytes) // only a hint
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
