// Package indexer implements the indexer daemon. It opens the components of one indexer and runs them together. It also
// serves their APIs, checks their health, and coordinates restarts.
//
//	announces ──► ingest ──► store ◄── find (clients, frontends)
//	(HTTP, gossip)             ▲
//	                         admin (assigner, operators)
//
// An indexer is standalone, or accepts its publishers from an assigner. In the latter case, it shares its logs with the other members of
// the pool if it has their index secret (internal/replication). Otherwise it reads its chains itself.
//
// Internal packages decide which publishers the indexer accepts, when it freezes, and how it accepts a handoff.
// Package store maintains the index, and package ingest syncs advertisement chains.
//
// The caller opens the listeners, so that it can name the flag if an address is in use. Run serves until its context is
// canceled, and returns after all of its goroutines have exited. Close closes the store.
package indexer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/announce/gossip"
	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/indexer/internal/catalog"
	"github.com/signpost-index/signpost/indexer/internal/chainstatus"
	"github.com/signpost-index/signpost/indexer/internal/damage"
	"github.com/signpost-index/signpost/indexer/internal/diskwatch"
	"github.com/signpost-index/signpost/indexer/internal/growth"
	"github.com/signpost-index/signpost/indexer/internal/handover"
	"github.com/signpost-index/signpost/indexer/internal/intake"
	"github.com/signpost-index/signpost/indexer/internal/lag"
	"github.com/signpost-index/signpost/indexer/internal/liveness"
	"github.com/signpost-index/signpost/indexer/internal/lookup"
	"github.com/signpost-index/signpost/indexer/internal/maintenance"
	"github.com/signpost-index/signpost/indexer/internal/meter"
	"github.com/signpost-index/signpost/indexer/internal/policy"
	"github.com/signpost-index/signpost/indexer/internal/reading"
	"github.com/signpost-index/signpost/indexer/internal/reconcile"
	"github.com/signpost-index/signpost/indexer/internal/replica"
	"github.com/signpost-index/signpost/indexer/internal/replication"
	"github.com/signpost-index/signpost/indexer/internal/restore"
	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/internal/base/metrics"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/discovery"
	"github.com/signpost-index/signpost/internal/cluster/hooks"
	"github.com/signpost-index/signpost/internal/cluster/poolmap"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
	"github.com/signpost-index/signpost/internal/features/fallback"
	"github.com/signpost-index/signpost/internal/features/follow"
	"github.com/signpost-index/signpost/internal/features/metering"
	"github.com/signpost-index/signpost/internal/features/mirror"
	"github.com/signpost-index/signpost/internal/features/relay"
	"github.com/signpost-index/signpost/internal/features/site"
	"github.com/signpost-index/signpost/internal/features/statelist"
	"github.com/signpost-index/signpost/internal/network/fastpath"
	"github.com/signpost-index/signpost/internal/network/host"
	"github.com/signpost-index/signpost/store"
)

