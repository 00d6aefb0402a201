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
	"github.com/signpost-index/signpost/internal/cluster/lost"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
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

// AskMembers concurrently asks all other pool members which of the requested chain parts they store. It returns the members that
// responded, the best source first. anyFailed is true if any member did not respond. The answers omit off-chain content that this indexer
// already has. The timeout limits the time without progress, as in copies.Client.Ask.
func (c *Copier) AskMembers(ctx context.Context, timeout time.Duration, wanted []copies.Part) (all []Source, anyFailed bool) {
	find := c.cfg.PoolMap.Members()
	// Lost indexers are not asked. They never respond, so anyFailed would always be true, and a transfer that waits for all members would
	// never end.
	ids := slices.DeleteFunc(slices.Collect(maps.Keys(find)), func(id peer.ID) bool { return lost.IsURL(find[id]) })
	answers, errs := fetch.All(ids, len(ids), func(id peer.ID) (copies.Answer, error) {
		return c.client.Ask(ctx, find[id], wanted, timeout)
	})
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
	c.sortSources(all)
	return all, anyFailed
}

// inheritSilence asks the member with the given find URL how long some publishers have been unresponsive, and passes the answers to
// liveness.Tracker.Inherit. It asks only about the publishers that this indexer has failed to reach.
//
// It must be called before that member's content is loaded. Otherwise, content that the member hides because its publisher is unresponsive
// would return to lookups.
func (c *Copier) inheritSilence(ctx context.Context, url string, publishers []peer.ID) error {
	var questions []copies.Part
	for _, id := range publishers {
		if c.cfg.Liveness.IsFailing(id) {
			questions = append(questions, copies.Part{Publisher: id, WantsReadPoint: true})
		}
	}
	if len(questions) == 0 {
		return nil
	}
	answer, err := c.client.Ask(ctx, url, questions, AskTimeout)
	for _, p := range answer.ReadPoints {
		c.cfg.Liveness.Inherit(p.Publisher, p.Silent)
	}
	return err
}

// sortSources puts the source that offers the most chain sections (Answer.Parts) first, with two exceptions:
//
//   - The source of the last abandoned copy comes last, because it may keep responding although its store has failed.
//   - A source that has read less of a chain than another source comes later, because it may have missed removals. That does not
//     matter if this indexer is getting new ads from the publisher, because it can then fetch those removals itself.
func (c *Copier) sortSources(all []Source) {
	furthest := make(map[peer.ID]uint64)
	for _, s := range all {
		for _, p := range s.Parts {
			furthest[p.Publisher] = max(furthest[p.Publisher], p.Read)
		}
	}
	const usable, outdated, failed, useless = 0, 1, 2, 3
	rank := make(map[peer.ID]int, len(all))
	for _, s := range all {
		isOutdated := func(p copies.Part) bool {
			getsNewAds := p.Since.Ad != p.Top && !c.PublisherUnavailable(p.Publisher)
			return p.Read < furthest[p.Publisher] && !getsNewAds
		}
		switch last := c.failedSource.Load(); {
		case len(s.Parts) == 0:
			rank[s.ID] = useless
		case last != nil && *last == s.ID:
			rank[s.ID] = failed
		case slices.ContainsFunc(s.Parts, isOutdated):
			rank[s.ID] = outdated
		default:
			rank[s.ID] = usable
		}
	}
	slices.SortFunc(all, func(a, b Source) int {
		return cmp.Or(
			cmp.Compare(rank[a.ID], rank[b.ID]),
			cmp.Compare(len(b.Parts), len(a.Parts)),
			cmp.Compare(a.partsBehind(), b.partsBehind()),
			cmp.Compare(b.divisibleParts(), a.divisibleParts()),
			cmp.Compare(a.multihashes(), b.multihashes()),
			cmp.Compare(a.ID, b.ID),
		)
	})
}

// partsBehind counts the offered sections for which the source is behind, which means that it has read less of the chain than this
// indexer. Such a section costs extra work: after the copy, this indexer must ask the publisher for the removals that the source has not
// read.
func (s Source) partsBehind() (n int) {
	for _, p := range s.Parts {
		if p.Behind {
			n++
		}
	}
	return n
}

// divisibleParts counts the offered sections that the source can shorten if they do not fit into this indexer.
func (s Source) divisibleParts() (n int) {
	for _, p := range s.Parts {
		if p.Divisible {
			n++
		}
	}
	return n
}

// multihashes returns the number of multihashes that the source has stored for the publishers in s.Parts. The source with the fewest is
// preferred, because a source with more may have duplicates, which it would send too.
func (s Source) multihashes() (n uint64) {
	for _, p := range s.Parts {
		n += p.Multihashes
	}
	return n
}

// hasOffChainOf reports whether this indexer is known to have all off-chain content that another member offers.
func (c *Copier) hasOffChainOf(p copies.Part) bool {
	own, _, err := c.cfg.Store.RoleState(p.Publisher)
	return err == nil && holdings.OffChainCovered(p.OffChainParts(), own.OffChainParts)
}
