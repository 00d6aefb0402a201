package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/signpost-index/signpost/announce"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/ingest/ipnisync"
)

// redundantPool is a pool in which every Signpost component is redundant. It has three indexers with two replicas of each chain, two
// assigners, and two frontends behind a load balancer. All timeouts are the defaults. Each frontend is given only the URL of the primary
// assigner.
type redundantPool struct {
	*netPool
	indexers         []*netDaemon
	primary, standby *netDaemon
	filtering        *netDaemon // the frontend that has the index secret, and so can filter lookups by fingerprints
	plain            *netDaemon // the frontend that does not have the index secret
	balancer         *netDaemon
	publishers       *netDaemon // the machine of the publishers; it has no process, because the test serves the chains
}

// balancerConfig is the configuration of HAProxy. It does not retry a 503, which would hide the failure of one frontend.
const balancerConfig = `
global
	nbthread 1
	maxconn 1000
	log stderr format iso daemon
defaults
	mode http
	log global
	option httplog
	timeout connect 1s
	timeout check 1s
	timeout client 1m
	timeout server 10s
	retries 1
	retry-on conn-failure empty-response
	option redispatch 1
listen lookups
	bind %s
	balance roundrobin
	option httpchk GET /health
	default-server check inter 1s fall 2 rise 2 tcp-ut 1s
	server filtering %s
	server plain %s
`

func startRedundantPool(t *testing.T, assignerFlags ...string) *redundantPool {
	t.Helper()
	p := &redundantPool{netPool: newNetPool(t)}
	p.publishers = &netDaemon{netMachine: p.addMachine("publishers")}
	for n := range 3 {
		p.indexers = append(p.indexers, p.startIndexer(fmt.Sprint("indexer-", n+1), "--assigned-only"))
	}
	file := p.writePool(p.indexers...)
	startAssigner := func(name string, flags ...string) *netDaemon {
		state := filepath.Join(p.dir, name)
		flags = append(flags, "--replication", "2", "--intents", state+".intents", "--journal", state+".journal")
		return p.startAssigner(name, file, append(flags, assignerFlags...)...)
	}
	p.primary = startAssigner("primary")
	primaryURL := p.primary.url(netIngestPort)
	p.standby = startAssigner("standby", "--standby-for", primaryURL)
	p.filtering = p.startFrontend("filtering", "--assigner", primaryURL, "--index-secret", p.secret)
	p.plain = p.startFrontend("plain", "--assigner", primaryURL)
	p.startBalancer()
	// Kill the daemons at the end, because a clean shutdown would only make the test slower.
	t.Cleanup(func() {
		for _, d := range p.daemons() {
			if d.proc.running() {
				d.proc.kill()
			}
		}
	})
	return p
}

func (p *redundantPool) startBalancer() {
	p.t.Helper()
	haproxy, err := exec.LookPath("haproxy")
	if err != nil {
		haproxy, err = exec.LookPath("/usr/sbin/haproxy") // not in the PATH of ordinary users on Debian
	}
	if err != nil {
		p.t.Fatalf("HAProxy is missing; run make tools: %v", err)
	}
	m := p.addMachine("balancer")
	file := filepath.Join(p.dir, "haproxy.cfg")
	config := fmt.Appendf(nil, balancerConfig, m.hostPort(netFindPort), p.filtering.hostPort(netFindPort), p.plain.hostPort(netFindPort))
	if err := os.WriteFile(file, config, 0o600); err != nil {
		p.t.Fatal(err)
	}
	p.balancer = &netDaemon{netMachine: m, proc: m.spawn(haproxy, "-db", "-f", file)}
}

func (p *redundantPool) assigners() []*netDaemon { return []*netDaemon{p.primary, p.standby} }

func (p *redundantPool) frontends() []*netDaemon { return []*netDaemon{p.filtering, p.plain} }

func (p *redundantPool) entry() *netDaemon { return p.balancer }

// announceURLs returns the URLs of both assigners, as the manual recommends.
func (p *redundantPool) announceURLs() []string {
	return []string{p.primary.url(netIngestPort), p.standby.url(netIngestPort)}
}

// daemons returns all components that have a process.
func (p *redundantPool) daemons() []*netDaemon {
	return slices.Concat(p.indexers, p.assigners(), p.frontends(), []*netDaemon{p.balancer})
}