// Indexer is one indexer daemon. It is safe for concurrent use.
type Indexer struct {
	cfg         Config
	log         *slog.Logger
	id          peer.ID
	store       *store.Store
	ingester    *ingest.Ingester
	client      *ipnihttp.Client
	gossip      *gossip.Node
	follower    *follow.Follower
	followOnly  *followOnly
	fallback    *fallback.Fallback // nil without Config.Fallback
	registry    *prometheus.Registry
	disk        *diskwatch.Watch
	clients     *api.Limit // rate limiter for lookup clients
	visitors    *api.Limit // rate limiter for provider checks
	lag         *lag.Watch
	board       *health.Board
	assigners   discovery.Registry
	taken       atomic.Uint64 // multihashes per second over the last minute, as math.Float64bits
	lookups     metrics.Lookups
	rates       growth.Rates
	since       time.Time           // when Open was called
	member      *replication.Member // nil unless the indexer is a pool member with an index secret
	damage      *damage.Record
	reconciler  *reconcile.Reconciler
	jobs        *maintenance.JobRunner
	meter       *meter.Meter
	checkpoints *maintenance.CheckpointManager
	liveness    *liveness.Tracker
	restored    *restore.Tracker
	catalog     catalog.View
	handover    *handover.Handover
	poolMap     *poolmap.Keeper
	replica     *replica.Reporter
	finder      lookup.Finder
	forClients  find.Finder // finder with the denylist and the fallback
	intake      *intake.Receiver
	reader      *reading.Reader
	status      *chainstatus.Source
	admin       local
	policy      *policy.Keeper
	poolState   *poolstate.Store
	poolPolicy  *policy.Follower // nil unless the indexer is a pool member
	deleter     *policy.Deleter
	// mirror receives the applied ads, and mirrorFrom supplies blocks. Either may be nil, and both may be the same
	// object.
	mirror, mirrorFrom *mirror.Mirror
	mirrorHandler      *mirror.Handler // nil if it is not served

	storeSecret []byte // the store's hash key; see openStore

	closers []func() error // close the open components; called in reverse order
	close   func() error   // calls closeComponents once

	unfreezeFailures wait.Streak // failures to unfreeze automatically
	catchingUp       atomic.Bool // the indexer has just started, and may be behind the other replicas
	stopping         atomic.Bool // it is preparing for a restart
}

// Open opens the data directory and sets up the components. Nothing is served until Run is called. If Open succeeds,
// the Indexer takes ownership of the listeners.
func Open(cfg Config) (*Indexer, error) { return OpenOn(host.Host{}, nil, hooks.Indexer{}, cfg) }

// OpenOn is like Open, on the given host. The store uses storeFS, unless that is nil. OpenOn is internal to Signpost, and may change.
//
// This is an implementation detail of Signpost. Use [Open].
func OpenOn(h host.Host, storeFS vfs.FS, callbacks hooks.Indexer, cfg Config) (*Indexer, error) {
	cfg.host, cfg.storeFS, cfg.hooks = h, storeFS, callbacks
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg.Logger = h.Advice.Logger(cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)))
	cfg.Zone, _ = userinput.Zone(cfg.Zone) // Validate has checked it
	cfg.FreezePercent = cmp.Or(cfg.FreezePercent, DefaultFreezePercent)
	id, err := peer.IDFromPrivateKey(cfg.Key)
	if err != nil {
		return nil, fmt.Errorf("open indexer: %w", err)
	}
	client, closeClient, err := openClient(cfg)
	if err != nil {
		return nil, fmt.Errorf("open indexer: %w", err)
	}
	ix := &Indexer{
		cfg: cfg, log: cfg.Logger.With("indexer", id), id: id,
		registry: prometheus.NewRegistry(),
		client:   client,
		since:    time.Now().UTC(),
	}
	ix.closers = []func() error{closeClient}
	ix.close = sync.OnceValue(ix.closeComponents)
	ix.lookups.From = ix.registry
	limit := cfg.ClientLimit
	limit.Registerer = ix.registry
	ix.clients, ix.visitors = api.NewLimit(limit), api.NewLimit(site.CheckLimit(limit))
	if cfg.Denylist != nil {
		ix.registry.MustRegister(cfg.Denylist)
	}
	if err := ix.open(); err != nil {
		return nil, errors.Join(err, ix.Close())
	}
	return ix, nil
}

