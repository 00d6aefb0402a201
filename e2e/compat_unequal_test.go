package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

const (
	// olderEnv is the environment variable that holds the path of an older binary. "make upgrade" sets it.
	olderEnv = "SIGNPOST_OLDER_BINARY"
	// normalWithin is how long lookups may fail after an indexer is killed. It is far below the assigner's grace period, so no
	// publisher moves in that time.
	normalWithin = 20 * time.Second
	// normalStreak is the number of consecutive lookups that must succeed before lookups count as normal again. These lookups take longer
	// than the frontend's polling interval.
	normalStreak = 100
)

// TestUpgradeRepairsReplicas starts pools with an older binary, makes their replicas differ, takes the publishers offline, and then
// upgrades the pools. The replicas must become equal without an operator's help. No lookup may get a wrong answer.
//
// Each kind of difference is first tested in a separate pool, and then all are tested together. In a shared pool, one difference can
// hide a wrong 404 that another causes: while an indexer with unique content restarts, all misses are inconclusive.
func TestUpgradeRepairsReplicas(t *testing.T) {
	t.Parallel()
	older := os.Getenv(olderEnv)
	if older == "" {
		t.Skip("it needs an older binary in " + olderEnv + "; run make upgrade")
	}
	for _, d := range differences {
		t.Run(d.name, func(t *testing.T) { testUpgradeRepairs(t, older, d) })
	}
	t.Run("all", func(t *testing.T) { testUpgradeRepairs(t, older, differences...) })
}

func testUpgradeRepairs(t *testing.T, older string, differences ...difference) {
	t.Parallel()
	p := startOlderPool(t, older)
	load := startAuditedLoad(t, p.Pool)
	var chains []*unequalChain
	for _, d := range differences {
		for _, first := range []bool{true, false} {
			c := newUnequalChain(t, p.Pool, d, first)
			load.track(c.Ledger)
			chains = append(chains, c)
		}
	}
	for _, c := range chains {
		harness.Within(t, harness.Indexing, "the older pool reports "+c.name, func() error { return load.checkReported(c.stored()) })
		if err := c.checkReplicas(); err != nil && !repairsReplicas(c.behind) {
			t.Fatalf("before the upgrade, %s: %v", c.name, err)
		}
	}
	load.endPhase("before the upgrade")

	p.upgradeAll()
	load.endPhase("during the upgrade")

	upgraded, repaired := time.Now(), true
	for _, c := range chains {
		repaired = t.Run("repairs "+c.name, func(t *testing.T) {
			limit := max(harness.Patience-time.Since(upgraded), 0)
			harness.Within(t, limit, "both owners have all content", func() error { return checkOwners(p.Pool, c.Ledger) })
		}) && repaired
	}
	load.endPhase("during the repair")
	if !repaired {
		t.Fatalf("the replicas still differ; health says: %s", harness.Command(t, "health", p.Admin).Stdout)
	}
	load.endExcuses()

	for _, ix := range p.Indexers {
		harness.Eventually(t, "health says that the pool would survive", func() error { return p.CheckSurvival(t) })
		ix.Kill()
		load.lookUpDead()
		harness.Within(t, normalWithin, "lookups are normal without "+ix.Name, load.expectStreak(normalStreak))
		for _, c := range chains {
			c.Want.MustFind(t, p.Frontend, c.name+" without "+ix.Name)
		}
		ix.Restart()
		harness.Eventually(t, "the assigner sees "+ix.Name, func() error { return checkActive(t, p.Pool, ix) })
		load.endPhase("after the crash of " + ix.Name)
	}

	for _, b := range load.stopPublishing() {
		b.Announce(p.Announce)
		harness.Eventually(t, "two indexers have the content of a healthy publisher", func() error { return checkTwoReplicas(p.Pool, b) })
	}
	load.endPhase("at the end")
}

// olderPool is a pool with three indexers and two replicas, whose daemons initially run an older binary. They keep their addresses when
// they restart.
type olderPool struct {
	*harness.Pool
	t               *testing.T
	frontendProcess *harness.Process
}

