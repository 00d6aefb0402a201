package indexer

import (
	"path/filepath"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/indexer/internal/backfill"
	"github.com/signpost-index/signpost/indexer/internal/damage"
	"github.com/signpost-index/signpost/indexer/internal/peersync"
	"github.com/signpost-index/signpost/internal/cluster/httpclients"
	"github.com/signpost-index/signpost/internal/content/recent"
)

// This file sets up the repair of replicas from each other.

// recentDir, in the data directory, holds the recent blocks.
const recentDir = "recent"

// openRecent returns nil if no other indexer could fetch the blocks.
func (ix *Indexer) openRecent() *recent.Cache {
	if !ix.cfg.AssignedOnly || len(ix.cfg.IndexSecret) == 0 || ix.hasSegments() {
		return nil
	}
	pool := recent.Pool{
		Alone:  ix.poolMap.Alone,
		Demand: func(publisher peer.ID) recent.Demand { return ix.repairer.Demand(publisher) }, // the repairer is created later
	}
	return recent.Open(filepath.Join(ix.cfg.DataDir, recentDir), pool, ix.log, ix.registry)
}

// newRepairedCounter returns the counter of repaired advertisements. It is exported only if the indexer can repair.
func (ix *Indexer) newRepairedCounter() prometheus.Counter {
	counter := prometheus.NewCounter(prometheus.CounterOpts{
		Name: "signpost_indexer_repaired_ads_total",
		Help: "Advertisements that the indexer got from another replica, because it could not fetch them from the publisher.",
	})
	if ix.recent != nil {
		ix.registry.MustRegister(counter)
	}
	return counter
}

func (ix *Indexer) newRepairer() *peersync.Repairer {
	if ix.recent == nil {
		return nil
	}
	client := httpclients.Member(ix.cfg.host)
	client.Timeout = 0
	return peersync.New(peersync.Config{
		Self:     ix.id,
		Store:    ix.store,
		Cache:    ix.recent,
		Policy:   ix.policy,
		Liveness: ix.liveness,
		Ingester: ix.ingester,
		Members:  ix.poolMap.Members,
		MayKeep:  func(member, publisher peer.ID) bool { return ix.poolMap.View().MayKeep(member, publisher) },
		HTTP:     client,
		Token:    backfill.Token(ix.cfg.IndexSecret),
		Log:      ix.log,
		Repaired: ix.repaired,
		Stopping: ix.cfg.Draining,
	})
}

// newRestorer must be called only if ix.repairer or ix.member is not nil.
func (ix *Indexer) newRestorer() *damage.Restorer {
	return &damage.Restorer{
		Record:       ix.damage,
		Client:       ix.copier.Client(),
		Members:      ix.poolMap.Members,
		PoolMap:      ix.poolMap.Read,
		Coverage:     ix.admin.Keeper.Coverage,
		LastCoverage: ix.admin.Keeper.LastCoverage,
		HasCompared:  ix.repairer.HasCompared,
		Member:       ix.member,
		WithoutSync: func(publisher peer.ID, fn func() error) error {
			ix.ingester.Forget(publisher)
			defer ix.liveness.Sync(peer.AddrInfo{ID: publisher})
			return fn()
		},
	}
}
