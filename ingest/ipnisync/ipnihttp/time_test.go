package ipnihttp

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/base/wait"
)

// pipeListener is a listener for in-memory connections. It uses no sockets, so it works in a synctest bubble.
type pipeListener struct {
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error   { l.once.Do(func() { close(l.done) }); return nil }
func (l *pipeListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(8, 8, 8, 8), Port: 80} }

func (l *pipeListener) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	here, there := net.Pipe()
	select {
	case l.conns <- there:
		return here, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// pipeClient returns a client whose connections all go to h. The caller must call stop before the synctest bubble ends.
func pipeClient(cfg ClientConfig, h http.HandlerFunc) (c *Client, stop func()) {
	l := &pipeListener{conns: make(chan net.Conn), done: make(chan struct{})}
	srv := &http.Server{Handler: h, ErrorLog: discardLog}
	var served sync.WaitGroup
	served.Go(func() { srv.Serve(l) })
	c = NewClient(cfg)
	c.http.Transport.(*http.Transport).DialContext = l.dial
	return c, func() {
		c.Close()
		srv.Close()
		served.Wait()
		synctest.Wait()
	}
}

const pipeURL = "http://pub.example.com"

// send writes total zero bytes in pieces, with a pause between them. It stops early if the client disconnects.
func send(w http.ResponseWriter, r *http.Request, total, piece int, pause time.Duration) {
	for total > 0 {
		n := min(total, piece)
		if _, err := w.Write(make([]byte, n)); err != nil {
			return
		}
		w.(http.Flusher).Flush()
		if total -= n; total > 0 && !wait.For(r.Context(), pause) {
			return
		}
	}
}

func fetchZeros(t *testing.T, p *Publisher) (n int, took time.Duration, err error) {
	t.Helper()
	start := time.Now()
	e := p.current()
	// Set the base URL directly. Discovering it would fail, because the zeros do not match the requested CID.
	e.base.Store(e.root.JoinPath(Path))
	b, err := p.Block(t.Context(), schema.LinkOf(schema.DagJSON, nil), "")
	return len(b), time.Since(start), err
}

func TestTricklingBodyIsCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, stop := pipeClient(ClientConfig{}, func(w http.ResponseWriter, r *http.Request) { send(w, r, 1<<20, 1, time.Second) })
		defer stop()
		p := atWith(t, c, newMemory(t).ID(), pipeURL)
		n, took, err := fetchZeros(t, p)
		if !errors.Is(err, ErrStalled) || took < 9*time.Second || took > 15*time.Second {
			t.Errorf("%d bytes after %v: %v", n, took, err)
		}
		if text := err.Error(); !strings.Contains(text, " bytes in the last 10s, ") || !strings.Contains(text, pipeURL) {
			t.Errorf("it says %q", text)
		}
		if s := p.Stats(); s.Stalls != 1 || s.Requests != 1 || s.Timeouts != 0 || s.InFlight != 0 || s.Bytes < 10 || s.Bytes > 11 {
			t.Errorf("stats %+v", s)
		}
	})
}

func TestBodyThatStopsInTheMiddleIsCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, stop := pipeClient(ClientConfig{}, func(w http.ResponseWriter, r *http.Request) { send(w, r, 4<<20, 2<<20, time.Hour) })
		defer stop()
		_, took, err := fetchZeros(t, atWith(t, c, newMemory(t).ID(), pipeURL))
		if !errors.Is(err, ErrStalled) || took > 21*time.Second {
			t.Errorf("after %v: %v", took, err)
		}
	})
}

func TestSlowButSteadyBodyIsAccepted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, stop := pipeClient(ClientConfig{}, func(w http.ResponseWriter, r *http.Request) { send(w, r, 480<<10, 2<<10, time.Second) })
		defer stop()
		n, took, err := fetchZeros(t, atWith(t, c, newMemory(t).ID(), pipeURL))
		if err != nil || n != 480<<10 || took < 3*time.Minute {
			t.Errorf("%d bytes after %v: %v", n, took, err)
		}
	})
}

