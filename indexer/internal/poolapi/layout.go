package poolapi

import (
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/apiform"
	"github.com/signpost-index/signpost/internal/storeapi"
	"github.com/signpost-index/signpost/store"
)

// divideSpans adds the sections into which the spans of other members divide those of a holder to its layout. If a publisher fails before
// all members have read its chain, nothing else shows how their spans overlap, and the pool would copy content that has enough replicas.
func (k *Keeper) divideSpans(st store.RoleState, layout *admin.Layout) {
	if st.Role != store.RoleHolder || len(st.Spans) == 0 || st.OffChain || layout == nil || layout.Forked {
		return
	}
	sections, err := storeapi.Of(k.cfg.Store).Bulk.Divide(st.Publisher, k.cfg.PoolMap.View().Boundaries()[st.Publisher])
	if err != nil {
		return // the layout is also correct without them
	}
	for _, s := range sections {
		layout.Runs = append(layout.Runs, admin.Range{From: apiform.CID(s.From), To: apiform.CID(s.To)})
	}
}
