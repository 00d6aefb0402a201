package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// redundantPool is a pool in which every Signpost component is redundant. It has three indexers with two replicas of each chain, two
// assigners, and two frontends behind a load balancer. All timeouts are the defaults. Each frontend is given only the URL of the primary
// assigner.
//
// In a pool of signpost serve, each of the indexers is also a frontend, two of them are the assigners, and filtering and plain are nil.
type redundantPool struct {
	*harness.NetPool
	indexers         []*harness.NetDaemon
	primary, standby *harness.NetDaemon
	filtering        *harness.NetDaemon // the frontend that has the index secret, and so can filter lookups by fingerprints
	plain            *harness.NetDaemon // the frontend that does not have the index secret
	balancer         *harness.NetDaemon
	publishers       *harness.NetDaemon // the machine of the publishers; it has no process, because the test serves the chains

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
	p := &redundantPool{NetPool: harness.NewNetPool(t)}
	p.publishers = &harness.NetDaemon{NetMachine: p.AddMachine("publishers")}
	for n := range 3 {
		p.indexers = append(p.indexers, p.StartIndexer(fmt.Sprint("indexer-", n+1), "--assigned-only"))
	}
	file := p.WritePool(p.indexers...)
	startAssigner := func(name string, flags ...string) *harness.NetDaemon {
		state := filepath.Join(p.Dir, name)
		flags = append(flags, "--replication", "2", "--intents", state+".intents", "--journal", state+".journal")
		return p.StartAssigner(name, file, append(flags, assignerFlags...)...)
	}
	p.primary = startAssigner("primary")
	primaryURL := p.primary.URL(harness.NetIngestPort)
	p.standby = startAssigner("standby", "--standby-for", primaryURL)
	p.filtering = p.StartFrontend("filtering", "--assigner", primaryURL, "--index-secret", p.Secret)
	p.plain = p.StartFrontend("plain", "--assigner", primaryURL)
	p.startBalancer()
	p.killAtEnd()
	return p
}

// killAtEnd kills the daemons when the test ends, because a clean shutdown would only make it slower.
func (p *redundantPool) killAtEnd() {
	p.T.Cleanup(func() {
		for _, d := range p.daemons() {
			if d.Proc.Running() {
				d.Proc.Kill()
			}
		}
	})
}

func (p *redundantPool) startBalancer() {
	p.T.Helper()
	m := p.AddMachine("balancer")
	config := fmt.Appendf(nil, balancerConfig, m.HostPort(harness.NetFindPort))
	for _, f := range p.frontends() {
		config = fmt.Appendf(config, "\tserver %s %s\n", f.Name, f.HostPort(harness.NetFindPort))
	}
	p.balancer = startHAProxy(m, string(config))
}

func (p *redundantPool) assigners() []*harness.NetDaemon {
	return []*harness.NetDaemon{p.primary, p.standby}
}

func (p *redundantPool) frontends() []*harness.NetDaemon {
	if p.runsServe() {
		return p.indexers
	}
	return []*harness.NetDaemon{p.filtering, p.plain}
}

func (p *redundantPool) entry() *harness.NetDaemon { return p.balancer }

// announceURLs returns the URLs of both assigners, or that of the load balancer for signpost serve, as the manual recommends.
func (p *redundantPool) announceURLs() []string {
	if p.runsServe() {
		return []string{p.balancer.URL(harness.NetFindPort)}
	}
	return []string{p.primary.URL(harness.NetIngestPort), p.standby.URL(harness.NetIngestPort)}
}

// daemons returns all components that have a process.
func (p *redundantPool) daemons() []*harness.NetDaemon {
	if p.runsServe() {
		return append(slices.Clone(p.indexers), p.balancer)
	}
	return slices.Concat(p.indexers, p.assigners(), p.frontends(), []*harness.NetDaemon{p.balancer})
}

