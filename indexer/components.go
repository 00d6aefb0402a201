package indexer

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/indexer/internal/catalog"
	"github.com/signpost-index/signpost/indexer/internal/chainstatus"
	"github.com/signpost-index/signpost/indexer/internal/diskwatch"
	"github.com/signpost-index/signpost/indexer/internal/handover"
	"github.com/signpost-index/signpost/indexer/internal/intake"
	"github.com/signpost-index/signpost/indexer/internal/lag"
	"github.com/signpost-index/signpost/indexer/internal/liveness"
	"github.com/signpost-index/signpost/indexer/internal/lookup"
	"github.com/signpost-index/signpost/indexer/internal/maintenance"
	"github.com/signpost-index/signpost/indexer/internal/policy"
	"github.com/signpost-index/signpost/indexer/internal/poolapi"
	"github.com/signpost-index/signpost/indexer/internal/reading"
	"github.com/signpost-index/signpost/indexer/internal/reconcile"
	"github.com/signpost-index/signpost/indexer/internal/registry"
	"github.com/signpost-index/signpost/indexer/internal/replica"
	"github.com/signpost-index/signpost/indexer/internal/restore"
	"github.com/signpost-index/signpost/internal/cluster/poolmap"
	"github.com/signpost-index/signpost/internal/features/follow"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// This file passes each component the settings and the other components that it needs. Indexer.open calls these
// functions in dependency order.

func (ix *Indexer) openPoolMap() *poolmap.Keeper {
	return poolmap.Open(poolmap.Config{
		Self:    ix.id,
		DataDir: ix.cfg.DataDir,
		Changed: ix.poolMapChanged,
		Log:     ix.log,
	})
}

func (ix *Indexer) poolMapChanged() {
	if ix.member != nil {
		ix.member.MembersChanged()
	}
}

func (ix *Indexer) newCatalog() catalog.View {
	return catalog.New(catalog.Config{
		AllowPrivate: ix.cfg.AllowPrivate,
		Store:        ix.store,
		Policy:       ix.policy,
		Liveness:     ix.liveness,
	})
}

func (ix *Indexer) openReconciler() *reconcile.Reconciler {
	return reconcile.Open(reconcile.Config{
		Store:        ix.store,
		Allowed:      ix.policy.Allowed,
		AssignedOnly: ix.cfg.AssignedOnly,
		AdoptRelayed: ix.cfg.Relay == nil,
		Log:          ix.log,
	})
}

func (ix *Indexer) openLiveness() (*liveness.Tracker, error) {
	cfg := liveness.Config{
		Store:      ix.store,
		Admit:      ix.admitPoll,
		Head:       follow.HeadsFrom(ix.client),
		Polling:    ix.cfg.Polling,
		Log:        ix.log,
		Registerer: ix.registry,
	}
	if ix.cfg.AssignedOnly {
		cfg.Pool = livenessPool{ix.policy, ix.poolMap}
	}
	if ix.cfg.AllowPrivate && !ix.cfg.ExplicitPrivateOnly {
		cfg.Resolver = ix.cfg.host.Network()
	}
	return liveness.Open(cfg)
}

// livenessPool implements liveness.Pool.
type livenessPool struct {
	policy  *policy.Keeper
	poolMap *poolmap.Keeper
}

func (p livenessPool) Fetches(publisher peer.ID) bool { return p.policy.Fetches(publisher) }

func (p livenessPool) PublisherAddrs() map[peer.ID]string { return p.poolMap.View().PublisherAddrs() }

func (ix *Indexer) newLagWatch() *lag.Watch {
	return lag.New(lag.Config{
		Changes:    ix.store.ChangeLog,
		Publishers: ix.store.Publishers,
		Count: func() int {
			publishers, _ := ix.store.Inventory.Counts()
			return publishers
		},
		Progress:   ix.store.ProgressSummary,
		Awaited:    ix.ingester.Awaited,
		Registerer: ix.registry,
	})
}

