package backfill

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/apiform"
	"github.com/signpost-index/signpost/internal/bulk"
	"github.com/signpost-index/signpost/internal/fetch"
	"github.com/signpost-index/signpost/store"
)

// AlignEvery is the interval at which an indexer compares its estimated heights with other members.
const AlignEvery = 10 * time.Second

// AlignHeights corrects heights that are only estimates.
//
// The pool compares replicas by the height of their checkpoints, which is the number of ads from the start of the
// chain. If equal replicas disagree about it, the pool never considers the lower one complete. An import does not know
// the length of a chain, so it counts too few ads. A copy does not know the heights of its ads, so after a fork at one of
// them, it counts too many.
func (c *Copier) AlignHeights(ctx context.Context) {
	members := c.members.Load()
	estimated := c.estimatedMarks(members)
	if len(estimated) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, AskWithin)
	defer cancel()
	urls := slices.Collect(maps.Values(members.find))
	// A member that does not answer contributes nothing, and is asked again in the next round.
	coverages, _ := fetch.All(urls, len(urls), func(url string) (admin.Coverage, error) {
		client, err := admin.NewClient(url, c.client.HTTP, "")
		if err != nil {
			return admin.Coverage{}, err
		}
		return client.Coverage(ctx)
	})
	owners := make(map[peer.ID][]admin.CoveredPublisher)
	for _, coverage := range coverages {
		for _, other := range coverage.Publishers {
			if _, ok := estimated[other.Publisher]; ok && other.Role == admin.RoleOwner {
				owners[other.Publisher] = append(owners[other.Publisher], other)
			}
		}
	}
	for publisher, own := range estimated {
		height := own.alignedHeight(owners[publisher])
		if height == own.Height {
			continue
		}
		err := bulk.InventoryOf(c.cfg.Store).CorrectHeight(publisher, own.Ad, height)
		level := c.heightFailures.Level(err, slog.LevelWarn)
		if err != nil {
			c.cfg.Log.Log(ctx, level, "the estimated height of a chain was not corrected; retrying later", "err", err)
			return
		}
	}
}

type estimatedMark struct {
	Ad     cid.Cid
	Height uint64
}

// alignedHeight returns the height on which the owners that are at this checkpoint can agree: an exact one if there is
// one, and otherwise the highest estimate.
func (m estimatedMark) alignedHeight(owners []admin.CoveredPublisher) uint64 {
	height := m.Height
	for _, other := range owners {
		if other.Mark != apiform.CID(m.Ad) {
			continue
		}
		if other.ExactHeight {
			return other.Height
		}
		height = max(height, other.Height)
	}
	return height
}

// estimatedMarks returns the checkpoints whose height is only an estimate, because it was not counted from the first
// advertisement. It considers only publishers that this indexer owns and that another pool member may store too.
func (c *Copier) estimatedMarks(members *poolMembers) map[peer.ID]estimatedMark {
	st := c.cfg.Store
	marks := make(map[peer.ID]estimatedMark)
	for _, a := range st.Assignments() {
		if a.Role != store.RoleOwner || !members.mayHave(a.Publisher) {
			continue
		}
		if ad, height, ok := bulk.InventoryOf(st).EstimatedHeight(a.Publisher); ok {
			marks[a.Publisher] = estimatedMark{Ad: ad, Height: height}
		}
	}
	return marks
}
