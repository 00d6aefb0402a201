package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/signpost-index/signpost/assigner"
)

// assignerPair is a pool of one indexer with a primary assigner and a standby.
type assignerPair struct {
	*pool
	standby      *process
	standbyReady readyLine
}

// startAssignerPair returns when the primary knows the standby. If partitioned is set, the standby cannot reach the primary.
func startAssignerPair(t *testing.T, dir string, partitioned bool) *assignerPair {
	t.Helper()
	p := &assignerPair{pool: &pool{dir: dir}}
	p.indexers = []*indexer{startIndexer(t, dir, "indexer-1", "--assigned-only")}
	p.file = writePool(t, dir, p.indexers...)
	p.startAssigner(t, freeAddr(t), "--listen-metrics", anyPort)
	standbyFor := p.announce
	if partitioned {
		standbyFor = "http://" + freeAddr(t)
	}
	p.standby = spawn(t, dir, "standby", "assigner", "--listen", freeAddr(t), "--pool", p.file, "--poll-interval", "200ms",
		"--listen-p2p", "none", "--listen-admin", anyPort, "--listen-metrics", anyPort, "--standby-for", standbyFor)
	p.standbyReady = p.standby.ready()
	untilPool(t, p.admin, "the primary knows the standby", func(page assigner.PoolPage) bool { return len(page.Assigners) == 2 })
	return p
}

// untilPool waits until the pool API of an assigner satisfies ok.
func untilPool(t *testing.T, url, what string, ok func(assigner.PoolPage) bool) {
	t.Helper()
	eventually(t, what, func() error {
		a, err := get(url+assigner.PoolPath, asJSON)
		if err != nil {
			return err
		}
		var page assigner.PoolPage
		if err := json.Unmarshal(a.body, &page); err != nil || !ok(page) {
			return fmt.Errorf("got %s, %v", a.body, err)
		}
		return nil
	})
}

// addIndexerWithContent adds an indexer at one assigner, and returns content that only this indexer has.
func addIndexerWithContent(t *testing.T, dir, name, assignerAdmin string) index {
	t.Helper()
	ix := startIndexer(t, dir, name, "--assigned-only")
	commandOK(t, slices.Concat([]string{"pool", "add", "--admin", assignerAdmin}, strings.Fields(poolLine(ix)))...)
	c := newChain(t, name)
	mhs := multihashes(name, 3)
	c.add("all", mhs)
	if err := ix.api().Assign(t.Context(), c.id); err != nil {
		t.Fatal(err)
	}
	c.announce(ix.Ingest)
	untilDone(t, ix.Ingest, c)
	return make(index).with(newHolding(c.id, []byte("all"), bitswap), mhs)
}

// TestFrontendsFollowTheStandby gives frontends only the primary's URL. When the primary is killed or hangs, they must
// find the content of an indexer that is added at the standby, even after a restart.
func TestFrontendsFollowTheStandby(t *testing.T) {
	t.Parallel()
	for name, signal := range map[string]syscall.Signal{"killed": syscall.SIGKILL, "hung": syscall.SIGSTOP} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := workDir(t)
			p := startAssignerPair(t, dir, false)
			frontend := func(name string, flags ...string) *process {
				return spawn(t, dir, name, append([]string{"frontend", "--listen", anyPort, "--assigner", p.announce}, flags...)...)
			}
			cache := filepath.Join(dir, "cache")
			running, before := frontend("running"), frontend("before", "--filter-dir", cache)
			running.ready()
			before.ready()
			before.kill()

			p.assigner.signal(signal)
			untilPool(t, p.standbyReady.Admin, "the standby takes over", func(page assigner.PoolPage) bool { return !page.Passive })
			want := addIndexerWithContent(t, dir, "indexer-2", p.standbyReady.Admin)
			started := []*process{
				frontend("with-cache", "--filter-dir", cache),
				frontend("with-pool-file", "--pool", p.file),
				frontend("with-both", "--assigner", p.standbyReady.HTTP),
			}
			uninformed := frontend("uninformed")
			eventually(t, "the running frontend follows the standby", func() error { return want.check(running.ready().HTTP) })
			for _, fe := range started {
				want.mustFind(t, fe.ready().HTTP, "as soon as "+fe.name+" has started")
			}
			base := uninformed.ready().HTTP
			for _, path := range []string{"/health", "/providers", "/multihash/" + multihashes("indexer-2", 1)[0].B58String()} {
				if a := mustGet(t, base+path, asJSON); a.status != http.StatusServiceUnavailable {
					t.Errorf("%s at a frontend that knows no indexer: got %d %s, want 503", path, a.status, a.body)
				}
			}

			if signal == syscall.SIGKILL {
				p.restartAssigner(t)
			} else {
				p.assigner.signal(syscall.SIGCONT)
			}
			eventually(t, "the uninformed frontend recovers", func() error { return want.check(base) })
			want.mustFind(t, running.ready().HTTP, "after the primary has returned")
		})
	}
}

