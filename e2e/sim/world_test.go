package sim

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"os"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/e2e/internal/simnet"
	"github.com/signpost-index/signpost/internal/base/wait"
)

// epoch is the virtual time at which every simulation starts. It is in the future, because some packages measure time from the real start
// of the process.
var epoch = time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)

// world is a pool with its publishers and clients, in one synctest bubble. Only the test's goroutine performs steps.
type world struct {
	t        *testing.T
	shape    shape
	dir      string
	poolFile string // the path of the assigners' pool file, if shape.poolFile is set
	rng      *rand.Rand
	net      *simnet.Network
	client   *http.Client // sends the requests of the simulated clients and operators
	ctx      context.Context
	tasks    sync.WaitGroup // everything that runs in the background
	backup   poolBackup     // the last one

	previousStep string
	selected     map[string]*machine // see resolveMembers
	probes       map[probeResult]int
	remedies     map[health.Code]int // how often the operator has followed each remedy

	// mu guards the fields below, and the mutable fields of machines, publishers, advertisements and records. It is never
	// held while virtual time passes.
	mu         wait.Mutex
	machines   []*machine
	publishers []*publisher
	records    []*record
	violations []violation
	verdicts   verdictChecker
	stepped    chan struct{} // closed and replaced at each step
	steps      int           // the number of steps that have begun
	volatile   time.Time     // content that a lookup found before this time may have been lost with unsynced data
	contacts   map[route][]contact
	excuses    map[excuse]bool
	// faultlessSince is when a pool of signpost serve last settled. It is zero if a fault has occurred since.
	faultlessSince time.Time
	isIdle         bool // the script only waits for a publisher to expire
	replicated     bool // when the pool last settled, it had at least two replicas

	log logBuffer
}

// simulate runs body in a new pool, and returns the world after it has shut down.
func simulate(t *testing.T, s shape, body func(w *world)) *world {
	t.Helper()
	// The daemons sync their small state files often, which is free in a memory file system.
	dir, err := os.MkdirTemp("/dev/shm", "signpost-sim-")
	if err != nil {
		dir = t.TempDir()
	}
	defer os.RemoveAll(dir)

	w := newWorld(s, dir)
	var ticks atomic.Int64
	defer w.watchClock(t.Name(), &ticks)()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(epoch))
		defer time.Sleep(time.Hour) // let timeouts end the remaining goroutines; synctest reports any that leak
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() {
			for wait.For(ctx, 10*time.Second) {
				ticks.Add(1)
			}
		}()
		w.run(t, body)
	})
	return w
}

// newWorld returns a world that keeps its files in dir, and is not running yet.
func newWorld(s shape, dir string) *world {
	s.timers = cmp.Or(s.timers, defaultTimers)
	return &world{
		shape:    s,
		dir:      dir,
		rng:      rand.New(rand.NewPCG(s.seed, 1)),
		contacts: make(map[route][]contact),
		excuses:  make(map[excuse]bool),
		probes:   make(map[probeResult]int),
		remedies: make(map[health.Code]int),
		selected: make(map[string]*machine),
	}
}

// run starts the pool on a network of its own, calls body, and shuts the pool down. It must be called in a synctest bubble.
func (w *world) run(t *testing.T, body func(w *world)) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	w.t = t
	w.ctx = ctx
	w.net = simnet.New(w.shape.seed)
	w.stepped = make(chan struct{})
	host := w.net.NewHost(netip.MustParseAddr("127.1.3.1"))
	w.client = httpClient(host)
	w.client.Transport = asOperator{w.client.Transport.(*http.Transport)}
	defer func() {
		cancel()
		host.Kill()
		w.shutDown()
	}()
	if w.shape.hasCapacity() {
		w.tasks.Go(w.watchCopies)
	}
	w.startPool()
	body(w)
}

// run runs a scenario that is written in Go, in a pool such as "indexers=2 replicas=1". Clients check the safety
// properties throughout, and any violation fails the test.
func run(t *testing.T, pool string, body func(w *world)) {
	t.Helper()
	t.Parallel()
	s, err := parseShape(strings.Fields(pool))
	if err != nil {
		t.Fatal(err)
	}
	w := simulate(t, s, body)
	for _, v := range w.violations {
		t.Error(v)
	}
}

