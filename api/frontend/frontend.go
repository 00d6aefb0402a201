// Package frontend is the frontend: it answers lookups for a whole pool. It asks the
// indexers that may have a key, and merges their answers.
//
//	clients ──► frontend ──► indexers
//	               │ └─────► other frontends, if they share the keys
//	               └───────► assigners: which indexers there are, and what they hold
//
// The pool file (package members), the assigners (assignerset.go) and the other frontends (frontends.go) determine
// which servers exist. Package fanout asks the indexers, and package filter follows their fingerprints. A Frontend
// connects these components, and its loops in follow.go propagate changes.
//
// A frontend keeps only caches on disk, so a pool may have any number of frontends.
package frontend

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/adstatus"
	"github.com/signpost-index/signpost/api/fanout"
	"github.com/signpost-index/signpost/api/filter"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/find/deny"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/api/routing"
	"github.com/signpost-index/signpost/api/tracing"
	"github.com/signpost-index/signpost/internal/clients"
	"github.com/signpost-index/signpost/internal/members"
	"github.com/signpost-index/signpost/internal/metrics"
	"github.com/signpost-index/signpost/internal/reach"
	"github.com/signpost-index/signpost/internal/wait"
	"github.com/signpost-index/signpost/store/keyset"
)

// Config of a frontend. Listener is required, and at least one of Members, PoolFile,
// Assigner and Assigners: the frontend asks all indexers that they name.
type Config struct {
	Listener net.Listener // for lookups
	Metrics  net.Listener // for metrics and health conditions; nil: not served

	Members  []admin.PoolMember // of which Find is required, and Ingest is used
	PoolFile string             // read again when it changes
	Assigner string             // base URL
	// Assigners are the base URLs of further assigners. The frontend also discovers those that are not listed.
	Assigners []string
	Resolver  string // host:port of the DNS server for names in PoolFile and Frontends; "": the system's

	// IndexSecret is the pool's. With it the frontend follows which keys each indexer has,
	// and asks only those that may have a key.
	IndexSecret []byte
	// FilterMemory bounds the keys in memory, in bytes. 0 is filter.DefaultMemory; negative:
	// no keys are followed.
	FilterMemory int64
	FilterDir    string // keeps fingerprints and discovered assigners across restarts; "": memory only
	// Frontends are the base URLs of all frontends that share the keys, this one included.
	Frontends []string

	// CacheFor is how long the frontend repeats a complete answer with results; 0: never.
	CacheFor time.Duration
	// CachePolicy sets how long CDNs and browsers may cache lookup responses. If it is nil, the default lifetimes apply.
	// The caller may change it while the frontend runs.
	CachePolicy *api.CachePolicy
	// Denylist lists what the frontend does not answer lookups for; nil denies nothing. The
	// caller keeps it up to date with its file.
	Denylist *deny.List
	// ClientLimit is how many lookups each client may ask for. Its Registerer is not used.
	ClientLimit api.LimitConfig
	// AllowPrivate lets visitors of the search page have providers checked at private and loopback addresses.
	AllowPrivate bool
	// The caller closes Draining some time before the context of Run ends. Clients are then
	// asked to close their connections. Nil: they are not asked.
	Draining <-chan struct{}
	Tracers  trace.TracerProvider // make spans of lookups; nil makes none
	Version  string
	Logger   *slog.Logger // may be nil
}

