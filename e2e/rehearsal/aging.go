package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/e2e/internal/mix"
	"github.com/signpost-index/signpost/e2e/internal/rig"
)

// This file is the job of -aging. Three machines with quotas follow an index with two replicas, while a mix.History is published:
//
//  1. The live content is replaced many times. One peak exceeds the quotas. A third of the publishers leave, and some of them return
//     after the pool has removed them. Nobody runs a command.
//  2. The pool must settle, and is then compared with the model, and with a new pool that has only the live content (footprint.go).
//  3. The fullest machine is drained and removed, and the remaining two are compared with the model.
//
// A round of the history is published when the pool has reported all earlier rounds but the last, so the job runs as fast as the pool.
// Each advertisement is looked up as soon as it is reported (tracker.go), and random lookups continue throughout.

const (
	agingMachines = 3
	// With this quota, a machine has room for about two replicas of the live content. Two machines then suffice after the drain, but
	// three do not during the peak.
	agingQuotaPerEntry = 26
	agingEmptyQuota    = 1 << 20
	// pollTimePerPublisher sets --poll-interval, of which the other timers are multiples. An indexer starts at most 32 polls per second.
	pollTimePerPublisher = 50 * time.Millisecond
	// trackEvery is the pause between two checks of the pool's progress.
	trackEvery = 300 * time.Millisecond
)

const (
	phaseBacklog  = "backlog"
	phaseTurnover = "turnover"
	phasePeak     = "peak"
	phaseRecovery = "after the peak"
	phaseSettle   = "settle"
	phaseDrain    = "drain"
)

var agingTraffic = traffic{bursts: 1, lookupsPerBurst: 40}

// aging runs the job of -aging.
type aging struct {
	quotaPool
	history *mix.History
	tracker *tracker
	phase   string
	round   int // the last published one

	measureFresh func() (footprint, error)
	fresh, aged  footprint
	faultyAds    int // the sum of the audits
}

func runAging(ctx context.Context, opts options) error {
	pool, err := newQuotaPool(opts)
	if err != nil {
		return err
	}
	log.Printf("generating %g entries, and %d turnovers", opts.entries, opts.turnovers)
	history, err := mix.Aging(1, pool.record.Size, opts.turnovers)
	if err != nil {
		return err
	}
	a := &aging{quotaPool: pool, history: history, phase: phaseBacklog}
	a.quotaBytes = agingEmptyQuota + agingQuotaPerEntry*int64(opts.entries)
	a.flags = shortTimers(len(history.Publishers))

	// Both pools spend their first seconds waiting for timers, so they start together.
	ctx, cancel := context.WithCancel(ctx)
	a.measureFresh = sync.OnceValues(func() (footprint, error) { return a.measureNewPool(ctx) })
	var fresh sync.WaitGroup
	fresh.Go(func() { _, _ = a.measureFresh() }) // run gets the result
	if err = a.run(ctx); err != nil {
		err = fmt.Errorf("phase %s, round %d: %w", a.phase, a.round, err)
	}
	cancel()
	fresh.Wait()
	if len(a.record.samples) == 0 {
		return err
	}
	image := plot(a.record.samples, a.panels(), sampleEvery)
	a.record.samples = append(a.record.samples, a.clients.take()) // after a failure, these answers are in no sample
	text := a.report()
	fmt.Print(text)
	return errors.Join(a.brokenPromises(), err,
		os.WriteFile(filepath.Join(opts.dir, "report.md"), []byte(text), 0o644),
		os.WriteFile(filepath.Join(opts.dir, "aging.svg"), image, 0o644))
}

// shortTimers returns flags with which publishers expire quickly. The cache is off, because it would outlive the content of a small job.
func shortTimers(publishers int) []string {
	poll := time.Duration(publishers) * pollTimePerPublisher
	return []string{
		"--poll-interval", poll.String(), "--poll-retry", poll.String(),
		"--deactivate-after", poll.String(), "--remove-after", (2 * poll).String(),
		"--follow-interval", "1s", "--cache-for", "0",
	}
}

