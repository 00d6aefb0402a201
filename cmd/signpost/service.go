package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/urfave/cli/v2"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/announce/gossip"
	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find/deny"
	"github.com/signpost-index/signpost/cmd/signpost/internal/loglimit"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/indexer"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/features/relay"
	"github.com/signpost-index/signpost/internal/network/tracing"
	"github.com/signpost-index/signpost/internal/serve/node"
)

// service holds the resources of a daemon: its logger, TLS configuration and listeners, the tasks that it runs, and the
// cleanup functions that run after the tasks have ended.
type service struct {
	c        *cli.Context
	settings *settings.Settings
	log      *slog.Logger
	level    *slog.LevelVar
	tls      *api.TLS
	tasks    []task
	reloads  []func()       // called on SIGHUP, after the settings are reloaded
	closers  []func() error // called in reverse order
	err      error          // the first error from opening a listener
	// shutdownDelay is how long the tasks keep running after SIGTERM, so that an indexer can tell frontends that it is
	// stopping. A call of service.end stops the tasks earlier.
	shutdownDelay time.Duration
	end           func()          // stops the tasks; it may be called before they start
	ended         context.Context // canceled by end
	hangups       chan os.Signal
	// caughtUp delays the ready line of a pool's machine until it is closed. It is nil for the other daemons.
	caughtUp <-chan struct{}
	startup  startup
}

// asService returns the action of a daemon's command. The given function runs the daemon, and must block until the
// daemon has stopped.
func asService(serve func(*service) error) cli.ActionFunc {
	return func(c *cli.Context) (err error) {
		s := &service{c: c, settings: c.App.Metadata[metaSettings].(*settings.Settings),
			hangups: c.App.Metadata[metaHangups].(chan os.Signal)}
		s.ended, s.end = context.WithCancel(context.WithoutCancel(c.Context))
		defer s.end()
		logWriter := loglimit.NewWriter(c.App.ErrWriter)
		defer logWriter.Flush()
		if s.settings.File != nil || c.String(flagDenylist) != "" {
			signal.Notify(s.hangups, syscall.SIGHUP)
		}
		defer func() {
			for _, end := range slices.Backward(s.closers) {
				err = errors.Join(err, end())
			}
		}()
		if s.log, s.level, err = newLoggerTo(c, logWriter); err != nil {
			return err
		}
		if screen.Verbatim(c.App.ErrWriter) == os.Stderr {
			slog.SetDefault(s.log) // the limits also apply to packages that have no logger of their own
		}
		if err := checkOwners(c); err != nil {
			return err
		}
		if s.tls, err = openTLS(c, s.log); err != nil {
			return err
		}
		if err := serve(s); !errors.Is(err, errStoppedWaiting) {
			return err
		}
		return nil
	}
}

// listen opens the listener that a flag configures. It returns nil if the flag is "none", or if this or an earlier call
// failed. The error is recorded in s.err.
func (s *service) listen(flag string) net.Listener {
	if s.err != nil || s.c.String(flag) == none && !isRequiredListener(flag) {
		return nil
	}
	if s.err = checkListen(s.c, flag); s.err != nil {
		return nil
	}
	return s.listenOn(flag, s.c.String(flag))
}

// listenOn is like listen, but listens on a valid address that replaces the flag's value.
func (s *service) listenOn(flag, addr string) net.Listener {
	ln, err := net.Listen("tcp", addr)
	if err != nil {
		s.err = fmt.Errorf("--%s: %w; choose another port, or port 0 for any free one", flag, err)
		return nil
	}
	s.closeAfter(ln)
	if addr == s.c.String(flag) {
		s.warnIfLoopback(flag, ln.Addr())
	}
	if s.c.Command.Name != "publish" {
		ln = s.withStandIn(flag, ln.(*net.TCPListener))
	}
	return s.tls.Listen(ln, flag == flagListenAdmin) // only the admin listener uses client certificates
}

// closeAfter arranges for ln to be closed at shutdown, in case no server has closed it by then.
func (s *service) closeAfter(ln net.Listener) {
	s.closers = append(s.closers, func() error { _ = ln.Close(); return nil })
}

