package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
)

// hangup sends SIGHUP to this process, and so to the daemons that run in it.
func hangup(t *testing.T) {
	t.Helper()
	if err := syscall.Kill(os.Getpid(), syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
}

// soon polls the given condition until it is true. Tests must poll because a signal has no response that they could wait for.
func soon(t *testing.T, what string, is func() bool) {
	t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(30 * time.Second); !is(); <-tick.C {
		if time.Now().After(end) {
			t.Fatalf("not within 30 s: %s", what)
		}
	}
}

func getJSON(t *testing.T, url string, v any) {
	t.Helper()
	resp, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(resp.Body).Decode(v); err != nil {
		t.Fatalf("%s: %v", url, err)
	}
}

// TestDaemonOutlivesLogReader checks that a daemon keeps running when the reader of its log, such as journald or tee, exits.
func TestDaemonOutlivesLogReader(t *testing.T) {
	withoutSettings(t)
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	path := filepath.Join(dir, "signpost.yaml")
	text := "indexer:\n  data: " + filepath.Join(dir, "data") + "\n  listen-find: 127.0.0.1:0\n  listen-ingest: 127.0.0.1:0\n  listen-admin: 127.0.0.1:0\n" +
		"  listen-p2p: none\n  store-memory: 128MiB\n  ingest-memory: 64MiB\n  freeze-at: "
	configText(t, path, text+"100\n")
	cmd := exec.Command(self, "indexer", "--config", path)
	cmd.Args[0] = "signpost" // under this name, the test binary runs main instead of the tests (see TestMain)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	log, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(cmd.Process.Signal(syscall.SIGTERM), cmd.Wait()); err != nil {
			t.Error(err)
		}
	})
	var ready readyLine
	if err := json.NewDecoder(out).Decode(&ready); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(log.Close(), out.Close()); err != nil {
		t.Fatal(err)
	}
	configText(t, path, text+"99.5\n")
	if err := cmd.Process.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	soon(t, "the daemon has logged the new limit, and uses it", func() bool {
		var node struct{ FreezePercent float64 }
		getJSON(t, ready.Admin+"/signpost/v1/node", &node)
		return node.FreezePercent == 99.5
	})
}

// TestHangupDoesNotKillClosingDaemon checks that SIGHUP does not kill a daemon during shutdown. A `systemctl reload` may arrive while
// the store is closing.
func TestHangupDoesNotKillClosingDaemon(t *testing.T) {
	app := newApp(io.Discard, io.Discard)
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	defer signal.Stop(hangups)
	app.Metadata = map[string]any{metaSettings: &settings.Settings{}, metaHangups: hangups}
	set := flag.NewFlagSet("", flag.ContinueOnError)
	set.String(flagLogLevel, "info", "")
	closed := false
	err := asService(func(s *service) error {
		s.closers = append(s.closers, func() error {
			hangup(t)
			soon(t, "the signal was heard", func() bool { return len(s.hangups) > 0 })
			closed = true
			return nil
		})
		return nil
	})(cli.NewContext(app, set, nil))
	if err != nil || !closed {
		t.Errorf("closed: %v, %v", closed, err)
	}
}

func TestHangupReloadsFreezeLimit(t *testing.T) {
	withoutSettings(t)
	dir := t.TempDir()
	path := filepath.Join(dir, "signpost.yaml")
	text := "indexer:\n  data: " + filepath.Join(dir, "data") + "\n  listen-find: 127.0.0.1:0\n  listen-ingest: 127.0.0.1:0\n  listen-admin: 127.0.0.1:0\n" +
		"  listen-p2p: none\n  store-memory: 128MiB\n  ingest-memory: 64MiB\n  freeze-at: "
	configText(t, path, text+"100\n")
	ready := startApp(t, "indexer", "--config", path)
	limit := func() float64 {
		var node struct{ FreezePercent float64 }
		getJSON(t, ready.Admin+"/signpost/v1/node", &node)
		return node.FreezePercent
	}
	if got := limit(); got != 100 {
		t.Errorf("limit %v, want 100", got)
	}
	configText(t, path, text+"99.5\n")
	hangup(t)
	soon(t, "the limit is 99.5", func() bool { return limit() == 99.5 })
}

