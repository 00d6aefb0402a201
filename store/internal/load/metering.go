package load

import (
	"cmp"
	"context"
	"errors"
	"math"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/bulk"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/postings"
)

// Limits on the sample that the Metering method takes. It keeps a posting in memory only if its hash occurs in several
// records. It stops once it has read meteredPostings postings, or has kept meteredShared.
const (
	meteredPostings = 1 << 26
	meteredShared   = 1 << 19
)

// providerCounts holds the counters for one provider.
type providerCounts struct {
	// totalPostings counts all postings of the provider. largestGeneration is the size of its largest group of postings
	// with one record ID. duplicates counts the sampled postings whose hash was already seen for this provider.
	totalPostings, largestGeneration, duplicates uint64
	last                                         postings.Hash
}

// Metering implements bulk.Store.
func (c Store) Metering(ctx context.Context) (counts map[peer.ID]bulk.Count, multihashes uint64, err error) {
	shared, multihashes, part, err := c.sampleSharedHashes(ctx)
	if err != nil {
		return nil, 0, err
	}
	providers := make(map[uint64]uint32, len(shared)) // maps a record ID to its provider's number
	for _, p := range shared {
		providers[p.ID] = 0
	}
	counts = make(map[peer.ID]bulk.Count)
	removed := *c.s.Peers.Removed.Load()
	err = c.s.ReadSnapshot("count multihashes", nil, func(r engine.Reader) error {
		all := make(map[uint32]*providerCounts)
		err := engine.ScanPrefix(r, []byte{rows.PrefixRecord}, func(k, v []byte) error {
			id, err := rows.ParseIDKey(rows.PrefixRecord, k)
			if err != nil || rows.IsForward(v) || ctx.Err() != nil {
				return cmp.Or(err, ctx.Err())
			}
			rec, err := rows.DecodeRecord(id, v)
			if err != nil || !rec.Held() || removed[rec.Provider] {
				return err
			}
			m := all[rec.Provider]
			if m == nil {
				m = &providerCounts{}
				all[rec.Provider] = m
			}
			return records.Generations(r, id, rec, func(gen rows.Generation) error {
				m.totalPostings, m.largestGeneration = m.totalPostings+gen.Postings, max(m.largestGeneration, gen.Postings)
				if _, ok := providers[gen.ID]; ok {
					providers[gen.ID] = rec.Provider
				}
				return nil
			})
		})
		for _, p := range shared {
			if m := all[providers[p.ID]]; m != nil && m.last == p.Hash {
				m.duplicates++
			} else if m != nil {
				m.last = p.Hash
			}
		}
		for number, m := range all {
			p, nameErr := c.s.Peers.Name(r, number)
			if relayed, ok := rows.CutRelayed(p); ok { // attribute relayed records to their real provider
				p = relayed
			}
			n := counts[p]
			n.Slots += m.totalPostings
			n.Multihashes += max(m.largestGeneration, m.totalPostings-min(m.totalPostings, uint64(float64(m.duplicates)/part)))
			counts[p] = n
			err = cmp.Or(err, nameErr)
		}
		return err
	})
	return counts, uint64(float64(multihashes) / part), err
}

// sampleSharedHashes reads a sample from the start of the index. It returns the postings whose hash occurs more than
// once, the number of distinct hashes in the sample, and the fraction of the index that was sampled. Keyed hashes are
// uniformly distributed, so the sample is representative.
func (c Store) sampleSharedHashes(ctx context.Context) (found []postings.Posting, hashes uint64, part float64, err error) {
	var ps []postings.Posting
	next, lost := postings.Hash{}, 0.0 // lost is the fraction of the index that is unreadable
	for read := 0; read < meteredPostings && len(found) < meteredShared; read += len(ps) {
		ps, next, err = c.PostingsFrom(ctx, ps[:0], next, 1<<16, func(uint64) bool { return true })
		if errors.Is(err, engine.ErrLost) {
			ps, next, lost, err = ps[:0], postings.Hash{next[0] + 1}, lost+1.0/postings.Regions, nil
		}
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return nil, 0, 0, err
		}
		for i, p := range ps {
			again := i > 0 && ps[i-1].Hash == p.Hash
			if !again {
				hashes++
			}
			if again || i+1 < len(ps) && ps[i+1].Hash == p.Hash {
				found = append(found, p)
			}
		}
		if next == (postings.Hash{}) {
			return found, hashes, max(1-lost, 1.0/postings.Regions), nil
		}
	}
	return found, hashes, float64(next.Prefix())/math.MaxUint64 - lost, nil
}
