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
	"github.com/signpost-index/signpost/internal/base/wait"
)

// TestAlertsWhenAFrontendFails checks that both assigners report a frontend that hangs or is killed. They must not report a frontend
// that stopped cleanly.
func TestAlertsWhenAFrontendFails(t *testing.T) {
	t.Parallel()
	p := startAssignerPair(t, workDir(t), false)
	frontend := func(name string) (*process, string) {
		fe := spawn(t, p.dir, name, "frontend", "--listen", anyPort, "--assigner", p.announce)
		return fe, hostport(fe.ready().HTTP)
	}
	hung, hungAt := frontend("hung")
	killed, killedAt := frontend("killed")
	stopped, stoppedAt := frontend("stopped")
	admins := []string{p.admin, p.standbyReady.Admin}
	for _, admin := range admins {
		untilPool(t, admin, "all frontends report", func(page assigner.PoolPage) bool { return len(page.Frontends) == 3 })
	}
	o := &observed{t: t, dir: p.dir, daemons: map[string]string{"primary": p.assigner.ready().Metrics}}
	o.untilHealthy()

	f := o.after(func() {
		stopped.stop()
		hung.signal(syscall.SIGSTOP)
		killed.kill()
	}, map[string]string{"primary": "frontend-down"})
	for _, admin := range admins {
		healthNames(t, admin, "frontend-down", hungAt, killedAt)
		if out := command(t, "health", admin).stdout; strings.Contains(out, stoppedAt) {
			t.Errorf("health names a frontend that stopped cleanly:\n%s", out)
		}
	}
	list := commandOK(t, "pool", "list", "--admin", p.standbyReady.Admin).stdout
	wantRow(t, list, "primary assigner", hostport(p.announce), "active")
	wantRow(t, list, "standby assigner", hostport(p.standbyReady.HTTP), "passive")
	wantRow(t, list, "frontend", killedAt, "down")
	wantRow(t, list, "frontend", stoppedAt, "stopped")
	for page, want := range map[string]bool{p.admin: true, p.announce: false} {
		body := string(mustGet(t, page+"/", "text/html").body)
		if strings.Contains(body, killedAt) != want || strings.Contains(body, hostport(p.standbyReady.HTTP)) != want ||
			!strings.Contains(strings.ToLower(body), "standby") {
			t.Errorf("the page at %s must list the standby, and show its address and the frontends only to operators:\n%s", page, body)
		}
	}

	hung.signal(syscall.SIGCONT)
	frontend("replacement")
	o.untilHealthy()
	f.fires(t, p.dir, map[string][]string{"SignpostFrontendDown": {"primary"}})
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
	dir := workDir(t)
	good, slow := startIndexer(t, dir, "good", "--assigned-only"), startIndexer(t, dir, "slow", "--assigned-only")
	target, err := url.Parse(slow.Find)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.Transport = client.Transport
	var congested atomic.Bool
	link := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if congested.Load() && strings.HasPrefix(r.URL.Path, "/multihash/") {
			<-r.Context().Done()
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(link.Close)
	p := &pool{dir: dir, file: writePoolLines(t, dir, poolLine(good), strings.Replace(poolLine(slow), slow.Find, link.URL, 1))}
	p.startAssigner(t, anyPort)
	fe := spawn(t, dir, "frontend", "frontend", "--listen", anyPort, "--assigner", p.announce, "--listen-metrics", anyPort).ready()

	ctx, cancel := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer cancel()
	load.Go(func() {
		for range wait.Ticks(ctx, 50*time.Millisecond) {
			// The response is not needed: the test checks the frontend's own count of failed lookups.
			_, _ = get(fe.HTTP+"/multihash/"+multihashes("absent", 1)[0].B58String(), asJSON)
		}
	})
	untilPool(t, p.admin, "the frontend reports both indexers", func(page assigner.PoolPage) bool {
		return len(page.Frontends) == 1 && len(page.Frontends[0].Indexers) == 2
	})
	o := &observed{t: t, dir: dir, daemons: map[string]string{"frontend": fe.Metrics}}
	o.untilHealthy()

	o.after(func() { congested.Store(true) }, map[string]string{"frontend": "lookups-failing"})
	f := o.after(func() {}, map[string]string{"frontend": "backend-failing"})
	healthNames(t, fe.Metrics, "% of lookups fail", link.URL+" fails or times out")
	healthNames(t, p.admin, "lookups-failing", "backend-failing", "frontend "+hostport(fe.HTTP), hostport(slow.Admin)+" fails or times out")
	if out := command(t, "health", p.admin).stdout; !strings.HasPrefix(out, "1 warning") {
		t.Errorf("want one problem for one cause, got:\n%s", out)
	}
	untilPool(t, p.admin, "the vital signs blame the slow indexer only", func(page assigner.PoolPage) bool {
		v := page.Vitals
		return v.FailedShare > 0.1 && v.AskedSlowest == hostport(slow.Admin) && !strings.Contains(v.FailureCause, hostport(good.Admin))
	})
	list := commandOK(t, "pool", "list", "--admin", p.admin).stdout
	wantRow(t, list, "failures", "% of lookups fail", hostport(slow.Admin))
	wantRow(t, list, hostport(slow.Admin), "failing", hostport(fe.HTTP))
	wantRow(t, list, hostport(good.Admin), "ok", hostport(fe.HTTP))
	if page := string(mustGet(t, p.admin+"/", "text/html").body); !strings.Contains(page, "Failed lookups") {
		t.Errorf("the pool page has no vital sign for failed lookups:\n%s", page)
	}
	f.fires(t, dir, map[string][]string{"SignpostLookupsFailing": {"frontend"}, "SignpostBackendFailing": {"frontend"}})
}

// TestAlertsWhenLookupsQueueUp sends more concurrent lookups than a small frontend admits, to an indexer that answers slowly.
func TestAlertsWhenLookupsQueueUp(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	ix := startIndexer(t, dir, "indexer")
	target, err := url.Parse(ix.Find)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.Transport = client.Transport
	link := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/multihash/") {
			wait.For(r.Context(), 400*time.Millisecond)
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(link.Close)
	file := writePoolLines(t, dir, strings.Replace(poolLine(ix), ix.Find, link.URL, 1))
	frontend := &process{
		t: t, name: "frontend", stderr: filepath.Join(dir, "frontend.log"),
		args:    []string{"frontend", "--listen", anyPort, "--listen-metrics", anyPort, "--pool", file},
		prepare: func(cmd *exec.Cmd) { cmd.Env = append(cmd.Env, "GOMAXPROCS=1") },
	}
	fe := frontend.start().ready()
	o := &observed{t: t, dir: dir, daemons: map[string]string{"frontend": fe.Metrics}}
	o.untilHealthy()

	ctx, cancel := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer cancel()
	overload := func() {
		for _, mh := range multihashes("absent", 150) {
			load.Go(func() {
				for wait.For(ctx, 100*time.Millisecond) {
					_, _ = get(fe.HTTP+"/multihash/"+mh.B58String(), asJSON) // the test checks the frontend's own counts
				}
			})
		}
	}
	f := o.after(overload, map[string]string{"frontend": "overloaded"})
	cancel()
	f.fires(t, dir, map[string][]string{"SignpostOverloaded": {"frontend"}})
}
