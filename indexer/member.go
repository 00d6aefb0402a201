package indexer

import (
	"context"
	"errors"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/indexer/internal/damage"
	"github.com/signpost-index/signpost/indexer/internal/replication"
	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/internal/cluster/httpclients"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/store"
)

// secretID returns the value of admin.NodeStatus.SecretID.
func (ix *Indexer) secretID() string {
	switch {
	case ix.member != nil:
		return store.SecretID(ix.cfg.IndexSecret)
	case ix.cfg.AssignedOnly:
		return roleops.NoSecret
	}
	return ""
}

const (
	// A copy needs about copyBytesPerItem of memory for each item. It may use a quarter as much as the store, or minCopyMemory.
	copyBytesPerItem = 40
	minCopyMemory    = 64 << 20
)

// newMember returns nil unless the indexer is a member of a pool, and has an index secret.
func (ix *Indexer) newMember() *replication.Member {
	if !ix.cfg.AssignedOnly || len(ix.cfg.IndexSecret) == 0 {
		return nil
	}
	client := httpclients.Member(ix.cfg.host)
	client.Timeout = 0
	return replication.New(replication.Config{
		Self:         ix.id,
		Zone:         ix.cfg.Zone,
		Store:        ix.store,
		Liveness:     ix.liveness,
		Members:      ix.poolMap.Members,
		MayKeep:      func(member, publisher peer.ID) bool { return ix.poolMap.View().MayKeep(member, publisher) },
		Migrating:    ix.migratingMembers,
		Replicas:     ix.poolMap.Replicas,
		MayRead:      func(publisher peer.ID) bool { return ix.admitPoll(publisher) == nil },
		IsDeleted:    func(provider peer.ID) bool { return ix.policy.Pool().Deletes(provider) },
		IsUnwritable: func() bool { return ix.replica.Unwritable() },
		IsDamaged: func() bool {
			return ix.damage.Detail() != "" || ix.damage.Incomplete() || ix.store.Condition().LostShare > 0
		},
		HasDamagedRows: func() bool { return ix.damage.HasDamagedRows() },
		IsRestored:     func(publisher peer.ID) bool { return ix.restored.Waiting(publisher) },
		Release: func(ctx context.Context, publishers []peer.ID) (map[peer.ID]error, error) {
			return ix.handover.ReleaseAll(ctx, publishers), nil
		},
		Space:        ix.space,
		IsIncomplete: ix.damage.Incomplete,
		CopyItems:    int(max(ix.cfg.StoreMemory/4, minCopyMemory) / copyBytesPerItem),
		HTTP:         client,
		Secret:       ix.cfg.IndexSecret,
		Log:          ix.log,
	})
}

// newRestorer must be called only if ix.member is not nil.
func (ix *Indexer) newRestorer() *damage.Restorer {
	return &damage.Restorer{
		Record:       ix.damage,
		Self:         ix.id,
		HTTP:         httpclients.Member(ix.cfg.host),
		Member:       ix.member,
		Members:      ix.poolMap.Members,
		PoolMap:      ix.poolMap.Read,
		Coverage:     ix.admin.Keeper.Coverage,
		LastCoverage: ix.admin.Keeper.LastCoverage,
		WithoutSync: func(publisher peer.ID, fn func() error) error {
			ix.ingester.Forget(publisher)
			defer ix.liveness.Sync(peer.AddrInfo{ID: publisher})
			return fn()
		},
	}
}

// migratingMembers implements replication.Config.Migrating. It prefers the machine's own list, because a restored indexer has no pool map.
func (ix *Indexer) migratingMembers() (map[peer.ID]string, error) {
	callbacks, view := ix.cfg.hooks, ix.poolMap.View()
	switch {
	case callbacks.Members == nil && view.Unread() > 0:
		return view.Members(), errors.New("the assigner has not reached all members yet; start them, or remove them from the pool")
	case callbacks.Members == nil:
		return view.Members(), nil
	case callbacks.AwaitsRestore != nil && callbacks.AwaitsRestore():
		return callbacks.Members(), errors.New("machines of the backup have not joined yet; restore them, or remove them from the pool")
	}
	return callbacks.Members(), nil
}

// peers returns the value of ingest.Config.Peers.
func (ix *Indexer) peers() ingest.Peers {
	if ix.member == nil {
		return nil
	}
	return ix.member
}
