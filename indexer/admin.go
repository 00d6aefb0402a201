package indexer

import (
	"path/filepath"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/maintenance"
	"github.com/signpost-index/signpost/indexer/internal/poolapi"
	"github.com/signpost-index/signpost/indexer/internal/registry"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
	"github.com/signpost-index/signpost/internal/content/backupfile"
)

// local implements the interfaces of package admin for an Indexer, by combining the packages that serve them.
type local struct {
	*poolapi.Keeper
	*maintenance.Operator
	*registry.Registry
}

// Admin returns the part of the admin API that storetheindex also has.
func (ix *Indexer) Admin() admin.Indexer { return ix.admin }

// Roles returns the API through which the assigner assigns and withdraws publishers.
//
// This is an implementation detail of Signpost.
func (ix *Indexer) Roles() admin.RoleKeeper { return ix.admin }

// Node returns the API that reports the indexer's overall state, starts a maintenance hold, and unfreezes the indexer.
func (ix *Indexer) Node() admin.Node { return ix.admin }

// Operator returns the API for maintaining the indexer's store.
func (ix *Indexer) Operator() admin.Operator { return ix.admin }

// Registry returns the API for the indexer's publishers, providers and policy.
func (ix *Indexer) Registry() admin.Registry { return ix.admin }

// IngestOperator returns the API for inspecting and controlling the progress of each chain.
func (ix *Indexer) IngestOperator() admin.IngestOperator { return ix.admin }

// Snapshots returns the API that leases checkpoints of the store.
func (ix *Indexer) Snapshots() admin.Snapshotter { return ix.checkpoints }

// poolStateFile is the file in the data directory that stores this indexer's copy of the pool's operator settings.
const poolStateFile = backupfile.Intents

// openPoolState reads this indexer's copy of the pool's operator settings.
func (ix *Indexer) openPoolState() *poolstate.Store {
	state, err := poolstate.Open(filepath.Join(ix.cfg.DataDir, poolStateFile))
	if err != nil {
		ix.log.Warn("cannot read the saved operators' requests (intents); the assigner will send them again", "err", err)
	}
	return state
}
