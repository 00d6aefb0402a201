package fanout

import (
	"context"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/content/selection"
)

// recordID identifies a record across its versions.
type recordID struct {
	provider peer.ID
	context  string
	chain    [16]byte
	extended bool
}

func recordIDOf(r *find.ProviderResult) recordID {
	return recordID{r.Provider.ID, string(r.ContextID), r.Position.Chain, r.Position.Extended}
}

// newerVersions fetches newer versions of the records that the lookup has returned. A backend may have omitted the
// newer version because of the query's limit or filters. If a lagging replica returned the old version, that outdated
// record would then appear current.
//
// newerVersions queries each backend that omitted anything. It asks about the context IDs that only other backends
// returned, up to selection.MaxListed of them. If that request fails, the lookup keeps the results that it has.
func (g *gathering) newerVersions(ctx context.Context, mh multihash.Multihash) (newer []find.ProviderResult) {
	if g.received == nil || len(g.query.Contexts) > 0 || g.query.AllOrNothing {
		return nil
	}
	var asked []*link
	var suspects map[*link][]*find.ProviderResult
	for i, l := range g.backends {
		if g.omitted[i] == selection.Nothing || g.errs[i] != nil {
			continue
		}
		if list := g.possiblyOutdated(i); len(list) > 0 {
			if suspects == nil {
				suspects = make(map[*link][]*find.ProviderResult)
			}
			suspects[l] = list
			asked = append(asked, l)
		}
	}
	if len(asked) == 0 {
		return nil
	}
	within := min(max(g.wait, initialTimeout), g.meter.timeout)
	answers, _ := scatter(ctx, g.meter, asked, within, func(ctx context.Context, l *link) ([]find.ProviderResult, error) {
		return askVersions(ctx, l.source, mh, suspects[l])
	})
	return slices.Concat(answers...)
}

// possiblyOutdated returns the results that other backends returned and backend i did not. Backend i may have omitted a
// newer version of each of them. The list starts with the results of providers that backend i also returned.
func (g *gathering) possiblyOutdated(i int) []*find.ProviderResult {
	seen := make(map[recordID]bool)
	providers := make(map[peer.ID]bool)
	for n := range g.received[i] {
		seen[recordIDOf(&g.received[i][n])] = true
		providers[g.received[i][n].Provider.ID] = true
	}
	var likely, others []*find.ProviderResult
	for n := range checkedResults {
		for _, results := range g.received {
			if n >= len(results) {
				continue
			}
			r := &results[n]
			id := recordIDOf(r)
			if r.Position.Height == 0 || seen[id] || !g.query.Wants(r.Item()) {
				continue
			}
			seen[id] = true
			if providers[id.provider] {
				likely = append(likely, r)
			} else {
				others = append(others, r)
			}
		}
	}
	all := append(likely, others...)
	return all[:min(len(all), selection.MaxListed)]
}

// askVersions queries s, and returns the records that are newer versions of the given results.
func askVersions(
	ctx context.Context, s selection.Selector[find.ProviderResult], mh multihash.Multihash, suspects []*find.ProviderResult,
) ([]find.ProviderResult, error) {
	q := selection.Query{Limit: checkedResults, Provider: suspects[0].Provider.ID, Seed: 1}
	heights := make(map[recordID]uint64)
	for _, r := range suspects {
		heights[recordIDOf(r)] = r.Position.Height
		q.Contexts = append(q.Contexts, r.ContextID)
		if r.Provider.ID != q.Provider {
			q.Provider = ""
		}
	}
	var newer []find.ProviderResult
	_, err := s.Select(ctx, mh, q, func(r find.ProviderResult) bool {
		if r.Provider != nil {
			if height, ok := heights[recordIDOf(&r)]; ok && r.Position.Height > height {
				newer = append(newer, r)
			}
		}
		return len(newer) < checkedResults
	})
	return newer, err
}
