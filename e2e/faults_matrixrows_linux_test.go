package e2e

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// matrixRow describes one failure that TestFailureMatrix injects into a redundantPool.
type matrixRow struct {
	name       string
	network    bool // whether the failure drops packets
	serve      bool // whether the pool consists of three machines of signpost serve
	smallDisks bool // whether these have disks that the row can fill
	// grace, if not zero, is the value of the assigners' --grace flag. The failure then outlasts this grace period, so that the pool
	// reassigns the failed indexer's publishers.
	grace time.Duration
	// outage, if not zero, replaces outageLimit.
	outage time.Duration
	// prepare, if set, is called after the load has started and before the failure is injected.
	prepare func(p *redundantPool)
	// inject causes the failure, and returns the function that ends it.
	inject func(p *redundantPool) (repair func())
	// code is the health code that the pool must report during the failure. The report must mention the address of one of the components in
	// the field named. The code is empty if the daemons cannot observe the failure, or can observe it for only a few seconds.
	code  health.Code
	named []component
}

// component identifies one machine of a redundantPool by its function.
type component string

const (
	anIndexer      component = "indexer"
	anotherIndexer component = "another indexer"
	thePrimary     component = "primary"
	theStandby     component = "standby"
	filterFrontend component = "frontend with secret"
	plainFrontend  component = "frontend without secret"
	thePublishers  component = "publishers"
	theBalancer    component = "load balancer"
	theThird       component = "third machine" // of signpost serve, which runs no assigner at first
)

func (p *redundantPool) daemon(c component) *harness.NetDaemon {
	return map[component]*harness.NetDaemon{
		anIndexer: p.indexers[0], anotherIndexer: p.indexers[1], thePrimary: p.primary, theStandby: p.standby,
		filterFrontend: p.filtering, plainFrontend: p.plain, thePublishers: p.publishers, theBalancer: p.balancer,
		theThird: p.withoutAssigner(),
	}[c]
}

// link is the network path between two components.
type link struct{ a, b component }

// downCodes maps each kind of daemon to the health code that the pool must report when that daemon is down.
var downCodes = map[component]health.Code{
	anIndexer:  "pool-node-silent",
	thePrimary: "assigner-down", theStandby: "assigner-down",
	filterFrontend: "frontend-down", plainFrontend: "frontend-down",
}

// partitionCodes maps a link to the health code that the pool must report when the link is cut. It lists only the links that carry requests
// continuously, because the daemons may not notice the loss of the others.
var partitionCodes = map[link]health.Code{
	{anIndexer, thePrimary}:      "pool-node-silent",
	{anIndexer, theStandby}:      "pool-node-silent",
	{anIndexer, filterFrontend}:  "backend-down",
	{anIndexer, plainFrontend}:   "backend-down",
	{anIndexer, thePublishers}:   "publishers-unreachable",
	{thePrimary, theStandby}:     "assigners-both-active",
	{thePrimary, filterFrontend}: "assigner-silent",
	{thePrimary, plainFrontend}:  "assigner-silent",
	{theStandby, filterFrontend}: "assigner-silent",
	{theStandby, plainFrontend}:  "assigner-silent",
}

// shortRows are the names of the rows that TestFailureMatrix tests in a normal run. A soak run tests all rows.
var shortRows = []string{
	"indexer killed", "primary hung", "indexer cut off from frontend with secret", "serve: primary restarted on a full disk",
}

// matrixRows returns all rows. No row stops the load balancer, because it is not part of Signpost and the pool has only one.
func matrixRows() []matrixRow {
	daemons := []component{anIndexer, thePrimary, theStandby, filterFrontend, plainFrontend}
	var rows []matrixRow
	for _, c := range daemons {
		rows = append(rows, killed(c), hung(c), isolated(c))
	}
	links := []link{{anIndexer, anotherIndexer}}
	for n, a := range daemons {
		for _, b := range slices.Concat(daemons[n+1:], []component{thePublishers}) {
			links = append(links, link{a, b})
		}
	}
	links = append(links, link{filterFrontend, theBalancer}, link{plainFrontend, theBalancer})
	for _, l := range links {
		rows = append(rows, partitioned(l))
	}
	for _, l := range []link{
		{anIndexer, thePrimary}, {anIndexer, filterFrontend}, {anIndexer, plainFrontend}, {anIndexer, thePublishers},
		{thePrimary, theStandby}, {thePrimary, filterFrontend}, {thePrimary, thePublishers}, {filterFrontend, theBalancer},
	} {
		rows = append(rows, dropped(l))
	}
	rows = append(rows, droppedCopy())
	for _, row := range []matrixRow{killed(anIndexer), hung(anIndexer), partitioned(link{anIndexer, thePrimary})} {
		row.name += ", beyond the grace period"
		row.grace = 10 * time.Second
		rows = append(rows, row)
	}
	rows = append(rows, afterFailover(killed(anIndexer)))
	return append(rows, serveRows()...)
}

