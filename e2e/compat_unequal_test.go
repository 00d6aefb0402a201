package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/api/health"
)

const (
	// normalWithin is how long lookups may fail after an indexer is killed. It is far below the assigner's grace period, so no
	// publisher moves in that time.
	normalWithin = 20 * time.Second
	// normalStreak is the number of consecutive lookups that must succeed before lookups count as normal again. These lookups take longer
	// than the frontend's polling interval.
	normalStreak = 100
)

// TestUpgradeRepairsReplicas starts pools with an older binary, makes their replicas differ, takes the publishers offline, and then
// upgrades the pools. The replicas must become equal without an operator's help. No lookup may get a wrong answer, except as described at
// difference.looksEqual.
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
	load := startAuditedLoad(t, p.pool)
	var chains []*unequalChain
	for _, d := range differences {
		for _, first := range []bool{true, false} {
			c := newUnequalChain(t, p.pool, d, first)
			load.track(c.ledger)
			chains = append(chains, c)
		}
	}
	for _, c := range chains {
		within(t, indexing, "the older pool reports "+c.name, func() error { return load.checkReported(c.stored()) })
		if p.repairsReplicas() {
			c.looksEqual = c.looksEqual && p.checkOwners(c.ledger) != nil // a chain that is already repaired excuses no wrong answer
		} else if err := c.checkReplicas(); err != nil {
			t.Fatalf("before the upgrade, %s: %v", c.name, err)
		}
	}
	load.endPhase("before the upgrade")

	p.upgradeAll(load, chains)

	upgraded, repaired := time.Now(), true
	for _, c := range chains {
		repaired = t.Run("repairs "+c.name, func(t *testing.T) {
			limit := max(patience-time.Since(upgraded), 0)
			within(t, limit, "both owners have all content", func() error { return p.checkOwners(c.ledger) })
		}) && repaired
	}
	load.endPhase("during the repair")
	if !repaired {
		t.Fatalf("the replicas still differ; health says: %s", command(t, "health", p.admin).stdout)
	}
	load.endExcuses()

	for _, ix := range p.indexers {
		eventually(t, "health says that the pool would survive", func() error { return p.checkSurvival(t) })
		ix.kill()
		load.lookUpDead()
		within(t, normalWithin, "lookups are normal without "+ix.name, load.expectStreak(normalStreak))
		for _, c := range chains {
			c.want.mustFind(t, p.frontend, c.name+" without "+ix.name)
		}
		ix.restart()
		eventually(t, "the assigner sees "+ix.name, func() error { return p.checkActive(t, ix) })
		load.endPhase("after the crash of " + ix.name)
	}

	for _, b := range load.stopPublishing() {
		b.announce(p.announce)
		eventually(t, "both owners have the content of a healthy publisher", func() error { return p.checkOwners(b) })
	}
	load.endPhase("at the end")
}

// olderPool is a pool with three indexers and two replicas, whose daemons initially run an older binary. They keep their addresses when
// they restart.
type olderPool struct {
	*pool
	t               *testing.T
	frontendProcess *process
}

func startOlderPool(t *testing.T, older string) *olderPool {
	p := &olderPool{pool: &pool{dir: workDir(t)}, t: t}
	start := func(name string, args ...string) *process {
		daemon := &process{t: t, name: name, args: args, stderr: filepath.Join(p.dir, name+".log")}
		daemon.prepare = func(cmd *exec.Cmd) { cmd.Path = older }
		return daemon.start()
	}
	secret := filepath.Join(p.dir, "index-secret")
	for n := range 3 {
		name := fmt.Sprint("indexer-", n+1)
		ix := &indexer{dir: filepath.Join(p.dir, name), extra: []string{"--assigned-only", "--index-secret", secret, "--away-for", "10s"}}
		ix.process = start(name, ix.flags(freeAddr(t), freeAddr(t), freeAddr(t))...)
		ix.readyLine = ix.ready()
		p.indexers = append(p.indexers, ix)
	}
	p.file = writePool(t, p.dir, p.indexers...)
	p.assigner = start("assigner", "assigner", "--listen", freeAddr(t), "--listen-admin", freeAddr(t), "--listen-p2p", "none",
		"--pool", p.file, "--replication", "2", "--intents", filepath.Join(p.dir, "intents"))
	ready := p.assigner.ready()
	p.announce, p.admin = ready.HTTP, ready.Admin
	p.frontendProcess = start("frontend", "frontend", "--listen", freeAddr(t), "--assigner", p.announce, "--index-secret", secret)
	p.frontend = p.frontendProcess.ready().HTTP
	for _, ix := range p.indexers {
		eventually(t, "the assigner sees "+ix.name, func() error { return p.checkActive(t, ix) })
	}
	return p
}

