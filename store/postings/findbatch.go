package postings

import (
	"bytes"
	"cmp"
	"slices"
)

// FindBatch is Find for many hashes: the i-th answer is that of hs[i], with at
// most limit IDs each if limit is above 0. It reads in the order of keys.
//
// If all that is wrong is that some of the buckets are damaged, the answers of
// the other hashes are right and come with the error, an ErrCorrupt. Those
// with IDs are right in any case.
func (x *Index) FindBatch(hs []Hash, limit int) (answers [][]uint64, damaged error) {
	x.pace.lookup()
	if err := x.enter(); err != nil {
		return nil, err
	}
	defer x.leave()
	answers, order := make([][]uint64, len(hs)), make([]int, len(hs))
	for i := range hs {
		answers[i], order[i] = x.findInMemory(nil, &hs[i]), i
	}
	slices.SortFunc(order, func(a, b int) int { return cmp.Compare(hs[a].Prefix(), hs[b].Prefix()) })
	ahead := x.readBuckets(hs, order, limit)
	for _, i := range order {
		ids, err := x.findOnDisk(answers[i], 0, &hs[i], limit, ahead[i])
		if err != nil && !isDamage(err) {
			return nil, err
		}
		answers[i], damaged = ids, cmp.Or(err, damaged)
	}
	return answers, damaged
}

// readAhead is what a bucket said of a hash. It holds as long as the region has these pages.
type readAhead struct {
	read   bool
	beside *pages
	ids    []uint64
}

// readBuckets reads the buckets of hashes with one iterator, which spares a search of each table for each hash. A bucket takes
// one query. Further hashes of a bucket stay unread, as all do from an error on: findOnDisk asks for these, and meets the error.
func (x *Index) readBuckets(hs []Hash, order []int, limit int) []readAhead {
	r, m, ahead := x.borrow(), x.next.Load(), make([]readAhead, len(hs))
	defer x.give(r)
	asked, key := make([]int, 0, len(hs)), []byte(nil)
	for _, i := range order {
		region := &m.regions[hs[i].region()]
		if key = bucketKey(key[:0], &hs[i], region.width); region.unsettled() == 0 || len(asked) > 0 && bytes.Equal(key, r.key) {
			continue
		}
		if asked = append(asked, i); r.ask(&hs[i], region.width, limit) != nil {
			return ahead
		}
	}
	it, err := r.batch.NewIter(nil)
	if err != nil {
		return ahead
	}
	defer it.Close()
	ids := make([]uint64, 0, len(asked))
	for _, i := range asked {
		region := &m.regions[hs[i].region()]
		if key = bucketKey(key[:0], &hs[i], region.width); !it.SeekGE(key) {
			break
		}
		ids = appendAnswer(ids[len(ids):], it.Value())
		ahead[i] = readAhead{true, region.pages, ids}
	}
	return ahead
}
