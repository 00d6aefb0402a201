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

// AlignHeights corrects the heights of imported chains.
//
// The pool compares replicas by the height of their checkpoints, which is the number of ads from the start of the
// chain. An import does not know the length of a chain, so it counts from the imported checkpoint. The imported replica
// would look less advanced than a replica that was fetched from the first ad, and would never be considered complete.
// So if another owner is at the same checkpoint and reports a greater height, this indexer adopts that height.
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
	for _, coverage := range coverages {
		for _, other := range coverage.Publishers {
			own, ok := estimated[other.Publisher]
			if !ok || other.Role != admin.RoleOwner || other.Mark != apiform.CID(own.Ad) || other.Height <= own.Height {
				continue
			}
			err := bulk.InventoryOf(c.cfg.Store).RaiseHeight(other.Publisher, own.Ad, other.Height)
			level := c.heightFailures.Level(err, slog.LevelWarn)
			if err != nil {
				c.cfg.Log.Log(ctx, level, "the height of an imported chain was not corrected; retrying later", "err", err)
				return
			}
		}
	}
}

type estimatedMark struct {
	Ad     cid.Cid
	Height uint64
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
