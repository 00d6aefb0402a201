package fanout

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"iter"
	"sync/atomic"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/content/selection"
)

// keyRegions is the number of regions into which frontends partition the key space. A key's region is the first byte of
// its fingerprint.
const keyRegions = 256

// forwardTimeout is the timeout for a lookup that is forwarded to another frontend. After the timeout, this frontend
// queries the backends itself.
const forwardTimeout = time.Second

// Shared is the Finder of a frontend that partitions the key space with other frontends. Each frontend keeps filters
// only for the regions that it owns. It forwards a lookup in any other region to that region's owner, and queries all
// backends itself if the owner does not respond.
type Shared struct {
	*Finder
	owners atomic.Pointer[[keyRegions]*link] // the owner of each region; nil means this frontend
}

var _ find.Batcher = (*Shared)(nil)

// Share returns a Shared that wraps f and initially has no other frontends. Sharing requires Config.Filters.
func (f *Finder) Share() *Shared { return &Shared{Finder: f} }

// SetFrontends sets the other frontends, and the name (self) by which they know this frontend. It returns the regions
// that this frontend owns. If self is empty and there are other frontends, this frontend owns no regions. Frontends
// that are given the same names partition the regions in the same way.
func (s *Shared) SetFrontends(self string, others []Backend) (own [keyRegions]bool) {
	links := make([]*link, len(others))
	for n, b := range others {
		links[n] = newLink(b, s.onBreakerChange)
	}
	owners := new([keyRegions]*link)
	for region := range owners {
		best := uint64(0)
		if self != "" {
			best = score(self, region)
		}
		for _, l := range links {
			if mine := score(l.Name, region); mine > best {
				best, owners[region] = mine, l
			}
		}
		own[region] = owners[region] == nil
	}
	s.owners.Store(owners)
	return own
}

// score returns a frontend's rendezvous hash for a region. The frontend with the highest score owns the region, so a
// frontend that joins or leaves affects only its own regions.
func score(name string, region int) uint64 {
	sum := sha256.Sum256(append([]byte{byte(region)}, name...))
	return binary.BigEndian.Uint64(sum[:])
}

// ownerOf returns the frontend that owns the region of mh, or nil if this frontend does.
func (s *Shared) ownerOf(mh multihash.Multihash) *link {
	owners := s.owners.Load()
	if owners == nil {
		return nil
	}
	return owners[s.filters.Key(mh)>>56]
}

// Find forwards the lookup to the frontend that owns the key's region. If this frontend is the owner, or if the owner
// fails, it queries the backends.
func (s *Shared) Find(ctx context.Context, mh multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	return selection.All(ctx, s, mh)
}

// Select is like Find, but passes a query on and reports what was omitted. Signpost's own components use it.
func (s *Shared) Select(
	ctx context.Context, mh multihash.Multihash, q selection.Query, yield func(find.ProviderResult) bool,
) (selection.Omitted, error) {
	owner := s.ownerOf(mh)
	if owner == nil {
		return s.Finder.Select(ctx, mh, q, yield)
	}
	var results []find.ProviderResult
	var omitted selection.Omitted
	err := owner.callWithBreaker(func() (err error) {
		defer recoverPanic(&err)
		ctx, cancel := context.WithTimeoutCause(ctx, forwardTimeout, errLate)
		defer cancel()
		omitted, err = owner.source.Select(ctx, mh, q, func(r find.ProviderResult) bool {
			results = append(results, r)
			return true
		})
		if err != nil && errors.Is(context.Cause(ctx), errLate) {
			return errLate
		}
		return err
	})
	if isBackendFailure(err) {
		return s.Finder.Select(ctx, mh, q, yield)
	}
	yieldAll(results, yield)
	return omitted, err
}

// FindBatch forwards each key to the frontend that owns the key's region. It then queries the backends for the keys
// that this frontend owns, and for the keys of any frontend that failed.
func (s *Shared) FindBatch(ctx context.Context, keys []multihash.Multihash) (find.Batch, error) {
	return s.SelectBatch(ctx, keys, selection.Query{})
}

// SelectBatch is like FindBatch, but passes a query on. Signpost's own components use it.
func (s *Shared) SelectBatch(ctx context.Context, keys []multihash.Multihash, q selection.Query) (all find.Batch, err error) {
	parts := make(map[*link][]multihash.Multihash)
	for _, mh := range keys {
		owner := s.ownerOf(mh)
		parts[owner] = append(parts[owner], mh)
	}
	own := parts[nil]
	delete(parts, nil)
	asked, answers, _ := s.askParts(ctx, parts, q, forwardTimeout)
	for i, b := range answers {
		if b == nil {
			own = append(own, parts[asked[i]]...)
		}
	}
	if len(own) > 0 {
		all, err = s.Finder.SelectBatch(ctx, own, q)
	}
	for _, b := range answers {
		if b != nil {
			all.Results, all.Unknown = append(all.Results, b.Results...), append(all.Unknown, b.Unknown...)
			all.Denied, all.Missing = append(all.Denied, b.Denied...), append(all.Missing, b.Missing...)
			all.Truncated = append(all.Truncated, b.Truncated...)
		}
	}
	return all, err
}
