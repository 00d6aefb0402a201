package postings

import (
	"errors"
	"fmt"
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
	return x.AppendRecent(dst, from, limit, 0, wantID)
}

// AppendRecent is like AppendFrom, but omits the IDs below minID. It does not read the page files that have only such IDs.
func (x *Index) AppendRecent(
	dst []Posting, from Hash, limit int, minID uint64, wantID func(id uint64) bool,
) (_ []Posting, next Hash, err error) {
	if err := x.acquireOpen(); err != nil {
		return dst, from, err
	}
	defer x.releaseOpen()
	region, read, turn := from.region(), 0, x.Turn()
	defer turn.End()
	next = Hash{byte(region + 1)}
	err = x.forEachRecentGroup(from, minID, nil, func(top uint16, ps []posting, after Hash) error {
		if len(ps) > 0 { // most groups of a small index are empty
			turn.Take()
		}
		for _, p := range ps {
			next = hashOf(top, p.suffix)
			if p.id < minID || next.compare(from) < 0 || !wantID(p.id) {
				continue
			}
			if n := len(dst); n >= scanEntries && dst[n-1].Hash != next {
				return errStopScan
			}
			dst = append(dst, Posting{next, p.id})
		}
		next = after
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