func (ix *Indexer) newHandover() *handover.Handover {
	return handover.New(handover.Config{
		Store:    ix.store,
		Policy:   ix.policy,
		Liveness: ix.liveness,
		Ingester: ix.ingester,
		Log:      ix.log,
	})
}

// space returns the size of the store, and how much it can grow.
func (ix *Indexer) space() diskwatch.Space {
	return ix.disk.Space(ix.store.DiskUsage(), ix.store.Inventory.Quota())
}

// noticeRestore marks the data directory as restored if its files have been replaced by copies.
func (ix *Indexer) noticeRestore() error {
	if ix.cfg.DataDir == "" || ix.cfg.storeFS != nil { // a simulated store is not in that directory
		return nil
	}
	replaced, err := restore.MarkIfReplaced(ix.cfg.DataDir)
	if replaced {
		ix.log.Warn("the data directory is a copy, and may be older than what this indexer has reported: "+
			"lookups without results are inconclusive until it has asked its publishers", "data", ix.cfg.DataDir)
	}
	return err
}

func (ix *Indexer) openRestored() *restore.Tracker {
	return restore.Open(restore.Config{
		DataDir:  ix.cfg.DataDir,
		Store:    ix.store,
		Policy:   ix.policy,
		Liveness: ix.liveness,
		Ingester: ix.ingester,
		OwnOnly:  ix.disk.IsOwnOnly,
		Member:   ix.member,
		Log:      ix.log,
	})
}

func (ix *Indexer) newReplicaReporter() *replica.Reporter {
	return replica.New(replica.Config{
		Self:     ix.id,
		Zone:     ix.cfg.Zone,
		Store:    ix.store,
		Restored: ix.restored,
		Replicas: ix.poolMap.Replicas,
		Member:   ix.member,

		OthersMayHave: func(publisher peer.ID) bool { return ix.poolMap.View().MayHave(publisher) },
	})
}

func (ix *Indexer) newFinder() lookup.Finder {
	logsName := string(ix.id)
	if ix.member != nil {
		logsName = ix.secretID()
	}
	return lookup.New(lookup.Config{
		Store:    ix.store,
		Policy:   ix.policy,
		Liveness: ix.liveness,
		Ingester: ix.ingester,
		Catalog:  ix.catalog,
		Restored: ix.restored,
		Replica:  ix.replica,

		UnannouncedLoss: ix.damage.Unannounced,
		LogsName:        logsName,
	})
}

func (ix *Indexer) newRelayStore() *relayStore {
	return &relayStore{denylist: ix.cfg.Denylist, store: ix.store, finder: ix.finder.ForRelay()}
}

func (ix *Indexer) openCheckpoints() *maintenance.CheckpointManager {
	return maintenance.OpenCheckpoints(maintenance.CheckpointConfig{
		Self:        ix.id,
		DataDir:     ix.cfg.DataDir,
		StoreSecret: ix.storeSecret,
		Store:       ix.store,
		Log:         ix.log,
	})
}

func (ix *Indexer) newIntake() *intake.Receiver {
	return intake.New(intake.Config{
		Heard:      func(a message.Announce) { ix.follower.NoteAnnounce(a) },
		Store:      ix.store,
		Policy:     ix.policy,
		Liveness:   ix.liveness,
		Ingester:   ix.ingester,
		Client:     ix.client,
		Log:        ix.log,
		Registerer: ix.registry,
	})
}

func (ix *Indexer) newReader() *reading.Reader {
	return &reading.Reader{
		Self: ix.id, Store: ix.store, Policy: ix.policy, Liveness: ix.liveness, Ingester: ix.ingester, Denylist: ix.cfg.Denylist,
		Member: ix.member,
	}
}

