package assigner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/announce/gossip"
	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner/internal/announces"
	"github.com/signpost-index/signpost/assigner/internal/charts"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/operators"
	"github.com/signpost-index/signpost/assigner/internal/pages"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/assigner/internal/roster"
	"github.com/signpost-index/signpost/internal/clients"
	"github.com/signpost-index/signpost/internal/frontends"
	"github.com/signpost-index/signpost/internal/memo"
	"github.com/signpost-index/signpost/internal/metrics"
)

// Defaults of Config.
const (
	DefaultPollInterval = 2 * time.Second
	DefaultCallTimeout  = 5 * time.Second
	DefaultGrace        = 5 * time.Minute
	DefaultMoves        = 600
)

// Config of an assigner.
type Config struct {
	// Key is the assigner's identity, shown on the pool page. It may be nil.
	Key crypto.PrivKey
	// Listener is where announces and the read-only pages are served. Run
	// closes it.
	Listener net.Listener
	// AdvertiseURL is the base URL at which frontends reach Listener. If it is empty, they use the listener's port at the
	// address from which the assigner connects to the indexers. Frontends can discover only an assigner that has a Key.
	AdvertiseURL string
	// Gossip receives announces in addition to Listener. It may be nil. The caller
	// closes it after Run has returned.
	Gossip *gossip.Node
	// The caller closes Draining some time before the context of Run ends. Clients are then
	// asked to close their connections. Nil: they are not asked.
	Draining <-chan struct{}
	// Members are the pool, at least one, unless Operating names a pool file, which adds others.
	Members []admin.PoolMember
	// Operating has the operator's API and files.
	Operating Operating
	// Replication is how many active indexers each publisher gets, at least 1.
	Replication int
	// PollInterval is the time between two looks at one indexer; 0 means
	// DefaultPollInterval.
	PollInterval time.Duration
	// CallTimeout bounds each look, step and forward; 0 means
	// DefaultCallTimeout. More than 30 seconds without the beginning of an
	// answer are never waited for ([api.NewHTTPClient]).
	CallTimeout time.Duration
	// Grace is how long an indexer that does not answer keeps its publishers. For as
	// long, an indexer that was never read delays new assignments. 0 means
	// DefaultGrace.
	Grace time.Duration
	// Moves is how many publishers an hour the assigner moves to balance load; 0 means
	// DefaultMoves, negative none.
	Moves int
	// ReadToken returns the admin token in a member's TokenFile. It is needed
	// only if a member has one, and is called by Open and SetPool.
	ReadToken func(file string) (string, error)
	// Announces says where announces are kept and forwarded.
	Announces AnnounceConfig
	// Logger may be nil.
	Logger *slog.Logger
	// Registerer gets the metrics; it may be nil.
	Registerer prometheus.Registerer
}

// Validate says what is wrong with the configuration, if anything.
func (c Config) Validate() error {
	switch {
	case c.Listener == nil:
		return errors.New("assigner: no listener")
	case c.Replication < 1:
		return fmt.Errorf("assigner: replication %d, want at least 1", c.Replication)
	case c.PollInterval < 0, c.CallTimeout < 0, c.Grace < 0:
		return errors.New("assigner: negative interval")
	}
	if _, err := api.ParseBaseURL(c.AdvertiseURL); err != nil && c.AdvertiseURL != "" {
		return fmt.Errorf("assigner: advertised URL: %w", err)
	}
	if err := c.Announces.validate(c.Gossip != nil); err != nil {
		return err
	}
	if c.Operating.PoolFile != "" && len(c.Members) == 0 {
		return nil
	}
	return roster.Validate(c.Members)
}

// Assigner is one assigner. It is safe for concurrent use.
type Assigner struct {
	cfg             Config
	id              peer.ID
	pool            *pool.Pool
	http            *http.Client
	outside         *http.Client // for announces beyond the pool
	links           links
	standby         *announces.Standby // nil: it stands by for no other
	announces       *announces.Table
	announceMetrics *announces.Metrics
	intents         *intents.Store
	events          *events.Log
	covered         memo.Last[struct{}, []byte] // the answer of coverage
	board           *health.Board
	pages           *pages.Pages
	operators       *operators.Operators
	charts          *charts.Day
	frontends       frontends.Reports
	peers           peers
}

