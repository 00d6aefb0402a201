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
	"sync/atomic"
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
	"github.com/signpost-index/signpost/assigner/internal/charts"
	"github.com/signpost-index/signpost/assigner/internal/control"
	"github.com/signpost-index/signpost/assigner/internal/delivery"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/monitor"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/assigner/internal/roster"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/cluster/checkin"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/hooks"
	"github.com/signpost-index/signpost/internal/cluster/httpclients"
	"github.com/signpost-index/signpost/internal/features/follow"
	"github.com/signpost-index/signpost/internal/features/metering"
	"github.com/signpost-index/signpost/internal/network/certexpiry"
	"github.com/signpost-index/signpost/internal/network/fastpath"
	"github.com/signpost-index/signpost/internal/network/host"
)

// Defaults of Config.
const (
	DefaultPollInterval = 2 * time.Second
	DefaultCallTimeout  = 5 * time.Second
	DefaultGrace        = 5 * time.Minute
	DefaultMoves        = 600
)

// Config configures an assigner.
type Config struct {
	// Key is the assigner's identity, shown on the pool page. It may be nil.
	Key crypto.PrivKey
	// Listener serves announces and the read-only pages. Run closes it.
	Listener net.Listener
	// AdvertiseURL is the base URL at which frontends reach Listener. If it is empty, the URL consists of the IP
	// address from which the assigner connects to the indexers, and Listener's port. Frontends can discover the
	// assigner only if Key is set.
	AdvertiseURL string
	// Gossip receives announces in addition to Listener. It may be nil. The caller
	// closes it after Run has returned.
	Gossip *gossip.Node
	// Draining signals an upcoming shutdown, and may be nil. The caller may close this channel some time before it
	// cancels Run's context. The assigner then asks clients to close their connections.
	Draining <-chan struct{}
	// Members lists the indexers of the pool. The members in Operating.PoolFile are added to this list. Members may be
	// empty only if Operating.PoolFile is set.
	Members []admin.PoolMember
	// Operating configures the operator API and the assigner's files.
	Operating Operating
	// Replication is the number of owners that each publisher gets. Zero means two for a new pool, but no more than it
	// has indexers. A pool that already stores content with one replica then keeps that number.
	Replication int
	// PollInterval is the interval between polls of each indexer. Zero means DefaultPollInterval.
	PollInterval time.Duration
	// CallTimeout is the timeout for each poll, step and forwarded announce. Zero means DefaultCallTimeout. Regardless
	// of this value, response headers must arrive within 30 seconds (see [api.NewHTTPClient]).
	CallTimeout time.Duration
	// Grace is how long an unresponsive indexer keeps its publishers. It is also how long new assignments wait for an
	// indexer that has never responded. Zero means DefaultGrace.
	Grace time.Duration
	// Moves is the maximum number of publishers per hour that are moved to balance load. Zero means DefaultMoves, and a
	// negative value disables rebalancing.
	Moves int
	// ReadToken returns the admin token in a member's TokenFile. Open and SetPool call it. It is required only if some
	// member has a token file.
	ReadToken func(file string) (string, error)
	// Announces configures how announces are stored and forwarded.
	Announces AnnounceConfig
	// Follow lists the base URLs of other IPNI indexes to keep up with. The assigner watches their provider lists. When
	// a list shows a new head for a publisher, the pool syncs that publisher. If Follow is set, the assigner also
	// fetches signed heads directly from publishers.
	Follow []string
	// FollowOnly, if not empty, restricts Follow to these publishers, and to the publishers of these providers.
	FollowOnly []peer.ID
	// FollowInterval is the interval between reads of the provider list of each index in Follow. Zero means one minute.
	FollowInterval time.Duration
	// AllowPrivate allows connections to private and loopback addresses, for the publishers of the indexes in Follow.
	AllowPrivate bool
	// Logger may be nil.
	Logger *slog.Logger
	// Registerer is where the metrics are registered. It may be nil.
	Registerer prometheus.Registerer

	host host.Host // set by OpenOn
}

