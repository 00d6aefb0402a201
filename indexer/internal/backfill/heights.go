package backfill

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/apiform"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/poolmap"
	"github.com/signpost-index/signpost/internal/content/changetrack"
	"github.com/signpost-index/signpost/store"
)

// AlignInterval is the interval at which an indexer compares its estimated heights with other members.
const AlignInterval = 10 * time.Second

// aligner holds the state of AlignHeights.
type aligner struct {
	estimated *changetrack.Subset      // the assigned publishers whose height is an estimate
	others    map[string]*ownersReport // by the member's URL
}

// ownersReport caches the entries of a member's coverage report for the publishers that the reporting member owns.
type ownersReport struct {
	cursor string
	owned  map[peer.ID]admin.CoveredPublisher
}

// maxOwned limits the size of an ownersReport, which a faulty member could otherwise grow with each response.
const maxOwned = 1 << 18

// apply updates the cached entries with a response to CoverageSince.
func (r *ownersReport) apply(c admin.Coverage) {
	if c.Since == "" || r.owned == nil {
		r.owned = make(map[peer.ID]admin.CoveredPublisher)
	}
	for _, id := range c.Removed {
		delete(r.owned, id)
	}
	for _, p := range c.Publishers {
		delete(r.owned, p.Publisher)
		if p.Role == admin.RoleOwner && len(r.owned) < maxOwned {
			r.owned[p.Publisher] = admin.CoveredPublisher{Mark: p.Mark, Height: p.Height, ExactHeight: p.ExactHeight}
		}
	}
	r.cursor = c.Cursor
}

// AlignHeights corrects heights that are only estimates.
//
// The pool compares replicas by the height of their checkpoints, which is the number of ads from the start of the chain. If equal replicas
// report different heights, the pool never considers the lower one complete.
//
// Estimates have two causes. After an import, an indexer does not know the length of the chain, so it counts too few ads. After a copy, an
// indexer does not know the heights of the copied ads. If the chain then forks at a copied ad, the indexer cannot subtract the abandoned
// ads, so it counts too many.
//
// AlignHeights must not be called concurrently.
func (c *Copier) AlignHeights(ctx context.Context) {
	view := c.cfg.PoolMap.View()
	estimated := c.estimatedMarks(view)
	if len(estimated) == 0 {
		c.aligner.others = nil
		return
	}
	c.pollOwners(ctx, slices.Collect(maps.Values(view.Members())))
	for publisher, own := range estimated {
		var owners []admin.CoveredPublisher
		for _, report := range c.aligner.others {
			if other, ok := report.owned[publisher]; ok {
				owners = append(owners, other)
			}
		}
		height := own.alignedHeight(owners)
		if height == own.Height {
			continue
		}
		err := c.cfg.Store.Inventory.CorrectHeight(publisher, own.Ad, height)
		level := c.heightFailures.Level(err, slog.LevelWarn)
		if err != nil {
			c.cfg.Log.Log(ctx, level, "the estimated height of a chain was not corrected; retrying later", "err", err)
			return
		}
	}
}

// pollOwners updates c.aligner.others. A member that does not answer contributes nothing, and is asked again in the next round.
func (c *Copier) pollOwners(ctx context.Context, urls []string) {
	ctx, cancel := context.WithTimeout(ctx, AskTimeout)
	defer cancel()
	slices.Sort(urls)
	urls = slices.Compact(urls) // a faulty pool map may repeat a URL
	reports, errs := fetch.All(urls, len(urls), func(url string) (*ownersReport, error) {
		client, err := admin.NewClient(url, c.client.HTTP, "")
		if err != nil {
			return nil, err
		}
		report := cmp.Or(c.aligner.others[url], new(ownersReport))
		coverage, err := client.CoverageSince(ctx, report.cursor)
		if err != nil {
			return nil, err
		}
		report.apply(coverage)
		return report, nil
	})
	c.aligner.others = make(map[string]*ownersReport, len(urls))
	for i, url := range urls {
		if errs[i] == nil {
			c.aligner.others[url] = reports[i]
		}
	}
}

type estimatedMark struct {
	Ad     cid.Cid
	Height uint64
	holder bool
}

// alignedHeight returns the height that this indexer should report for its checkpoint. It considers only the owners that have the same
// checkpoint. If one of them knows the exact height, that height is the result.
//
// Otherwise, an owner adopts the highest estimate, so that all owners converge. A holder keeps its own estimate, because owners ignore the
// heights of holders, and so would not converge with a holder.
func (m estimatedMark) alignedHeight(owners []admin.CoveredPublisher) uint64 {
	height := m.Height
	for _, other := range owners {
		if other.Mark != apiform.CID(m.Ad) {
			continue
		}
		if other.ExactHeight {
			return other.Height
		}
		if !m.holder {
			height = max(height, other.Height)
		}
	}
	return height
}

// estimatedMarks returns the checkpoints whose height is only an estimate, because it was not counted from the first
// advertisement. It considers only publishers that this indexer keeps and that another pool member may store too.
func (c *Copier) estimatedMarks(view *poolmap.View) map[peer.ID]estimatedMark {
	st := c.cfg.Store
	marks := make(map[peer.ID]estimatedMark)
	for _, id := range c.aligner.estimated.Current() {
		a, keeps := st.Assignment(id)
		if !keeps || !view.MayHave(id) {
			continue
		}
		if ad, height, ok := st.Inventory.EstimatedHeight(id); ok {
			marks[id] = estimatedMark{Ad: ad, Height: height, holder: a.Role == store.RoleHolder}
		}
	}
	return marks
}