func startOlderPool(t *testing.T, older string) *olderPool {
	p := &olderPool{Pool: &harness.Pool{Dir: harness.WorkDir(t)}, t: t}
	start := func(name string, args ...string) *harness.Process {
		daemon := &harness.Process{T: t, Name: name, Args: args, Stderr: filepath.Join(p.Dir, name+".log")}
		daemon.Prepare = func(cmd *exec.Cmd) { cmd.Path = older }
		return daemon.Start()
	}
	secret := filepath.Join(p.Dir, "index-secret")
	for n := range 3 {
		name := fmt.Sprint("indexer-", n+1)
		ix := &harness.Indexer{
			Dir: filepath.Join(p.Dir, name), Extra: []string{"--assigned-only", "--index-secret", secret, "--away-for", "10s"},
		}
		ix.Process = start(name, ix.Flags(harness.FreeAddr(t), harness.FreeAddr(t), harness.FreeAddr(t))...)
		ix.ReadyLine = ix.AwaitReady()
		p.Indexers = append(p.Indexers, ix)
	}
	p.File = harness.WritePool(t, p.Dir, p.Indexers...)
	p.Assigner = start("assigner", "assigner", "--listen", harness.FreeAddr(t), "--listen-admin", harness.FreeAddr(t),
		"--listen-p2p", "none",
		"--pool", p.File, "--replication", "2", "--intents", filepath.Join(p.Dir, "intents"))
	ready := p.Assigner.AwaitReady()
	p.Announce, p.Admin = ready.HTTP, ready.Admin
	p.frontendProcess = start("frontend", "frontend", "--listen", harness.FreeAddr(t), "--assigner", p.Announce, "--index-secret", secret)
	p.Frontend = p.frontendProcess.AwaitReady().HTTP
	for _, ix := range p.Indexers {
		harness.Eventually(t, "the assigner sees "+ix.Name, func() error { return checkActive(t, p.Pool, ix) })
	}
	return p
}

// repairsReplicas reports whether an indexer's release may end a difference before the upgrade. Such a release can keep recent blocks.
func repairsReplicas(ix *harness.Indexer) bool {
	metrics, err := harness.Get(ix.Admin+"/metrics", "")
	return err == nil && strings.Contains(string(metrics.Body), "signpost_indexer_recent_bytes")
}

// upgradeAll stops all daemons, and starts them with the current binary. The frontend stops first, because it would report misses that
// only the older release gets wrong.
func (p *olderPool) upgradeAll() {
	daemons := []*harness.Process{p.frontendProcess, p.Assigner}
	for _, ix := range p.Indexers {
		daemons = append(daemons, ix.Process)
	}
	upgradeTogether(daemons...)
}

// upgradeTogether follows "When the protocol has changed" in doc/manual/upgrade.md.
func upgradeTogether(daemons ...*harness.Process) {
	for _, d := range daemons {
		d.Stop()
	}
	for _, d := range daemons {
		d.Prepare = nil
		d.Launch()
	}
	for _, d := range daemons {
		d.AwaitReady()
	}
}

// checkActive returns an error unless the assigner lists an indexer as active.
func checkActive(t *testing.T, p *harness.Pool, ix *harness.Indexer) error {
	list := p.Command(t, "list", "--wide")
	for line := range strings.Lines(list.Stdout) {
		if strings.Contains(line, ix.ID) && strings.Contains(line, "active") {
			return nil
		}
	}
	return fmt.Errorf("pool list prints:\n%s%s", list.Stdout, list.Stderr)
}

// checkTwoReplicas returns an error unless two indexers return the expected results of each advertisement, and the others no wrong ones.
// They need not be owners: a segment that was copied while an owner was down can stay at its holder.
func checkTwoReplicas(p *harness.Pool, b *harness.Ledger) error {
	for _, ad := range b.Ads {
		want, none := make(harness.Index), make(harness.Index)
		for _, mh := range ad.Multihashes {
			want[string(mh)], none[string(mh)] = b.Want[string(mh)], nil
		}
		replicas := 0
		for _, ix := range p.Indexers {
			if err := want.CheckBatches(ix.Find); err == nil {
				replicas++
			} else if none.CheckBatches(ix.Find) != nil {
				return fmt.Errorf("%s, %s of %s: %w", ix.Name, ad.Name, b.ID, err)
			}
		}
		if replicas < 2 {
			return fmt.Errorf("%s of %s has %d replicas, want 2", ad.Name, b.ID, replicas)
		}
	}
	return nil
}

// checkOwners returns an error unless the publisher b has two owners, and each owner returns exactly the results that b expects.
func checkOwners(p *harness.Pool, b *harness.Ledger) error {
	owners, err := harness.OwnersOf(p.Indexers, b.ID)
	if err != nil {
		return err
	}
	if len(owners) != 2 {
		return fmt.Errorf("%s has %d owners, want 2", b.ID, len(owners))
	}
	for _, ix := range owners {
		for _, ad := range b.Ads {
			want := make(harness.Index)
			for _, mh := range ad.Multihashes {
				want[string(mh)] = b.Want[string(mh)]
			}
			if err := want.CheckBatches(ix.Find); err != nil {
				return fmt.Errorf("%s, %s of %s: %w", ix.Name, ad.Name, b.ID, err)
			}
		}
	}
	return nil
}