// newFollower returns the component that tracks the other indexes listed in Config.Follow. The list may be empty.
func (ix *Indexer) newFollower() (*follow.Follower, error) {
	site := &followSite{store: ix.store, policy: ix.policy, reader: ix.reader, lag: ix.lag, intake: ix.intake}
	cfg := follow.Config{
		URLs: ix.cfg.Follow, Interval: ix.cfg.FollowInterval, Site: site, Head: follow.HeadsFrom(ix.client),
		Frozen: ix.store.Frozen, Logger: ix.log, Registerer: ix.registry,
	}
	if !ix.cfg.AssignedOnly {
		cfg.Only, cfg.Enforcer = ix.cfg.FollowOnly, ix.followOnly
	}
	return follow.New(cfg)
}

func (ix *Indexer) newStatus() *chainstatus.Source {
	return chainstatus.New(chainstatus.Config{
		Self:     ix.id,
		Store:    ix.store,
		Policy:   ix.policy,
		Liveness: ix.liveness,
		Ingester: ix.ingester,
		PoolMap:  ix.poolMap,
		Replica:  ix.replica,
		Intake:   ix.intake,
		Reader:   ix.reader,
		Follower: ix.follower,
	})
}

func (ix *Indexer) newRegistry() *registry.Registry {
	return registry.New(registry.Config{
		AssignedOnly: ix.cfg.AssignedOnly,
		Store:        ix.store,
		Policy:       ix.policy,
		Liveness:     ix.liveness,
		Ingester:     ix.ingester,
		Client:       ix.client,
		Lag:          ix.lag,
		Log:          ix.log,
	})
}

func (ix *Indexer) newOperator() *maintenance.Operator {
	return maintenance.New(maintenance.Config{
		Self:           ix.id,
		Zone:           ix.cfg.Zone,
		Version:        ix.cfg.Version,
		Started:        ix.since,
		SecretID:       ix.secretID(),
		DiskQuotaBytes: ix.cfg.DiskQuotaBytes,
		Store:          ix.store,
		Policy:         ix.policy,
		Liveness:       ix.liveness,
		Ingester:       ix.ingester,
		Disk:           ix.disk,
		Largest:        ix.largestIfFull,
		PoolMap:        ix.poolMap,
		Member:         ix.member,
		Damage:         ix.damage,
		Restored:       ix.restored,
		Replica:        ix.replica,
		Jobs:           ix.jobs,
		Board:          ix.board,
		Follower:       ix.follower,
		Lookups:        &ix.lookups,
		Rules:          ix.rules,
		AwayFor:        ix.awayFor,
		IngestRate:     &ix.taken,
		Log:            ix.log,
	})
}

func (ix *Indexer) newRoleKeeper() *poolapi.Keeper {
	return poolapi.New(poolapi.Config{
		Host:         ix.cfg.host,
		Self:         ix.id,
		Started:      ix.since,
		AssignedOnly: ix.cfg.AssignedOnly,
		Zone:         ix.cfg.Zone,
		CoverageAge:  cmp.Or(ix.cfg.coverageAge, holdings.CoverageAge),
		Rules:        ix.rulesDigest,
		Store:        ix.store,
		Policy:       ix.policy,
		Liveness:     ix.liveness,
		Ingester:     ix.ingester,
		Lag:          ix.lag,
		Disk:         ix.disk,
		Reconciler:   ix.reconciler,
		Handover:     ix.handover,
		PoolMap:      ix.poolMap,
		Replica:      ix.replica,
		Reader:       ix.reader,
		Member:       ix.member,
		Damage:       ix.damage,
		Rates:        &ix.rates,
		Log:          ix.log,
	})
}

// rulesDigest returns the value of admin.Coverage.Rules.
func (ix *Indexer) rulesDigest() string {
	sum := sha256.Sum256(fmt.Appendln(nil, ix.policy.Digest(), ix.cfg.Denylist.Digest(), ix.cfg.AllowPrivate))
	return hex.EncodeToString(sum[:12])
}
