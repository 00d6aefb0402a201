package roles

import (
	"errors"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// FetchLacking brings a store of commit 50c7eec up to date, which may lack content within its
// ranges (rows.Lack). The store requests these ads like ones that it skipped: until they are here, the
// publisher stands where its last range begins, so no frontend takes an empty answer for "not
// found". The façade calls FetchLacking after it has opened the store.
func FetchLacking(s *state.State) error {
	return s.Administer("fetch what another indexer has", func() error {
		_, err := s.Update(func(t *state.Tx) error {
			result := engine.ErrStop
			for _, p := range s.Publishers {
				if len(p.Assignment.Lacks) > 0 {
					if result = fetchLacking(t, p.Assignment); result != nil {
						return result
					}
				}
			}
			return errors.Join(result, t.DeletePrefix([]byte{rows.PrefixElsewhere})) // named the same ads once more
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
	if a.Lacks = nil; a.Role != rows.RoleOwner { // this store takes no content, so other indexers have to
		a.Ranges, a.Tail, a.Stop, floor = nil, 0, floor, rows.Stand{}
	}
	return errors.Join(t.Assign(a), chains.NoteRevisit(t, a.Publisher, rows.Revisit{Skipped: true, Floor: floor, Ads: ads}))
}