func (a *aging) run(ctx context.Context) error {
	publishers, err := rig.StartPublishers(a.history.Workload, 0, nil)
	if err != nil {
		return err
	}
	defer publishers.Stop()
	a.clients = newClients(a.history.Workload, publishers, 0)
	a.clients.staleFor = 0
	a.clients.nextLookup = func(rnd *rand.Rand) mix.Key { return a.history.LookupAfter(rnd, int(a.clients.published.Load())) }
	a.tracker = newTracker(a.clients)
	a.tracker.publish(a.history.Backlog)

	ctx, cancel := context.WithCancel(ctx)
	defer a.stop(cancel)
	if err := a.form(ctx, agingMachines); err != nil {
		return err
	}
	a.clients.start(ctx, agingTraffic)
	if err := a.await(ctx, func() string { return a.tracker.unreported(a.history.Backlog.To) }); err != nil {
		return err
	}
	for a.round+1 < len(a.history.Rounds) {
		if err := a.publishRound(ctx); err != nil {
			return err
		}
	}
	a.phase = phaseSettle
	if err := a.settle(ctx); err != nil {
		return err
	}
	if err := a.awaitSpace(ctx); err != nil {
		return err
	}
	a.phase = phaseDrain
	if err := a.drain(ctx); err != nil {
		return err
	}
	return a.settle(ctx)
}

// publishRound waits until the pool is ready for the next round, and publishes it.
func (a *aging) publishRound(ctx context.Context) error {
	last, next := a.history.Rounds[a.round], a.history.Rounds[a.round+1]
	err := a.await(ctx, func() string {
		if stored := a.tracker.unforgotten(next.Returning); stored != "" {
			return stored
		}
		if last.Peak && a.isFull(ctx) {
			return ""
		}
		return a.tracker.unreported(last.Ads.From)
	})
	if err != nil {
		return err
	}
	a.round++
	switch {
	case next.Peak:
		a.phase = phasePeak
	case last.Peak:
		a.phase = phaseRecovery
	case a.phase == phaseBacklog:
		a.phase = phaseTurnover
	}
	if a.round%mix.RoundsPerTurnover == 0 {
		log.Printf("turnover %d of %d is published", a.round/mix.RoundsPerTurnover, a.opts.turnovers)
	}
	for _, p := range next.Leaving {
		a.tracker.leave(p)
	}
	for _, p := range next.Returning {
		a.tracker.comeBack(p)
	}
	a.tracker.publish(next.Ads)
	return nil
}

// isFull reports whether all machines are frozen.
func (a *aging) isFull(ctx context.Context) bool {
	stores, err := a.measureStores(ctx)
	return err == nil && !slices.ContainsFunc(stores, func(s storeSize) bool { return !s.frozen })
}

// await tracks the pool and takes samples, until missing returns "". Its other results say what the job is waiting for.
func (a *aging) await(ctx context.Context, missing func() string) error {
	ctx, cancel := context.WithTimeout(ctx, a.opts.timeout)
	defer cancel()
	began, logs := time.Now(), rate.Sometimes{Interval: samplesPerLog * sampleEvery}
	what := "the pool"
	for rig.Sleep(ctx, trackEvery) == nil {
		a.tracker.update(ctx, a.machines[0])
		if time.Since(a.sampled) >= sampleEvery {
			if err := a.takeSample(ctx); err != nil && ctx.Err() == nil {
				return err
			}
		}
		now := missing()
		if now == "" {
			return nil
		}
		if ctx.Err() != nil {
			break
		}
		what = now
		if time.Since(began) >= sampleEvery {
			logs.Do(func() { log.Printf("%s, round %d: waiting for %s", a.phase, a.round, what) })
		}
	}
	return fmt.Errorf("waiting for %s: %w", what, ctx.Err())
}

func (a *aging) takeSample(ctx context.Context) error {
	_, err := a.completeSample(ctx, sample{Phase: a.phase, Live: int64(a.history.Rounds[a.round].Live)})
	return err
}

