// Package frontend implements the frontend, which serves lookups for an entire pool. It queries the indexers that may
// have a key, and merges their results.
//
//	clients ──► frontend ──► indexers
//	               │ └─────► other frontends, if they partition the key space
//	               └───────► assigners: the list of indexers, and which content each stores
//
// A frontend learns which servers exist from the pool file (package members), the assigners (assignerset.go) and the
// other frontends (frontends.go). Package fanout queries the indexers, and package filter tracks their fingerprints. A
// Frontend connects these components, and its loops in follow.go propagate changes.
//
// A frontend keeps only caches on disk, so a pool may have any number of frontends.
package frontend

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/find/deny"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/api/internal/direct"
	"github.com/signpost-index/signpost/api/internal/fanout"
	"github.com/signpost-index/signpost/internal/base/metrics"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/hooks"
	"github.com/signpost-index/signpost/internal/cluster/httpclients"
	"github.com/signpost-index/signpost/internal/cluster/members"
	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
	"github.com/signpost-index/signpost/internal/cluster/process"
	"github.com/signpost-index/signpost/internal/features/fallback"
	"github.com/signpost-index/signpost/internal/features/filter"
	"github.com/signpost-index/signpost/internal/features/site"
	"github.com/signpost-index/signpost/internal/network/fastpath"
	"github.com/signpost-index/signpost/internal/network/host"
	"github.com/signpost-index/signpost/internal/network/tracing"
)

// Config configures a frontend. It requires Listener, and at least one of Members, PoolFile, Assigner, Assigners and
// CurrentAssigners. The frontend queries the indexers from all of these sources.
type Config struct {
	Listener net.Listener // for lookups
	Metrics  net.Listener // for metrics and health conditions; may be nil

	Members  []admin.PoolMember // Find is required; Ingest is the only other field used
	PoolFile string             // reloaded when it changes
	Assigner string             // base URL
	// Assigners are the base URLs of further assigners. The frontend also discovers those that are not listed.
	Assigners []string
	// CurrentAssigners, if not nil, is called every second. It returns the base URLs that replace Assigner and Assigners.
	CurrentAssigners func() []string
	// Token returns a token that the assigners and indexers accept, which is needed to list the pool's members from another machine
	// or as another user. It is called for each request, and may be nil.
	Token func() string
	// Announces, if not nil, serves /announce and /ingest/announce on Listener.
	Announces http.Handler
	// Local may be nil. Lookups prefer it to other replicas, and read it directly. That bypasses the indexer's denylist, so
	// Denylist must include it.
	//
	// This is an implementation detail of Signpost.
	Local *LocalIndexer
	// Resolver is the host:port of the DNS server for names in PoolFile and Frontends. If it is empty, the system
	// resolver is used.
	Resolver string
	// Zone is the frontend's zone, and may be empty. Lookups prefer the indexers of that zone.
	Zone string

	// IndexSecret is the pool's index secret. If it is set, the frontend keeps a filter of each indexer's keys, and
	// queries only the indexers that may have a key.
	IndexSecret []byte
	// FilterMemory limits the memory used by filters, in bytes. Zero means filter.DefaultMemory, and a negative value
	// disables filters.
	FilterMemory int64
	FilterDir    string // persists fingerprints and discovered assigners; "" keeps them only in memory
	// Frontends are the base URLs of all frontends that partition the key space, including this one.
	Frontends []string

	// CacheFor is how long the frontend caches a complete answer with results. Zero disables the cache.
	CacheFor time.Duration
	// CachePolicy sets how long CDNs and browsers may cache lookup responses. If it is nil, the default lifetimes
	// apply. The caller may change it while the frontend runs.
	CachePolicy *api.CachePolicy
	// Denylist lists the content for which the frontend denies lookups. It may be nil. The caller is responsible for
	// reloading it when its file changes.
	Denylist *deny.List
	// Fallback is the base URL of another IPNI index, which is asked when a lookup has no result. It may be empty.
	Fallback string
	// FallbackRate limits the requests per second to Fallback. It defaults to 500.
	FallbackRate int
	// FallbackMerge also sends the lookups that have results to Fallback, and adds its results.
	FallbackMerge bool
	// ClientLimit is the rate limit on each client's lookups. Its Registerer is ignored.
	ClientLimit api.LimitConfig
	// AllowPrivate allows the provider checks of the search page to connect to private and loopback addresses. It also
	// keeps such addresses in the results of Fallback.
	AllowPrivate bool
	// Draining is closed by the caller some time before it cancels the context of Run. The frontend then asks clients
	// to close their connections. It may be nil.
	Draining <-chan struct{}
	Tracers  trace.TracerProvider // creates spans for lookups; nil disables tracing
	Version  string
	Logger   *slog.Logger // may be nil

	host  host.Host      // set by OpenOn
	hooks hooks.Frontend // set by OpenOn
}

