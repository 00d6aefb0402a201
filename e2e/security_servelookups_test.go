package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/testutil/seedtest"
)

// This file has the subtests of TestServePool and TestServeAlone about lookups and their clients.

func (p *threatPool) testRequestLimits(t *testing.T) {
	var checks sync.WaitGroup
	defer checks.Wait()
	check := func(name string, f func() error) {
		checks.Go(func() {
			if err := f(); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
	for _, url := range []string{p.primary.HTTP, p.forward.HTTP, p.forward.Metrics} {
		check(url, func() error { return refusesEndlessHeader(harness.HostPort(url)) })
		check(url, func() error { return letsSlowOnesGo(harness.HostPort(url)) })
		for _, request := range []string{"PUT /announce", "PUT /ingest/announce", "POST /cid", "POST /sync/status/ad"} {
			check(url+", "+request, func() error { return refusesEndlessBody(harness.HostPort(url), request) })
		}
	}
	check("a TLS handshake that never starts", func() error {
		conn, err := net.Dial("tcp", p.forward.Pool)
		if err != nil {
			return err
		}
		defer conn.Close()
		if err := conn.SetDeadline(time.Now().Add(slowLimit)); err != nil {
			return err
		}
		_, err = io.Copy(io.Discard, conn)
		return err
	})
	status, _, err := ask(strangerHTTP(t, "client"), http.MethodGet, "https://"+p.forward.Pool, strings.Repeat("x", 200<<10))
	if err == nil && status != http.StatusRequestHeaderFieldsTooLarge {
		t.Errorf("a large header on the pool port: got status %d, want 431 or a closed connection", status)
	}
}

// testLongPolls sends one long poll more than a listener holds. Batches reach that limit with fewer connections.
func (p *threatPool) testLongPolls(t *testing.T) {
	const batch, held = 128, 4096 / 128
	ctx, cancel := context.WithCancel(t.Context())
	var polls sync.WaitGroup
	defer polls.Wait()
	defer cancel()
	statuses := make(chan int, held+1)
	for n := range held + 1 {
		var ads []string
		for _, mh := range harness.Multihashes(fmt.Sprint("awaited ", n), batch) {
			ads = append(ads, schema.LinkOf(schema.DagJSON, mh).String())
		}
		body := strings.NewReader(`{"Ads":["` + strings.Join(ads, `","`) + `"]}`)
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, p.forward.HTTP+"/sync/status/ad?wait=50s", body)
		if err != nil {
			t.Fatal(err)
		}
		polls.Go(func() {
			a, _ := harness.Do(req) // the status is zero after an error
			statuses <- a.Status
		})
	}
	if status := <-statuses; status != http.StatusTooManyRequests {
		t.Errorf("the first long poll has ended with status %d, want 429", status)
	}
	wantStatus(t, harness.Client, http.MethodGet, p.forward.HTTP+"/sync/status/ad/"+p.content.Head.String(), http.StatusOK)
}

func (p *threatPool) testHungMember(t *testing.T) {
	func() {
		p.forward.Signal(syscall.SIGSTOP)
		defer p.forward.Signal(syscall.SIGCONT)
		for _, s := range []*harness.Served{p.primary, p.standby} {
			wantStatus(t, harness.Client, http.MethodGet, s.HTTP+"/multihash/"+p.content.Ads[0].Multihashes[0].B58String(), http.StatusOK)
		}
	}()
	p.primary.AwaitOutput(t, "health", "the pool would survive")
}

func (m *threatMachine) testClientRate(t *testing.T) {
	s := m.start(t, clientRateFlags...)
	checkClientRate(t, s.HTTP, s.Metrics+"/frontend")
}

func (m *threatMachine) testProviderChecks(t *testing.T) {
	path := "/check/" + harness.Raw(m.content.Ads[0].Multihashes[0]).String() + "/"
	s := m.start(t)
	harness.Eventually(t, "the content is found", func() error { return m.content.Want.Check(s.HTTP) })
	wantStatus(t, harness.Client, http.MethodPost, s.HTTP+path+m.content.ID.String(), http.StatusOK)
	if m.provider.requests.Swap(0) == 0 {
		t.Error("with --allow-private, the check has not contacted the provider")
	}
	s.Stop()

	s = m.start(t, "--allow-private=false")
	wantStatus(t, harness.Client, http.MethodPost, s.HTTP+path+m.content.ID.String(), http.StatusOK)
	wantStatus(t, harness.Client, http.MethodPost, s.HTTP+path+s.ID, http.StatusNotFound)
	if n := m.provider.requests.Load(); n > 0 {
		t.Errorf("checks have sent %d requests to a private address, want none", n)
	}
	for range 200 {
		if status, _, _ := ask(harness.Client, http.MethodPost, s.HTTP+path+s.ID, ""); status == http.StatusTooManyRequests {
			return
		}
	}
	t.Error("one visitor has made 200 checks in a row, want status 429")
}

func (m *threatMachine) testDisconnects(t *testing.T) {
	s := m.start(t, "--listen-metrics", harness.AnyPort)
	c, mh := popular(t, 300, popularPadding)
	c.Announce(s.HTTP)
	harness.UntilIndexed(t, s.HTTP, c.Head)
	l := leaving{
		addr: harness.HostPort(s.HTTP), popular: mh, few: m.content.Ads[0].Multihashes, often: 4, refused: new(atomic.Bool), begun: new(atomic.Int64),
		whole: func() error { return m.content.Want.Check(s.HTTP) },
	}
	f := &footprint{name: "serve", p: s.Process, metrics: s.Metrics}
	before := f.settled(t, nil)
	l.waves(t, seedtest.Seed(t), 500, false)
	f.settled(t, &before)
}

// testCorruption checks that a machine without replicas refuses a corrupt index, instead of answering from it.
func (m *threatMachine) testCorruption(t *testing.T) {
	s := m.start(t)
	harness.CommandOK(t, "store", "compact", "--data", s.Dir)
	s.Stop()
	data := filepath.Join(t.TempDir(), "data")
	run(t, "cp", "-R", s.Dir, data)
	files, err := filepath.Glob(filepath.Join(data, "store/postings/buckets/*.sst"))
	if err != nil || len(files) == 0 {
		t.Fatalf("found no files with postings: %v", err)
	}
	for _, file := range files {
		content := []byte(fileText(t, file))
		content[10] ^= 0x55
		if err := os.WriteFile(file, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	wantFailure(t, "checksum mismatch", harness.ServeArgs(t, data)...)
}
