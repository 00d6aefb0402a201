package find

import (
	"context"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/multiformats/go-multihash"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/internal/testutil/droptest"
)

// proxiedLine is a client whose multiplexed connection passes through a proxy.
type proxiedLine struct {
	*Client
	proxy    *droptest.Proxy
	registry *prometheus.Registry
	upgrades atomic.Int32 // requests for a multiplexed connection that reached the server
}

func newProxiedLine(t *testing.T, f Finder) *proxiedLine {
	t.Helper()
	p := &proxiedLine{registry: prometheus.NewRegistry()}
	h := NewHandler(f, Config{LineToken: "secret", Registerer: p.registry})
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == linePath {
			p.upgrades.Add(1)
		}
		h.ServeHTTP(w, r)
	}))
	t.Cleanup(srv.Close)
	p.proxy = droptest.NewProxy(t, srv.Listener.Addr().String())
	var err error
	if p.Client, err = NewClient(p.proxy.URL(), nil); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Close() })
	p.UseLine("secret")
	untilLine(t, p.Client)
	return p
}

func (p *proxiedLine) findWithin(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	results, err := collectFind(p.Find(ctx, mhA))
	if err == nil && len(results) != 1 {
		return fmt.Errorf("got %d results, want 1", len(results))
	}
	return err
}

// waitUntil polls ok until it returns true. Its time limit is generous, to allow for a heavily loaded machine. Exact times are checked
// by the network namespace tests in e2e.
func waitUntil(t *testing.T, what string, ok func() bool) {
	t.Helper()
	limit := time.After(15 * time.Second)
	for tick := time.Tick(10 * time.Millisecond); !ok(); {
		select {
		case <-tick:
		case <-limit:
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func TestMultiplexedConnectionIsReplacedWhenDropped(t *testing.T) {
	t.Parallel()
	for name, traffic := range map[string]struct {
		clients int
		every   time.Duration
	}{
		"no lookups":     {},
		"sparse lookups": {clients: 1, every: time.Second},
		"heavy load":     {clients: 64, every: time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newProxiedLine(t, &echo{})
			// Leave an idle HTTP connection. The proxy will drop it too, so the client must not reuse it for the new multiplexed
			// connection.
			if _, err := p.Stats(t.Context()); err != nil {
				t.Fatal(err)
			}
			ctx, stop := context.WithCancel(t.Context())
			var clients sync.WaitGroup
			defer clients.Wait()
			defer stop()
			for range traffic.clients {
				clients.Go(func() {
					for tick := time.Tick(traffic.every); ctx.Err() == nil; <-tick {
						_ = p.findWithin(ctx, 200*time.Millisecond) // 200 ms is the shortest timeout that a frontend uses
					}
				})
			}

			p.proxy.Drop()
			began := time.Now()
			waitUntil(t, "the client has reconnected and closed the dropped connections", func() bool {
				return p.upgrades.Load() > 1 && p.proxy.Open() == 1
			})
			t.Logf("replaced after %v", time.Since(began))
			if err := p.findWithin(t.Context(), 10*time.Second); err != nil {
				t.Errorf("lookup after the replacement: %v", err)
			}
			if byHTTP, _ := counts(t, p.registry); byHTTP != 0 {
				t.Errorf("%d lookups used HTTP, want 0", byHTTP)
			}
		})
	}
}

// stalledOnce blocks its first lookup until release is closed.
type stalledOnce struct {
	echo
	calls   atomic.Int32
	release chan struct{}
}

func (s *stalledOnce) Find(ctx context.Context, mh multihash.Multihash) iter.Seq2[ProviderResult, error] {
	if s.calls.Add(1) == 1 {
		<-s.release
	}
	return s.echo.Find(ctx, mh)
}

// TestMultiplexedSlowLookupSurvivesReconnect checks that a slow lookup still succeeds, and is not repeated, when the client replaces
// its connection. A slow lookup can block the server's read loop, which makes the connection look dead.
func TestMultiplexedSlowLookupSurvivesReconnect(t *testing.T) {
	t.Parallel()
	s := &stalledOnce{release: make(chan struct{})}
	release := sync.OnceFunc(func() { close(s.release) })
	defer release()
	p := newProxiedLine(t, s)
	first := untilLine(t, p.Client)
	slow := make(chan error, 1)
	go func() { slow <- p.findWithin(t.Context(), time.Minute) }()

	waitUntil(t, "the silent connection is replaced", func() bool { return p.line.get() != first })
	if err := p.findWithin(t.Context(), 10*time.Second); err != nil {
		t.Errorf("lookup on the new connection: %v", err)
	}
	release()
	if err := <-slow; err != nil {
		t.Errorf("slow lookup: %v", err)
	}
	if got := s.calls.Load(); got != 2 {
		t.Errorf("the server ran %d lookups, want 2: the slow one must not be repeated", got)
	}
	waitUntil(t, "the replaced connection is closed", func() bool { return p.proxy.Open() == 1 })
}

// inBubble returns the client's end of an in-memory multiplexed connection. It works in a synctest bubble.
func inBubble(t *testing.T, onSilence func(*line)) *line {
	t.Helper()
	l := newLine(inPipe(t, &echo{}), func() {})
	go l.read()
	go l.monitor(onSilence)
	t.Cleanup(l.end)
	return l
}

func TestMultiplexedConnectionStaysOpenUntilUnused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := inBubble(t, func(*line) { t.Error("a healthy connection was reported as silent") })
		for range 3 {
			time.Sleep(lineIdle - time.Second)
			if _, err := l.find(t.Context(), mhA); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(lineIdle + time.Second)
		if !l.ended() {
			t.Error("heartbeats keep an unused connection open")
		}
	})
}

func TestMultiplexedConnectionClosesWithoutHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn := inPipe(t, &static{})
		defer conn.Close()
		if _, err := conn.Write(make([]byte, findHeader)); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		answer, err := io.ReadAll(conn)
		if err != nil || len(answer) != answerHeader {
			t.Errorf("got %x, %v; want one empty answer", answer, err)
		}
		if took := time.Since(began); took != heartbeatTimeout {
			t.Errorf("the server closed the connection after %v, want %v", took, heartbeatTimeout)
		}
	})
}

func TestMultiplexedHeartbeatsAreNotCountedAsLookups(t *testing.T) {
	p := newProxiedLine(t, &echo{})
	if _, err := untilLine(t, p.Client).find(t.Context(), nil); err != errByHTTP {
		t.Fatalf("heartbeat: got %v, want %v", err, errByHTTP)
	}
	if _, onLine := counts(t, p.registry); onLine != 0 {
		t.Errorf("%d lookups were counted, want 0", onLine)
	}
}