func TestSlowBodyInOneChunkIsAccepted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size, perSecond = 200 << 10, 2 << 10
		c, stop := pipeClient(ClientConfig{}, func(w http.ResponseWriter, _ *http.Request) {
			conn, _, err := http.NewResponseController(w).Hijack()
			if err != nil {
				t.Error(err)
				return
			}
			defer conn.Close()
			fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n%x\r\n", size)
			for sent := 0; sent < size && err == nil; sent += perSecond {
				time.Sleep(time.Second)
				_, err = conn.Write(make([]byte, perSecond))
			}
			fmt.Fprint(conn, "\r\n0\r\n\r\n")
		})
		defer stop()
		if n, took, err := fetchZeros(t, atWith(t, c, newMemory(t).ID(), pipeURL)); err != nil || n != size {
			t.Errorf("%d bytes after %v: %v", n, took, err)
		}
	})
}

func TestBodyHasFiveMinutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, stop := pipeClient(ClientConfig{}, func(w http.ResponseWriter, r *http.Request) { send(w, r, 8<<20, 2<<10, time.Second) })
		defer stop()
		_, took, err := fetchZeros(t, atWith(t, c, newMemory(t).ID(), pipeURL))
		if !errors.Is(err, ErrStalled) || took.Round(time.Second) != maxBodyDuration {
			t.Errorf("after %v: %v", took, err)
		}
	})
}

// TestPublisherInTroubleGetsFewerRequests checks that the client backs off from a publisher that keeps responding with 429.
func TestPublisherInTroubleGetsFewerRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var asked atomic.Int64
		c, stop := pipeClient(ClientConfig{}, func(w http.ResponseWriter, _ *http.Request) {
			asked.Add(1)
			w.WriteHeader(http.StatusTooManyRequests)
		})
		defer stop()
		id := newMemory(t).ID()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var all sync.WaitGroup
		for range 2 * maxInFlight {
			all.Go(func() {
				p := atWith(t, c, id, pipeURL)
				for ctx.Err() == nil {
					_, _ = p.Block(ctx, schema.LinkOf(schema.DagJSON, nil), "")
				}
			})
		}
		all.Wait()
		if most := int64(firstInFlight + minInFlight*(time.Minute/failureDelay)); asked.Load() > most {
			t.Errorf("asked %d times in a minute, want %d at most", asked.Load(), most)
		}
		time.Sleep(failureDelay)
	})
}

// TestRedirectsDoNotExtendTimeout checks that a chain of redirects shares one response timeout.
func TestRedirectsDoNotExtendTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, stop := pipeClient(ClientConfig{}, func(w http.ResponseWriter, r *http.Request) {
			if wait.For(r.Context(), answerTimeout-time.Second) {
				http.Redirect(w, r, r.URL.Path+"x", http.StatusFound)
			}
		})
		defer stop()
		if _, took, err := fetchZeros(t, atWith(t, c, newMemory(t).ID(), pipeURL)); !errors.Is(err, ErrTimeout) || took != answerTimeout {
			t.Errorf("after %v: %v", took, err)
		}
	})
}

// TestSlowPublisherIsNotOverloaded simulates a slow publisher that handles one request at a time, and keeps working on requests that the
// client has abandoned. The client must limit its requests, so that most of the publisher's responses arrive in time.
func TestSlowPublisherIsNotOverloaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var served atomic.Int64
		processor := make(chan struct{}, 1)
		c, stop := pipeClient(ClientConfig{}, func(w http.ResponseWriter, _ *http.Request) {
			processor <- struct{}{}
			time.Sleep(500 * time.Millisecond)
			<-processor
			_, _ = w.Write(make([]byte, 100))
		})
		defer stop()
		id := newMemory(t).ID()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		var all sync.WaitGroup
		for range 2 * maxInFlight {
			all.Go(func() {
				p := atWith(t, c, id, pipeURL)
				p.current().base.Store(p.current().root.JoinPath(Path))
				for ctx.Err() == nil {
					if _, err := p.Block(ctx, schema.LinkOf(schema.DagJSON, nil), ""); err == nil {
						served.Add(1)
					}
				}
			})
		}
		all.Wait()
		if served.Load() < 900 {
			t.Errorf("%d of 1200 possible answers in ten minutes were in time; %+v", served.Load(), atWith(t, c, id, pipeURL).Stats())
		}
		time.Sleep(time.Hour) // lets the publisher finish the abandoned requests
	})
}

