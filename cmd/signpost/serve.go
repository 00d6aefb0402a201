package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/urfave/cli/v2"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/announce/gossip"
	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find/deny"
	"github.com/signpost-index/signpost/api/tracing"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/internal/wait"
)

// service is a daemon: its log, TLS and listeners, the tasks that run in it, and what is closed
// after them.
type service struct {
	c        *cli.Context
	settings *settings.Settings
	log      *slog.Logger
	level    *slog.LevelVar
	tls      *api.TLS
	tasks    []task
	reloads  []func()       // called at each SIGHUP, after the settings were read again
	closers  []func() error // the last is called first
	err      error          // of the first listener that could not be opened
	leaves   time.Duration  // how long the tasks may go on after the context has ended, unless one calls end
	end      func()         // ends the tasks' context; set before they run
	hangups  chan os.Signal
}

// asService is the action of a daemon's command. serve returns when the daemon has ended.
func asService(serve func(*service) error) cli.ActionFunc {
	return func(c *cli.Context) (err error) {
		s := &service{c: c, settings: c.App.Metadata[metaSettings].(*settings.Settings), hangups: c.App.Metadata[metaHangups].(chan os.Signal)}
		if s.settings.File != nil || c.String(flagDenylist) != "" {
			signal.Notify(s.hangups, syscall.SIGHUP)
		}
		defer func() {
			for _, end := range slices.Backward(s.closers) {
				err = errors.Join(err, end())
			}
		}()
		if s.log, s.level, err = newLogger(c); err != nil {
			return err
		}
		if s.tls, err = openTLS(c, s.log); err != nil {
			return err
		}
		return serve(s)
	}
}

// listen returns the listener of a flag. It is nil for "none", and after an error, which is in
// s.err then.
func (s *service) listen(flag string) net.Listener {
	if s.err != nil || s.c.String(flag) == none && !needed(flag) {
		return nil
	}
	if s.err = checkListen(s.c, flag); s.err != nil {
		return nil
	}
	ln, err := net.Listen("tcp", s.c.String(flag))
	if err != nil {
		s.err = fmt.Errorf("--%s: %w; choose another port, or port 0 for any free one", flag, err)
		return nil
	}
	s.closeAfter(ln)
	if s.c.Command.Name == "publish" { // Kubo fetches content over HTTP/2 only
		return s.tls.ListenHTTP2(ln)
	}
	return s.tls.Listen(ln, flag == flagListenAdmin) // which knows clients by their certificates
}

// closeAfter closes a listener that no server has closed.
func (s *service) closeAfter(ln net.Listener) {
	s.closers = append(s.closers, func() error { _ = ln.Close(); return nil })
}

// serveAt adds the task that serves a listener, unless the listener is switched off.
func (s *service) serveAt(ln net.Listener, h http.Handler) {
	if ln != nil {
		s.tasks = append(s.tasks, func(ctx context.Context) error { return api.Serve(ctx, ln, h, s.log) })
	}
}

// gossip opens the node that the gossip flags ask for; nil if they ask for none.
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

// denylist opens the list of --denylist and follows its file; nil if there is none. taken, if not
// nil, is called after each later list.
func (s *service) denylist(taken func()) (*deny.List, error) {
	list, err := openDenylist(s.c, s.log, taken)
	if list != nil {
		s.tasks = append(s.tasks, list.Run)
		s.reload("denylist", list.Reload)
	}
	return list, err
}

// traces opens the export of spans; nil if neither a flag nor the environment names a collector.
func (s *service) traces(instance string) (*tracing.Provider, error) {
	p, err := tracing.Open(s.c.Context, tracing.Config{
		Endpoint: s.c.String(flagTraceEndpoint), Service: "signpost " + s.c.Command.Name, Instance: instance, Version: version, Logger: s.log,
	})
	if err != nil {
		return nil, misused("--%s: %v", flagTraceEndpoint, err)
	}
	s.closers = append(s.closers, p.Close)
	return p, nil
}

// reload has read called at each SIGHUP. If it fails, what was read before stays in force.
func (s *service) reload(what string, read func() error) {
	s.reloads = append(s.reloads, func() {
		if err := read(); err != nil {
			s.log.Error("reload; what was read before stays in force", "what", what, "err", err)
		} else {
			s.log.Info("reloaded", "what", what)
		}
	})
}

// serve prints the ready line, and runs the tasks until the context has ended and clients had
// time to leave.
func (s *service) serve(ready readyLine, live settings.Live) error {
	ctx, stop := lingering(s.c.Context, max(s.c.Duration(flagDrainFor), s.leaves))
	defer stop()
	s.end = stop
	ready.print(s.c)
	return s.run(ctx, live)
}

