package e2e

import (
	"encoding/json"
	"fmt"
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

// startAssignerPair starts an assignerPair, and waits until the primary has discovered the standby. If partitioned is set, the standby
// cannot reach the primary.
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

// untilPool polls the pool API of the assigner at url until the function ok accepts the response.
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

// TestAlertsWhenAnAssignerFails checks that the surviving assigner reports the failed assigner as down, and that the report clears when
// the failed assigner returns.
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

func TestAlertsWhenPoliciesDiffer(t *testing.T) {
	t.Parallel()
	p := &pool{dir: workDir(t)}
	strict := startIndexer(t, p.dir, "strict", "--assigned-only")
	p.file = writePool(t, p.dir, strict, startIndexer(t, p.dir, "other", "--assigned-only"))
	p.startAssigner(t, anyPort, "--listen-metrics", anyPort)
	o := &observed{t: t, dir: p.dir, daemons: map[string]string{"assigner": p.assigner.ready().Metrics}}
	o.untilHealthy()

	provider := newChain(t, "blocked").id.String()
	f := o.after(func() {
		commandOK(t, "policy", "block", provider, "--admin", strict.Admin)
	}, map[string]string{"assigner": "policy-differs"})
	f.fires(t, p.dir, map[string][]string{"SignpostPolicyDiffers": {"assigner"}})
	if err := containsText(command(t, "store", "remove-provider", provider, "--admin", p.admin).stderr, "add --whole-pool"); err != nil {
		t.Error(err)
	}
	commandOK(t, "policy", "block", provider, "--admin", p.admin)
	o.untilHealthy()
}