// Validate returns an error if the configuration is invalid.
func (c Config) Validate() error {
	switch {
	case c.Listener == nil:
		return errors.New("assigner: no listener")
	case c.Replication < 0:
		return fmt.Errorf("assigner: replication %d, want at least 1, or 0 for the default", c.Replication)
	case c.PollInterval < 0, c.CallTimeout < 0, c.Grace < 0:
		return errors.New("assigner: negative interval")
	}
	if _, err := api.ParseBaseURL(c.AdvertiseURL); err != nil && c.AdvertiseURL != "" {
		return fmt.Errorf("assigner: advertised URL: %w", err)
	}
	if err := c.Announces.validate(c.Gossip != nil); err != nil {
		return err
	}
	if err := follow.Validate(c.Follow, c.FollowInterval); err != nil {
		return fmt.Errorf("assigner: follow: %w", err)
	}
	if c.Operating.PoolFile != "" && len(c.Members) == 0 {
		return nil
	}
	return roster.Validate(c.Members)
}

// Assigner assigns publishers to the indexers of a pool and forwards their announces. It is safe for concurrent use.
type Assigner struct {
	cfg             Config
	id              peer.ID
	pool            *pool.Pool
	http            *http.Client
	outside         *http.Client // HTTP client for announce receivers outside the pool
	links           dependencies
	standby         *delivery.Standby // nil unless this assigner is a standby
	announces       *delivery.Table
	announceMetrics *delivery.Metrics
	intents         *intents.Store
	events          *events.Log
	coverageFeed    coverageFeed
	board           *health.Board
	monitor         *monitor.Monitor
	controller      *control.Controller
	charts          *charts.Day
	frontends       checkin.Reports
	peers           peers
	tokens          atomic.Pointer[[]string] // the distinct admin tokens of the members
	follower        *follow.Follower
	closeFollower   func() // closes the connections to publishers; nil if Config.Follow is empty
}

// dependencies holds the assigner's network and disk dependencies. Tests replace them.
type dependencies struct {
	connect func(m admin.PoolMember, token string) (pool.Client, error)
	send    func(ctx context.Context, ingestURL string, a message.Announce) error
	// forward sends an announce to a receiver outside the pool.
	forward func(ctx context.Context, baseURL string, a message.Announce) error
	probe   func(ctx context.Context, ingestURL string, a message.Announce) ([]byte, error)
	healthy func(ctx context.Context, baseURL string) error
	counts  func(ctx context.Context, findURL string) (*metering.Report, error) // may be nil
	// journal configures the announce journal. Its Dir field is ignored.
	journal delivery.JournalConfig
	// closeIdle closes the idle connections to members. It may be nil.
	closeIdle func()
}

// Open creates an assigner. It makes no calls to indexers until Run is called.
func Open(cfg Config) (*Assigner, error) { return OpenOn(host.Host{}, hooks.Assigner{}, cfg) }

// OpenOn is like Open, on the given host. It is internal to Signpost, and may change.
func OpenOn(h host.Host, callbacks hooks.Assigner, cfg Config) (*Assigner, error) {
	cfg.host = h
	hc, outside := httpclients.Member(h), httpclients.Outside()
	untimed := *hc
	// Each announce already has a context deadline. A client timeout would add two goroutines per call.
	untimed.Timeout = 0
	sender := message.NewSender(&untimed)
	a, err := open(cfg, dependencies{
		connect: func(m admin.PoolMember, token string) (pool.Client, error) {
			return pool.Connect(m, hc, token)
		},
		send:    callbacks.Announces.Before(withDetour(h, sender.Send)),
		forward: message.NewSender(outside).Send,
		probe:   sender.SendProbe,
		healthy: func(ctx context.Context, baseURL string) error { return delivery.Healthy(ctx, hc, baseURL) },
		counts: func(ctx context.Context, findURL string) (*metering.Report, error) {
			server, err := fetch.At(findURL, hc, "")
			if err != nil {
				return nil, err
			}
			return metering.FetchHead(ctx, server)
		},

		closeIdle: hc.CloseIdleConnections,
	})
	if err != nil {
		return nil, err
	}
	a.http, a.outside = hc, outside
	return a, nil
}