// links are the ways out of the assigner, which tests replace.
type links struct {
	connect func(m admin.PoolMember, token string) (pool.Client, error)
	send    func(ctx context.Context, ingestURL string, a message.Announce) error
	forward func(ctx context.Context, baseURL string, a message.Announce) error // beyond the pool
	probe   func(ctx context.Context, ingestURL string, a message.Announce) ([]byte, error)
	healthy func(ctx context.Context, baseURL string) error
	journal announces.JournalConfig // without Dir
	// closeIdle closes the idle connections to members. It may be nil.
	closeIdle func()
}

// Open makes an assigner. It calls no indexer yet; Run does.
func Open(cfg Config) (*Assigner, error) {
	hc, outside := clients.Member(), clients.Outside()
	untimed := *hc
	untimed.Timeout = 0 // a context bounds each announce; Timeout would cost two goroutines for each
	sender := message.NewSender(&untimed)
	a, err := open(cfg, links{
		connect: func(m admin.PoolMember, token string) (pool.Client, error) {
			return pool.Connect(m, hc, token)
		},
		send:    sender.Send,
		forward: message.NewSender(outside).Send,
		probe:   sender.SendProbe,
		healthy: func(ctx context.Context, baseURL string) error { return announces.Healthy(ctx, hc, baseURL) },

		closeIdle: hc.CloseIdleConnections,
	})
	if err != nil {
		return nil, err
	}
	a.http, a.outside = hc, outside
	return a, nil
}

func open(cfg Config, l links) (*Assigner, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	a := &Assigner{
		cfg:             cfg,
		links:           l,
		announceMetrics: metrics.New[announces.Metrics](cfg.Registerer),
		covered:         memo.Last[struct{}, []byte]{Age: coverageAge, Rest: 1},
	}
	if cfg.Key != nil {
		id, err := peer.IDFromPrivateKey(cfg.Key)
		if err != nil {
			return nil, fmt.Errorf("assigner: identity: %w", err)
		}
		a.id = id
	}
	if err := a.openFiles(); err != nil {
		return nil, err
	}
	a.pool = pool.New(pool.Config{
		ID: a.id, Standby: cfg.Announces.StandbyFor != "", Replication: cfg.Replication, Moves: max(cfg.Moves, 0), PollInterval: cfg.PollInterval, CallTimeout: cfg.CallTimeout, Grace: cfg.Grace,
		Requests: a.intents, Events: a.events,
		MergeMap: func(m *admin.PoolMap, tokenFile string) { a.operators.MergeMap(m, tokenFile) },
		Pending:  a.pending,
		Shared:   a.shared,
		Absent:   func(now time.Time) int { return a.operators.Roster.Absent(now, cfg.Grace) },
		Active:   func() (bool, <-chan struct{}) { return a.standby.State() },
		Announce: func(ctx context.Context, ingest string, an message.Announce) error {
			return l.send(ctx, announces.URL(ingest), an)
		},
		Announced:     func() []peer.ID { return a.announces.Publishers() },
		Got:           func(m *pool.Member, publisher peer.ID) { a.announces.Send(m, publisher) },
		SendAnnounces: func(ctx context.Context, m *pool.Member) { a.announces.RunIndexer(ctx, m) },
		Metrics:       metrics.New[pool.Metrics](cfg.Registerer), Logger: cfg.Logger,
	})
	if err := a.openOperating(); err != nil {
		return nil, err
	}
	if err := a.openAnnounces(); err != nil {
		return a, err
	}
	replicas := pages.NewReplicaWatch(a.operators)
	checks := slices.Concat(a.announces.Checks(), a.operators.Checks(), a.peerChecks())
	checks = append(checks, health.Check{Code: health.UnderReplicated, Look: replicas.Detail})
	a.board = health.New(health.Config{
		Checks: checks, Logger: a.cfg.Logger, Registerer: cfg.Registerer,
		Served: func(now time.Time) health.Report { return a.pages.Health(now) },
	})
	a.pages = pages.New(pages.Config{
		ID: a.id, Operators: a.operators, Charts: a.charts, Frontends: &a.frontends, Board: a.board,
		Replicas: replicas, Announces: a.announces, Assigners: a.assigners,
	})
	if cfg.Registerer != nil {
		cfg.Registerer.MustRegister(a.pages)
	}
	return a, nil
}