func killed(c component) matrixRow {
	row := matrixRow{name: fmt.Sprint(c, " killed"), code: downCodes[c], named: []component{c}}
	row.inject = func(p *redundantPool) func() {
		p.daemon(c).Proc.Kill()
		return p.daemon(c).Restart
	}
	return row
}

func hung(c component) matrixRow {
	row := matrixRow{name: fmt.Sprint(c, " hung"), code: downCodes[c], named: []component{c}}
	row.inject = func(p *redundantPool) func() {
		proc := p.daemon(c).Proc
		proc.Signal(syscall.SIGSTOP)
		return func() { proc.Signal(syscall.SIGCONT) }
	}
	return row
}

// isolated returns a row that cuts a machine off from all others. Its peers receive no packets at all, whereas the kernel of a machine
// with a killed or hung process still responds.
func isolated(c component) matrixRow {
	row := matrixRow{name: fmt.Sprint(c, " cut off from everything"), network: true, code: downCodes[c], named: []component{c}}
	row.inject = func(p *redundantPool) func() {
		m := p.daemon(c).NetMachine
		for _, peer := range p.allMachines() {
			if peer != m {
				m.Partition(peer)
			}
		}
		return p.heal
	}
	return row
}

func partitioned(l link) matrixRow {
	row := matrixRow{name: fmt.Sprint(l.a, " cut off from ", l.b), network: true, code: partitionCodes[l], named: []component{l.a, l.b}}
	row.inject = func(p *redundantPool) func() {
		p.daemon(l.a).Partition(p.daemon(l.b).NetMachine)
		return p.heal
	}
	return row
}

// dropped returns a row that silently drops all current connections on a link, like a firewall that has lost its state. The repair does
// nothing, because such a firewall never lets the old connections through again.
func dropped(l link) matrixRow {
	row := matrixRow{name: fmt.Sprint("connections dropped between ", l.a, " and ", l.b), network: true}
	row.inject = func(p *redundantPool) func() {
		p.daemon(l.a).DropConnections(p.daemon(l.b).NetMachine)
		return func() {}
	}
	return row
}

// droppedCopy returns a row in which an indexer copies a large publisher from another indexer to create a third replica. The failure
// drops the connection of that copy.
func droppedCopy() matrixRow {
	row := matrixRow{name: "connection of a copy between indexers dropped", network: true}
	var target *harness.NetDaemon
	var copied multihash.Multihash
	row.prepare = func(p *redundantPool) {
		large := p.publishLarge()
		copied = large.Ads[0].Multihashes[0]
		for _, ix := range p.indexers {
			if lookUpOnNetwork(p.NetPool, ix, copied, http.StatusNotFound) == nil {
				target = ix
				continue
			}
			// A new owner would otherwise get the content from the reader's memory, without a copy.
			ix.Proc.Stop()
			ix.Restart()
			p.awaitReplicas(large)
		}
		for _, ix := range p.indexers {
			for _, peer := range p.indexers {
				ix.DropFrom(peer.NetMachine, "limit rate over 100 kbytes/second") // throttle the copy so that it lasts long enough
			}
		}
		p.operate("replication", large.ID.String(), "3")
		harness.Eventually(p.T, "the copy starts", func() error {
			if list := p.operate("list"); target == nil || !strings.Contains(list, "copying ") {
				return fmt.Errorf("no indexer copies the content of %s:\n%s", large.ID, list)
			}
			return nil
		})
	}
	row.inject = func(p *redundantPool) func() {
		for _, source := range p.indexers {
			if source != target {
				target.DropConnections(source.NetMachine)
			}
		}
		return func() {
			harness.Eventually(p.T, "the copy completes", func() error {
				return lookUpOnNetwork(p.NetPool, target, copied, http.StatusOK)
			})
		}
	}
	return row
}

// afterFailover returns a variant of row in which the primary assigner is killed first, so that the standby is active during the
// failure.
func afterFailover(row matrixRow) matrixRow {
	row.name += " while the primary is dead"
	row.prepare = func(p *redundantPool) {
		p.primary.Proc.Kill()
		harness.Eventually(p.T, "the standby takes over", func() error {
			_, body, err := getOnNetwork(p.NetPool, p.standby.URL(harness.NetIngestPort)+"/health")
			if err == nil && !strings.Contains(body, "assigner ready") {
				return fmt.Errorf("its health is %q", body)
			}
			return err
		})
	}
	inject := row.inject
	row.inject = func(p *redundantPool) func() {
		repair := inject(p)
		return func() {
			repair()
			p.primary.Restart()
		}
	}
	return row
}