func open(cfg Config, l dependencies) (*Assigner, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	a := &Assigner{
		cfg:             cfg,
		links:           l,
		announceMetrics: delivery.NewMetrics(cfg.Registerer),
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
	var own func() pool.PublisherSet
	if len(cfg.Follow) > 0 {
		own = func() pool.PublisherSet { return a.follower.Own() }
	}
	a.pool = pool.New(pool.Config{
		ID: a.id, Standby: cfg.Announces.StandbyFor != "", Replication: cfg.Replication,
		Moves: max(cfg.Moves, 0), PollInterval: cfg.PollInterval, CallTimeout: cfg.CallTimeout, Grace: cfg.Grace,
		Requests: a.intents, Events: a.events, Own: own,
		MergeMap: func(m *admin.PoolMap, tokenFile string) { a.controller.MergeMap(m, tokenFile) },
		Pending:  a.hasPendingMembers,
		Shared:   a.hasOtherAssigner,
		Absent:   func(now time.Time) int { return a.controller.Roster.Absent(now, cfg.Grace) },
		Active:   func() (bool, <-chan struct{}) { return a.standby.State() },
		Announce: func(ctx context.Context, ingest string, an message.Announce) error {
			return l.send(ctx, delivery.URL(ingest), an)
		},
		Announced:     func() []peer.ID { return a.announces.Publishers() },
		OnAssigned:    func(m *pool.Member, publisher peer.ID) { a.announces.Send(m, publisher) },
		OnForgotten:   func(publisher peer.ID) { a.announces.DropDelivered(publisher) },
		OnReturned:    func(an message.Announce) { a.announces.Returned(an) },
		SendAnnounces: func(ctx context.Context, m *pool.Member) { a.announces.RunIndexer(ctx, m) },
		Metrics:       pool.NewMetrics(cfg.Registerer), Logger: cfg.Logger,
	})
	if err := a.openOperating(); err != nil {
		return nil, err
	}
	if err := a.openAnnounces(); err != nil {
		return a, err
	}
	if err := a.openFollower(); err != nil {
		a.announces.Close()
		return nil, err
	}
	replicas := monitor.NewReplicaWatch(a.controller)
	checks := slices.Concat(a.announces.Checks(), a.controller.Checks(), a.peerChecks())
	checks = append(checks, health.Check{Code: health.UnderReplicated, Look: replicas.Detail},
		health.Check{Code: health.ReplicaBehind, Look: replicas.BehindDetail},
		health.Check{Code: health.ZoneAtRisk, Look: replicas.ZoneDetail})
	if len(cfg.Follow) > 0 {
		checks = append(checks, a.follower.Checks()...)
	}
	checks = append(checks,
		health.Check{Code: health.CertificateExpiring, Look: certexpiry.Expiring},
		health.Check{Code: health.CertificateInvalid, Look: certexpiry.Invalid})
	for i, check := range checks {
		if check.Harmless == nil {
			checks[i].Harmless = func() bool { return a.monitor.IsHarmless(check.Code) }
		}
	}
	a.board = health.NewOn(cfg.host.Advice, a.remedies(), health.Config{
		Checks: checks, Logger: a.cfg.Logger, Registerer: cfg.Registerer,
		Served: func(now time.Time) health.Report { return a.monitor.Health(now) },
	})
	a.monitor = monitor.New(monitor.Config{
		ID: a.id, Controller: a.controller, Charts: a.charts, Frontends: &a.frontends, Board: a.board,
		Replicas: replicas, Announces: a.announces, Assigners: a.assigners, Following: a.follower.Status,
		Follows: follow.PublicURLs(cfg.Follow), FollowsAll: len(cfg.Follow) > 0 && len(cfg.FollowOnly) == 0,
		Counts: l.counts,
	})
	if cfg.Registerer != nil {
		cfg.Registerer.MustRegister(a.monitor, certexpiry.Collector{})
	}
	return a, nil
}

func (c Config) withDefaults() Config {
	c.PollInterval = cmp.Or(c.PollInterval, DefaultPollInterval)
	c.CallTimeout = cmp.Or(c.CallTimeout, DefaultCallTimeout)
	c.Grace = cmp.Or(c.Grace, DefaultGrace)
	c.Moves = cmp.Or(c.Moves, DefaultMoves)
	c.Logger = c.host.Advice.Logger(cmp.Or(c.Logger, slog.New(slog.DiscardHandler)))
	return c
}

// remedies returns the remedies that name a command, or a setting that only some assigners have.
func (a *Assigner) remedies() map[health.Code]func() advice.Text {
	remedies := a.controller.Remedies()
	remedies[health.JournalFailed] = func() advice.Text {
		return advice.Textf("check the disk of the assigner's directory %s", text.Name(a.cfg.Announces.Journal))
	}
	if !a.cfg.host.Advice.Joined() {
		remedies[health.JournalFailed] = func() advice.Text { return advice.Plain("check the disk of --journal") }
		remedies[health.AssignersBothActive] = func() advice.Text {
			return advice.Plain("restore the connection from the standby to the primary, and check --standby-for")
		}
	}
	return remedies
}

// Health returns the board that reports the pool's health conditions.
func (a *Assigner) Health() *health.Board { return a.board }

// URL returns the base URL of Config.Listener.
func (a *Assigner) URL() string { return "http://" + a.cfg.Listener.Addr().String() }

// SetPool replaces the members from the pool file. Members are identified by their admin URL. After an error, the pool
// is unchanged.
//
//   - An existing member gets its new settings, and its token is read again.
//   - A new member delays new assignments until it has been polled, as at startup.
//   - A member that is no longer listed loses its publishers. A publisher is assigned to another indexer if the
//     assigner has an announce from it, or still tracks the former member as a lost indexer.
//
// Additions and removals that operators have made remain in effect.
func (a *Assigner) SetPool(members []admin.PoolMember) error {
	if err := roster.Validate(members); err != nil {
		return err
	}
	if a.cfg.Operating.Directory != nil {
		a.forgetFrontendsOutside(members)
	}
	return a.controller.Roster.SetLines(linesOf(members))
}

// apply replaces the members of the pool. It also closes idle connections, because some of them may be to former
// members.
func (a *Assigner) apply(members []admin.PoolMember) error {
	if len(members) > 0 { // the list may be empty while DNS names are unresolved
		if err := roster.Validate(members); err != nil {
			return err
		}
	}
	connected := make([]pool.Connected, 0, len(members))
	var tokens []string
	for _, m := range members {
		ix, token, err := a.connect(m)
		if err != nil {
			return fmt.Errorf("pool member %s: %w", m.Admin, err)
		}
		connected = append(connected, pool.Connected{PoolMember: m, Client: ix})
		tokens = append(tokens, token)
	}
	slices.Sort(tokens)
	a.tokens.Store(new(slices.Compact(tokens)))
	a.pool.SetMembers(connected, time.Now())
	if a.links.closeIdle != nil {
		a.links.closeIdle()
	}
	return nil
}

// connect returns a client for a member, and the member's token, which may be empty.
func (a *Assigner) connect(m admin.PoolMember) (client pool.Client, token string, err error) {
	if m.TokenFile != "" {
		if a.cfg.ReadToken == nil {
			return nil, "", fmt.Errorf("cannot read token file %s: Config.ReadToken is not set", m.TokenFile)
		}
		if token, err = a.cfg.ReadToken(m.TokenFile); err != nil {
			return nil, "", err
		}
	}
	client, err = a.links.connect(m, token)
	return client, token, err
}

// Run runs the assigner until ctx is canceled or a listener or gossip fails. It returns after all of its goroutines
// have exited. It must be called at most once.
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
		return api.ServeDraining(ctx, a.cfg.Draining, fastpath.RawListener(a.cfg.Listener), a.handler(), a.cfg.Logger)
	})
	start("follow", a.follower.Run)
	start("health", a.board.Run)
	start("heartbeats", a.runHeartbeats)
	a.operate(start)
	a.cfg.Logger.Info("assigner started", "id", a.id, "url", a.advertisedURL(), "members", len(a.pool.Registry.Members(time.Now())))
	a.pool.Run(ctx)
	return g.Wait()
}

// Close releases the files and listeners of an assigner that was never run. After Run has returned, Close does nothing.
func (a *Assigner) Close() {
	_ = a.cfg.Listener.Close() // ignore the error, because the listener may already be closed
	if ln := a.cfg.Operating.Admin; ln != nil {
		_ = ln.Close() // ignore the error, because the listener may already be closed
	}
	if a.announces != nil { // nil if Open failed
		a.announces.Close()
	}
	if a.closeFollower != nil {
		a.closeFollower()
	}
	if a.http != nil {
		a.http.CloseIdleConnections()
		a.outside.CloseIdleConnections()
	}
}