// Validate says what is wrong with the settings, if anything. It reads no files and ignores
// the listeners. Errors name settings as the flags of signpost frontend.
func (c Config) Validate() error {
	switch {
	case len(c.Members) == 0 && c.PoolFile == "" && len(c.assignerURLs()) == 0:
		return errors.New("--pool or --assigner is required: the frontend must know its indexers")
	case len(c.Frontends) > 0 && (len(c.IndexSecret) == 0 || c.FilterMemory < 0):
		return errors.New("--frontends needs --index-secret, and --filter-memory above 0: frontends share what they know of keys")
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

// assignerURLs returns the non-empty URLs in Assigner and Assigners.
func (c Config) assignerURLs() []string {
	return slices.DeleteFunc(append([]string{c.Assigner}, c.Assigners...), func(u string) bool { return u == "" })
}

// Frontend is one frontend. It is safe for concurrent use.
type Frontend struct {
	cfg       Config
	log       *slog.Logger
	id        peer.ID
	http      *http.Client // for indexers, the assigner and other frontends
	registry  *prometheus.Registry
	started   time.Time
	lookups   metrics.Lookups
	quality   atomic.Pointer[quality] // nil until the second sample
	file      *members.File           // nil: there is none
	names     *members.Names
	assigners *assignerSet // nil: none is configured
	others    *sharers     // nil: there are none
	filters   *filter.Pool // nil: every indexer is asked for every key
	finder    *fanout.Finder
	shared    *fanout.Shared // finder and the other frontends
	clients   *api.Limit
	visitors  *api.Limit // of checks of providers
	board     *health.Board

	indexers  backendSet // connections to the indexers
	frontends backendSet // connections to the other frontends
	closeIdle func()     // closes the idle connections of http

	asked      atomic.Pointer[[]adstatus.Indexer] // the indexers
	lines      []admin.PoolLine                   // of the pool file; followMembers uses them, and assigned
	assigned   []adstatus.Indexer                 // named by the assigners
	completeAt time.Time                          // when an assigner last named all indexers; followMembers uses it
	reload     chan struct{}                      // Reload was called; has room for one
	polled     chan struct{}                      // an assigner was polled; has room for one
}

// Open creates a frontend. It reads the pool file, and asks DNS and the assigners for the indexers, but serves nothing yet.
// It succeeds even if no assigner responds. The Frontend owns the listeners once Open has returned without error.
func Open(ctx context.Context, cfg Config) (*Frontend, error) {
	if cfg.Listener == nil {
		return nil, errors.New("frontend: no listener")
	}
	return open(ctx, cfg, clients.Member())
}

func open(ctx context.Context, cfg Config, hc *http.Client) (*Frontend, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	key, _, err := crypto.GenerateEd25519Key(rand.Reader)
	if err != nil {
		return nil, err
	}
	f := &Frontend{cfg: cfg, log: cfg.Logger, http: hc, registry: prometheus.NewRegistry()}
	f.reload = make(chan struct{}, 1)
	f.polled = make(chan struct{}, 1)
	f.started = time.Now()
	f.lookups.From = f.registry
	if f.id, err = peer.IDFromPrivateKey(key); err != nil {
		return nil, err
	}
	untraced := *hc // the tracing transport does not pass CloseIdleConnections on
	f.closeIdle = untraced.CloseIdleConnections
	if cfg.Tracers != nil {
		tracing.Client(hc, cfg.Tracers)
	}
	f.registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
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
			cfg.note(text, err)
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
	asking := fanout.Config{CacheFor: cfg.CacheFor, Logger: f.log, Registerer: f.registry}
	if len(cfg.IndexSecret) > 0 && cfg.FilterMemory >= 0 {
		f.filters = filter.NewPool(filter.Config{Secret: cfg.IndexSecret, HTTP: hc, MemoryBytes: cfg.FilterMemory, Dir: cfg.FilterDir, Logger: f.log, Registerer: f.registry})
		asking.Filters = poolFilters{f.filters}
	}
	f.finder = fanout.New(asking)
	f.shared = f.finder.Share()
	limit := cfg.ClientLimit
	limit.Registerer = f.registry
	f.clients, f.visitors = api.NewLimit(limit), api.NewLimit(checksOf(limit))
	f.board = f.newBoard()
	return f, f.findMembers(ctx)
}

// ID is the frontend's peer ID. It changes with each start.
func (f *Frontend) ID() peer.ID { return f.id }

// SetCacheFor replaces Config.CacheFor.
func (f *Frontend) SetCacheFor(d time.Duration) { f.finder.SetCacheFor(d) }

// SetClientLimit replaces Config.ClientLimit.
func (f *Frontend) SetClientLimit(limit api.LimitConfig) {
	f.clients.Set(limit)
	f.visitors.Set(checksOf(limit))
}

// checksOf is how many checks of providers each client may ask for.
func checksOf(limit api.LimitConfig) api.LimitConfig {
	return api.LimitConfig{Rate: reach.Rate, TrustedProxies: limit.TrustedProxies}
}

// Reload has a running frontend read the pool file now, changed or not. The log says what
// became of it.
func (f *Frontend) Reload() { wait.Wake(f.reload) }

// Run serves until ctx ends or a part fails, and returns when all has stopped.
func (f *Frontend) Run(ctx context.Context) error {
	defer f.Close()
	f.started = time.Now() // Open may have waited for an assigner
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return api.ServeDraining(ctx, f.cfg.Draining, f.cfg.Listener, f.handler(), f.log) })
	if f.cfg.Metrics != nil {
		metrics := f.board.Beside(promhttp.HandlerFor(f.registry, promhttp.HandlerOpts{}))
		g.Go(func() error { return api.Serve(ctx, f.cfg.Metrics, metrics, f.log) })
	}
	g.Go(func() error { return f.board.Run(ctx) })
	g.Go(func() error { return f.sampleQuality(ctx) })
	g.Go(func() error { return f.followMembers(ctx) })
	g.Go(func() error { return f.finder.FollowHoldings(ctx, f.holdings) })
	if f.assigners != nil {
		g.Go(func() error { return f.assigners.run(ctx) })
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
	_ = f.cfg.Listener.Close() // Run has closed it already, or no client waits on it
	if f.cfg.Metrics != nil {
		_ = f.cfg.Metrics.Close() // as the other
	}
	f.indexers.keepOnly(nil)
	f.frontends.keepOnly(nil)
	f.closeIdle()
}

// ownPath has the find API of one frontend without the others: it asks the pool's indexers
// itself. Frontends ask one another there. idPath has its ID.
const (
	ownPath = "/signpost/v1/own/"
	idPath  = ownPath + "id"
)

// handler serves lookups, and the states of advertisements.
func (f *Frontend) handler() http.Handler {
	answers := f.cfg.Denylist.Finder(f.shared, true)
	indexers := adstatus.NewPool(func() []adstatus.Indexer { return *f.asked.Load() }, nil)
	status := adstatus.NewHandler(indexers, f.log)
	h := find.NewHandler(answers, find.Config{
		Frontend: true, CachePolicy: f.cfg.CachePolicy, Health: f.ready, Logger: f.log, Registerer: f.registry, Version: f.cfg.Version,
	})
	h = api.Below("/routing/", routing.NewHandler(answers, routing.Config{CachePolicy: f.cfg.CachePolicy, Logger: f.log, Registerer: f.registry}), h)
	h = api.Below(reach.Path, f.visitors.Handler(reach.NewHandler(answers, f.cfg.AllowPrivate)), h)
	h = api.Below(adstatus.PagePath, adstatus.NewPage(answers, indexers), h)
	h = api.Below(adstatus.ProbePath, status, h)
	h = api.Below(adstatus.Path, status, h)
	if f.others != nil {
		alone := find.NewHandler(f.cfg.Denylist.Finder(f.finder, true), find.Config{Frontend: true, LineToken: keyset.Token(f.cfg.IndexSecret), Logger: f.log, Version: f.cfg.Version})
		h = api.Below(ownPath, http.StripPrefix(strings.TrimSuffix(ownPath, "/"), alone), h)
		h = api.Below(idPath, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, f.id.String()) }), h)
	}
	return forPages(f.clients.Handler(tracing.Handler(h, f.cfg.Tracers, true, tracing.Lookups)))
}