// repairsReplicas reports whether the older release may end a difference before the upgrade. Such a release keeps recent blocks.
func (p *pool) repairsReplicas() bool {
	return slices.ContainsFunc(p.indexers, func(ix *indexer) bool {
		_, err := os.Stat(filepath.Join(ix.dir, "recent"))
		return err == nil
	})
}

// upgradeAll restarts each daemon with the current binary, following "Install another version" in doc/manual/upgrade.md.
func (p *olderPool) upgradeAll(load *auditedLoad, chains []*unequalChain) {
	replace := func(daemon *process, url string) {
		daemon.stop()
		load.lookUpDead()
		daemon.prepare = nil
		daemon.launch()
		daemon.ready()
		eventually(p.t, daemon.name+" is healthy", func() error { return checkHealthy(url) })
		load.lookUpDead()
		load.endPhase("during the upgrade of " + daemon.name)
	}
	for _, ix := range p.indexers {
		var overlooked []cid.Cid
		for _, c := range chains {
			overlooked = append(overlooked, c.overlookedOn(ix)...)
		}
		load.excuseMisses(overlooked)
		replace(ix.process, ix.Find)
		load.excuseMisses(nil)
	}
	replace(p.frontendProcess, p.frontend)
	replace(p.assigner, p.announce)
}

// checkHealthy returns an error unless a daemon's /health returns 200.
func checkHealthy(base string) error {
	a, err := get(base+"/health", "")
	if err == nil && a.status != http.StatusOK {
		err = fmt.Errorf("status %d: %s", a.status, a.body)
	}
	return err
}

// checkActive returns an error unless the assigner lists an indexer as active.
func (p *pool) checkActive(t *testing.T, ix *indexer) error {
	list := p.command(t, "list", "--wide")
	for line := range strings.Lines(list.stdout) {
		if strings.Contains(line, ix.ID) && strings.Contains(line, "active") {
			return nil
		}
	}
	return fmt.Errorf("pool list prints:\n%s%s", list.stdout, list.stderr)
}

// checkSurvival returns an error unless the assigner says that the pool would survive the loss of any one indexer.
func (p *pool) checkSurvival(t *testing.T) error {
	report, err := health.Ask(t.Context(), client, p.admin, "")
	if err == nil && !strings.HasPrefix(report.Survival, "the pool would survive") {
		err = errors.New(report.Survival)
	}
	return err
}

// checkOwners returns an error unless the publisher b has two owners, and each owner returns exactly the results that b expects.
func (p *pool) checkOwners(b *ledger) error {
	owners, err := ownersOf(p.indexers, b.id)
	if err != nil {
		return err
	}
	if len(owners) != 2 {
		return fmt.Errorf("%s has %d owners, want 2", b.id, len(owners))
	}
	for _, ix := range owners {
		for _, ad := range b.ads {
			want := make(index)
			for _, mh := range ad.mhs {
				want[string(mh)] = b.want[string(mh)]
			}
			if err := want.checkBatches(ix.Find); err != nil {
				return fmt.Errorf("%s, %s of %s: %w", ix.name, ad.name, b.id, err)
			}
		}
	}
	return nil
}
