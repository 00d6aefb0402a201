package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

const (
	// A machine of an outgrownPool freezes at about machineEntries entries.
	machineQuota   = "2MiB"
	machineEntries = 50_000
	// maxMachines ends a test in which health keeps asking for machines.
	maxMachines = 10
	// maxStoredRatio limits the entries of all stores, relative to those of all replicas.
	maxStoredRatio = 1.15
)

// outgrownPool is a pool of signpost serve with small machines and one main publisher.
type outgrownPool struct {
	t        *testing.T
	dir      string
	replicas int
	older    string   // the binary of new machines; empty after the upgrade
	flags    []string // additional flags of all machines
	machines []*smallMachine
	started  int

	chain  *harness.Ledger
	source *withholder
	// newestRemoval is the index of the removal that addGeneration has last published.
	newestRemoval int
	delay         atomic.Int64 // of the publisher's responses, as a time.Duration
}

type smallMachine struct {
	*harness.Served
	member *membership.Client
	api    *admin.Client // it works only after the upgrade, because an older release sends no protocol number
	// isPaused is true if the operator has frozen the machine.
	isPaused bool
}

// startOutgrownPool starts one machine for each replica, with the older binary.
func startOutgrownPool(t *testing.T, older string, replicas int, flags ...string) *outgrownPool {
	p := &outgrownPool{t: t, dir: harness.WorkDir(t), replicas: replicas, older: older, flags: flags, chain: harness.NewLedger(t, t.Name())}
	p.source = &withholder{Source: p.chain.Mem}
	handler := ipnihttp.NewHandler(p.source)
	p.chain.Addr = p.chain.Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(time.Duration(p.delay.Load()))
		handler.ServeHTTP(w, r)
	}))
	p.add(replicas)
	p.machines[0].AwaitActive(t, replicas)
	return p
}

// add starts n empty machines, and returns them.
func (p *outgrownPool) add(n int) (added []*smallMachine) {
	for range n {
		p.started++
		name := fmt.Sprint("m", p.started)
		m := &smallMachine{Served: &harness.Served{Dir: filepath.Join(p.dir, name), Client: p.older}}
		args := harness.ServeArgs(p.t, m.Dir, "--allow-private", "--cache-for", "0", "--away-for", "0", "--disk-quota", machineQuota,
			"--store-memory", "64MiB", "--ingest-memory", "32MiB", "--freeze-at", "95", "--grace", "30s",
			"--replication", fmt.Sprint(p.replicas))
		args = append(args, p.flags...)
		if len(p.machines) > 0 {
			args = append(args, p.machines[0].JoinFlags()...)
		}
		m.Process = &harness.Process{T: p.t, Name: name, Args: args, Stderr: m.Dir + ".log"}
		if p.older != "" {
			m.Prepare = func(cmd *exec.Cmd) { cmd.Path = p.older }
		}
		m.ReadyLine = m.Start().AwaitReady()
		m.connect()
		p.machines, added = append(p.machines, m), append(added, m)
	}
	return added
}

func (m *smallMachine) connect() {
	var err error
	if m.member, err = membership.NewClient(m.Dir); err != nil {
		m.T.Fatal(err)
	}
	if m.api, err = admin.NewClient(m.member.Local.URL(membership.Admin), m.member.HTTP, ""); err != nil {
		m.T.Fatal(err)
	}
	m.T.Cleanup(func() {
		m.member.HTTP.CloseIdleConnections()
		if m.Running() {
			m.Kill() // an orderly shutdown would wait for the other replicas
		}
	})
}

// decode runs a command with --json, and decodes its output.
func (m *smallMachine) decode(result any, args ...string) {
	m.T.Helper()
	r := m.Run(m.T, append(args, "--json")...)
	if err := json.Unmarshal([]byte(r.Stdout), result); err != nil {
		m.T.Fatalf("signpost %s: %v\n%s", strings.Join(args, " "), err, r.Stderr)
	}
}

func (m *smallMachine) isFrozen() bool {
	type member struct{ ID, State string }
	var list struct{ Pool struct{ Members []member } }
	m.decode(&list, "pool", "list")
	return slices.Contains(list.Pool.Members, member{m.ID, "frozen"})
}

// entries returns the number of entries that use space in the machine's store, without and with the deleted ones.
func (m *smallMachine) entries() (live, all int) {
	var store struct{ Postings, Garbage int }
	m.decode(&store, "store", "status")
	return store.Postings, store.Postings + store.Garbage
}

// stores reports whether the machine's own indexer finds the first entries of an advertisement.
func (m *smallMachine) stores(ad harness.LedgerAd) bool {
	c, err := find.NewClient(m.member.Local.URL(membership.Find), m.member.HTTP)
	if err != nil {
		m.T.Fatal(err)
	}
	sample := ad.Multihashes[:min(len(ad.Multihashes), find.MaxBatch)]
	batch, err := c.FindBatch(m.T.Context(), sample)
	return err == nil && len(batch.Results) == len(sample)
}

// runOK runs a command that must succeed.
func (m *smallMachine) runOK(args ...string) {
	m.T.Helper()
	if r := m.Run(m.T, args...); r.Code != 0 {
		m.T.Fatalf("signpost %s: exit code %d\n%s", strings.Join(args, " "), r.Code, r.Stderr)
	}
}

func (p *outgrownPool) publishAds(ads, entries int) {
	for range ads {
		p.chain.Publish(entries)
	}
}

func (p *outgrownPool) announce() { p.chain.Announce(p.machines[0].HTTP) }

