package e2e

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/internal/base/wait"
)

// TestAlertsWhenAFrontendFails checks that both assigners report a frontend that hangs or is killed. They must not report a frontend
// that stopped cleanly.
func TestAlertsWhenAFrontendFails(t *testing.T) {
	t.Parallel()
	p := startAssignerPair(t, harness.WorkDir(t), false)
	frontend := func(name string) (*harness.Process, string) {
		fe := harness.Spawn(t, p.Dir, name, "frontend", "--listen", harness.AnyPort, "--assigner", p.Announce)
		return fe, harness.HostPort(fe.AwaitReady().HTTP)
	}
	hung, hungAt := frontend("hung")
	killed, killedAt := frontend("killed")
	stopped, stoppedAt := frontend("stopped")
	admins := []string{p.Admin, p.standbyReady.Admin}
	for _, admin := range admins {
		untilPool(t, admin, "all frontends report", func(page assigner.PoolPage) bool { return len(page.Frontends) == 3 })
	}
	o := &observed{t: t, dir: p.Dir, daemons: map[string]string{"primary": p.Assigner.AwaitReady().Metrics}}
	o.untilHealthy()

	f := o.after(func() {
		stopped.Stop()
		hung.Signal(syscall.SIGSTOP)
		killed.Kill()
	}, map[string]string{"primary": "frontend-down"})
	for _, admin := range admins {
		healthNames(t, admin, "frontend-down", hungAt, killedAt)
		if out := harness.Command(t, "health", admin).Stdout; strings.Contains(out, stoppedAt) {
			t.Errorf("health names a frontend that stopped cleanly:\n%s", out)
		}
	}
	list := harness.CommandOK(t, "pool", "list", "--admin", p.standbyReady.Admin).Stdout
	wantRow(t, list, "primary assigner", harness.HostPort(p.Announce), "active")
	wantRow(t, list, "standby assigner", harness.HostPort(p.standbyReady.HTTP), "passive")
	wantRow(t, list, "frontend", killedAt, "down")
	wantRow(t, list, "frontend", stoppedAt, "stopped")
	for page, want := range map[string]bool{p.Admin: true, p.Announce: false} {
		body := string(harness.MustGet(t, page+"/", "text/html").Body)
		if strings.Contains(body, killedAt) != want || strings.Contains(body, harness.HostPort(p.standbyReady.HTTP)) != want ||
			!strings.Contains(strings.ToLower(body), "standby") {
			t.Errorf("the page at %s must list the standby, and show its address and the frontends only to operators:\n%s", page, body)
		}
	}

	hung.Signal(syscall.SIGCONT)
	frontend("replacement")
	o.untilHealthy()
	f.fires(t, p.Dir, map[string][]string{"SignpostFrontendDown": {"primary"}})
}

// wantRow fails the test unless one line of out contains all cells.
func wantRow(t *testing.T, out string, cells ...string) {
	t.Helper()
	for line := range strings.Lines(out) {
		if !slices.ContainsFunc(cells, func(cell string) bool { return !strings.Contains(line, cell) }) {
			return
		}
	}
	t.Errorf("no line has %q in:\n%s", cells, out)
}