// once adds a task that has an end, and may be interrupted. If it is the last, the daemon ends with it.
func (s *service) once(last bool, do task) {
	s.tasks = append(s.tasks, func(ctx context.Context) error {
		err := do(ctx)
		if ctx.Err() != nil {
			return nil // told to stop
		}
		if err == nil && last {
			s.end()
		}
		return err
	})
}

// run runs the tasks until ctx ends or one of them fails. At each SIGHUP the settings are read
// again, and live puts new values in force.
func (s *service) run(ctx context.Context, live settings.Live) error {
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

// task is a part that runs until its context ends.
type task func(context.Context) error

// together runs tasks as one: the first error ends them all.
func together(tasks ...task) task {
	return func(ctx context.Context) error {
		g, ctx := errgroup.WithContext(ctx)
		for _, t := range tasks {
			g.Go(func() error { return t(ctx) })
		}
		return g.Wait()
	}
}

// every calls look now and after each pause, until look is done or fails, or ctx ends.
func every(ctx context.Context, pause time.Duration, look func() (done bool, err error)) error {
	for range wait.Ticks(ctx, pause) {
		if done, err := look(); done || err != nil {
			return err
		}
	}
	return ctx.Err()
}

// lingering is a context that ends d after ctx, or before at a signal that asks the process to end. The caller
// calls stop.
func lingering(ctx context.Context, d time.Duration) (later context.Context, stop func()) {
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

// readyLine is what a daemon prints, once and alone, on stdout when it serves: as JSON,
// on which measuring tools and tests rely, or as text on a terminal.
type readyLine struct {
	Ready   bool     `json:"ready"`
	ID      string   `json:"id"`
	Find    string   `json:"find,omitempty"`
	Ingest  string   `json:"ingest,omitempty"`
	Admin   string   `json:"admin,omitempty"`
	HTTP    string   `json:"http,omitempty"`
	Page    string   `json:"page,omitempty"` // of the pool, for a browser
	Metrics string   `json:"metrics,omitempty"`
	Mirror  string   `json:"mirror,omitempty"` // with its path, as readers take it
	Relay   string   `json:"relay,omitempty"`  // for storetheindex's RelayX.ServerAddr
	P2P     []string `json:"p2p,omitempty"`

	Indexers []readyLine `json:"indexers,omitempty"`
	Assigner *readyLine  `json:"assigner,omitempty"`
	Frontend *readyLine  `json:"frontend,omitempty"`
}

// print prints r. A daemon serves also if that fails.
func (r readyLine) print(c *cli.Context) {
	if screen.IsTerminal(c.App.Writer) && !c.Bool(flagJSON) {
		_, _ = io.WriteString(c.App.Writer, r.text())
		return
	}
	r.Ready = true
	_ = json.NewEncoder(c.App.Writer).Encode(r)
}

// text is r for people.
func (r readyLine) text() string {
	rows := [][]any{{"  find", r.Find}, {"  ingest", r.Ingest}, {"  admin", r.Admin}, {"  http", r.HTTP}, {"  page", r.Page}, {"  metrics", r.Metrics}, {"  mirror", r.Mirror}, {"  relay", r.Relay}}
	for _, at := range r.P2P {
		rows = append(rows, []any{"  gossip", at})
	}
	rows = slices.DeleteFunc(rows, func(row []any) bool { return row[1] == "" })
	return fmt.Sprintf("ready, as %s\n", r.ID) + screen.Layout{}.Table(nil, rows)
}

// moreThreads lets Go run twice as many threads at once as there are
// processors, unless GOMAXPROCS says how many, and returns the number of
// processors. Go looks at the network only when one of its threads has nothing
// to do: while ingest or the reading of keys keeps all processors busy, a lookup
// would wait up to 10 ms to be seen.
var moreThreads = sync.OnceValue(func() (processors int) {
	processors = runtime.GOMAXPROCS(0)
	if os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(2 * processors)
	}
	return processors
})

// gcPercent has the collector run a few times a second under lookups, instead of thirty, while the heap is
// small. When it is large the memory limit decides.
const gcPercent = 400

// limitMemory has the collector work harder before Go's memory passes a limit. GOGC and GOMEMLIMIT win.
func limitMemory(bytes int64) {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(gcPercent)
	}
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(bytes)
	}
}

const (
	// leastHeap is a heap at which the collector runs a few times a second under lookups.
	leastHeap = 128 << 20
	// mostGarbage bounds what a large heap, which is mostly filters, has besides.
	mostGarbage = 512 << 20
)

// boundGarbage keeps the garbage below what is in use: an answer that does not end would otherwise cost
// several times its size.
func boundGarbage(ctx context.Context) error {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	for range wait.Ticks(ctx, time.Second) {
		metrics.Read(live)
		used := int64(live[0].Value.Uint64())
		limitMemory(max(leastHeap, min(2*used, used+mostGarbage)))
	}
	return nil
}