func (ix *Indexer) open() error {
	start := time.Now()
	ix.poolMap = ix.openPoolMap()
	ix.catchingUp.Store(ix.cfg.AssignedOnly && (ix.cfg.hooks.Members != nil || len(ix.poolMap.Members()) > 0))
	ix.damage = damage.Open(ix.cfg.DataDir, ix.log)
	st, err := ix.openStore()
	if err != nil {
		return err
	}
	ix.store = st
	ix.damage.SetStore(st)
	ix.jobs = maintenance.NewJobRunner(st, ix.damage, ix.log)
	ix.meter = meter.New(ix.jobs.Context(), st, ix.poolMap.Replicas)
	ix.checkpoints = ix.openCheckpoints()
	ix.closers = append(ix.closers, st.Close, ix.checkpoints.Close, ix.jobs.Close)
	if err := ix.openPolicy(); err != nil {
		return err
	}
	ix.reconciler = ix.openReconciler()
	if ix.liveness, err = ix.openLiveness(); err != nil {
		return err
	}
	ix.catalog = ix.newCatalog()
	if err := ix.openMirrors(); err != nil {
		return err
	}
	ix.deleteObsoleteFiles()
	ix.disk, err = diskwatch.Open(diskwatch.Config{
		Store:         st,
		Inventory:     st.Inventory,
		Checkpoints:   ix.checkpoints,
		CacheDirs:     ix.cacheDirs(),
		DataDir:       ix.cfg.DataDir,
		MirrorDir:     mirror.Dir(ix.cfg.MirrorTo),
		ReserveBytes:  uint64(st.MinFree()),
		QuotaBytes:    ix.cfg.DiskQuotaBytes,
		FreezePercent: ix.cfg.FreezePercent,
		RestartHold:   ix.cfg.AwayFor,
		Follows:       ix.poolFollows,
		Unfreezing:    func() { ix.replica.Unfreezing() },
		Log:           ix.log,
		Registerer:    ix.registry,
	})
	if err != nil {
		return err
	}
	ix.useSimulatedMachine()
	ix.limitCaches()
	st.PausesChains.Store(new(ix.disk.PausesChains))
	ix.member = ix.newMember()
	ix.ingester, err = ingest.Open(ingest.Config{
		Peers:       ix.peers(),
		Store:       st,
		Dial:        func(ai peer.AddrInfo) (ingest.Publisher, error) { return ix.client.Publisher(ai) },
		Allowance:   ix.cfg.PublisherAllowance,
		Allow:       ix.admitPoll,
		Closed:      ix.isClosed,
		MayPublish:  ix.policy.MayPublish,
		MaySign:     ix.policy.MaySign,
		Reached:     ix.liveness.Reached,
		IsFailing:   ix.liveness.IsFailing,
		Mirror:      ix.mirror,
		MirrorFrom:  ix.mirrorFrom,
		MemoryBytes: ix.cfg.IngestMemory,
		Processors:  ix.cfg.Processors,
		Logger:      ix.log, Registerer: ix.registry, Tracers: ix.cfg.Tracers,
	})
	if err != nil {
		return err
	}
	ix.closers = append(ix.closers, ix.ingester.Close)
	ix.liveness.SetSyncer(ix.ingester)
	if ix.member != nil {
		ix.member.SetIngester(ix.ingester)
		ix.registry.MustRegister(ix.member.CopyRatio())
	}
	if ix.cfg.Gossip != nil {
		cfg := *ix.cfg.Gossip
		cfg.Registerer = ix.registry
		if ix.gossip, err = gossip.Open(cfg); err != nil {
			return err
		}
		ix.closers = append(ix.closers, ix.gossip.Close)
	}
	ix.handover = ix.newHandover()
	if err := ix.noticeRestore(); err != nil {
		return err
	}
	ix.restored = ix.openRestored()
	ix.lag = ix.newLagWatch()
	ix.replica = ix.newReplicaReporter()
	ix.finder = ix.newFinder()
	if ix.cfg.hooks.Opened != nil {
		ix.cfg.hooks.Opened(ix.finder, ix.policy.AllowedFromFallback)
	}
	if err := ix.openFallback(); err != nil {
		return err
	}
	ix.forClients = ix.withFallback(ix.cfg.Denylist.Finder(ix.finder, true))
	ix.intake = ix.newIntake()
	ix.reader = ix.newReader()
	ix.followOnly = ix.openFollowOnly()
	if ix.follower, err = ix.newFollower(); err != nil {
		return err
	}
	ix.status = ix.newStatus()
	ix.board = ix.newBoard()
	ix.admin = local{
		Keeper:   ix.newRoleKeeper(),
		Operator: ix.newOperator(),
		Registry: ix.newRegistry(),
	}
	ix.log.Info("opened", "data", ix.cfg.DataDir, "frozen", st.Frozen(), "publishers", len(st.Publishers()), "elapsed", time.Since(start))
	return nil
}