func TestRateIsSharedByAllObjectsOfAPublisher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, stop := pipeClient(ClientConfig{RateBytes: 1 << 20}, func(w http.ResponseWriter, r *http.Request) { send(w, r, 1<<20, 1<<20, 0) })
		defer stop()
		id, start := newMemory(t).ID(), time.Now()
		var all sync.WaitGroup
		for range 4 {
			p := atWith(t, c, id, pipeURL)
			all.Go(func() {
				if n, _, err := fetchZeros(t, p); err != nil || n != 1<<20 {
					t.Errorf("%d bytes, %v", n, err)
				}
			})
		}
		all.Wait()
		// The rate limiter allows an initial burst of one second's worth of data.
		if took := time.Since(start); took < 2900*time.Millisecond || took > 3100*time.Millisecond {
			t.Errorf("4 MiB at 1 MiB/s took %v", took)
		}
		// Each publisher has its own rate limit.
		if _, took, err := fetchZeros(t, atWith(t, c, newMemory(t).ID(), pipeURL)); err != nil || took > 100*time.Millisecond {
			t.Errorf("another publisher: %v, %v", took, err)
		}
	})
}

func TestRateHoldsForSmallBodies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, stop := pipeClient(ClientConfig{RateBytes: 64 << 10}, func(w http.ResponseWriter, r *http.Request) { w.Write(make([]byte, 1<<10)) })
		defer stop()
		p, start := atWith(t, c, newMemory(t).ID(), pipeURL), time.Now()
		for range 640 {
			if n, _, err := fetchZeros(t, p); err != nil || n != 1<<10 {
				t.Fatalf("%d bytes, %v", n, err)
			}
		}
		// The transfer takes 9 seconds instead of 10, because the rate limiter allows an initial burst of one second's worth of data.
		if took := time.Since(start); took.Round(time.Second) != 9*time.Second {
			t.Errorf("640 KiB at 64 KiB/s took %v", took)
		}
	})
}

func TestRateLimitWaitIsNotAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, stop := pipeClient(ClientConfig{RateBytes: 1 << 10}, func(w http.ResponseWriter, r *http.Request) { send(w, r, 512<<10, 64<<10, 0) })
		defer stop()
		n, took, err := fetchZeros(t, atWith(t, c, newMemory(t).ID(), pipeURL))
		if err != nil || n != 512<<10 || took < 7*time.Minute {
			t.Errorf("%d bytes after %v: %v", n, took, err)
		}
	})
}

func TestSlowBodyHoldsLittleOfTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewBudget(64 << 20)
		var sent, most atomic.Int64
		c, stop := pipeClient(ClientConfig{}, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Length", "8388608") // a publisher may declare more than it sends
			for range 150 {
				send(w, r, 16<<10, 16<<10, 0)
				sent.Add(16 << 10)
				wait.For(r.Context(), 5*time.Second)
				if used := b.Used(); used > max(2*sent.Load()-freeBytes, 0) {
					most.Store(used)
				}
			}
		})
		defer stop()
		p := atWith(t, c, newMemory(t).ID(), pipeURL)
		p.current().base.Store(p.current().root.JoinPath(Path))
		if _, err := p.Fetch(t.Context(), schema.LinkOf(schema.DagJSON, nil), "", b); !errors.Is(err, ErrStalled) {
			t.Errorf("got %v", err)
		}
		if most.Load() > 0 {
			t.Errorf("%d bytes were held after %d had come", most.Load(), sent.Load())
		}
		if b.Used() != 0 {
			t.Errorf("%d bytes are still held", b.Used())
		}
	})
}

func TestMemoryWaitIsNotAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := NewBudget(0) // the smallest budget, which has room for only one block at a time
		c, stop := pipeClient(ClientConfig{}, func(w http.ResponseWriter, r *http.Request) { send(w, r, 1<<20, 1<<20, 0) })
		defer stop()
		p := atWith(t, c, newMemory(t).ID(), pipeURL)
		p.current().base.Store(p.current().root.JoinPath(Path))
		first, err := p.Fetch(t.Context(), schema.LinkOf(schema.DagJSON, nil), "", b)
		if err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(time.Hour, first.Release)
		start := time.Now()
		second, err := p.Fetch(t.Context(), schema.LinkOf(schema.DagJSON, nil), "", b)
		if err != nil || len(second.Bytes) != 1<<20 || time.Since(start) < time.Hour {
			t.Errorf("%d bytes after %v: %v", len(second.Bytes), time.Since(start), err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := p.Fetch(ctx, schema.LinkOf(schema.DagJSON, nil), "", b); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("with a full budget: %v", err)
		}
		second.Release()
		second.Release()
		first.Release()
		if b.Used() != 0 {
			t.Errorf("%d bytes are still held", b.Used())
		}
	})
}

