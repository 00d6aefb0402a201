package e2e

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestOperations takes pools of signpost serve through the operations of an ordinary year, behind HAProxy and under a load that checks
// every answer. One pool starts with the current release, and the other with an older one. "make operations" runs it.
func TestOperations(t *testing.T) {
	older := os.Getenv(olderEnv)
	if older == "" {
		t.Skip("run make operations, which builds the release to upgrade from")
	}
	harness.NeedNamespaces(t)
	t.Run("new", func(t *testing.T) {
		t.Parallel()
		p := newOperatedPool(t, harness.Binary, 4)
		p.found()
		defer p.report()
		p.run(phase{name: "grow"}, p.grow)
		p.run(phase{name: "restart"}, p.restartAll)
		p.run(phase{name: "replace after a crash", mayFailFor: noticedWithin, isFault: true}, p.replaceCrashed)
	})
	t.Run("upgraded", func(t *testing.T) {
		t.Parallel()
		p := newOperatedPool(t, older, 7)
		p.found()
		defer p.report()
		p.run(phase{name: "grow, older release", mayFailFor: throughout}, p.grow)
		p.binary = harness.Binary
		p.run(phase{name: "upgrade", mayFailFor: throughout}, p.upgradeAll)
		p.run(phase{name: "restart"}, p.restartAll)
		p.run(phase{name: "reinstall"}, p.reinstall)
		p.run(phase{name: "replace"}, p.replace)
		p.run(phase{name: "partition", mayFailFor: noticedWithin, isFault: true}, p.partition)
		p.run(phase{name: "back up"}, p.backUp)
		p.run(phase{name: "restore", mayFailFor: throughout, losesRemovals: true}, p.restore)
		p.run(phase{name: "after the restore"}, func() {})
	})
}

const (
	// noticedWithin is how long the pool and HAProxy together may take to notice a fault.
	noticedWithin = 15 * time.Second
	throughout    = time.Duration(math.MaxInt64)
)

// phase is one operation, and the time until the pool has settled again. No phase allows a wrong 404.
type phase struct {
	name          string
	mayFailFor    time.Duration // how long lookups may fail after it has begun; zero for a planned operation
	isFault       bool          // removed content may be found for a minute
	losesRemovals bool          // recently removed content may be found
	began         time.Time
}

// run performs an operation, and waits until the pool is redundant and has indexed everything that was published in the meantime.
func (p *operatedPool) run(ph phase, operation func()) {
	p.T.Helper()
	ph.began = time.Now()
	p.phases = append(p.phases, ph)
	p.T.Logf("%s: %s", clockTime(ph.began), ph.name)
	// Let the lookups of the previous phase finish, so that a fault is not blamed on that phase.
	p.awaitSteady()
	if ph.isFault {
		p.load.setFaulty(true)
		defer p.load.setFaulty(false)
	}
	operation()
	end := time.Now()
	p.awaitRedundancy()
	harness.Eventually(p.T, "all advertisements are indexed", func() error { return p.load.checkIndexed(end) })
	p.awaitSteady()
}

func (p *operatedPool) awaitSteady() {
	p.T.Helper()
	since := time.Now()
	harness.Eventually(p.T, "lookups succeed", func() error { return p.load.checkSteady(since) })
}

// report ends the load, logs the counts of each phase, and checks its lookups.
func (p *operatedPool) report() {
	const maxExamples = 8
	p.load.stop()
	table := fmt.Sprintf("\n%-22s %8s %8s %8s %8s %8s", "phase", "seconds", "lookups", "failed", "stale", "wrong")
	for n, ph := range p.phases {
		end := time.Now()
		if n+1 < len(p.phases) {
			end = p.phases[n+1].began
		}
		var lookups, failed, stale int
		var wrong, unexpected []string
		for _, r := range p.load.resultsSince(ph.began) {
			if !r.sent.Before(end) {
				continue
			}
			lookups++
			switch {
			case r.wrong != "" && r.removed && ph.losesRemovals:
				stale++
			case r.wrong != "":
				wrong = append(wrong, clockTime(r.sent)+" "+r.wrong)
			case r.failure != "":
				failed++
				if r.sent.Sub(ph.began) >= ph.mayFailFor {
					unexpected = append(unexpected, clockTime(r.sent)+" "+r.failure)
				}
			}
		}
		for kind, list := range map[string][]string{"wrong answers": wrong, "unexpected failures": unexpected} {
			if len(list) > 0 {
				p.T.Errorf("%s: got %d %s, want none:\n%s\nthe last: %s",
					ph.name, len(list), kind, strings.Join(list[:min(len(list), maxExamples)], "\n"), list[len(list)-1])
			}
		}
		table += fmt.Sprintf("\n%-22s %8.0f %8d %8d %8d %8d", ph.name, end.Sub(ph.began).Seconds(), lookups, failed, stale, len(wrong))
	}
	p.T.Log(table)
}

