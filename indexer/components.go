package indexer

import (
	"github.com/signpost-index/signpost/indexer/internal/catalog"
)

// This file passes each component the settings and the other components that it needs. Indexer.open calls these
// functions in dependency order.

func (ix *Indexer) newCatalog() catalog.View {
	return catalog.New(catalog.Config{
		AllowPrivate: ix.cfg.AllowPrivate,
		Store:        ix.store,
		Policy:       ix.policy,
		Liveness:     ix.liveness,
	})
}