// exposed are headers of answers, shared by all, that a web page may read.
var exposed = []string{"Location, Retry-After"}

// forPages lets web pages of other sites ask h: it answers their preflight requests. A path that
// begins with two slashes, as when the base URL ends in one, is read with one: a redirect would not
// reach the page.
func forPages(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "//") {
			r = r.WithContext(r.Context())
			u := *r.URL
			u.Path, u.RawPath = "/"+strings.TrimLeft(u.Path, "/"), ""
			r.URL = &u
		}
		if len(r.Header["Origin"]) > 0 {
			w.Header()["Access-Control-Expose-Headers"] = exposed
		}
		if r.Method != http.MethodOptions || r.Header.Get("Access-Control-Request-Method") == "" {
			h.ServeHTTP(w, r)
			return
		}
		header := w.Header()
		header.Set("Access-Control-Allow-Origin", "*")
		header.Set("Access-Control-Allow-Methods", "GET, HEAD, POST, OPTIONS")
		header.Set("Access-Control-Allow-Headers", strings.Join(r.Header.Values("Access-Control-Request-Headers"), ", "))
		header.Set("Access-Control-Max-Age", "86400")
		w.WriteHeader(http.StatusNoContent)
	})
}

// poolFilters is a filter.Pool as fanout.Filters.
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
