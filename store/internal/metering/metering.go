// Package metering estimates how many multihashes each provider has in a store.
package metering

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/protocols"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Store implements store.Store.Metering.
type Store struct{ s *state.State }

// On returns the Store for s.
func On(s *state.State) Store { return Store{s} }

// Count holds the number of distinct multihashes of a provider, and the number of (multihash, context) pairs. It also
// holds the protocols that the provider's records offer.
type Count struct {
	Multihashes, Slots uint64
	Protocols          protocols.Set
}

// sampleLimits bounds the time and memory of Metering.
type sampleLimits struct {
	postings int // postings that are read
	shared   int // postings that are kept because their hash occurs in several records
	records  int // record IDs whose other postings are counted
}

var meteringLimits = sampleLimits{postings: 1 << 26, shared: 1 << 19, records: 1 << 20}

// sample describes the postings at the start of the index. Keyed hashes are uniformly distributed, so these postings
// are representative.
type sample struct {
	part   float64            // the fraction of the index that was read
	shared []postings.Posting // the postings whose hash occurs more than once, sorted by hash
	unique uint64             // the number of other postings

	// uniqueByID counts the unique postings of each record ID, and counted is the sum of those counts. To limit memory, the counting stops
	// once the map has sampleLimits.records entries. countedPart is the fraction of the index that was read until then, so it can be less
	// than part.
	uniqueByID  map[uint64]uint32
	counted     uint64
	countedPart float64
}

// providerCounts holds the counters for one provider.
type providerCounts struct {
	// advertised is the number of postings that the provider's advertisements have put, and largestGeneration is the
	// largest such number for one record ID. Both are too high if a context has listed a multihash more than once.
	advertised, largestGeneration uint64

	// These count the provider's part of the sample.
	unique, shared, sharedHashes uint64
	lastShared                   postings.Hash
	// repeated counts the shared postings whose hash is also in another item of the same record.
	repeated uint64

	protocols protocols.Set
}

// recordCounts is the state of one record while the shared postings are counted.
type recordCounts struct {
	provider   *providerCounts
	lastShared postings.Hash
}

// estimate returns the provider's counts. They are exact if the sample is the whole index.
//
// Otherwise, there are two sources for the number of postings. The advertised number has no sampling error, so it is preferred, but it is
// too high if a context has listed a multihash more than once. The number extrapolated from the sample has a standard error of about
// sqrt(advertised/s.countedPart). It is used only if the advertised number exceeds it by more than three standard errors, because chance
// is unlikely to explain such a difference.
func (p *providerCounts) estimate(s *sample) Count {
	unique := float64(p.unique) / s.countedPart
	sampled, repeated := unique+float64(p.shared)/s.part, float64(p.repeated)/s.part
	advertised := float64(p.advertised)
	if s.countedPart == 1 || advertised-sampled > 3*math.Sqrt(advertised/s.countedPart) {
		return Count{Multihashes: uint64(unique + float64(p.sharedHashes)/s.part), Slots: uint64(sampled - repeated)}
	}
	duplicates := min(p.advertised, uint64(float64(p.shared-p.sharedHashes)/s.part))
	multihashes := max(p.largestGeneration, p.advertised-duplicates)
	return Count{Multihashes: multihashes, Slots: max(multihashes, p.advertised-min(p.advertised, uint64(repeated)))}
}

// Metering returns the counts for each provider, and the total number of multihashes.
//
// It reads all records, and a sample of up to 67 million postings. It keeps the postings with a repeated multihash
// in memory, and ends the sample early if there are too many of them. From the sample, it estimates how many
// multihashes appear in several contexts of a provider, or were advertised more than once for a context.
//
// The standard error of an estimated Count.Multihashes is a few percent for a million multihashes, and smaller for
// more.
func (c Store) Metering(ctx context.Context) (counts map[peer.ID]Count, multihashes uint64, err error) {
	return c.meter(ctx, meteringLimits)
}

