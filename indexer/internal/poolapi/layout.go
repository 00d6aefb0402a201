package poolapi

import (
	"cmp"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/apiform"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
	"github.com/signpost-index/signpost/store"
)

// dividedLayout adds to a layout, which may be nil, the sections into which the ranges of other members divide this indexer's. They show
// the order of the advertisements, without which the pool would copy content that has enough replicas.
func (k *Keeper) dividedLayout(st store.RoleState, layout *admin.Layout) *admin.Layout {
	if (holdings.Part{Ranges: apiform.Ranges(st.Ranges), Layout: layout, OffChain: st.OffChainParts}).MayCrossFork() {
		return layout
	}
	sections, err := k.cfg.Store.Bulk.Divide(st.Publisher, k.cfg.PoolMap.View().Boundaries()[st.Publisher])
	if err != nil || len(sections) == 0 {
		return layout // it is also correct without them
	}
	layout = cmp.Or(layout, new(admin.Layout))
	for _, s := range sections {
		layout.Runs = append(layout.Runs, admin.Range{From: apiform.CID(s.From), To: apiform.CID(s.To)})
	}
	return layout
}