// TestAlertsWhenAnIndexerFailsOnlyForFrontends uses a proxy to make the frontend's lookups at one indexer hang, while that indexer and the
// assigner see nothing wrong. The health report must show the failing lookups, and blame only that indexer.
func TestAlertsWhenAnIndexerFailsOnlyForFrontends(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	good, slow := harness.StartIndexer(t, dir, "good", "--assigned-only"), harness.StartIndexer(t, dir, "slow", "--assigned-only")
	target, err := url.Parse(slow.Find)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.Transport = harness.Client.Transport
	var congested atomic.Bool
	link := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if congested.Load() && strings.HasPrefix(r.URL.Path, "/multihash/") {
			<-r.Context().Done()
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(link.Close)
	p := &harness.Pool{
		Dir: dir, File: harness.WritePoolLines(t, dir, harness.PoolLine(good), strings.Replace(harness.PoolLine(slow), slow.Find, link.URL, 1)),
	}
	p.StartAssigner(t, harness.AnyPort)
	fe := harness.Spawn(t, dir, "frontend", "frontend", "--listen", harness.AnyPort, "--assigner", p.Announce,
		"--listen-metrics", harness.AnyPort).AwaitReady()

	ctx, cancel := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer cancel()
	load.Go(func() {
		for range wait.Ticks(ctx, 50*time.Millisecond) {
			// The response is not needed: the test checks the frontend's own count of failed lookups.
			_, _ = harness.Get(fe.HTTP+"/multihash/"+harness.Multihashes("absent", 1)[0].B58String(), harness.AsJSON)
		}
	})
	untilPool(t, p.Admin, "the frontend reports both indexers", func(page assigner.PoolPage) bool {
		return len(page.Frontends) == 1 && len(page.Frontends[0].Indexers) == 2
	})
	o := &observed{t: t, dir: dir, daemons: map[string]string{"frontend": fe.Metrics}}
	o.untilHealthy()

	o.after(func() { congested.Store(true) }, map[string]string{"frontend": "lookups-failing"})
	f := o.after(func() {}, map[string]string{"frontend": "backend-failing"})
	healthNames(t, fe.Metrics, "% of lookups fail", link.URL+" fails or times out")
	healthNames(t, p.Admin, "lookups-failing", "backend-failing", "frontend "+harness.HostPort(fe.HTTP),
		harness.HostPort(slow.Admin)+" fails or times out")
	if out := harness.Command(t, "health", p.Admin).Stdout; !strings.HasPrefix(out, "1 warning") {
		t.Errorf("want one problem for one cause, got:\n%s", out)
	}
	untilPool(t, p.Admin, "the vital signs blame the slow indexer only", func(page assigner.PoolPage) bool {
		v := page.Vitals
		return v.FailedShare > 0.1 && v.AskedSlowest == harness.HostPort(slow.Admin) && !strings.Contains(v.FailureCause,
			harness.HostPort(good.Admin))
	})
	list := harness.CommandOK(t, "pool", "list", "--admin", p.Admin).Stdout
	wantRow(t, list, "failures", "% of lookups fail", harness.HostPort(slow.Admin))
	wantRow(t, list, harness.HostPort(slow.Admin), "failing", harness.HostPort(fe.HTTP))
	wantRow(t, list, harness.HostPort(good.Admin), "ok", harness.HostPort(fe.HTTP))
	if page := string(harness.MustGet(t, p.Admin+"/", "text/html").Body); !strings.Contains(page, "Failed lookups") {
		t.Errorf("the pool page has no vital sign for failed lookups:\n%s", page)
	}
	f.fires(t, dir, map[string][]string{"SignpostLookupsFailing": {"frontend"}, "SignpostBackendFailing": {"frontend"}})
}

// TestAlertsWhenLookupsQueueUp sends more concurrent lookups than a small frontend admits, to an indexer that answers slowly.
func TestAlertsWhenLookupsQueueUp(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	ix := harness.StartIndexer(t, dir, "indexer")
	target, err := url.Parse(ix.Find)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.Transport = harness.Client.Transport
	link := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/multihash/") {
			wait.For(r.Context(), 400*time.Millisecond)
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(link.Close)
	file := harness.WritePoolLines(t, dir, strings.Replace(harness.PoolLine(ix), ix.Find, link.URL, 1))
	frontend := &harness.Process{
		T: t, Name: "frontend", Stderr: filepath.Join(dir, "frontend.log"),
		Args:    []string{"frontend", "--listen", harness.AnyPort, "--listen-metrics", harness.AnyPort, "--pool", file},
		Prepare: func(cmd *exec.Cmd) { cmd.Env = append(cmd.Env, "GOMAXPROCS=1") },
	}
	fe := frontend.Start().AwaitReady()
	o := &observed{t: t, dir: dir, daemons: map[string]string{"frontend": fe.Metrics}}
	o.untilHealthy()

	ctx, cancel := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer cancel()
	overload := func() {
		for _, mh := range harness.Multihashes("absent", 150) {
			load.Go(func() {
				for wait.For(ctx, 100*time.Millisecond) {
					_, _ = harness.Get(fe.HTTP+"/multihash/"+mh.B58String(), harness.AsJSON) // the test checks the frontend's own counts
				}
			})
		}
	}
	f := o.after(overload, map[string]string{"frontend": "overloaded"})
	cancel()
	f.fires(t, dir, map[string][]string{"SignpostOverloaded": {"frontend"}})
}