// TestFrontendsAskTheIndexersOfBothActiveAssigners cuts the link from the standby to the primary, and adds one
// indexer at each. A frontend that was given either URL must find the content of both.
func TestFrontendsAskTheIndexersOfBothActiveAssigners(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	p := startAssignerPair(t, dir, true)
	untilPool(t, p.standbyReady.Admin, "the standby takes over", func(page assigner.PoolPage) bool { return !page.Passive })
	frontends := []*process{
		spawn(t, dir, "of-primary", "frontend", "--listen", anyPort, "--assigner", p.announce),
		spawn(t, dir, "of-standby", "frontend", "--listen", anyPort, "--assigner", p.standbyReady.HTTP),
	}
	for _, want := range []index{
		addIndexerWithContent(t, dir, "at-primary", p.admin),
		addIndexerWithContent(t, dir, "at-standby", p.standbyReady.Admin),
	} {
		for _, fe := range frontends {
			eventually(t, fe.name+" finds the content", func() error { return want.check(fe.ready().HTTP) })
		}
	}
}

// TestAlertsWhenAnAssignerFails checks that the surviving assigner names the other, and stops when that one is back.
func TestAlertsWhenAnAssignerFails(t *testing.T) {
	t.Parallel()
	p := startAssignerPair(t, workDir(t), false)
	atPrimary := &observed{t: t, dir: p.dir, daemons: map[string]string{"primary": p.assigner.ready().Metrics}}
	atStandby := &observed{t: t, dir: p.dir, daemons: map[string]string{"standby": p.standbyReady.Metrics}}
	atPrimary.untilHealthy()
	f := atPrimary.after(func() { p.standby.signal(syscall.SIGSTOP) }, map[string]string{"primary": "assigner-down"})
	healthNames(t, p.admin, p.standbyReady.HTTP)
	p.standby.signal(syscall.SIGCONT)
	atPrimary.untilHealthy()

	atStandby.untilHealthy()
	atStandby.after(p.assigner.kill, map[string]string{"standby": "assigner-down"})
	healthNames(t, p.standbyReady.Admin, p.announce)
	p.restartAssigner(t)
	atStandby.untilHealthy()

	p.standby.stop()
	untilPool(t, p.admin, "a clean stop is no failure", func(page assigner.PoolPage) bool {
		return len(page.Assigners) == 2 && page.Assigners[1].State == "stopped"
	})
	f.fires(t, p.dir, map[string][]string{"SignpostAssignerDown": {"primary"}})
}

// healthNames waits until signpost health at url prints all of the texts.
func healthNames(t *testing.T, url string, texts ...string) {
	t.Helper()
	eventually(t, fmt.Sprintf("health names %q", texts), func() error {
		out := command(t, "health", url).stdout
		if slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out, text) }) {
			return fmt.Errorf("got:\n%s", out)
		}
		return nil
	})
}