// api returns the base URL of one API of a daemon, and a client for it. A separate daemon has it at the port, and signpost serve as the
// service.
func (p *redundantPool) api(ix *harness.NetDaemon, port int, service membership.Service) (string, *http.Client) {
	if p.runsServe() {
		return poolPortURL(ix, service), p.member
	}
	return ix.URL(port), p.Outside.Client
}

// checkReplicas returns an error unless each of n publishers has two owners, and each indexer owns a publisher.
func (p *redundantPool) checkReplicas(n int) error {
	owners := make(map[string]int)
	for _, ix := range p.indexers {
		url, hc := p.api(ix, harness.NetAdminPort, membership.Admin)
		c, err := admin.NewClient(url, hc, harness.NetToken)
		if err != nil {
			return err
		}
		assigned, err := c.Assigned(p.T.Context())
		if err != nil {
			return err
		}
		if len(assigned) == 0 {
			return fmt.Errorf("%s has no publisher", ix.Name)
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
	ctx, cancel := context.WithTimeout(p.T.Context(), 2*time.Second)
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
			url, hc := p.api(a, harness.NetAdminPort, membership.Operator)
			report, err := health.Ask(ctx, hc, url, harness.NetToken)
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
	_, metrics, err := getOnNetwork(p.NetPool, p.filtering.URL(harness.NetMetricsPort)+"/metrics")
	if err == nil && !strings.Contains(metrics, fmt.Sprintf("\nsignpost_filter_backends %d\n", len(p.indexers))) {
		return errors.New("the frontend does not follow the fingerprints of all indexers")
	}
	return err
}

func (p *redundantPool) allMachines() []*harness.NetMachine {
	all := []*harness.NetMachine{p.Outside, p.publishers.NetMachine}
	for _, d := range p.daemons() {
		all = append(all, d.NetMachine)
	}
	return all
}

// heal ends all partitions.
func (p *redundantPool) heal() {
	for _, m := range p.allMachines() {
		m.Heal()
	}
}

// operate runs a "signpost pool" subcommand against the primary assigner.
func (p *redundantPool) operate(args ...string) (output string) {
	p.T.Helper()
	command := []string{harness.Binary, "pool"}
	flags := []string{"--admin", p.primary.URL(harness.NetAdminPort), "--admin-token-file", p.Token}
	return p.Outside.Run(slices.Concat(command, args, flags)...)
}

// publishLarge adds a large publisher, waits until two indexers have its content, and takes it offline. Further replicas must then be
// copied from these indexers.
func (p *redundantPool) publishLarge() *harness.Ledger {
	p.T.Helper()
	b := harness.NewLedger(p.T, "large publisher")
	url := p.publishers.Serve(ipnihttp.NewHandler(b.Mem))
	b.Addr = harness.AddrOf(p.T, url)
	b.Publish(100_000)
	if err := message.NewSender(p.publishers.Client).Send(p.T.Context(), p.primary.URL(harness.NetIngestPort), b.Announced()); err != nil {
		p.T.Fatal(err)
	}
	p.awaitReplicas(b)
	_, port, _ := strings.Cut(harness.HostPort(url), ":")
	for _, ix := range p.indexers {
		p.publishers.DropFrom(ix.NetMachine, "tcp dport "+port)
	}
	return b
}

// awaitReplicas waits until two indexers have indexed the publisher's head.
func (p *redundantPool) awaitReplicas(b *harness.Ledger) {
	p.T.Helper()
	harness.Eventually(p.T, "two indexers have the publisher", func() error {
		replicas := 0
		for _, ix := range p.indexers {
			url, hc := p.api(ix, harness.NetFindPort, membership.Find)
			resp, err := hc.Get(url + "/providers/" + b.ID.String())
			if err != nil {
				return err
			}
			var provider struct{ LastAdvertisement cid.Cid }
			err = json.NewDecoder(resp.Body).Decode(&provider)
			if errors.Join(err, resp.Body.Close()) == nil && provider.LastAdvertisement == b.Head {
				replicas++
			}
		}
		if replicas < 2 {
			return fmt.Errorf("%d have it", replicas)
		}
		return nil
	})
}
