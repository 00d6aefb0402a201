package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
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
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// redundantPool is a pool in which every Signpost component is redundant. It has three indexers with two replicas of each chain, two
// assigners, and two frontends behind a load balancer. All timeouts are the defaults. Each frontend is given only the URL of the primary
// assigner.
//
// In a pool of signpost serve, each of the indexers is also a frontend, two of them are the assigners, and filtering and plain are nil.
type redundantPool struct {
	*netPool
	indexers         []*netDaemon
	primary, standby *netDaemon
	filtering        *netDaemon // the frontend that has the index secret, and so can filter lookups by fingerprints
	plain            *netDaemon // the frontend that does not have the index secret
	balancer         *netDaemon
	publishers       *netDaemon // the machine of the publishers; it has no process, because the test serves the chains

	// member has the credentials for the pool ports of signpost serve. It is nil in a pool of separate daemons.
	member *http.Client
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
	p.killAtEnd()
	return p
}

// killAtEnd kills the daemons when the test ends, because a clean shutdown would only make it slower.
func (p *redundantPool) killAtEnd() {
	p.t.Cleanup(func() {
		for _, d := range p.daemons() {
			if d.proc.running() {
				d.proc.kill()
			}
		}
	})
}

func (p *redundantPool) startBalancer() {
	p.t.Helper()
	m := p.addMachine("balancer")
	config := fmt.Appendf(nil, balancerConfig, m.hostPort(netFindPort))
	for _, f := range p.frontends() {
		config = fmt.Appendf(config, "\tserver %s %s\n", f.name, f.hostPort(netFindPort))
	}
	p.balancer = m.startHAProxy(string(config))
}

func (p *redundantPool) assigners() []*netDaemon { return []*netDaemon{p.primary, p.standby} }

func (p *redundantPool) frontends() []*netDaemon {
	if p.runsServe() {
		return p.indexers
	}
	return []*netDaemon{p.filtering, p.plain}
}

func (p *redundantPool) entry() *netDaemon { return p.balancer }

// announceURLs returns the URLs of both assigners, or that of the load balancer for signpost serve, as the manual recommends.
func (p *redundantPool) announceURLs() []string {
	if p.runsServe() {
		return []string{p.balancer.url(netFindPort)}
	}
	return []string{p.primary.url(netIngestPort), p.standby.url(netIngestPort)}
}

// daemons returns all components that have a process.
func (p *redundantPool) daemons() []*netDaemon {
	if p.runsServe() {
		return append(slices.Clone(p.indexers), p.balancer)
	}
	return slices.Concat(p.indexers, p.assigners(), p.frontends(), []*netDaemon{p.balancer})
}

// api returns the base URL of one API of a daemon, and a client for it. A separate daemon has it at the port, and signpost serve as the
// service.
func (p *redundantPool) api(ix *netDaemon, port int, service membership.Service) (string, *http.Client) {
	if p.runsServe() {
		return poolPortURL(ix, service), p.member
	}
	return ix.url(port), p.outside.client
}

// checkReplicas returns an error unless each of n publishers has two owners, and each indexer owns a publisher.
func (p *redundantPool) checkReplicas(n int) error {
	owners := make(map[string]int)
	for _, ix := range p.indexers {
		url, hc := p.api(ix, netAdminPort, membership.Admin)
		c, err := admin.NewClient(url, hc, netToken)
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

// alarms returns the warnings and critical conditions that the assigners report for the pool, as signpost health shows them. It
// also returns an error unless two assigners answer.
func (p *redundantPool) alarms() ([]health.Condition, error) {
	ctx, cancel := context.WithTimeout(p.t.Context(), 2*time.Second)
	defer cancel()
	candidates := p.assigners()
	if p.runsServe() {
		candidates = p.indexers // the roles can move
	}
	conditions := make([][]health.Condition, len(candidates))
	errs := make([]error, len(candidates))
	var asking sync.WaitGroup
	for n, a := range candidates {
		asking.Go(func() {
			url, hc := p.api(a, netAdminPort, membership.Operator)
			report, err := health.Ask(ctx, hc, url, netToken)
			conditions[n], errs[n] = report.Conditions, err
		})
	}
	asking.Wait()
	all := slices.DeleteFunc(slices.Concat(conditions...), func(c health.Condition) bool { return c.Severity == health.Info })
	errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil })
	if len(candidates)-len(errs) < 2 {
		return all, errors.Join(errs...)
	}
	return all, nil
}

// checkFingerprints returns an error unless the frontend with the index secret has up-to-date fingerprints of all indexers.
func (p *redundantPool) checkFingerprints() error {
	if p.runsServe() {
		return nil // its frontends have no filters
	}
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
			url, hc := p.api(ix, netFindPort, membership.Find)
			resp, err := hc.Get(url + "/providers/" + b.id.String())
			if err != nil {
				return err
			}
			body, err := io.ReadAll(resp.Body)
			if errors.Join(err, resp.Body.Close()) == nil && strings.Contains(string(body), b.head.String()) {
				replicas++
			}
		}
		if replicas < 2 {
			return fmt.Errorf("%d have it", replicas)
		}
		return nil
	})
}