// ID returns the indexer's peer ID.
func (ix *Indexer) ID() peer.ID { return ix.id }

// Finder returns a find.Finder that gives the answers that clients get over HTTP: it reads the indexer's store, applies Config.Denylist,
// and uses Config.Fallback. A result of the fallback has a Source. Providers, Provider and Stats describe only this indexer.
func (ix *Indexer) Finder() find.Finder { return ix.forClients }

// P2PAddrs returns the addresses of the gossip host, including /p2p/. It returns nil if gossip is disabled.
func (ix *Indexer) P2PAddrs() []multiaddr.Multiaddr {
	if ix.gossip == nil {
		return nil
	}
	return ix.gossip.Addrs()
}

// Run serves until ctx is canceled or a component fails. It returns once the listeners have drained and ingest has
// stopped. The store stays open until Close. After ErrReopen, the caller must close the indexer and open it again.
func (ix *Indexer) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	serve := func(ln net.Listener, h http.Handler) {
		if ln != nil {
			g.Go(func() error { return api.Serve(ctx, ln, h, ix.log) })
		}
	}
	if share := ix.cfg.hooks.ShareMetrics; share != nil {
		withdraw := share(ix.registry)
		defer withdraw()
	}
	scrape := promhttp.HandlerFor(metrics.WithRuntime(ix.registry), promhttp.HandlerOpts{})
	if ix.cfg.Find != nil {
		g.Go(func() error {
			return api.ServeDraining(ctx, ix.cfg.Draining, ix.cfg.Find, fastpath.Handler{Handler: ix.findHandler(ctx)}, ix.log)
		})
	}
	if ix.cfg.Ingest != nil {
		serve(fastpath.RawListener(ix.cfg.Ingest), ix.poolPolicy.Gate(ix.ingestHandler()))
	}
	if link := ix.cfg.hooks.Announces; link != nil {
		g.Go(ix.afterPolicy(ctx, func(ctx context.Context) error {
			link.Serve(ctx, ix.intake.ReceiveAnnounce)
			return nil
		}))
	}
	status := ix.syncStatus()
	serve(ix.cfg.Admin, api.Below("/sync/", status, ix.meter.Handler(admin.NewHandler(ix.Admin(), admin.HandlerConfig{
		Token: ix.cfg.Access.Token, Callers: ix.cfg.Access.Callers, Insecure: ix.cfg.Access.Insecure, Audit: ix.cfg.Access.Audit,
		Check:    func(context.Context) error { return ix.store.Probe() },
		Operator: ix.Operator(), Registry: ix.Registry(), LogLevel: ix.cfg.LogLevel, Reload: ix.cfg.Reload,
		Ingest: ix.IngestOperator(), Node: ix.Node(), Roles: ix.Roles(), States: statelist.Source(ix.status.States),
		Snapshots: ix.Snapshots(), Health: ix.board, Assigners: ix.assigners.AdminHandler(), PoolState: ix.poolState,
		Metrics: scrape, Pprof: true, Logger: ix.log,
	}))))
	relayMetering := http.StripPrefix(relay.Path, ix.meter.Handler(http.NotFoundHandler()))
	serve(ix.cfg.Relay, api.Below(relay.Path+metering.Path, relayMetering,
		relay.NewHandler(ix.newRelayStore(), relay.Config{Token: ix.cfg.RelayToken, Logger: ix.log, Registerer: ix.registry})))
	serve(ix.cfg.Metrics, ix.board.Beside(scrape))
	serve(ix.cfg.Mirror, ix.mirrorHandler)
	g.Go(ix.afterPolicy(ctx, ix.ingester.Run))
	if ix.member != nil {
		g.Go(ix.afterPolicy(ctx, ix.member.Run))
		g.Go(func() error { return ix.newRestorer().Run(ctx) })
	}
	g.Go(func() error { return ix.follower.Run(ctx) })
	if len(ix.cfg.FollowOnly) > 0 {
		g.Go(func() error { return ix.followOnly.awaitDecisions(ctx) })
	}
	g.Go(func() error { return ix.disk.Run(ctx) })
	if ix.cfg.AssignedOnly {
		g.Go(func() error { return ix.reconciler.Run(ctx) })
		g.Go(func() error { return ix.followPoolPolicy(ctx) })
		g.Go(func() error {
			return runPeriodically(ctx, restore.CatchUpInterval, func() { ix.restored.CatchUp(ctx) })
		})
	}
	if ix.mirror != nil && ix.cfg.MirrorPruneInterval > 0 {
		g.Go(ix.afterPolicy(ctx, ix.newMirrorPruner().Run))
	}
	if interval := cmp.Or(ix.cfg.ScrubInterval, DefaultScrubInterval); interval > 0 {
		g.Go(func() error { return ix.damage.Scrub(ctx, interval) })
	}
	g.Go(ix.afterPolicy(ctx, func(ctx context.Context) error { return runPeriodically(ctx, minPause, ix.resume) }))
	g.Go(func() error { return runPeriodically(ctx, minPause, ix.limitCaches) })
	g.Go(func() error {
		ix.catchUp(ctx)
		return nil
	})
	if ix.cfg.AwayFor > 0 {
		g.Go(func() error { ix.prepareRestart(ctx); return nil })
	}
	readmitter := &policy.Readmitter{Policy: ix.policy, Store: ix.store, Sync: ix.liveness.Sync}
	g.Go(ix.afterPolicy(ctx, func(ctx context.Context) error { return runPeriodically(ctx, minPause, readmitter.Check) }))
	g.Go(func() error { return ix.board.Run(ctx) })
	g.Go(ix.afterPolicy(ctx, ix.liveness.Run))
	g.Go(func() error { return runPeriodically(ctx, minPause, ix.restored.UpdateWaiting) })
	g.Go(func() error {
		var taken growth.Forecast
		return runPeriodically(ctx, lag.Interval, func() {
			ix.lag.Measure(ctx)
			taken.Add(time.Now(), float64(ix.ingester.Multihashes()))
			ix.taken.Store(math.Float64bits(taken.Rate()))
		})
	})
	g.Go(func() error {
		return runPeriodically(ctx, growth.SampleInterval, func() {
			ix.store.ChangeLog.Note(ix.rates.Update(time.Now(), ix.store.PutCounts())...)
		})
	})
	if ix.gossip != nil {
		g.Go(func() error { return ix.gossip.Run(ctx, ix.intake.ReceiveAnnounce) })
	}
	return g.Wait()
}

// SetFreezePercent replaces Config.FreezePercent. The change takes effect within ten seconds. A full indexer unfreezes if
// the new limit leaves it ample room. percent must not be 0.
func (ix *Indexer) SetFreezePercent(percent float64) { ix.disk.SetLimit(percent) }

// Close closes the store and the other components. It is idempotent, and may be called without Run.
func (ix *Indexer) Close() error { return ix.close() }

func (ix *Indexer) closeComponents() (err error) {
	start := time.Now()
	for _, end := range slices.Backward(ix.closers) {
		err = errors.Join(err, end())
	}
	ix.log.Info("closed", "elapsed", time.Since(start))
	return err
}
