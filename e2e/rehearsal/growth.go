package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/e2e/internal/mix"
	"github.com/signpost-index/signpost/e2e/internal/rig"
)

// This file is the job of -growth. Two machines follow an index with two replicas, but each has a quota for only a third of one replica.
// The job has three phases, and in each of them the operator adds the machines that health asks for:
//
//  1. The pool ingests the backlog.
//  2. A frozen machine is destroyed, and an empty one replaces it.
//  3. An empty machine is added, and another frozen one is drained and removed.
//
// A phase ends when the pool has all replicas, and health asks for no machine. A sample of all published advertisements is then looked up,
// and the replicas are counted (audit.go).

const (
	machinesPerReplica = 3
	// A machine freezes when its quota has about quotaPerEntry bytes for each entry of the production mix, in addition to emptyQuota.
	// That includes the reserve for compactions. The report shows how much the machines have really stored.
	quotaPerEntry = 12
	emptyQuota    = 2 << 20
	// The number of publishers and the largest advertisements are proportional to the backlog. Otherwise a small machine would use much of
	// its space for the advertisements that its freeze interrupts. With 10^8 entries, only live advertisements are affected.
	backlogAdDivisor    = 50
	entriesPerPublisher = 100_000
	liveAdDivisor       = 2000
	// The operator polls health every pollEvery. A phase ends when the pool is settled in settledPolls consecutive polls.
	pollEvery    = time.Second
	settledPolls = 3
	// After each phase, sweepClients clients look up one in sweepStride advertisements, but at most about maxSweptAds.
	sweepClients = 4
	sweepStride  = 4
	maxSweptAds  = 2000
)

// growthTraffic is light, because each lookup queries most machines, and they all share one computer. The lookups come in bursts, because
// a machine throttles its ingest for 100 ms after each. On a busy computer, a steady stream would starve ingest.
var growthTraffic = traffic{bursts: 1, lookupsPerBurst: 10, ads: 1, statuses: 1}

// growth runs the phases of -growth.
type growth struct {
	quotaPool
	results []growthResult
	synced  bool // the pool has reported the end of its initial sync
}

func runGrowth(ctx context.Context, opts options) error {
	pool, err := newQuotaPool(opts)
	if err != nil {
		return err
	}
	g, rec := &growth{quotaPool: pool}, pool.record
	err = g.run(ctx)
	if len(rec.samples) == 0 {
		return err
	}
	rec.samples = append(rec.samples, g.clients.take()) // after a failure, these answers are in no sample
	text := g.report()
	fmt.Print(text)
	return errors.Join(err, g.brokenPromises(), os.WriteFile(filepath.Join(opts.dir, "report.md"), []byte(text), 0o644))
}

func (g *growth) run(ctx context.Context) error {
	log.Printf("generating %g entries", g.opts.entries)
	liveAds := 900 + g.record.Size/20_000 // enough for 15 minutes, and for an hour and a half with 10^8 entries
	w, err := mix.ScaledSync(1, g.record.Size, liveAds, mix.Limits{
		Publishers:     max(g.record.Size/entriesPerPublisher, mix.MinPublishers),
		BacklogEntries: g.record.Size / backlogAdDivisor,
		LiveEntries:    g.record.Size / liveAdDivisor,
	})
	if err != nil {
		return err
	}
	g.record.Entries, g.record.Ads = w.Entries(w.Backlog), w.Backlog.To
	replica, _ := w.Needed(w.Backlog.To)
	g.quotaBytes = emptyQuota + quotaPerEntry*replica/machinesPerReplica

	publishers, err := startPublishers(w, 0, g.opts.longestWalk())
	if err != nil {
		return err
	}
	defer publishers.Stop()
	g.clients = newClients(w, publishers, w.Backlog.To)
	ctx, cancel := context.WithCancel(ctx)
	defer g.stop(cancel)
	if err := g.form(ctx, replicas); err != nil {
		return err
	}
	g.clients.start(ctx, growthTraffic)
	if err := g.runGrowthPhase(ctx, "grow", nil); err != nil {
		return err
	}
	if err := g.runGrowthPhase(ctx, "replace", g.destroy); err != nil {
		return err
	}
	return g.runGrowthPhase(ctx, "retire", g.retire)
}

// runGrowthPhase runs a phase, and records its result. If remove is not nil, it is called first with a machine that has been full.
func (g *growth) runGrowthPhase(ctx context.Context, name string, remove func(context.Context, string, *machine) error) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("phase %s: %w", name, err)
		}
	}()
	ctx, cancel := context.WithTimeout(ctx, g.opts.timeout)
	defer cancel()
	result := growthResult{phase: name}
	if remove != nil {
		before := g.results[len(g.results)-1]
		result.publishedBefore = before.published
		if result.removed, err = before.storeToReplace(); err != nil {
			return err
		}
		log.Printf("%s: machine %d, which has %d entries", name, result.removed.machine.number, result.removed.entries)
		if err := remove(ctx, name, result.removed.machine); err != nil {
			return err
		}
	}
	if err := g.awaitSettled(ctx, name); err != nil {
		return err
	}
	if remove == nil { // lookups need not reflect the backlog until the caches have expired
		if err := rig.Sleep(ctx, cachedFor); err != nil {
			return err
		}
	}
	if err := g.sweep(ctx); err != nil {
		return err
	}
	if result.faultyAds, err = g.audit(ctx, g.clients.workload.Backlog); err != nil {
		return err
	}
	if _, err := g.sample(ctx, name); err != nil {
		return err
	}
	result.published = int(g.clients.published.Load())
	if result.stores, err = g.measureStores(ctx); err != nil {
		return err
	}
	g.results = append(g.results, result)
	return nil
}