func (c Store) meter(ctx context.Context, limits sampleLimits) (counts map[peer.ID]Count, multihashes uint64, err error) {
	s, err := c.takeSample(ctx, limits)
	if err != nil {
		return nil, 0, err
	}
	owners := make(map[uint64]*recordCounts, len(s.shared)) // by record ID; nil for a removed record
	for _, p := range s.shared {
		owners[p.ID] = nil
	}
	providers := make(map[peer.ID]*providerCounts)
	var liveUnique, liveShared uint64
	var record *recordCounts
	var recordID uint64
	err = c.eachGeneration(ctx, func(provider peer.ID, offered protocols.Set, id uint64, gen rows.Generation) {
		p := providers[provider]
		if p == nil {
			p = &providerCounts{}
			providers[provider] = p
		}
		p.protocols |= offered
		p.advertised += gen.Postings
		p.largestGeneration = max(p.largestGeneration, gen.Postings)
		unique := uint64(s.uniqueByID[gen.ID])
		p.unique += unique
		liveUnique += unique
		if _, ok := owners[gen.ID]; ok {
			if id != recordID {
				record, recordID = &recordCounts{provider: p}, id
			}
			owners[gen.ID] = record
		}
	})
	if err != nil {
		return nil, 0, err
	}

	var last postings.Hash
	for _, posting := range s.shared {
		record := owners[posting.ID]
		if record == nil {
			continue
		}
		p := record.provider
		if record.lastShared == posting.Hash {
			p.repeated++
		}
		record.lastShared = posting.Hash
		p.shared++
		if p.lastShared != posting.Hash {
			p.lastShared = posting.Hash
			p.sharedHashes++
		}
		if last != posting.Hash {
			last = posting.Hash
			liveShared++
		}
	}
	counts = make(map[peer.ID]Count, len(providers))
	for id, p := range providers {
		count := p.estimate(s)
		count.Protocols = p.protocols
		counts[id] = count
	}
	unique := s.unique * liveUnique / max(s.counted, 1)
	return counts, uint64(float64(unique+liveShared) / s.part), nil
}

// eachGeneration calls fn for the generations of all records that lookups can return, one record after the other.
func (c Store) eachGeneration(ctx context.Context, fn func(provider peer.ID, offered protocols.Set, id uint64, gen rows.Generation)) error {
	removed := *c.s.Peers.Removed.Load()
	names := make(map[uint32]peer.ID)
	return c.s.ReadSnapshot("count multihashes", nil, func(r engine.Reader) error {
		return engine.ScanPrefix(r, []byte{rows.PrefixRecord}, func(k, v []byte) error {
			id, err := rows.ParseIDKey(rows.PrefixRecord, k)
			if err != nil || rows.IsForward(v) || ctx.Err() != nil {
				return cmp.Or(err, ctx.Err())
			}
			rec, err := rows.DecodeRecord(id, v)
			if err != nil || !rec.Held() || removed[rec.Provider] {
				return err
			}
			provider, ok := names[rec.Provider]
			if !ok {
				if provider, err = c.s.Peers.Name(r, rec.Provider); err != nil {
					return err
				}
				if relayed, ok := rows.CutRelayed(provider); ok { // attribute relayed records to their real provider
					provider = relayed
				}
				names[rec.Provider] = provider
			}
			offered := protocols.Of(rec.Metadata)
			return records.Generations(r, id, rec, func(gen rows.Generation) error {
				fn(provider, offered, id, gen)
				return nil
			})
		})
	})
}

// takeSample reads the index from its start, until it ends or a limit is reached.
func (c Store) takeSample(ctx context.Context, limits sampleLimits) (_ *sample, err error) {
	s := &sample{uniqueByID: make(map[uint64]uint32)}
	var ps []postings.Posting
	var next postings.Hash
	lost := 0.0 // the fraction of the index that is unreadable
	for read := 0; read < limits.postings && len(s.shared) < limits.shared; read += len(ps) {
		ps, next, err = c.postingsFrom(ctx, ps[:0], next, min(limits.postings, 1<<16))
		if errors.Is(err, engine.ErrLost) {
			ps, next, lost, err = ps[:0], postings.Hash{next[0] + 1}, lost+1.0/postings.Regions, nil
		}
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return nil, err
		}
		counting := len(s.uniqueByID) < limits.records
		for i, p := range ps {
			if i > 0 && ps[i-1].Hash == p.Hash || i+1 < len(ps) && ps[i+1].Hash == p.Hash {
				s.shared = append(s.shared, p)
				continue
			}
			s.unique++
			if counting {
				s.uniqueByID[p.ID]++
			}
		}
		ended := next == postings.Hash{}
		s.part = float64(next.Prefix())/math.MaxUint64 - lost
		if ended {
			s.part = max(1-lost, 1.0/postings.Regions)
		}
		if counting {
			s.counted = s.unique
			s.countedPart = s.part
		}
		if ended {
			break
		}
	}
	return s, nil
}

// postingsFrom appends a page of about limit postings to dst, in hash order. next is the start of the following page, or zero after the
// last. A scan that starts at the zero Hash sees all postings that were written before it started.
func (c Store) postingsFrom(
	ctx context.Context, dst []postings.Posting, from postings.Hash, limit int,
) (_ []postings.Posting, next postings.Hash, err error) {
	if err := c.s.Enter(); err != nil {
		return dst, from, err
	}
	defer c.s.Exit()
	if from == (postings.Hash{}) {
		if err := errors.Join(c.s.Index.Flush(ctx), c.s.Disk.Err()); err != nil {
			return dst, from, fmt.Errorf("read postings: %w", err)
		}
	}
	return c.s.Index.AppendRecent(dst, from, limit, 0, func(uint64) bool { return true })
}
