package postings

import (
	"errors"
	"time"

	"github.com/signpost-index/signpost/internal/base/wait"
)

// This file maintains the Bloom filters that let a lookup skip the postings that are not in pages yet.
//
// Searching a memtable or the buckets costs several times as much as reading a page, and usually finds nothing. Each
// memtable, and the buckets of each region, can therefore have a filter of their hashes. Filters exist only in memory,
// and are built on demand: a lookup that would have benefited from a filter wakes filterLoop. While lookups are
// arriving, a flush creates the filters of new buckets itself, which is cheaper than reading the buckets back later. An
// index without lookups spends neither time nor memory on filters.
//
// A filter has no false negatives. Writers are locked out while the filter is built. Later writers add their hashes to
// the filter before they make their postings visible.

const (
	// A lookup requests a Bloom filter for a memtable if it has to search a partition with at least minFilterEntries
	// entries, and there has been a lookup for every maxPutsPerLookup entries. Adding an entry to the filter is a cache
	// miss, so with fewer lookups the filter would cost writers far more than it saves.
	minFilterEntries = 2 * slabEntries
	maxPutsPerLookup = 100
	// wordEntries is the target number of entries per 64-bit word in the Bloom filter of a region's buckets. If the
	// memory budget is tight, a filter may have up to maxWordEntries entries per word. Beyond that, its false-positive
	// rate would be too high for it to be useful.
	wordEntries    = 6
	maxWordEntries = 24
	// filterPause is the minimum interval between two rounds of building filters.
	filterPause = 100 * time.Millisecond
)

// filterWords returns the size, in 64-bit words, of the Bloom filter for a region whose buckets have the given number
// of entries. It returns 0 if the region should have no filter. The filters of all regions together use at most an
// eighth of the memory budget. The possible sizes are a factor of four apart, so that a filter is rarely rebuilt as its
// region grows.
func (x *Index) filterWords(entries uint64) int {
	words := uint64(x.cfg.MemoryBytes) / 8 / regions / 8
	if entries == 0 || entries > words*maxWordEntries {
		return 0
	}
	for words/4*wordEntries >= entries {
		words /= 4
	}
	return int(words)
}

// regionKey returns the key under which a hash is stored in its region's Bloom filter. The key consists of the 64 bits
// that follow the hash's first byte.
func regionKey(top uint16, low uint64) uint64 { return uint64(top)<<56 | low>>8 }

// mayBeInBuckets reports whether a lookup of the hash h has to search the buckets. r must be the region that contains
// h.
func (x *Index) mayBeInBuckets(r *regionMeta, h *Hash) bool {
	if r.filter != nil {
		return r.filter.mayHave(regionKey(h.top(), h.low()))
	}
	if x.filterWords(r.bucketEntries()) > 0 {
		wait.Wake(x.unfiltered)
	}
	return r.bucketEntries() > 0
}

// mayBeInMemtable reports whether a lookup has to search the memtable m for the hash h.
func (x *Index) mayBeInMemtable(m *memtable, h *Hash) bool {
	if f := m.filter.Load(); f != nil {
		return f.mayHave(h.Prefix())
	}
	entries := int64(m.partitionEntries(h))
	frequent := m.searches.Add(1)*maxPutsPerLookup >= entries*int64(len(m.parts))
	if frequent && entries >= minFilterEntries {
		m.wantsFilter.Store(true)
		wait.Wake(x.unfiltered)
	}
	return true
}

// startFilters creates empty Bloom filters in a new meta row, for each region that has no buckets yet. The filters are
// sized for two flushes like that of m.
func (x *Index) startFilters(next *meta, m *memtable) {
	for i := range next.regions {
		words := x.filterWords(2 * m.regionEntries(i))
		if r := &next.regions[i]; r.bucketEntries() == 0 && words > 0 {
			r.filter = newBloom(words)
		}
	}
}

// addToFilter adds postings that are about to be flushed to the Bloom filter of their region r. The postings must
// already be included in r.entries. A filter that has become too small stays in use until filterLoop has replaced it.
func (x *Index) addToFilter(r *regionMeta, top uint16, ps []posting) {
	if r.filter == nil {
		return
	}
	words := x.filterWords(r.bucketEntries())
	if words == 0 {
		r.filter = nil
		return
	}
	if len(r.filter.words) < words {
		wait.Wake(x.unfiltered)
	}
	for _, p := range ps {
		r.filter.add(regionKey(top, p.suffix))
	}
}

// filterLoop builds the missing filters whenever it is woken. It runs until the index is halted.
func (x *Index) filterLoop() {
	for {
		select {
		case <-x.unfiltered:
		case <-x.halted.Done():
			return
		}
		pause := filterPause
		if err := x.buildFilters(); err != nil {
			x.cfg.Logger.Debug("cannot build an in-memory filter; lookups will search the index without it", "err", err)
			pause = quietTime
		}
		wait.For(x.halted, pause)
	}
}

// buildFilters builds the missing filters of the active memtable and of all regions. It yields the CPU to lookups, but
// does not wait for a Turn. The reason is that it holds locks, and the worker that has the Turn may be waiting for
// those locks.
func (x *Index) buildFilters() (err error) {
	// Do not wait for the lock, to avoid a deadlock: the goroutine that holds the lock may be waiting for Close, and
	// Close waits for this goroutine. If the lock is taken, the next lookup causes another attempt.
	if x.putting.TryLock() {
		if m := x.view.Load().active; m.wantsFilter.Load() && m.filter.Load() == nil {
			m.buildFilter(x.pace.yield)
		}
		x.putting.Unlock()
	}
	for region := 0; region < regions && x.halted.Err() == nil; region++ {
		if x.needsFilter(&x.meta.Load().regions[region]) { // checked first to avoid waiting for the lock unnecessarily
			err = errors.Join(err, x.buildRegionFilter(region))
		}
	}
	return err
}

// needsFilter reports whether the filter of a region is missing or too small.
func (x *Index) needsFilter(r *regionMeta) bool {
	words := x.filterWords(r.bucketEntries())
	return words > 0 && (r.filter == nil || len(r.filter.words) < words)
}

// buildRegionFilter reads the buckets of a region and installs their filter, if the region needs a new one.
func (x *Index) buildRegionFilter(region int) error {
	x.ingesting.Lock()
	defer x.ingesting.Unlock()
	r := &x.meta.Load().regions[region]
	if !x.needsFilter(r) {
		return nil
	}
	it, err := x.newBucketIter(region)
	if err != nil {
		return err
	}
	filter := newBloom(x.filterWords(r.bucketEntries()))
	buckets := bucketReader{it: it, region: region, width: r.width}
	err = buckets.seek(Hash{byte(region)})
	var ps []posting
	sinceYield := 0
	for top := region << 8; top>>8 == region && buckets.valid && err == nil; top++ {
		ps, _, err = buckets.read(ps[:0], uint16(top), prefixSlots, prefixSlots)
		for _, p := range ps {
			filter.add(regionKey(uint16(top), p.suffix))
		}
		sinceYield += len(ps)
		if sinceYield >= postingsPerYield {
			sinceYield = 0
			x.pace.yield()
		}
	}
	if err = errors.Join(err, it.Close()); err != nil {
		return err
	}
	next := *x.meta.Load()
	next.regions[region].filter = filter
	x.next.Store(&next)
	x.meta.Store(&next)
	return nil
}
