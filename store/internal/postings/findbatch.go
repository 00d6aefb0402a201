package postings

import (
	"bytes"
	"cmp"
	"slices"
)

// FindBatch is like Find, but looks up many hashes, in key order. answers[i] holds the IDs of hs[i]. If limit is
// positive, each answer has at most that many IDs.
//
// If some hashes cannot be read because of corruption, FindBatch returns the answers for the other hashes together with
// an error that wraps ErrCorrupt. Every non-empty answer is then valid. After any other error, answers is nil.
func (x *Index) FindBatch(hs []Hash, limit int) (answers [][]uint64, damaged error) {
	x.pace.noteLookup()
	if err := x.acquireOpen(); err != nil {
		return nil, err
	}
	defer x.releaseOpen()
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

// readAhead is the result of reading a hash's bucket in advance. It becomes invalid if a compaction replaces pageFile,
// the page file of the hash's region at the time of the read.
type readAhead struct {
	read     bool
	pageFile *pageFile
	ids      []uint64
}

// readBuckets reads the buckets of hs with a single iterator, which avoids searching every table again for each hash.
// Only one query (see query.go) can run per bucket, so further hashes in the same bucket are left unread. After an
// error, all remaining hashes are left unread. findOnDisk later reads the unread hashes individually, and reports any
// error.
func (x *Index) readBuckets(hs []Hash, order []int, limit int) []readAhead {
	r, m, ahead := x.getReader(), x.next.Load(), make([]readAhead, len(hs))
	defer x.putReader(r)
	asked, key := make([]int, 0, len(hs)), []byte(nil)
	for _, i := range order {
		region := &m.regions[hs[i].region()]
		key = bucketKey(key[:0], &hs[i], region.width)
		if !x.mayBeInBuckets(region, &hs[i]) || len(asked) > 0 && bytes.Equal(key, r.key) {
			continue
		}
		asked = append(asked, i)
		if r.addQuery(&hs[i], region.width, limit) != nil {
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
		key = bucketKey(key[:0], &hs[i], region.width)
		if !it.SeekGE(key) {
			break
		}
		ids = appendAnswer(ids[len(ids):], it.Value())
		ahead[i] = readAhead{true, region.pages, ids}
	}
	return ahead
}
