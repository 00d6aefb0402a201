package publisher

import (
	"context"
	"slices"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/ingest/publish"
	"github.com/signpost-index/signpost/internal/base/text"
)

// The data directory says what is published, but only the indexes know what clients find. The two differ after a backup of the directory is
// restored, because the indexes have applied advertisements that the chain no longer has. This file advertises again what they may lack.

// maxAbandoned is the number of abandoned advertisements that are remembered. Each index reports at most one.
const maxAbandoned = 16

// A survey describes the indexes before an order has changed anything. Afterwards, they would follow the new head, and no longer show that
// they have applied another branch.
type survey struct {
	abandoned []cid.Cid     // the indexes' last advertisements that are not in the chain, and that no earlier run has dealt with
	current   []*IndexWatch // the indexes that have processed the whole chain, and would ingest more
}

// surveyIndexes asks each index for its progress. It ignores those that do not respond.
func (s *Server) surveyIndexes(ctx context.Context, watches []*IndexWatch) (found survey) {
	head := cid.Undef
	if signed, err := s.Publisher.Head(ctx); err == nil {
		head = signed.Head
	}
	for _, w := range watches {
		asking, cancel := context.WithTimeout(ctx, firstProbeDelay)
		info, _ := w.provider(asking, s.Publisher.ProviderID())
		switch {
		case info == nil || !info.LastAdvertisement.Defined():
		case info.Publisher != nil && info.Publisher.ID != s.Publisher.ID(): // the record describes another chain
		case info.LastAdvertisement == head:
			// At an index that reports no status, content that is lost looks like content that it is still fetching.
			isOld := !info.LastAdvertisementTime.IsZero() && time.Since(info.LastAdvertisementTime) > stalledLimit
			if info.FrozenAtTime.IsZero() && !info.Inactive && (isOld || !w.isFetching(asking, head)) {
				found.current = append(found.current, w)
			}
		case slices.Contains(s.memory.get().Abandoned, info.LastAdvertisement.String()):
		case s.isAbandoned(ctx, info.LastAdvertisement):
			found.abandoned = append(found.abandoned, info.LastAdvertisement)
		}
		cancel()
	}
	return found
}

// overrideAbandoned advertises all content again, because the abandoned advertisements may have withdrawn any of it.
func (s *Server) overrideAbandoned(ctx context.Context, abandoned []cid.Cid, say *Reporter) error {
	if len(abandoned) == 0 {
		return nil
	}
	if err := s.readvertise(ctx, s.Publisher.Contents()); err != nil {
		return err
	}
	say.event("behind", map[string]any{"last": abandoned[0].String()}, "the pool has newer advertisements of this publisher, up to %s, "+
		"for example because a backup was restored; the content of this data directory is advertised again. "+
		"Publish the newer content again, so that clients can fetch it", abandoned[0])
	return s.memory.update(func(r *remembered) {
		all := slices.Concat(r.Abandoned, text.All(abandoned))
		r.Abandoned = all[max(len(all)-maxAbandoned, 0):]
	})
}

// supersedeAbandoned schedules the withdrawal of the versions of o's paths that only abandoned advertisements have published.
func (s *Server) supersedeAbandoned(ctx context.Context, o Order, watches []*IndexWatch, say *Reporter) {
	var paths []string
	for _, path := range o.Add {
		paths = append(paths, o.absolute(path))
	}
	var indexes []*find.Client
	for _, w := range watches {
		indexes = append(indexes, w.Client)
	}
	ctx, cancel := context.WithTimeout(ctx, laggingLimit)
	defer cancel()
	if err := s.Publisher.SupersedeAbandoned(ctx, paths, indexes); err != nil {
		say.note("%v; the next run tries again", err)
	}
}

func (s *Server) readvertise(ctx context.Context, contents []publish.Content) error {
	var ids [][]byte
	for _, c := range contents {
		ids = append(ids, c.ContextID)
	}
	return s.Publisher.Readvertise(ctx, ids)
}
