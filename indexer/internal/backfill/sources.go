package backfill

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/indexer/internal/copies"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/coverage/holdings"
)

const (
	// AskTimeout is the timeout for querying all members.
	AskTimeout = 10 * time.Second
	// OpenTimeout is the shorter timeout for querying all members while the assigner is waiting for this indexer's
	// response.
	OpenTimeout = 2 * time.Second
)

// Source is another pool member, together with its report of which requested content it can provide for copying.
type Source struct {
	ID peer.ID
	copies.Answer
}

// AskMembers concurrently asks all other pool members which of the requested chain parts they store. It returns the
// members that responded, those with the most parts first. anyFailed is true if any member did not respond. It omits
// off-chain content that this indexer already has.
func (c *Copier) AskMembers(ctx context.Context, timeout time.Duration, wanted []copies.Part) (all []Source, anyFailed bool) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	find := c.cfg.PoolMap.Members()
	ids := slices.Collect(maps.Keys(find))
	answers, errs := fetch.All(ids, len(ids), func(id peer.ID) (copies.Answer, error) { return c.client.Ask(ctx, find[id], wanted, nil) })
	for n, id := range ids {
		if errs[n] != nil {
			level := slog.LevelWarn
			if _, known := c.unresponsive.Swap(id, true); known {
				level = slog.LevelDebug
			}
			c.cfg.Log.Log(ctx, level, "cannot ask another indexer which content it offers for copying", "from", id, "err", errs[n])
			anyFailed = true
			continue
		}
		c.unresponsive.Delete(id)
		answers[n].Parts = slices.DeleteFunc(answers[n].Parts, func(p copies.Part) bool { return p.OnlyLeft && c.hasOffChainOf(p) })
		all = append(all, Source{id, answers[n]})
	}
	slices.SortFunc(all, func(a, b Source) int {
		return cmp.Or(cmp.Compare(len(b.Parts), len(a.Parts)), cmp.Compare(a.partsBehind(), b.partsBehind()), cmp.Compare(a.ID, b.ID))
	})
	return all, anyFailed
}

// partsBehind counts the parts for which the source has read less of the chain than this indexer. After a copy of such a part, this
// indexer needs the publisher for the removals in between.
func (s Source) partsBehind() (n int) {
	for _, p := range s.Parts {
		if p.Behind {
			n++
		}
	}
	return n
}

// hasOffChainOf reports whether this indexer is known to have all off-chain content that another member offers.
func (c *Copier) hasOffChainOf(p copies.Part) bool {
	own, _, err := c.cfg.Store.RoleState(p.Publisher)
	return err == nil && holdings.OffChainCovered(p.OffChainParts(), own.OffChainParts)
}
