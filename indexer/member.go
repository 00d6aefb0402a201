package indexer

import (
	"context"
	"errors"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/indexer/internal/backfill"
	"github.com/signpost-index/signpost/indexer/internal/replication"
	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/internal/cluster/httpclients"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/store"
)

// hasSegments reports whether the indexer is a member of a pool that replicates segments.
func (ix *Indexer) hasSegments() bool {
	return ix.store.Reader != nil && ix.cfg.AssignedOnly && len(ix.cfg.IndexSecret) > 0
}

// secretID returns the value of admin.NodeStatus.SecretID.
func (ix *Indexer) secretID() string {
	switch {
	case ix.hasSegments():
		return store.SecretID(ix.cfg.IndexSecret)
	case ix.store.Reader != nil && ix.cfg.AssignedOnly:
		return roleops.NoSecret
	}
	return ""
}

const (
	// A copy needs about copyBytesPerItem of memory for each item. It may use a quarter as much as the store, or minCopyMemory.
	copyBytesPerItem = 40
	minCopyMemory    = 64 << 20
)

// newMember returns nil unless hasSegments is true.
func (ix *Indexer) newMember() *replication.Member {
	if !ix.hasSegments() {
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
		IsRestored: func(publisher peer.ID) bool { return ix.restored.Waiting(publisher) },
		Release: func(ctx context.Context, publishers []peer.ID) (map[peer.ID]error, error) {
			return ix.handover.ReleaseAll(ctx, publishers)
		},
		Space:        ix.space,
		IsIncomplete: ix.damage.Incomplete,
		CopyItems:    int(max(ix.cfg.StoreMemory/4, minCopyMemory) / copyBytesPerItem),
		HTTP:         client,
		Token:        backfill.Token(ix.cfg.IndexSecret),
		Log:          ix.log,
	})
}

// replicasOfSegments returns the value of metering.Member.Replicas.
func (ix *Indexer) replicasOfSegments() int {
	if ix.member == nil {
		return 0
	}
	return max(ix.poolMap.Replicas(), 1)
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

// rankInPool returns the values of store.Config.PoolRank and PoolSize.
func (ix *Indexer) rankInPool() (rank, size int) {
	others, _ := ix.migratingMembers() // the random part of a ledger ID covers unknown members
	for id := range others {
		if id < ix.id {
			rank++
		}
	}
	return rank, len(others) + 1
}

// peers returns the value of ingest.Config.Peers.
func (ix *Indexer) peers() ingest.Peers {
	if ix.member == nil {
		return nil
	}
	return ix.member
}