func TestBodiesThatWaitForEachOtherAllEnd(t *testing.T) {
	if testing.Short() {
		t.Skip("much data, and one goroutine")
	}
	synctest.Test(t, func(t *testing.T) {
		b := NewBudget(10 << 20)
		c, stop := pipeClient(ClientConfig{}, func(w http.ResponseWriter, r *http.Request) {
			send(w, r, 5<<20, 256<<10, time.Millisecond)
		})
		defer stop()
		var all sync.WaitGroup
		var most atomic.Int64
		for range 40 {
			p := atWith(t, c, newMemory(t).ID(), pipeURL)
			p.current().base.Store(p.current().root.JoinPath(Path))
			all.Go(func() {
				block, err := p.Fetch(t.Context(), schema.LinkOf(schema.DagJSON, nil), "", b)
				if err != nil || len(block.Bytes) != 5<<20 {
					t.Errorf("%d bytes, %v", len(block.Bytes), err)
				}
				if used := b.Used(); used > most.Load() {
					most.Store(used)
				}
				block.Release()
			})
		}
		all.Wait()
		if most.Load() > 10<<20 || b.Used() != 0 {
			t.Errorf("%d bytes held at most, %d in the end", most.Load(), b.Used())
		}
	})
}

func TestRetryAfterIsHonoured(t *testing.T) {
	m := newMemory(t)
	cids := chain(t, m, 1)
	for _, tc := range []struct {
		header   string
		requests int32
		took     time.Duration // minimum time that the fetch must take
	}{{"20", 2, 20 * time.Second}, {"31", 1, 0}, {"", 2, 0}, {"soon", 2, 0}} {
		synctest.Test(t, func(t *testing.T) {
			var asked atomic.Int32
			h := NewHandler(m)
			c, stop := pipeClient(ClientConfig{}, func(w http.ResponseWriter, r *http.Request) {
				if asked.Add(1) == 1 {
					w.Header().Set("Retry-After", tc.header)
					w.WriteHeader(http.StatusServiceUnavailable)
					return
				}
				h.ServeHTTP(w, r)
			})
			defer stop()
			start := time.Now()
			b, err := atWith(t, c, m.ID(), pipeURL).Block(t.Context(), cids[0], "")
			took := time.Since(start)
			if n := asked.Load(); n != tc.requests || took < tc.took || took > tc.took+time.Second || (err == nil) != (n == 2) {
				t.Errorf("%q: %d requests in %v: %q, %v", tc.header, n, took, b, err)
			}
			var status *StatusError
			if err != nil && (!errors.As(err, &status) || status.RetryAfter != 31*time.Second) {
				t.Errorf("%q: %v", tc.header, err)
			}
		})
	}
}

func TestPauseEndsWithCallerContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, stop := pipeClient(ClientConfig{}, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Retry-After", "20")
			w.WriteHeader(http.StatusTooManyRequests)
		})
		defer stop()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		start := time.Now()
		_, err := atWith(t, c, newMemory(t).ID(), pipeURL).Block(ctx, cid.NewCidV1(cid.Raw, schema.LinkOf(schema.DagJSON, nil).Hash()), "")
		if !hasStatus(err, http.StatusTooManyRequests) || time.Since(start) > time.Second {
			t.Errorf("after %v: %v", time.Since(start), err)
		}
	})
}

func TestBudgetLeavesTheLaneOnceThereIsRoom(t *testing.T) {
	b := NewBudget(schema.MaxBlockBytes + 100)
	first, second := &reservation{b: b}, &reservation{b: b}
	if first.grow(t.Context(), 80) != nil || b.Used() != 80 {
		t.Fatalf("%d bytes used", b.Used())
	}
	if second.grow(t.Context(), 10) != nil || second.grow(t.Context(), 30) != nil || !second.inOverflow ||
		b.Used() != 80+schema.MaxBlockBytes {
		t.Fatalf("the lane was not given, or %d bytes are used", b.Used())
	}
	// The budget's shared memory has no room for 30 more bytes, so the second reservation must stay in the overflow slot, which is set
	// aside for one block.
	second.finish(30)
	if !second.inOverflow {
		t.Error("it has left the lane")
	}
	first.release()
	second.finish(30)
	if second.inOverflow || b.Used() != 30 {
		t.Errorf("%d bytes used", b.Used())
	}
	second.release()
	second.release()
	if b.Used() != 0 {
		t.Errorf("%d bytes used", b.Used())
	}
	Block{}.Release()
}