// found starts the first machine and the load.
func (p *operatedPool) found() {
	first := p.newMachine()
	p.start(first)
	p.setMembers(first)
	p.awaitStatus(p.balancer, "/health", http.StatusOK)
	p.phases = []phase{{name: "one machine", began: time.Now()}}
	p.load = startCheckedLoad(p, p.outside, p.outside)
	p.load.addBrokenPublishers()
}

func (p *operatedPool) grow() {
	p.add()
	p.add()
}

// restartAll restarts each machine as soon as the previous one is ready.
func (p *operatedPool) restartAll() {
	for _, d := range p.frontends() {
		p.stop(d)
		p.start(d)
	}
}

// upgradeAll stops all machines before it starts any.
func (p *operatedPool) upgradeAll() {
	for _, d := range p.frontends() {
		p.stop(d)
	}
	for _, d := range p.frontends() {
		p.launch(d)
	}
	for _, d := range p.frontends() {
		p.awaitStatus(d, "/health", http.StatusOK)
	}
}

// reinstall gives the machine that founded the pool an empty disk. Its --join lists all machines, including itself.
func (p *operatedPool) reinstall() {
	d, flags := p.frontends()[0], p.joinFlags(p.frontends()...)
	p.stop(d)
	p.must(os.RemoveAll(p.dataOf(d.NetMachine)))
	p.start(d, flags...)
}

// replace adds a machine, retires a working one, and locks it out.
func (p *operatedPool) replace() {
	operator, old := p.frontends()[0], p.frontends()[1]
	p.add()
	p.mustRun(operator, "pool", "drain", old.HostPort(netPoolPort))
	p.remove(old)
	p.mustRun(operator, "pool", "rotate-token")
}

// replaceCrashed kills a machine, and replaces it with one at another address.
func (p *operatedPool) replaceCrashed() {
	crashed := p.frontends()[0]
	crashed.Proc.Kill()
	p.remove(crashed)
	p.mustRun(p.frontends()[0], "pool", "rotate-token")
	p.add()
}

// partition cuts a machine off from the other members, but not from HAProxy or the publishers.
func (p *operatedPool) partition() {
	isolated := p.frontends()[1]
	for _, other := range p.except(isolated) {
		isolated.Partition(other.NetMachine)
	}
	for began := time.Now(); time.Since(began) < noticedWithin+5*time.Second; {
		p.awaitSteady()
	}
	for _, d := range p.frontends() {
		d.Heal()
	}
	p.awaitStatus(isolated, "/health", http.StatusOK)
}

func (p *operatedPool) backupDir() string { return filepath.Join(p.Dir, "backup") }

func (p *operatedPool) backUp() {
	p.mustRun(p.frontends()[0], "pool", "snapshot", p.backupDir(), "--with-keys")
}

// restore destroys all machines, and restores them at new addresses. They all get the same settings.
func (p *operatedPool) restore() {
	for _, d := range p.frontends() {
		d.Proc.Kill()
		p.must(os.RemoveAll(p.dataOf(d.NetMachine)))
	}
	var snapshots []struct{ Source string }
	p.must(json.Unmarshal([]byte(harness.CommandOK(p.T, "restore", p.backupDir(), "--list", "--json").Stdout), &snapshots))
	var restored []*harness.NetDaemon
	for _, s := range snapshots {
		d := p.newMachine()
		p.mustRun(d, "restore", s.Source)
		restored = append(restored, d)
	}
	token := filepath.Join(p.Dir, "new-token")
	harness.CommandOK(p.T, "pool", "new-token", token)
	p.setMembers(restored...)
	for _, d := range restored {
		p.launch(d, joinFlagsWith(token, restored)...)
	}
	for _, d := range restored {
		p.awaitStatus(d, "/health", http.StatusOK)
		p.awaitStatus(d, "/multihash/"+harness.Multihashes("absent", 1)[0].B58String(), http.StatusNotFound)
	}
}
