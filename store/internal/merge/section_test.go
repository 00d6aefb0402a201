package merge_test

import (
	"math/rand/v2"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store"
	"github.com/signpost-index/signpost/store/internal/postings"
)

// checkSections checks that copies of random ranges would have the content of all their ads, wherever the merges have put it. The replica
// must have the whole chain.
func (r *replica) checkSections(rng *rand.Rand) {
	r.t.Helper()
	bulk, content := r.Store.Bulk, r.content()
	loader, err := bulk.Loader("hashes")
	r.must(err)
	all := r.allPostings()
	for range 8 {
		top := 1 + rng.IntN(len(r.chain)-1)
		stop := rng.IntN(top)
		part, ok, err := bulk.SectionTo(publisher, r.chain[top].cid, r.chain[top].cid, []cid.Cid{r.chain[stop].cid})
		r.must(err)
		if !ok {
			continue // a merge does not bring the ledger entries that the source lacks
		}
		selected := r.hashesOf(part, all)
		for i := range content {
			isInPart := i <= top && (i > stop || !part.From.Defined())
			if isInPart && !slices.Contains(selected, loader.Hash(r.chain[i].cid.Hash())) {
				r.t.Errorf("a copy of the ads after %d, up to %d, lacks the content of ad %d", stop, top, i)
			}
		}
	}
	r.must(loader.End())
}

// allPostings returns the postings of the replica's index.
func (r *replica) allPostings() (all []postings.Posting) {
	bulk := r.Store.Bulk
	for from, more := (postings.Hash{}), true; more; more = from != (postings.Hash{}) {
		page, next, err := bulk.PostingsFrom(r.t.Context(), nil, from, 1000, 0, func(uint64) bool { return true })
		r.must(err)
		all, from = append(all, page...), next
	}
	return all
}

// hashesOf returns the hashes of those postings that a copy of the part would bring.
func (r *replica) hashesOf(part store.ChainPart, all []postings.Posting) (hashes []postings.Hash) {
	isInPart := func(_ peer.ID, first, last uint64) bool { return part.Has(first, last) }
	records, _, err := r.Store.Bulk.RecordsOf(nil, isInPart, 0, 1000)
	r.must(err)
	var ids []uint64
	for _, record := range records {
		ids = append(ids, record.IDs...)
	}
	for _, p := range all {
		if slices.Contains(ids, p.ID) {
			hashes = append(hashes, p.Hash)
		}
	}
	return hashes
}
