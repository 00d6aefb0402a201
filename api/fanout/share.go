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
	"github.com/signpost-index/signpost/internal/selection"
)

// keyRegions are the parts of all keys that frontends share among them: the first byte of a
// key is its region.
const keyRegions = 256

// shareWithin is how long another frontend may take before this one asks the backends itself.
const shareWithin = time.Second

// Shared is a Finder of one of several frontends that share the pool's keys. Each frontend has
// the filters of some regions. It passes what is asked about other keys on to the frontend that
// has theirs, and asks all backends itself if that one does not answer.
type Shared struct {
	*Finder
	owners atomic.Pointer[[keyRegions]*link] // a nil link is this frontend itself
}

var _ find.Batcher = (*Shared)(nil)

// Share returns f with no other frontends yet. It needs Config.Filters.
func (f *Finder) Share() *Shared { return &Shared{Finder: f} }

// SetFrontends sets the other frontends, and the name that they use for this one. It returns the
// regions whose keys this frontend keeps: none if self is empty. Frontends that are given the same
// names divide the regions in the same way.
func (s *Shared) SetFrontends(self string, others []Backend) (own [keyRegions]bool) {
	links := make([]*link, len(others))
	for n, b := range others {
		links[n] = newLink(b, s.tripped)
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

// score ranks frontends for a region: the highest has it. So a frontend that joins or leaves
// changes only the regions that it has.
func score(name string, region int) uint64 {
	sum := sha256.Sum256(append([]byte{byte(region)}, name...))
	return binary.BigEndian.Uint64(sum[:])
}

// ownerOf returns the frontend that keeps the region of a key; nil: this one.
func (s *Shared) ownerOf(mh multihash.Multihash) *link {
	owners := s.owners.Load()
	if owners == nil {
		return nil
	}
	return owners[s.filters.Key(mh)>>56]
}

// Find asks the frontend that keeps the key's region. If that is this one, or if the other
// frontend fails, it asks the backends.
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
	err := owner.ask(func() (err error) {
		defer recovered(&err)
		ctx, cancel := context.WithTimeoutCause(ctx, shareWithin, errLate)
		defer cancel()
		omitted, err = selection.From(ctx, owner.Finder, mh, q, func(r find.ProviderResult) bool {
			results = append(results, r)
			return true
		})
		if err != nil && errors.Is(context.Cause(ctx), errLate) {
			return errLate
		}
		return err
	})
	if failed(err) {
		return s.Finder.Select(ctx, mh, q, yield)
	}
	giveAll(results, yield)
	return omitted, err
}

// Selects reports whether other is s.
func (s *Shared) Selects(other any) bool { return other == any(s) }

// FindBatch asks each other frontend about the keys that it keeps. Then it asks the backends about
// its own, and about those of frontends that failed.
func (s *Shared) FindBatch(ctx context.Context, keys []multihash.Multihash) (all find.Batch, err error) {
	parts := make(map[*link][]multihash.Multihash)
	for _, mh := range keys {
		owner := s.ownerOf(mh)
		parts[owner] = append(parts[owner], mh)
	}
	own := parts[nil]
	delete(parts, nil)
	asked, answers, _ := s.askParts(ctx, parts, shareWithin)
	for i, b := range answers {
		if b == nil {
			own = append(own, parts[asked[i]]...)
		}
	}
	if len(own) > 0 {
		all, err = s.Finder.FindBatch(ctx, own)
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
