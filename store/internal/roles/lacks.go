package roles

import (
	"errors"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// FetchLacking migrates a data directory that contains rows.Lack entries. These list ads whose content is missing from
// the store's ranges. store.Open calls FetchLacking after opening the store.
//
// FetchLacking requests the missing ads in the same way as skipped ads. Until they are applied, the store reports a lower checkpoint for
// the publisher: the start of the newest contiguous part of the chain that the store has. Frontends therefore know that content is
// missing, and do not mistake an empty result for a definite "not found".
func FetchLacking(s *state.State) error {
	return s.Administer("request the ads that are listed as missing", func() error {
		_, err := s.Update(func(t *state.Tx) error {
			result := engine.ErrStop
			for _, p := range t.Committed().Publishers() {
				if len(p.Assignment.Lacks) > 0 {
					result = fetchLacking(t, p.Assignment)
					if result != nil {
						return result
					}
				}
			}
			return result
		})
		return err
	})
}

func fetchLacking(t *state.Tx, a rows.Assignment) error {
	var ads []cid.Cid
	for _, l := range a.Lacks {
		ads = append(ads, l.Ads...)
	}
	floor := rows.Stand{}
	if run := a.Run(); len(run) > 0 && run[0].From.Defined() && a.Tail > 0 {
		floor = rows.Stand{Ad: run[0].From, Pos: a.Tail, Height: t.Publisher(a.Publisher).Runs.At(a.Tail).Height}
	}
	a.Lacks = nil
	if a.Role != rows.RoleOwner {
		// A former owner cannot fetch the missing content. Stop claiming these parts of the chain, so that other
		// indexers provide them.
		a.Ranges, a.Tail, a.Stop, floor = nil, 0, floor, rows.Stand{}
	}
	requests := rows.RequestSkipped(floor)
	requests.Ads = ads
	return errors.Join(t.Assign(a), chains.AddRequests(t, a.Publisher, requests))
}