func (c Config) withDefaults() Config {
	c.PollInterval = cmp.Or(c.PollInterval, DefaultPollInterval)
	c.CallTimeout = cmp.Or(c.CallTimeout, DefaultCallTimeout)
	c.Grace = cmp.Or(c.Grace, DefaultGrace)
	c.Moves = cmp.Or(c.Moves, DefaultMoves)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c
}

// Health has the conditions of the pool that need attention.
func (a *Assigner) Health() *health.Board { return a.board }

// URL is where the assigner serves, without a path.
func (a *Assigner) URL() string { return "http://" + a.cfg.Listener.Addr().String() }

// SetPool replaces the members of the pool file. A member is identified by its admin
// URL. A member that stays gets its new settings, and its token is read again. A new member
// delays new assignments until it has been read, as at start. The assigner forgets a
// member that is gone, with its assignments; publishers with a kept announce then go
// to other indexers. Members that the operator added or removed stay so. After an
// error the pool is as before.
func (a *Assigner) SetPool(members []admin.PoolMember) error {
	if err := roster.Validate(members); err != nil {
		return err
	}
	return a.operators.Roster.SetLines(linesOf(members))
}

// apply replaces the members of the pool, and closes idle connections, which may lead to former members.
func (a *Assigner) apply(members []admin.PoolMember) error {
	if len(members) > 0 { // names may have no address yet
		if err := roster.Validate(members); err != nil {
			return err
		}
	}
	connected := make([]pool.Connected, 0, len(members))
	for _, m := range members {
		ix, err := a.connect(m)
		if err != nil {
			return fmt.Errorf("pool member %s: %w", m.Admin, err)
		}
		connected = append(connected, pool.Connected{PoolMember: m, Client: ix})
	}
	a.pool.SetMembers(connected, time.Now())
	if a.links.closeIdle != nil {
		a.links.closeIdle()
	}
	return nil
}

func (a *Assigner) connect(m admin.PoolMember) (pool.Client, error) {
	if m.TokenFile == "" {
		return a.links.connect(m, "")
	}
	if a.cfg.ReadToken == nil {
		return nil, fmt.Errorf("token file %s: no way to read it was configured", m.TokenFile)
	}
	token, err := a.cfg.ReadToken(m.TokenFile)
	if err != nil {
		return nil, err
	}
	return a.links.connect(m, token)
}

// Run serves, listens and assigns until ctx ends or the listener or gossip
// fails. When it returns, all it started has ended. It may be called once.
func (a *Assigner) Run(ctx context.Context) error {
	a.pool.Begin()
	defer a.Close()
	g, ctx := errgroup.WithContext(ctx)
	start := func(what string, run func(context.Context) error) {
		g.Go(func() error {
			if err := run(ctx); err != nil && ctx.Err() == nil {
				return fmt.Errorf("assigner: %s: %w", what, err)
			}
			return nil
		})
	}
	start("announces", a.announces.Run)
	start("serve", func(ctx context.Context) error {
		return api.ServeDraining(ctx, a.cfg.Draining, a.cfg.Listener, a.handler(), a.cfg.Logger)
	})
	start("health", a.board.Run)
	start("heartbeats", a.runHeartbeats)
	a.operate(start)
	a.cfg.Logger.Info("assigner started", "id", a.id, "url", a.URL(), "members", len(a.pool.Members(time.Now())))
	a.pool.Run(ctx)
	return g.Wait()
}

// Close releases the files and listeners of an assigner that was never run. After Run
// it does nothing.
func (a *Assigner) Close() {
	_ = a.cfg.Listener.Close() // Run has closed it already, or no client waits on it
	if ln := a.cfg.Operating.Admin; ln != nil {
		_ = ln.Close() // as the other
	}
	if a.announces != nil { // else Open failed
		a.announces.Close()
	}
	if a.http != nil {
		a.http.CloseIdleConnections()
		a.outside.CloseIdleConnections()
	}
}