// settle waits until the pool has reported all content, has removed the absent publishers, and needs no operator. It then checks the
// replicas of all advertisements, and looks up those that are live.
func (a *aging) settle(ctx context.Context) error {
	err := a.await(ctx, func() string {
		if pending := a.tracker.unreported(len(a.history.Ads)); pending != "" {
			return pending
		}
		if stored := a.tracker.unforgotten(a.tracker.absent()); stored != "" {
			return stored
		}
		return unhealthy(ctx, a.machines[0])
	})
	if err != nil {
		return err
	}
	faulty, err := a.audit(ctx, mix.Phase{To: len(a.history.Ads)})
	if err != nil {
		return err
	}
	a.faultyAds += faulty
	var lookups errgroup.Group
	lookups.SetLimit(sweepClients)
	for _, n := range a.history.LiveAds(a.round) {
		lookups.Go(func() error {
			a.clients.timeCheck(ctx, mix.OwnKey(n), mix.AnyProtocol)
			return ctx.Err()
		})
	}
	return errors.Join(lookups.Wait(), a.takeSample(ctx))
}

// unhealthy returns "" if the pool has all replicas, reports no problem, and asks for no machine. Otherwise it returns what is missing.
func unhealthy(ctx context.Context, m *machine) string {
	report, err := poolHealth(ctx, m)
	// The forecast of disk-filling looks a day ahead, and the job publishes years of content in minutes. If a machine is really close to
	// its quota and no other has room, health also asks for machines.
	problems := slices.DeleteFunc(report.Conditions, func(c health.Condition) bool {
		return c.Severity == health.Info || c.Code == health.DiskFilling
	})
	switch {
	case err != nil:
		return fmt.Sprintf("a health report (%v)", err)
	case report.Needed.Count() > 0:
		return fmt.Sprintf("health to stop asking for %d machines", report.Needed.Count())
	case len(problems) > 0:
		return fmt.Sprintf("the end of %s (%s)", problems[0].Code, problems[0].Detail)
	case !strings.HasPrefix(report.Survival, "the pool would survive"):
		return "redundancy (" + report.Survival + ")"
	}
	return ""
}

// awaitSpace waits until the pool has reclaimed enough space, and records its footprint.
func (a *aging) awaitSpace(ctx context.Context) (err error) {
	if a.fresh, err = a.measureFresh(); err != nil {
		return fmt.Errorf("measure a new pool: %w", err)
	}
	return a.await(ctx, func() string {
		stores, err := a.measureStores(ctx)
		if err != nil {
			return fmt.Sprintf("the sizes of the stores (%v)", err)
		}
		a.aged = footprintOf(stores)
		return a.aged.excessOver(a.fresh)
	})
}

// drain drains the fullest machine, and removes it. As in -growth, the first machine stays because it runs the primary assigner.
func (a *aging) drain(ctx context.Context) error {
	stores, err := a.measureStores(ctx)
	if err != nil {
		return err
	}
	m := slices.MaxFunc(stores[1:], func(x, y storeSize) int { return int(x.entries - y.entries) }).machine
	command := func(send func(*assigner.Client) (assigner.Done, error)) error {
		return a.await(ctx, func() string {
			if err := sendCommand(a.machines[0], send); err != nil {
				return fmt.Sprintf("the pool to accept a command (%.200v)", err)
			}
			return ""
		})
	}
	err = command(func(c *assigner.Client) (assigner.Done, error) { return c.Drain(ctx, m.addrs.pool, assigner.Wish{}) })
	if err != nil {
		return err
	}
	err = command(func(c *assigner.Client) (assigner.Done, error) {
		return c.Remove(ctx, m.addrs.pool, true, assigner.Wish{})
	})
	if err != nil {
		return err
	}
	a.leave(m)
	defer m.Kill()
	err = command(func(c *assigner.Client) (assigner.Done, error) {
		return c.Remove(ctx, m.addrs.pool, false, assigner.Wish{})
	})
	if err != nil {
		return err
	}
	return a.await(ctx, func() string {
		if m.Alive() == nil {
			return "the removed machine to exit"
		}
		return ""
	})
}