// serveAt adds a task that serves h on ln, unless ln is nil.
func (s *service) serveAt(ln net.Listener, h http.Handler) {
	if ln != nil {
		s.tasks = append(s.tasks, func(ctx context.Context) error { return api.Serve(ctx, ln, h, s.log) })
	}
}

// gossip opens the gossip node. It returns nil if the flags disable gossip.
func (s *service) gossip(key crypto.PrivKey, reg prometheus.Registerer) (*gossip.Node, error) {
	cfg, err := gossipConfig(s.c, key, s.log)
	if err != nil || cfg == nil {
		return nil, err
	}
	cfg.Registerer = reg
	g, err := gossip.Open(*cfg)
	if err == nil {
		s.closers = append(s.closers, g.Close)
	}
	return g, err
}

// denylist opens the list that --denylist names and watches its file. It returns nil if the flag is not set. If
// onReload is not nil, it is called after each successful reload.
func (s *service) denylist(onReload func()) (*deny.List, error) {
	list, err := openDenylist(s.c, s.log, onReload)
	if list != nil {
		s.tasks = append(s.tasks, list.Run)
		s.onHangup("denylist", list.Reload)
	}
	return list, err
}

// traces opens the trace exporter. It returns nil if neither a flag nor the environment names a collector.
func (s *service) traces(instance string) (*tracing.Provider, error) {
	p, err := tracing.Open(s.c.Context, tracing.Config{
		Endpoint: s.c.String(flagTraceEndpoint), Service: "signpost " + s.c.Command.Name, Instance: instance,
		Version: version, Logger: s.log,
	})
	if err != nil {
		return nil, misused("--%s: %w", flagTraceEndpoint, err)
	}
	s.closers = append(s.closers, p.Close)
	return p, nil
}

// onHangup registers a function that reloads something on SIGHUP. If the function fails, the previous version remains
// in effect.
func (s *service) onHangup(what string, read func() error) {
	s.reloads = append(s.reloads, func() {
		if err := read(); err != nil {
			s.log.Error("reload failed; the previous version remains in effect", "what", what, "err", err)
		} else {
			s.log.Info("reloaded", "what", what)
		}
	})
}

// serve prints the ready line (see readyLine) and runs the daemon's tasks. After the command's context is canceled, the
// tasks keep running for --drain-for or s.shutdownDelay, whichever is longer.
func (s *service) serve(ready readyLine, live settings.Live) error {
	ctx, stop := withDelayedCancel(s.c.Context, max(s.c.Duration(flagDrainFor), s.shutdownDelay))
	defer stop()
	if s.caughtUp == nil {
		s.startup.end()
		ready.print(s.c)
		return s.run(ctx, live)
	}
	s.startup.end(flagListenMirror) // a member of a pool can run without its indexer, which serves the mirror
	s.tasks = append(s.tasks, func(ctx context.Context) error {
		select {
		case <-ctx.Done():
		case <-s.caughtUp:
			s.startup.end()
			s.notifySystemd()
			ready.print(s.c)
		}
		return nil
	})
	return s.run(ctx, live)
}

// addFiniteTask adds a task that returns when its work is done, instead of running until shutdown. Cancellation of this
// task is not an error. If stopAfter is true, the daemon stops when the task succeeds.
func (s *service) addFiniteTask(stopAfter bool, do task) {
	s.tasks = append(s.tasks, func(ctx context.Context) error {
		err := do(ctx)
		if ctx.Err() != nil {
			return nil // interrupted
		}
		if err == nil && stopAfter {
			s.end()
		}
		return err
	})
}

// run runs the tasks until ctx is done or a task fails. On SIGHUP it reloads the settings, and applies changed values
// with the functions in the given map.
func (s *service) run(ctx context.Context, live settings.Live) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ended, cancel)()
	live[flagLogLevel] = changeLevel(s.level)
	reloads := append([]func(){settings.NewReloader(s.settings, s.log, live).Reload}, s.reloads...)
	return together(append(s.tasks, func(ctx context.Context) error {
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-s.hangups:
				for _, reload := range reloads {
					reload()
				}
			}
		}
	})...)(ctx)
}

func changeLevel(level *slog.LevelVar) func(*cli.Context) {
	return func(c *cli.Context) { _ = level.UnmarshalText([]byte(c.String(flagLogLevel))) }
}