// lose makes the publisher lose a block that the content of its n-th advertisement depends on.
func (p *outgrownPool) lose(n int, block cid.Cid) {
	p.source.withhold(block)
	p.chain.Ads[n].Gone = true
	p.chain.Want.With("", p.chain.Ads[n].Multihashes)
}

func (p *outgrownPool) freeze(machines ...*smallMachine) {
	for _, m := range machines {
		m.runOK("freeze")
		m.isPaused = true
	}
}

// destroy kills the n-th machine, and removes it from the pool.
func (p *outgrownPool) destroy(n int) {
	m := p.machines[n]
	m.Kill()
	p.machines = slices.Concat(p.machines[:n], p.machines[n+1:])
	p.machines[0].AwaitOutput(p.t, "pool list", "lost")
	p.machines[0].runOK("pool", "remove", m.ID)
}

// await waits until a check passes. A failure describes the pool.
func (p *outgrownPool) await(what string, check func() error) {
	p.t.Helper()
	passed := false
	defer func() {
		if !passed {
			p.t.Log(p.describe(), p.machines[0].Run(p.t, "health").Stdout, p.machines[0].Run(p.t, "pool", "plan").Stdout)
		}
	}()
	harness.Within(p.t, 2*harness.Patience, what, check)
	passed = true
}

func (p *outgrownPool) awaitFrozen(machines ...*smallMachine) {
	for _, m := range machines {
		p.awaitAnyFrozen([]*smallMachine{m})
	}
}

func (p *outgrownPool) awaitAnyFrozen(machines []*smallMachine) {
	p.await("a machine freezes", func() error {
		if !slices.ContainsFunc(machines, (*smallMachine).isFrozen) {
			return fmt.Errorf("%s is active", machines[0].Name)
		}
		return nil
	})
}

// awaitStored announces the chain, and waits until each of the machines has at least the given number of entries.
func (p *outgrownPool) awaitStored(want int, machines ...*smallMachine) {
	p.announce()
	for _, m := range machines {
		p.await(m.Name+" stores the content", func() error {
			if got, _ := m.entries(); got < want {
				return fmt.Errorf("got %d entries, want %d", got, want)
			}
			return nil
		})
	}
}

// startLookups starts checked lookups at the first machine.
func (p *outgrownPool) startLookups() (l *auditedLoad, stop func()) {
	l = newAuditedLoad(p.t, &harness.Pool{Frontend: p.machines[0].HTTP})
	for _, ad := range p.chain.Ads {
		l.dead = l.record(l.dead, p.chain, ad)
	}
	return l, callEvery(p.t, auditEvery, func(context.Context) { l.lookUp(l.pick()) })
}

// endPhase fails the test for each wrong answer since the previous call, and logs what each machine stores.
func (p *outgrownPool) endPhase(l *auditedLoad, name string) {
	l.lookUpDead()
	l.endPhase(name)
	p.reportFound(l)
	p.t.Log(p.describe())
}

// reportFound makes a 404 a wrong answer for each advertisement whose content is completely findable now.
func (p *outgrownPool) reportFound(l *auditedLoad) {
	for _, ad := range p.chain.Ads {
		if !ad.Gone && p.checkAd(ad) == nil {
			l.mu.Lock()
			l.reported[ad.CID] = time.Now()
			l.mu.Unlock()
		}
	}
}

// checkAd looks up a sample of an advertisement's entries.
func (p *outgrownPool) checkAd(ad harness.LedgerAd) error {
	sample := make(harness.Index)
	for mhs := range slices.Chunk(ad.Multihashes, 100) {
		last := string(mhs[len(mhs)-1])
		sample[last] = p.chain.Want[last]
	}
	return sample.CheckBatches(p.machines[0].HTTP)
}

func (p *outgrownPool) checkFound() error {
	for _, ad := range p.chain.Ads {
		if err := p.checkAd(ad); err != nil {
			return fmt.Errorf("%s: %w", ad.Name, err)
		}
	}
	return nil
}

func (p *outgrownPool) health() (report health.Report, err error) {
	r := p.machines[0].Run(p.t, "health", "--json") // its exit code shows the severity
	if err := json.Unmarshal([]byte(r.Stdout), &report); err != nil {
		return report, fmt.Errorf("%w: %s", err, r.Stderr)
	}
	return report, nil
}

func (p *outgrownPool) checkSurvival() error {
	report, err := p.health()
	if err == nil && p.replicas > 1 && !strings.HasPrefix(report.Survival, "the pool would survive") {
		err = errors.New(report.Survival)
	}
	return err
}

// describe lists what each machine stores. It names advertisements by their heights.
func (p *outgrownPool) describe() string {
	var b strings.Builder
	for _, m := range p.machines {
		if !m.Running() {
			continue
		}
		live, all := m.entries()
		fmt.Fprintf(&b, "\n%s: %d entries, %d deleted", m.Name, live, all-live)
		node, nodeErr := m.api.Node(p.t.Context())
		roles, rolesErr := m.api.Roles(p.t.Context(), "")
		if nodeErr != nil || rolesErr != nil {
			continue
		}
		fmt.Fprintf(&b, ", %.0f %% full, frozen %t", node.Usage, node.Frozen)
		for _, r := range roles.Publishers {
			fmt.Fprintf(&b, "; %s, checkpoint %s, height %d, pending %d", r.Role, r.Mark, r.Height, r.Pending)
		}
	}
	var heights []string
	for n, ad := range p.chain.Ads {
		heights = append(heights, ad.CID.String(), fmt.Sprint(n+1))
	}
	return strings.NewReplacer(heights...).Replace(b.String()) + "\n"
}
