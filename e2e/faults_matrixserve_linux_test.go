package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/internal/network/host"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// This file has the pool and the rows with which TestFailureMatrix tests signpost serve.

// startRedundantServePool starts three machines with the same settings, behind a load balancer.
func startRedundantServePool(t *testing.T, smallDisks bool, flags ...string) *redundantPool {
	t.Helper()
	p := &redundantPool{NetPool: harness.NewNetPool(t)}
	p.publishers = &harness.NetDaemon{NetMachine: p.AddMachine("publishers")}
	token := filepath.Join(p.Dir, membership.TokenFile)
	harness.CommandOK(t, "pool", "new-token", token)
	var addresses []string
	for n := range 3 {
		m := p.AddMachine(fmt.Sprint("machine-", n+1))
		p.indexers = append(p.indexers, &harness.NetDaemon{NetMachine: m})
		addresses = append(addresses, m.HostPort(netPoolPort))
	}
	for _, d := range p.indexers {
		if smallDisks {
			smallDisk(t, filepath.Dir(p.disk(d)), 64<<20)
		}
		d.Proc = d.Spawn(harness.Binary, append([]string{
			"serve", "--data", p.dataDir(d), "--listen", d.HostPort(harness.NetFindPort), "--listen-pool", d.HostPort(netPoolPort),
			"--join", strings.Join(addresses, ","), "--token-file", token,
			"--allow-private", "--store-memory", "64MiB", "--disk-reserve", "1MiB",
		}, flags...)...)
	}
	for _, d := range p.indexers {
		d.Ready = d.Proc.AwaitReady()
	}
	// The client reads the members from a data directory for each connection. No row damages that file.
	outside := host.Host{Simulated: machineNetwork{host.Host{}.Network(), p.Outside}}
	member, err := membership.NewClientOn(outside, p.dataDir(p.indexers[0]))
	if err != nil {
		t.Fatal(err)
	}
	p.member = member.HTTP
	t.Cleanup(p.member.CloseIdleConnections)
	p.startBalancer()
	p.killAtEnd()
	harness.Eventually(t, "the pool has two assigners", p.findAssigners)
	return p
}

// machineNetwork opens connections from a machine of a test network.
type machineNetwork struct {
	host.Network
	from *harness.NetMachine
}

func (n machineNetwork) Dialer(time.Duration) host.DialFunc { return n.from.Dial }

func poolPortURL(d *harness.NetDaemon, service membership.Service) string {
	return membership.Machine{Address: d.HostPort(netPoolPort)}.URL(service)
}

func (p *redundantPool) runsServe() bool { return p.member != nil }

func (p *redundantPool) disk(d *harness.NetDaemon) string {
	return filepath.Join(p.Dir, d.Name, "disk")
}

func (p *redundantPool) dataDir(d *harness.NetDaemon) string { return filepath.Join(p.disk(d), "data") }

// findAssigners sets p.primary and p.standby. It returns an error unless exactly one machine has each role.
func (p *redundantPool) findAssigners() error {
	var active, passive []*harness.NetDaemon
	for _, d := range p.indexers {
		report, err := health.Ask(p.T.Context(), p.member, poolPortURL(d, membership.Operator), "")
		if slices.ContainsFunc(report.Conditions, func(c health.Condition) bool { return c.Code == health.StandingBy }) {
			passive = append(passive, d)
		} else if err == nil {
			active = append(active, d)
		}
	}
	if len(active) != 1 || len(passive) != 1 {
		return fmt.Errorf("got %d active and %d passive assigners, want one of each", len(active), len(passive))
	}
	p.primary, p.standby = active[0], passive[0]
	return nil
}

// withoutAssigner returns an indexer whose machine started without an assigner.
func (p *redundantPool) withoutAssigner() *harness.NetDaemon {
	return p.indexers[slices.IndexFunc(p.indexers, func(d *harness.NetDaemon) bool { return d != p.primary && d != p.standby })]
}