// awaitSettled waits until the pool has the backlog and all replicas, and needs no machine. It logs what it is waiting for.
func (g *growth) awaitSettled(ctx context.Context, phase string) error {
	settled, logs := 0, rate.Sometimes{Interval: sampleEvery}
	return g.operateUntil(ctx, phase, func(report health.Report) bool {
		var missing []string
		if !g.synced {
			missing = append(missing, "the initial sync")
		}
		if !strings.HasPrefix(report.Survival, "the pool would survive") {
			missing = append(missing, "redundancy ("+report.Survival+")")
		}
		if report.Needed.Count() > 0 {
			missing = append(missing, "machines")
		}
		if len(missing) == 0 {
			settled++
			return settled == settledPolls
		}
		logs.Do(func() { log.Printf("%s: waiting for %s", phase, strings.Join(missing, ", ")) })
		settled = 0
		return false
	})
}

// operateUntil takes samples, and adds the machines that health asks for, until done returns true.
func (g *growth) operateUntil(ctx context.Context, phase string, done func(health.Report) bool) error {
	for {
		if err := rig.Sleep(ctx, pollEvery); err != nil {
			return err
		}
		if time.Since(g.sampled) >= sampleEvery {
			pool, err := g.sample(ctx, phase)
			if err != nil {
				return err
			}
			if hasFinishedSync(pool) {
				g.synced = true
				g.clients.noteReported(g.clients.workload.Backlog)
			}
		}
		report, err := poolHealth(ctx, g.machines[0])
		if err != nil {
			log.Printf("%s: no health report: %v", phase, err)
			continue
		}
		wanted := report.Needed.Count()
		if wanted > 0 {
			log.Printf("%s: health asks for %d more machines", phase, wanted)
		}
		for range wanted {
			if err := g.addMachine(ctx); err != nil {
				return err
			}
		}
		if done(report) {
			return nil
		}
	}
}

// destroy kills a machine and deletes its data. It then adds another, and removes the first from the pool.
//
// A drain starts the repair without waiting for --grace. A short --grace would instead declare working machines lost on a busy computer.
func (g *growth) destroy(ctx context.Context, phase string, m *machine) error {
	g.leave(m)
	m.Kill()
	if err := os.RemoveAll(m.dir); err != nil {
		return err
	}
	if err := g.addAndDrain(ctx, phase, m); err != nil {
		return err
	}
	return g.awaitCommand(ctx, phase, func(c *assigner.Client) (assigner.Done, error) {
		return c.Remove(ctx, m.addrs.pool, false, assigner.Wish{})
	})
}

// addAndDrain adds a machine, and requests the drain of m.
func (g *growth) addAndDrain(ctx context.Context, phase string, m *machine) error {
	if err := g.addMachine(ctx); err != nil {
		return err
	}
	return g.awaitCommand(ctx, phase, func(c *assigner.Client) (assigner.Done, error) {
		return c.Drain(ctx, m.addrs.pool, assigner.Wish{})
	})
}

// retire adds a machine, drains m, and removes it as soon as the pool allows that.
func (g *growth) retire(ctx context.Context, phase string, m *machine) error {
	if err := g.addAndDrain(ctx, phase, m); err != nil {
		return err
	}
	err := g.awaitCommand(ctx, phase, func(c *assigner.Client) (assigner.Done, error) {
		return c.Remove(ctx, m.addrs.pool, true, assigner.Wish{})
	})
	if err != nil {
		return err
	}
	g.leave(m)
	defer m.Kill()
	err = g.awaitCommand(ctx, phase, func(c *assigner.Client) (assigner.Done, error) {
		return c.Remove(ctx, m.addrs.pool, false, assigner.Wish{})
	})
	if err != nil {
		return err
	}
	return g.operateUntil(ctx, phase, func(health.Report) bool { return m.Alive() != nil }) // a removed machine exits
}

// awaitCommand sends an operator's command after each poll, until the pool accepts it.
func (g *growth) awaitCommand(ctx context.Context, phase string, command func(*assigner.Client) (assigner.Done, error)) error {
	var refusal error
	logs := rate.Sometimes{Interval: sampleEvery}
	err := g.operateUntil(ctx, phase, func(health.Report) bool {
		refusal = sendCommand(g.machines[0], command)
		if refusal != nil {
			logs.Do(func() { log.Printf("%s: the command is refused: %.200v", phase, refusal) })
		}
		return refusal == nil
	})
	return errors.Join(err, refusal)
}

// sweep looks up the effect of evenly spaced advertisements. The other lookups follow Zipf's law, and could overlook a missing range.
func (g *growth) sweep(ctx context.Context) error {
	published := int(g.clients.published.Load())
	stride := max(sweepStride, published/maxSweptAds)
	var clients sync.WaitGroup
	for client := range sweepClients {
		clients.Go(func() {
			for n := len(g.results) + client*stride; n < published; n += sweepClients * stride { // each phase checks other advertisements
				g.clients.check(ctx, g.clients.workload.KeyShowing(n), mix.AnyProtocol)
			}
		})
	}
	clients.Wait()
	return ctx.Err()
}