// LocalIndexer is an indexer that runs in the frontend's process.
//
// This is an implementation detail of Signpost.
type LocalIndexer struct {
	Finder find.Finder
	// URL returns the base URL under which the pool lists the indexer's find API.
	URL func() string
}

// Validate returns an error if the configuration is invalid. It reads no files and ignores the listeners. Errors refer
// to settings by the names of the flags of signpost frontend.
func (c Config) Validate() error {
	switch {
	case len(c.Members) == 0 && c.PoolFile == "" && len(c.assignerURLs()) == 0 && c.CurrentAssigners == nil:
		return errors.New("--pool or --assigner is required: the frontend must know its indexers")
	case len(c.Frontends) > 0 && (len(c.IndexSecret) == 0 || c.FilterMemory < 0):
		return errors.New(
			"--frontends requires --index-secret and a --filter-memory above 0, because it shards the filters across frontends")
	}
	if _, err := userinput.Zone(c.Zone); err != nil {
		return fmt.Errorf("--zone: %w", err)
	}
	if err := fallback.Validate(c.Fallback, c.FallbackRate); err != nil {
		return fmt.Errorf("--fallback: %w", err)
	}
	for _, u := range c.assignerURLs() {
		if _, err := api.ParseBaseURL(u); err != nil {
			return fmt.Errorf("--assigner: %w", err)
		}
	}
	for _, u := range c.Frontends {
		if _, err := frontendLine(u); err != nil {
			return fmt.Errorf("--frontends: %w", err)
		}
	}
	return nil
}

// assignerURLs returns the non-empty URLs of the configured assigners.
func (c Config) assignerURLs() []string {
	if c.CurrentAssigners != nil {
		return c.CurrentAssigners()
	}
	return slices.DeleteFunc(append([]string{c.Assigner}, c.Assigners...), func(u string) bool { return u == "" })
}

// Frontend serves lookups for a pool. It is safe for concurrent use.
type Frontend struct {
	cfg       Config
	log       *slog.Logger
	id        peer.ID
	http      *http.Client // for indexers, the assigner and other frontends
	registry  *prometheus.Registry
	started   time.Time
	lookups   metrics.Lookups
	quality   atomic.Pointer[quality] // nil until the second sample
	file      *members.File           // nil without a pool file
	names     *members.Names
	assigners *assignerSet // nil if no assigner is configured
	others    *sharers     // nil if Config.Frontends is empty
	filters   *filter.Pool // nil if every lookup queries all indexers
	finder    *fanout.Finder
	reader    *direct.Reader // reads Config.Local; nil without it
	shared    *fanout.Shared // wraps f.finder, and forwards lookups to the other frontends
	fallback  *fallback.Fallback
	clients   *api.Limit
	visitors  *api.Limit // rate limit for provider checks
	board     *health.Board

	policy         *poolpolicy.Tracker
	policyFailures wait.Streak
	assignerLacks  atomic.Bool // an assigner has last reported that the pool lacks followed content

	indexers  backendSet // connections to the indexers
	frontends backendSet // connections to the other frontends
	closeIdle func()     // closes the HTTP client's idle connections

	processes  *process.Tracker           // notices restarts of indexers
	asked      atomic.Pointer[memberList] // the members that lookups currently use
	lines      []admin.PoolLine           // content of the pool file; owned by followMembers
	assigned   memberList                 // listed by the assigners; owned by followMembers
	relayed    memberList                 // named by indexers while no assigner responds; owned by followMembers
	completeAt time.Time                  // when an assigner last listed all indexers; owned by followMembers
	reload     chan struct{}              // signalled by Reload; capacity 1
	polled     chan struct{}              // signalled after each poll of an assigner; capacity 1
}