func httpClient(host *simnet.Host) *http.Client {
	return &http.Client{
		Timeout:   time.Minute,
		Transport: &http.Transport{DialContext: host.Dialer(2 * time.Second), MaxIdleConnsPerHost: 8},
	}
}

// asOperator adds the token of the separate assigners to each request.
type asOperator struct{ *http.Transport }

func (t asOperator) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	if r.Header.Get("Authorization") == "" {
		r.Header.Set("Authorization", "Bearer "+assignerToken)
	}
	return t.Transport.RoundTrip(r)
}

func (w *world) shutDown() {
	for _, m := range w.machines {
		m.crash()
	}
	for _, p := range w.publishers {
		p.stop()
	}
	w.tasks.Wait()
}

// watchClock ends the process if virtual time stops, and returns a function that stops watching. The usual cause is a
// goroutine that waits for a sync.Mutex whose holder waits for the network or the disk.
func (w *world) watchClock(name string, ticks *atomic.Int64) (stop func()) {
	done := make(chan struct{})
	go func() {
		for last := int64(-1); ticks.Load() != last; {
			last = ticks.Load()
			select {
			case <-done:
				return
			case <-time.After(*stallLimit):
			}
		}
		stacks := make([]byte, 64<<20)
		for stack := range strings.SplitSeq(string(stacks[:runtime.Stack(stacks, true)]), "\n\n") {
			header, _, _ := strings.Cut(stack, "\n")
			if strings.Contains(header, "synctest") && !strings.Contains(header, "(durable)") {
				fmt.Fprintf(os.Stderr, "%s\n\n", stack)
			}
		}
		panic(name + ": the goroutines above have stopped the virtual clock")
	}()
	return func() { close(done) }
}

// locked calls fn with w.mu held.
func (w *world) locked(fn func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	fn()
}

// must ends the test if err is not nil.
func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatalf("at %v: %v", elapsed(), err)
	}
}

// within waits until check succeeds, and ends the test if that takes longer than limit in virtual time.
func (w *world) within(limit time.Duration, what string, check func() error) {
	w.t.Helper()
	start := time.Now()
	for {
		err := check()
		if err == nil {
			return
		}
		left := limit - time.Since(start)
		if left <= 0 {
			w.t.Fatalf("at %v: not within %v: %s: %v", elapsed(), limit, what, err)
		}
		time.Sleep(min(left, 10*time.Millisecond+time.Since(start)/10))
	}
}

// response is an HTTP response with its body.
type response struct {
	status int
	header http.Header
	body   []byte
}

// get sends a request as a client outside the pool.
func (w *world) get(url string) (response, error) { return getWith(w.client, url) }

func getWith(client *http.Client, url string) (response, error) {
	resp, err := client.Get(url)
	if err != nil {
		return response{}, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return response{resp.StatusCode, resp.Header, body}, err
}

// elapsed returns the virtual time since the start of the simulation.
func elapsed() time.Duration { return time.Since(epoch).Round(time.Millisecond) }

// logBuffer collects the logs of all daemons, and the steps between them.
type logBuffer struct {
	mu    sync.Mutex
	text  bytes.Buffer
	names []string // alternating peer IDs and the names that replace them in the printed log
}

// name makes the printed log show a name instead of a peer ID.
func (b *logBuffer) name(id fmt.Stringer, name string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.names = append(b.names, id.String(), name)
}

func (b *logBuffer) printf(who, format string, args ...any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	line := fmt.Sprintf("%10v %-3s %s\n", elapsed(), who, fmt.Sprintf(format, args...))
	b.text.WriteString(line)
	if *printLogs {
		fmt.Print(strings.NewReplacer(b.names...).Replace(line))
	}
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// logger returns the logger of a process. It discards everything once the process has crashed.
func (b *logBuffer) logger(who string, crashed *atomic.Bool) *slog.Logger {
	withoutTime := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}
	options := &slog.HandlerOptions{ReplaceAttr: withoutTime}
	if *debugLogs {
		options.Level = slog.LevelDebug
	}
	return slog.New(slog.NewTextHandler(logWriter{b, who, crashed}, options))
}

type logWriter struct {
	to      *logBuffer
	who     string
	crashed *atomic.Bool
}

func (l logWriter) Write(p []byte) (int, error) {
	if !l.crashed.Load() {
		l.to.printf(l.who, "%s", bytes.TrimSpace(p))
	}
	return len(p), nil
}
