package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/e2e/internal/rig"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

const (
	replicas = 2
	// maxMachines ends a job in which health keeps asking for machines.
	maxMachines = 16
)

// quotaPool is the pool of the jobs -growth and -aging. Its machines have equal quotas, and follow an index.
type quotaPool struct {
	rehearsal
	followed   string // the URL of the followed index
	quotaBytes int64
	flags      []string // further flags for all machines
	started    int      // the number of machines that were ever started
}

// newQuotaPool returns a pool without machines. Its directory must be empty.
func newQuotaPool(opts options) (quotaPool, error) {
	if files, _ := os.ReadDir(opts.dir); len(files) > 0 {
		return quotaPool{}, fmt.Errorf("%s is not empty, and this job cannot continue an earlier run: delete it, or use another -dir", opts.dir)
	}
	rec, err := openRecord(opts.dir, int(opts.entries))
	return quotaPool{rehearsal: rehearsal{opts: opts, record: rec}}, err
}

// form starts the followed index, which runs until ctx is done, and the first machines. The index responds only when all of them have
// joined. Otherwise the later ones would copy a part of the backlog instead of ingesting it.
func (p *quotaPool) form(ctx context.Context, machines int) error {
	formed, markFormed := context.WithCancel(ctx)
	defer markFormed()
	followed, err := startFollowed(p.clients.publishers, "127.2.1.1:0", func() { <-formed.Done() })
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { followed.Close() })
	p.followed = "http://" + followed.Addr
	p.sampled = time.Now()
	for range machines {
		if err := p.addMachine(ctx); err != nil {
			return err
		}
		if err := p.machines[0].awaitReady(ctx); err != nil {
			return err
		}
	}
	return rig.Sleep(ctx, holdings.DiscoveryTime) // a new member gets no work before that
}

// addMachine starts an empty machine, and puts it behind the load balancer. All but the first join the pool.
func (p *quotaPool) addMachine(ctx context.Context) error {
	if len(p.machines) == maxMachines {
		return fmt.Errorf("the pool has %d machines, and health asks for more: %v", maxMachines, poolConditions(ctx, p.machines[0]))
	}
	p.started++
	addrs, err := freeAddresses(p.started)
	if err != nil {
		return err
	}
	flags := []string{
		"--follow", p.followed, "--replication", fmt.Sprint(replicas), "--disk-quota", fmt.Sprintf("%dKiB", p.quotaBytes>>10),
		"--store-memory", "256MiB", "--ingest-memory", "256MiB", // all machines share one computer
	}
	flags = append(flags, p.flags...)
	if len(p.machines) > 0 {
		flags = append(flags, joinFlags(p.machines[0].addrs.pool, p.machines[0].dir)...)
	}
	m, err := startMachine(p.opts, p.started, addrs, p.clients.workload, flags...)
	if err != nil {
		return err
	}
	log.Printf("machine %d starts", m.number)
	p.machines = append(p.machines, m)
	if err := m.awaitListening(ctx); err != nil {
		return err
	}
	if p.opts.profile {
		go m.saveProfiles(context.WithoutCancel(ctx)) // the machine outlasts the phase
	}
	p.clients.machines.Store(new(slices.Clone(p.machines)))
	return awaitMember(ctx, p.machines[0], m) // until then, health would ask for this machine again
}

// leave takes a machine out of the load balancer, and stops measuring it.
func (p *quotaPool) leave(m *machine) {
	p.machines = slices.DeleteFunc(p.machines, func(other *machine) bool { return other == m })
	p.clients.machines.Store(new(slices.Clone(p.machines)))
	m.destroyed.Store(true)
}

// awaitMember waits until the assigner has polled m. It sends its requests to the machine at.
func awaitMember(ctx context.Context, at, m *machine) error {
	return rig.Poll(ctx, rig.Patience, m.addrs.pool+" to join", func() (joined bool, _ error) {
		err := withAssigner(at, func(c *assigner.Client) error {
			pool, err := c.Pool(ctx)
			for _, ix := range pool.Members {
				joined = joined || strings.HasSuffix(ix.Admin, m.addrs.pool) && ix.ID != ""
			}
			return err
		})
		return err == nil && joined, errors.Join(m.Alive(), rig.Sleep(ctx, pollEvery/4)) // the first assigner may still be starting
	})
}

func sendCommand(at *machine, command func(*assigner.Client) (assigner.Done, error)) error {
	return withAssigner(at, func(c *assigner.Client) error {
		done, err := command(c)
		if err == nil && !done.DryRun {
			log.Println(done.Text, done.Note)
		}
		return err
	})
}

func withAssigner(at *machine, use func(*assigner.Client) error) error {
	member, err := membership.NewClient(at.dir)
	if err != nil {
		return err
	}
	defer member.HTTP.CloseIdleConnections()
	client, err := assigner.NewClient(member.Local.URL(membership.Pool), member.HTTP, "")
	if err != nil {
		return err
	}
	return use(client)
}
