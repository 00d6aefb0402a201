package e2e

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// assignerPair is a pool of one indexer with a primary assigner and a standby.
type assignerPair struct {
	*harness.Pool
	standby      *harness.Process
	standbyReady harness.ReadyLine
}

// startAssignerPair starts an assignerPair, and waits until the primary has discovered the standby. If partitioned is set, the standby
// cannot reach the primary.
func startAssignerPair(t *testing.T, dir string, partitioned bool) *assignerPair {
	t.Helper()
	p := &assignerPair{Pool: &harness.Pool{Dir: dir}}
	p.Indexers = []*harness.Indexer{harness.StartIndexer(t, dir, "indexer-1", "--assigned-only")}
	p.File = harness.WritePool(t, dir, p.Indexers...)
	p.StartAssigner(t, harness.FreeAddr(t), "--listen-metrics", harness.AnyPort)
	standbyFor := p.Announce
	if partitioned {
		standbyFor = "http://" + harness.FreeAddr(t)
	}
	p.standby = harness.Spawn(t, dir, "standby", "assigner", "--listen", harness.FreeAddr(t), "--pool", p.File, "--poll-interval", "200ms",
		"--listen-p2p", "none", "--listen-admin", harness.AnyPort, "--listen-metrics", harness.AnyPort, "--standby-for", standbyFor,
		"--replication", "1")
	p.standbyReady = p.standby.AwaitReady()
	untilPool(t, p.Admin, "the primary knows the standby", func(page assigner.PoolPage) bool { return len(page.Assigners) == 2 })
	return p
}

// untilPool polls the pool API of the assigner at url until the function ok accepts the response.
func untilPool(t *testing.T, url, what string, ok func(assigner.PoolPage) bool) {
	t.Helper()
	harness.Eventually(t, what, func() error {
		a, err := harness.Get(url+assigner.PoolPath, harness.AsJSON)
		if err != nil {
			return err
		}
		var page assigner.PoolPage
		if err := json.Unmarshal(a.Body, &page); err != nil || !ok(page) {
			return fmt.Errorf("got %s, %v", a.Body, err)
		}
		return nil
	})
}

// TestAlertsWhenAnAssignerFails checks that the surviving assigner reports the failed assigner as down, and that the report clears when
// the failed assigner returns.
func TestAlertsWhenAnAssignerFails(t *testing.T) {
	t.Parallel()
	p := startAssignerPair(t, harness.WorkDir(t), false)
	atPrimary := &observed{t: t, dir: p.Dir, daemons: map[string]string{"primary": p.Assigner.AwaitReady().Metrics}}
	atStandby := &observed{t: t, dir: p.Dir, daemons: map[string]string{"standby": p.standbyReady.Metrics}}
	atPrimary.untilHealthy()
	f := atPrimary.after(func() { p.standby.Signal(syscall.SIGSTOP) }, map[string]string{"primary": "assigner-down"})
	healthNames(t, p.Admin, p.standbyReady.HTTP)
	p.standby.Signal(syscall.SIGCONT)
	atPrimary.untilHealthy()

	atStandby.untilHealthy()
	atStandby.after(p.Assigner.Kill, map[string]string{"standby": "assigner-down"})
	healthNames(t, p.standbyReady.Admin, p.Announce)
	p.RestartAssigner(t)
	atStandby.untilHealthy()

	p.standby.Stop()
	untilPool(t, p.Admin, "a clean stop is no failure", func(page assigner.PoolPage) bool {
		return len(page.Assigners) == 2 && page.Assigners[1].State == "stopped"
	})
	f.fires(t, p.Dir, map[string][]string{"SignpostAssignerDown": {"primary"}})
}

// healthNames waits until signpost health at url prints all of the texts.
func healthNames(t *testing.T, url string, texts ...string) {
	t.Helper()
	harness.Eventually(t, fmt.Sprintf("health names %q", texts), func() error {
		out := harness.Command(t, "health", url).Stdout
		if slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out, text) }) {
			return fmt.Errorf("got:\n%s", out)
		}
		return nil
	})
}

func TestAlertsWhenPoliciesDiffer(t *testing.T) {
	t.Parallel()
	p := &harness.Pool{Dir: harness.WorkDir(t)}
	strict := harness.StartIndexer(t, p.Dir, "strict", "--assigned-only")
	p.File = harness.WritePool(t, p.Dir, strict, harness.StartIndexer(t, p.Dir, "other", "--assigned-only"))
	p.StartAssigner(t, harness.AnyPort, "--listen-metrics", harness.AnyPort)
	o := &observed{t: t, dir: p.Dir, daemons: map[string]string{"assigner": p.Assigner.AwaitReady().Metrics}}
	o.untilHealthy()

	provider := harness.NewChain(t, "blocked").ID.String()
	f := o.after(func() {
		harness.CommandOK(t, "policy", "block", provider, "--admin", strict.Admin)
	}, map[string]string{"assigner": "policy-differs"})
	f.fires(t, p.Dir, map[string][]string{"SignpostPolicyDiffers": {"assigner"}})
	if err := containsText(harness.Command(t, "store", "remove-provider", provider, "--admin", p.Admin).Stderr, "add --whole-pool"); err != nil {
		t.Error(err)
	}
	harness.CommandOK(t, "policy", "block", provider, "--admin", p.Admin)
	o.untilHealthy()
}