// TestHangupDuringStartupTakesEffect checks that a SIGHUP during startup causes a reload. The configuration file is a named pipe, so the
// daemon blocks while reading it. The test then sends the signal, and replaces the pipe with a file that has a new setting.
func TestHangupDuringStartupTakesEffect(t *testing.T) {
	withoutSettings(t)
	dir := t.TempDir()
	path := filepath.Join(dir, "signpost.yaml")
	text := "indexer:\n  data: " + filepath.Join(dir, "data") + "\n  listen-find: none\n  listen-ingest: none\n  listen-admin: 127.0.0.1:0\n" +
		"  listen-p2p: none\n  store-memory: 128MiB\n  ingest-memory: 64MiB\n  freeze-at: "
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	written := make(chan error, 1)
	go func() {
		pipe, err := os.OpenFile(path, os.O_WRONLY, 0) // blocks until the daemon opens the pipe
		if err == nil {
			err = errors.Join(syscall.Kill(os.Getpid(), syscall.SIGHUP), os.Remove(path), os.WriteFile(path, []byte(text+"99.5\n"), 0o600))
			_, werr := io.WriteString(pipe, text+"100\n")
			err = errors.Join(err, werr, pipe.Close())
		}
		written <- err
	}()
	ready := startApp(t, "indexer", "--config", path)
	if err := <-written; err != nil {
		t.Fatal(err)
	}
	soon(t, "the limit is 99.5", func() bool {
		var node struct{ FreezePercent float64 }
		getJSON(t, ready.Admin+"/signpost/v1/node", &node)
		return node.FreezePercent == 99.5
	})
}

func TestHangupReloadsCacheTime(t *testing.T) {
	withoutSettings(t)
	id, err := peer.Decode(idA)
	if err != nil {
		t.Fatal(err)
	}
	var asked atomic.Int64
	h := find.NewHandler(oneProvider{id}, find.Config{})
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/multihash/"+key {
			asked.Add(1)
		}
		h.ServeHTTP(w, r)
	}))
	defer srv.Close()
	dir := t.TempDir()
	pool, path := filepath.Join(dir, "pool.txt"), filepath.Join(dir, "signpost.yaml")
	if err := os.WriteFile(pool, fmt.Appendf(nil, "find=%s ingest=http://127.0.0.1:2 admin=http://127.0.0.1:3\n", srv.URL), 0o600); err != nil {
		t.Fatal(err)
	}
	text := "frontend:\n  pool: " + pool + "\n  listen: 127.0.0.1:0\n  drain-for: 0s\n  cache-for: "
	configText(t, path, text+"5s\n")
	ready := startApp(t, "frontend", "--config", path)
	more := func() int64 { // sends two lookups, and returns how many of them reached the indexer
		before := asked.Load()
		for range 2 {
			getJSON(t, ready.HTTP+"/multihash/"+key, new(any))
		}
		return asked.Load() - before
	}
	// Caching may start late, because the frontend clears its cache when it first learns about its indexers.
	soon(t, "finds are answered without asking", func() bool { return more() == 0 })
	configText(t, path, text+"0s\n")
	hangup(t)
	soon(t, "each find asks", func() bool { return more() == 2 })
	if got := more(); got != 2 {
		t.Errorf("asked %d times for two finds", got)
	}
}

func TestFrontendFollowsPoolFile(t *testing.T) {
	if ranAside(t) {
		return
	}
	a, b := serveOne(t, idA), serveOne(t, idB)
	file := filepath.Join(t.TempDir(), "pool.txt")
	line := func(find string) string {
		return "find=" + find + " ingest=" + find + "/ingest admin=" + find + "/admin\n"
	}
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(line(a))
	ready := startApp(t, "frontend", "--pool", file, "--listen", "127.0.0.1:0", "--listen-metrics", "127.0.0.1:0", "--drain-for", "0s", "--cache-for", "0s")
	providers := func() int {
		var answer struct {
			MultihashResults []struct{ ProviderResults []any }
		}
		getJSON(t, ready.HTTP+"/multihash/"+key, &answer)
		return len(answer.MultihashResults[0].ProviderResults)
	}
	if got := providers(); got != 1 {
		t.Fatalf("%d providers, want 1", got)
	}
	write(line(a) + line(b))
	soon(t, "the second indexer is asked", func() bool { return providers() == 2 })

	stale := func() bool {
		var report health.Report
		getJSON(t, ready.Metrics+health.Path, &report)
		return slices.ContainsFunc(report.Conditions, func(c health.Condition) bool { return c.Code == health.PoolFileStale })
	}
	write(line(a) + "nonsense\n")
	hangup(t) // makes the frontend reload the pool file immediately
	soon(t, "the broken file is reported", stale)
	if got := providers(); got != 2 {
		t.Errorf("%d providers with a broken file, want 2", got)
	}
	write(line(a))
	hangup(t)
	soon(t, "the file is mended", func() bool { return !stale() })
}