// Open creates a frontend. It reads the pool file, and asks DNS and the assigners for the indexers, but serves nothing
// yet. It succeeds even if no assigner responds. The Frontend owns the listeners once Open has returned without error.
func Open(ctx context.Context, cfg Config) (*Frontend, error) {
	return OpenOn(ctx, host.Host{}, hooks.Frontend{}, cfg)
}

// OpenOn is like Open, on the given host. It is internal to Signpost, and may change.
//
// This is an implementation detail of Signpost. Use [Open].
func OpenOn(ctx context.Context, h host.Host, callbacks hooks.Frontend, cfg Config) (*Frontend, error) {
	cfg.host, cfg.hooks = h, callbacks
	if cfg.Listener == nil {
		return nil, errors.New("frontend: no listener")
	}
	return open(ctx, cfg, httpclients.Member(h))
}

func open(ctx context.Context, cfg Config, hc *http.Client) (*Frontend, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	cfg.Zone, _ = userinput.Zone(cfg.Zone) // Validate has checked it
	key, _, err := crypto.GenerateEd25519Key(rand.Reader)
	if err != nil {
		return nil, err
	}
	f := &Frontend{cfg: cfg, log: cfg.Logger, http: hc, registry: prometheus.NewRegistry()}
	f.policy = poolpolicy.NewTracker()
	f.reload = make(chan struct{}, 1)
	f.polled = make(chan struct{}, 1)
	f.asked.Store(new(memberList))
	f.started = time.Now()
	f.lookups.From = f.registry
	if f.id, err = peer.IDFromPrivateKey(key); err != nil {
		return nil, err
	}
	f.processes = process.Track(hc)
	untraced := *hc // the tracing transport does not forward CloseIdleConnections
	f.closeIdle = untraced.CloseIdleConnections
	if cfg.Tracers != nil {
		tracing.Client(hc, cfg.Tracers)
	}
	if cfg.Denylist != nil {
		f.registry.MustRegister(cfg.Denylist)
	}
	if f.names, err = cfg.newNames(f.vanishedFor); err != nil {
		return nil, err
	}
	f.registry.MustRegister(f.names.Failures)
	if cfg.PoolFile != "" {
		f.file = &members.File{Path: cfg.PoolFile, FindOnly: true, Note: func(text string, err error) {
			if err == nil {
				text = "reloaded"
			}
			cfg.logResolution(text, err)
		}}
	}
	if f.assigners, err = f.newAssignerSet(); err != nil {
		return nil, err
	}
	if len(cfg.Frontends) > 0 {
		if f.others, err = newSharers(cfg, f.id.String(), hc); err != nil {
			return nil, err
		}
	}
	asking := fanout.Config{Zone: cfg.Zone, CacheFor: cfg.CacheFor, Logger: f.log, Registerer: f.registry}
	if len(cfg.IndexSecret) > 0 && cfg.FilterMemory >= 0 {
		f.filters = filter.NewPool(filter.Config{Secret: cfg.IndexSecret, HTTP: hc, MemoryBytes: cfg.FilterMemory,
			Dir: cfg.FilterDir, Logger: f.log, Registerer: f.registry})
		asking.Filters = poolFilters{f.filters}
	}
	if cfg.Local != nil {
		f.reader = direct.NewReader(cfg.Local.Finder, cfg.Local.URL)
	}
	f.finder = fanout.New(asking)
	f.shared = f.finder.Share()
	limit := cfg.ClientLimit
	limit.Registerer = f.registry
	f.clients, f.visitors = api.NewLimit(limit), api.NewLimit(site.CheckLimit(limit))
	if err := f.openFallback(); err != nil {
		return nil, err
	}
	f.board = f.newBoard()
	return f, f.findMembers(ctx)
}