// serveRows returns the rows for signpost serve. A component stands for the whole machine that it runs on.
func serveRows() []matrixRow {
	var rows []matrixRow
	add := func(code health.Code, more ...matrixRow) {
		for _, row := range more {
			row.name = "serve: " + row.name
			row.serve = true
			row.code = code
			rows = append(rows, row)
		}
	}
	for _, c := range []component{thePrimary, theStandby, theThird} {
		add(health.PoolNodeSilent, killed(c), hung(c), cutOffFromMembers(c))
	}
	add(health.PoolNodeSilent, isolated(thePrimary), cutOffFromPrimary(theStandby), cutOffFromPrimary(theThird))
	add(health.PublishersUnreachable, partitioned(link{thePrimary, thePublishers}))
	add("", partitioned(link{thePrimary, theBalancer}), dropped(link{thePrimary, theStandby}), dropped(link{thePrimary, theThird}))
	add("", restarted(thePrimary), damaged(thePrimary, "store", "store/rows/MANIFEST-*"))
	add("", damaged(thePrimary, "intents file", "assigner/intents"))
	add(health.StoreFailed, fullDisk(thePrimary), restartedOnFullDisk(thePrimary))
	for _, row := range []matrixRow{killed(thePrimary), cutOffFromMembers(thePrimary)} {
		row.name += ", beyond the grace period"
		row.grace = 20 * time.Second // the failure then also outlasts membership.DefaultLostAfter, so the assigner roles move
		add(health.PoolNodeSilent, row)
	}
	return rows
}

// cutOffFromMembers returns a row in which the load balancer and the publishers still reach the machine.
func cutOffFromMembers(c component) matrixRow {
	row := matrixRow{name: fmt.Sprint(c, " cut off from the other machines"), network: true, named: []component{c}}
	row.outage = 10 * time.Second // the machine fails /health after 6 seconds, and the load balancer needs two more checks
	row.inject = func(p *redundantPool) func() {
		for _, other := range p.indexers {
			if other != p.daemon(c) {
				p.daemon(c).Partition(other.NetMachine)
			}
		}
		return p.heal
	}
	return row
}

// cutOffFromPrimary returns a row in which two machines can reach each other only through the third.
func cutOffFromPrimary(c component) matrixRow {
	row := partitioned(link{thePrimary, c})
	// Each machine has items that the other does not, until their connection has timed out after 6 seconds, and they have reported again.
	row.outage = 10 * time.Second
	return row
}

func restarted(c component) matrixRow {
	row := matrixRow{name: fmt.Sprint(c, " restarted cleanly")}
	row.inject = func(p *redundantPool) func() {
		p.daemon(c).Proc.Stop()
		p.daemon(c).Restart()
		return func() {}
	}
	return row
}

// damaged returns a row in which a machine crashes, and restarts with zeros in the matching files. It must repair them itself.
func damaged(c component, what, pattern string) matrixRow {
	row := matrixRow{name: fmt.Sprint(c, " restarted with a damaged ", what)}
	row.inject = func(p *redundantPool) func() {
		d := p.daemon(c)
		d.Proc.Kill()
		files, err := filepath.Glob(filepath.Join(p.dataDir(d), pattern))
		for _, file := range files {
			err = errors.Join(err, os.WriteFile(file, make([]byte, 4<<10), 0o600))
		}
		if err != nil || len(files) == 0 {
			p.T.Fatalf("damage %s: %d files, %v", pattern, len(files), err)
		}
		d.Restart()
		return func() {}
	}
	return row
}

func fullDisk(c component) matrixRow {
	row := matrixRow{name: fmt.Sprint(c, " has a full disk"), smallDisks: true, named: []component{c}}
	row.inject = func(p *redundantPool) func() {
		disk := p.disk(p.daemon(c))
		fillDisk(p.T, disk)
		return func() {
			if err := os.Remove(filepath.Join(disk, "somebody else's")); err != nil {
				p.T.Fatal(err)
			}
		}
	}
	return row
}

func restartedOnFullDisk(c component) matrixRow {
	row := fullDisk(c)
	row.name = fmt.Sprint(c, " restarted on a full disk")
	fill := row.inject
	row.inject = func(p *redundantPool) func() {
		p.daemon(c).Proc.Kill()
		free := fill(p)
		p.daemon(c).Restart()
		return free
	}
	return row
}
