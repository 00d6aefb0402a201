package bench

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/testutil/storefill"
	"github.com/signpost-index/signpost/store"
)

// restartTimeout limits how long TestBenchRestart waits for the indexer to poll all publishers.
const restartTimeout = 5 * time.Minute

// TestBenchRestart starts an indexer whose store has many publishers. It measures the time, CPU and memory that the indexer needs to fetch
// the head of every publisher. It runs only with SIGNPOST_BENCH=1. SIGNPOST_BENCH_PUBLISHERS lists the numbers of publishers.
func TestBenchRestart(t *testing.T) {
	if os.Getenv("SIGNPOST_BENCH") != "1" {
		t.Skip("SIGNPOST_BENCH=1 is not set")
	}
	for text := range strings.SplitSeq(envOr("SIGNPOST_BENCH_PUBLISHERS", "10000,100000"), ",") {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 {
			t.Fatalf("SIGNPOST_BENCH_PUBLISHERS: %q is not a number of publishers", text)
		}
		t.Run(text, func(t *testing.T) { measureRestart(t, n) })
	}
}

func measureRestart(t *testing.T, publishers int) {
	heads := make([][]byte, publishers)
	polled := make([]atomic.Bool, publishers)
	var polledCount atomic.Int64
	mux := http.NewServeMux()
	mux.HandleFunc("/{publisher}/ipni/v1/ad/head", func(w http.ResponseWriter, r *http.Request) {
		n, err := strconv.Atoi(r.PathValue("publisher"))
		if err != nil || n < 0 || n >= publishers {
			http.NotFound(w, r)
			return
		}
		if _, err := w.Write(heads[n]); err == nil && !polled[n].Swap(true) {
			polledCount.Add(1)
		}
	})
	server := httptest.NewServer(mux)
	defer server.Close()

	dir := harness.WorkDir(t)
	secret, secretFile := make([]byte, 32), filepath.Join(dir, "secret")
	if err := os.WriteFile(secretFile, secret, 0o600); err != nil {
		t.Fatal(err)
	}
	s, err := store.Open(store.Config{Dir: filepath.Join(dir, "indexer", "store"), Secret: secret, MemoryBytes: 256 << 20})
	if err != nil {
		t.Fatal(err)
	}
	for n := 0; n < publishers && err == nil; n++ {
		heads[n], err = storePublisher(t, s, fmt.Sprint(server.URL, "/", n), n)
	}
	if err := errors.Join(err, s.Close()); err != nil {
		t.Fatal(err)
	}

	start := time.Now()
	ix := harness.StartIndexer(t, dir, "indexer",
		"--store-memory", "1GiB", "--ingest-memory", "512MiB", "--freeze-at", "-1", "--index-secret", secretFile)
	ready := time.Since(start)
	ticker := time.NewTicker(100 * time.Millisecond)
	defer ticker.Stop()
	for polledCount.Load() < int64(publishers) {
		if time.Since(start) > restartTimeout {
			t.Fatalf("the indexer polled %d of %d publishers in %v", polledCount.Load(), publishers, restartTimeout)
		}
		<-ticker.C
	}
	t.Logf("%d publishers: serving after %.1f s, all polled after %.1f s, %d µs of CPU time each, peak memory %d MiB",
		publishers, ready.Seconds(), time.Since(start).Seconds(),
		harness.CPUTime(t, ix.Process).Microseconds()/int64(publishers), harness.PeakMemory(t, ix.Process)>>20)
}

// storePublisher adds publisher n to the store, with one applied advertisement and the given URL. It returns the
// publisher's signed head.
func storePublisher(t *testing.T, s *store.Store, url string, n int) ([]byte, error) {
	name := fmt.Sprint("publisher ", n)
	c := &harness.Chain{Key: harness.KeyOf(t, name)}
	id, err := peer.IDFromPrivateKey(c.Key)
	if err != nil {
		return nil, err
	}
	chain := storefill.Chain{Publisher: id, Provider: id, Addrs: []string{harness.ProviderAddr}}
	if err := storefill.Record(s.Reader, id, chain.Next(facts.Neutral, "", "")); err != nil {
		return nil, err
	}
	if err := s.SetPublisherAddrs(id, []string{harness.AddrOf(t, url).String()}); err != nil {
		return nil, err
	}
	return harness.RenderHead(t, c, chain.Head).Body, nil
}