// checkReplicas returns an error unless each of n publishers has two owners, and each indexer owns a publisher.
func (p *redundantPool) checkReplicas(n int) error {
	owners := make(map[string]int)
	for _, ix := range p.indexers {
		c, err := admin.NewClient(ix.url(netAdminPort), p.outside.client, netToken)
		if err != nil {
			return err
		}
		assigned, err := c.Assigned(p.t.Context())
		if err != nil {
			return err
		}
		if len(assigned) == 0 {
			return fmt.Errorf("%s has no publisher", ix.name)
		}
		for _, a := range assigned {
			owners[a.Publisher.String()]++
		}
	}
	replicated := 0
	for _, count := range owners {
		if count >= 2 {
			replicated++
		}
	}
	if replicated < n {
		return fmt.Errorf("%d publishers have two owners, want %d", replicated, n)
	}
	return nil
}

// alarms returns the warnings and critical conditions that the assigners report for the pool, as signpost health shows them. The
// error names the assigners that did not answer.
func (p *redundantPool) alarms() ([]health.Condition, error) {
	ctx, cancel := context.WithTimeout(p.t.Context(), 2*time.Second)
	defer cancel()
	var reports [2]health.Report
	var errs [2]error
	var asking sync.WaitGroup
	for n, a := range p.assigners() {
		asking.Go(func() { reports[n], errs[n] = health.Ask(ctx, p.outside.client, a.url(netAdminPort), netToken) })
	}
	asking.Wait()
	all := append(reports[0].Conditions, reports[1].Conditions...)
	return slices.DeleteFunc(all, func(c health.Condition) bool { return c.Severity == health.Info }), errors.Join(errs[:]...)
}

// checkFingerprints returns an error unless the frontend with the index secret has up-to-date fingerprints of all indexers.
func (p *redundantPool) checkFingerprints() error {
	_, metrics, err := p.get(p.filtering.url(netMetricsPort) + "/metrics")
	if err == nil && !strings.Contains(metrics, fmt.Sprintf("\nsignpost_filter_backends %d\n", len(p.indexers))) {
		return errors.New("the frontend does not follow the fingerprints of all indexers")
	}
	return err
}

func (p *redundantPool) allMachines() []*netMachine {
	all := []*netMachine{p.outside, p.publishers.netMachine}
	for _, d := range p.daemons() {
		all = append(all, d.netMachine)
	}
	return all
}

// heal ends all partitions.
func (p *redundantPool) heal() {
	for _, m := range p.allMachines() {
		m.heal()
	}
}

// operate runs a "signpost pool" subcommand against the primary assigner.
func (p *redundantPool) operate(args ...string) {
	p.t.Helper()
	command := []string{signpost, "pool"}
	p.outside.run(slices.Concat(command, args, []string{"--admin", p.primary.url(netAdminPort), "--admin-token-file", p.token})...)
}

// publishLarge adds a large publisher, waits until two indexers have its content, and takes it offline. Further replicas must then be
// copied from these indexers.
func (p *redundantPool) publishLarge() *ledger {
	p.t.Helper()
	b := newLedger(p.t, "large publisher")
	url := p.publishers.serve(ipnisync.NewHandler(b.mem))
	b.addr = addrOf(p.t, url)
	b.publish(100_000)
	if err := announce.NewSender(p.publishers.client).Send(p.t.Context(), p.primary.url(netIngestPort), b.announced()); err != nil {
		p.t.Fatal(err)
	}
	p.awaitReplicas(b)
	_, port, _ := strings.Cut(hostport(url), ":")
	for _, ix := range p.indexers {
		p.publishers.dropFrom(ix.netMachine, "tcp dport "+port)
	}
	return b
}

// awaitReplicas waits until two indexers have indexed the publisher's head.
func (p *redundantPool) awaitReplicas(b *ledger) {
	p.t.Helper()
	eventually(p.t, "two indexers have the publisher", func() error {
		replicas := 0
		for _, ix := range p.indexers {
			_, body, _ := p.get(ix.url(netFindPort) + "/providers/" + b.id.String())
			if strings.Contains(body, b.head.String()) {
				replicas++
			}
		}
		if replicas < 2 {
			return fmt.Errorf("%d have it", replicas)
		}
		return nil
	})
}