type task = node.Task

// together combines tasks into one that runs them concurrently. The first error cancels the others.
func together(tasks ...task) task {
	return func(ctx context.Context) error {
		g, ctx := errgroup.WithContext(ctx)
		for _, t := range tasks {
			g.Go(func() error { return t(ctx) })
		}
		return g.Wait()
	}
}

// pollUntil calls check immediately, and then at the given interval. It stops when check returns true or an error, or
// when ctx is done.
func pollUntil(ctx context.Context, interval time.Duration, check func() (done bool, err error)) error {
	for range wait.Ticks(ctx, interval) {
		if done, err := check(); done || err != nil {
			return err
		}
	}
	return ctx.Err()
}

// withDelayedCancel returns a context that is canceled d after ctx is canceled. A second SIGTERM or interrupt cancels
// it immediately. The caller must call the returned function.
func withDelayedCancel(ctx context.Context, d time.Duration) (later context.Context, stop func()) {
	if d <= 0 {
		return ctx, func() {}
	}
	later, stop = context.WithCancel(context.WithoutCancel(ctx))
	context.AfterFunc(ctx, func() {
		next, end := signal.NotifyContext(later, syscall.SIGTERM, os.Interrupt)
		time.AfterFunc(d, end)
		<-next.Done()
		stop()
	})
	return later, stop
}

// readyLine is the only output of a daemon on stdout. It is printed once, when the daemon starts serving. On a terminal
// it is printed as text. Otherwise it is printed as JSON, which benchmarks and tests parse.
type readyLine struct {
	Ready   bool     `json:"ready"`
	ID      string   `json:"id"`
	Find    string   `json:"find,omitempty"`
	Ingest  string   `json:"ingest,omitempty"`
	Admin   string   `json:"admin,omitempty"`
	HTTP    string   `json:"http,omitempty"`
	Pool    string   `json:"pool,omitempty"` // address of the pool port, for --join
	Page    string   `json:"page,omitempty"` // URL of the pool page
	Metrics string   `json:"metrics,omitempty"`
	Mirror  string   `json:"mirror,omitempty"` // includes the path, as --mirror-from expects
	Relay   string   `json:"relay,omitempty"`  // for storetheindex's RelayX.ServerAddr
	P2P     []string `json:"p2p,omitempty"`

	Indexers []readyLine `json:"indexers,omitempty"`
	Assigner *readyLine  `json:"assigner,omitempty"`
	Frontend *readyLine  `json:"frontend,omitempty"`
}

// describeIndexer adds the optional listeners of an indexer.
func (r *readyLine) describeIndexer(ix *indexer.Indexer, cfg indexer.Config) {
	r.P2P = text.All(ix.P2PAddrs())
	if cfg.Relay != nil {
		r.Relay = baseURL(cfg.Relay) + relay.Path // the value for storetheindex's RelayX.ServerAddr, without a password
	}
	if cfg.Mirror != nil {
		r.Mirror = baseURL(cfg.Mirror) + indexer.MirrorPath
	}
}

// print writes r to stdout. It ignores errors, which must not stop the daemon.
func (r readyLine) print(c *cli.Context) {
	if screen.IsTerminal(c.App.Writer) && !c.Bool(flagJSON) {
		_, _ = io.WriteString(c.App.Writer, r.text())
		return
	}
	r.Ready = true
	_ = screen.JSON(c.App.Writer).Encode(r)
}

// text formats r for a terminal.
func (r readyLine) text() string {
	rows := [][]any{{"  find", r.Find}, {"  ingest", r.Ingest}, {"  admin", r.Admin}, {"  http", r.HTTP}, {"  pool", r.Pool},
		{"  page", r.Page}, {"  metrics", r.Metrics}, {"  mirror", r.Mirror}, {"  relay", r.Relay}}
	for _, at := range r.P2P {
		rows = append(rows, []any{"  gossip", at})
	}
	rows = slices.DeleteFunc(rows, func(row []any) bool { return row[1] == "" })
	return fmt.Sprintf("ready, as %s\n", r.ID) + screen.Layout{}.Table(nil, rows)
}