// ID returns the frontend's peer ID, which changes with each start.
func (f *Frontend) ID() peer.ID { return f.id }

// MaxCacheFor is the longest value of Config.CacheFor with which the documented guarantees hold.
const MaxCacheFor = fanout.DefaultCacheFor

// SetCacheFor replaces Config.CacheFor.
func (f *Frontend) SetCacheFor(d time.Duration) { f.finder.SetCacheFor(d) }

// SetClientLimit replaces Config.ClientLimit.
func (f *Frontend) SetClientLimit(limit api.LimitConfig) {
	f.clients.Set(limit)
	f.visitors.Set(site.CheckLimit(limit))
}

// Reload makes a running frontend reread the pool file, even if it has not changed. It does not wait for the result,
// which is logged.
func (f *Frontend) Reload() { wait.Wake(f.reload) }

// Run serves until ctx ends or a component fails. It returns after all components have stopped.
func (f *Frontend) Run(ctx context.Context) error {
	defer f.Close()
	f.started = time.Now() // restart the grace period, because Open may have waited for an assigner
	g, ctx := errgroup.WithContext(ctx)
	if f.reader != nil {
		f.reader.StartWorkers(ctx)
	}
	g.Go(func() error {
		f.finder.AwaitHoldings(ctx) // connections wait in the listener's queue
		return api.ServeDraining(ctx, f.cfg.Draining, f.cfg.Listener, fastpath.Handler{Handler: f.handler()}, f.log)
	})
	if share := f.cfg.hooks.ShareMetrics; share != nil {
		withdraw := share(f.registry)
		defer withdraw()
	}
	if f.cfg.Metrics != nil {
		handler := f.board.Beside(promhttp.HandlerFor(metrics.WithRuntime(f.registry), promhttp.HandlerOpts{}))
		g.Go(func() error { return api.Serve(ctx, f.cfg.Metrics, handler, f.log) })
	}
	g.Go(func() error { return f.board.Run(ctx) })
	g.Go(func() error { return f.sampleQuality(ctx) })
	g.Go(func() error { return f.followMembers(ctx) })
	g.Go(func() error { return f.finder.FollowHoldings(ctx, f.holdings) })
	if f.assigners != nil {
		g.Go(func() error { return f.assigners.run(ctx) })
	}
	if f.cfg.hooks.Fallback != nil {
		g.Go(func() error { return f.followFallback(ctx) })
	}
	if f.filters != nil {
		g.Go(func() error { return f.filters.Run(ctx) })
	}
	if f.others != nil {
		g.Go(func() error { return f.followFrontends(ctx) })
	}
	err := g.Wait()
	if err == nil && f.assigners != nil {
		f.assigners.sayGoodbye(context.WithoutCancel(ctx))
	}
	return err
}

// Close releases the listeners and connections of a frontend that was never run. After Run it does nothing.
func (f *Frontend) Close() {
	_ = f.cfg.Listener.Close() // either Run has already closed it, or it was never served
	if f.cfg.Metrics != nil {
		_ = f.cfg.Metrics.Close() // also already closed, or never served
	}
	f.indexers.keepOnly(nil)
	f.frontends.keepOnly(nil)
	f.fallback.Close()
	f.closeIdle()
}

// poolFilters adapts a filter.Pool to fanout.Filters.
type poolFilters struct{ *filter.Pool }

func (p poolFilters) Look(key uint64) ([]fanout.Filter, bool) {
	may, ok := p.Pool.Look(key)
	filters := make([]fanout.Filter, len(may))
	for n, f := range may {
		filters[n] = f
	}
	return filters, ok
}

func (p poolFilters) Of(backend string) fanout.Filter {
	if f := p.Pool.Of(backend); f != nil {
		return f
	}
	return nil
}
