package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

const (
	drainFor       = 2 * time.Second
	drainClients   = 8
	drainLookups   = 500 // the number of lookups to wait for before, between and after the restarts
	balancerChecks = 100 * time.Millisecond
)

// TestDrainReplacesFrontendWithoutFailedLookup restarts each of two frontends under load, behind a load balancer that only polls
// /health periodically. No lookup may fail.
func TestDrainReplacesFrontendWithoutFailedLookup(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	ix := harness.StartIndexer(t, dir, "indexer")
	c := harness.NewChain(t, "balanced")
	mhs := harness.Multihashes("balanced", 100)
	c.Add("balanced", mhs)
	c.Announce(ix.Ingest)
	harness.UntilDone(t, ix.Ingest, c)
	file := harness.WritePool(t, dir, ix)
	var frontends []*harness.Process
	var urls []string
	for n := range 2 {
		p := harness.Spawn(t, dir, fmt.Sprint("frontend-", n), "frontend", "--listen", harness.FreeAddr(t), "--pool", file,
			"--drain-for", drainFor.String())
		frontends, urls = append(frontends, p), append(urls, p.AwaitReady().HTTP)
	}
	b := newBalancer(t, urls...)
	b.until(t, 2)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	load := new(errgroup.Group)
	for n := range drainClients {
		load.Go(func() error {
			for at := n; ctx.Err() == nil; at++ {
				if err := b.lookUp(mhs[at%len(mhs)].B58String(), harness.Raw(mhs[at%len(mhs)]).String()); err != nil {
					return err
				}
			}
			return nil
		})
	}
	for n, p := range frontends {
		b.more(t, drainLookups)
		last := b.last.Load()
		began := time.Now()
		p.Signal(syscall.SIGTERM)
		untilShuttingDown(t, urls[n])
		p.Succeeds()
		if took := time.Since(began); took < drainFor {
			t.Errorf("it has gone after %v, before the %v it had for its clients", took, drainFor)
		}
		if b.last.Load() == last {
			t.Error("no lookup was answered while it was draining: this test tests nothing")
		}
		b.more(t, drainLookups)
		p.Launch()
		p.AwaitReady()
		b.until(t, 2)
	}
	b.more(t, drainLookups)
	cancel()
	if err := load.Wait(); err != nil {
		t.Error(err)
	}
	t.Logf("%d lookups, of which %d told their client to leave; none failed", b.answered.Load(), b.last.Load())
}

// TestDrainEndsOnSecondSignal checks that a second SIGTERM ends the drain period of an indexer and of a frontend.
func TestDrainEndsOnSecondSignal(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	ix := harness.StartIndexer(t, dir, "indexer", "--drain-for", "1h")
	fe := harness.Spawn(t, dir, "frontend", "frontend", "--listen", harness.AnyPort, "--pool", harness.WritePool(t, dir, ix),
		"--drain-for", "1h")
	for url, p := range map[string]*harness.Process{fe.AwaitReady().HTTP: fe, ix.Find: ix.Process} {
		p.Signal(syscall.SIGTERM)
		untilShuttingDown(t, url)
		p.Stop()
	}
}

// untilShuttingDown waits until /health reports the shutdown. It checks the body, because a frontend that has just started also
// responds with 503.
func untilShuttingDown(t *testing.T, url string) {
	t.Helper()
	harness.Eventually(t, "/health says that it is shutting down", func() error {
		if a, err := harness.Get(url+"/health", ""); err != nil || a.Status != http.StatusServiceUnavailable || !strings.Contains(string(a.Body), "shutting down") {
			return fmt.Errorf("%d %s, %v", a.Status, a.Body, err)
		}
		return nil
	})
}

// balancer distributes lookups round-robin over the servers that were healthy at its last check.
type balancer struct {
	urls     []string
	client   *http.Client
	turn     atomic.Int64
	answered atomic.Int64
	last     atomic.Int64 // counts the responses after which the server closed the connection

	mu   sync.Mutex
	good []string
}

func newBalancer(t *testing.T, urls ...string) *balancer {
	b := &balancer{
		urls: urls, client: &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: drainClients}, Timeout: harness.Patience},
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		tick := time.NewTicker(balancerChecks)
		defer tick.Stop()
		for {
			b.look()
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
		}
	}()
	t.Cleanup(func() {
		cancel()
		<-ended
		b.client.CloseIdleConnections()
	})
	return b
}

func (b *balancer) look() {
	var good []string
	for _, u := range b.urls {
		if a, err := harness.Get(u+"/health", ""); err == nil && a.Status == http.StatusOK {
			good = append(good, u)
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.good = good
}

// until waits until exactly n servers are healthy.
func (b *balancer) until(t *testing.T, n int) {
	t.Helper()
	harness.Eventually(t, fmt.Sprint(n, " healthy frontends"), func() error {
		b.mu.Lock()
		defer b.mu.Unlock()
		if len(b.good) != n {
			return fmt.Errorf("healthy: %q", b.good)
		}
		return nil
	})
}

// more waits until n more lookups have been answered.
func (b *balancer) more(t *testing.T, n int64) {
	t.Helper()
	want := b.answered.Load() + n
	harness.Eventually(t, fmt.Sprint(n, " lookups"), func() error {
		if got := b.answered.Load(); got < want {
			return fmt.Errorf("%d of %d", got, want)
		}
		return nil
	})
}

// lookUp sends a GET lookup and a batch lookup to one server. Go's client retries a GET transparently if the server closes the
// connection, which would hide the failure. It cannot retry the batch, whose body is an opaque reader.
func (b *balancer) lookUp(mh, cid string) error {
	b.mu.Lock()
	good := b.good
	b.mu.Unlock()
	if len(good) == 0 {
		return errors.New("no frontend is healthy")
	}
	base := good[int(b.turn.Add(1))%len(good)]
	body, err := json.Marshal(map[string][]string{"Cids": {cid}})
	if err != nil {
		return err
	}
	single, err := http.NewRequest(http.MethodGet, base+"/multihash/"+mh, nil)
	batch, berr := http.NewRequest(http.MethodPost, base+"/cid", struct{ io.Reader }{strings.NewReader(string(body))})
	if err := errors.Join(err, berr); err != nil {
		return err
	}
	return errors.Join(b.do(single), b.do(batch))
}

func (b *balancer) do(req *http.Request) error {
	resp, err := b.client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK || resp.Header.Get(find.HeaderPartial) != "" {
		return fmt.Errorf("%s %s: %d %v %s, %v", req.Method, req.URL, resp.StatusCode, resp.Header, body, err)
	}
	b.answered.Add(1)
	if resp.Close {
		b.last.Add(1)
	}
	return nil
}
