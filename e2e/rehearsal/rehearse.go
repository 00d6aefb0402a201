package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/e2e/internal/mix"
	"github.com/signpost-index/signpost/e2e/internal/rig"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

const (
	sampleEvery = 5 * time.Second
	// samplesPerLog is the number of samples after which the rehearsal logs its progress, and asks for the pool's health.
	samplesPerLog = 4
	// publishedAhead is how far record.Published is ahead of the clients.
	publishedAhead = 10 * liveAdsPerSecond
)

// rehearsal runs the phases.
type rehearsal struct {
	opts     options
	record   *record
	clients  *clients
	machines []*machine
	sampled  time.Time
}

// rehearse runs the unfinished phases before the one with the index end.
func rehearse(ctx context.Context, opts options, rec *record, end int) error {
	log.Printf("generating %g entries", opts.entries)
	liveAds := 6000 + rec.Size/30_000 // enough for three and a half hours at the full size
	w, err := mix.FirstSync(1, rec.Size, liveAds)
	if err != nil {
		return err
	}
	rec.Entries, rec.Ads = w.Entries(w.Backlog), w.Backlog.To
	publishers, err := startPublishers(w, publisherPort, opts.longestWalk())
	if err != nil {
		return err
	}
	defer publishers.Stop()
	r := &rehearsal{opts: opts, record: rec, clients: newClients(w, publishers, min(max(rec.Published, rec.Ads), len(w.Ads)))}
	rec.Published = int(r.clients.published.Load()) + publishedAhead
	if err := rec.save(); err != nil {
		return err
	}
	followed, err := startFollowed(publishers, followedAddr, func() {})
	if err != nil {
		return err
	}
	defer followed.Close()
	empty, err := startEmpty(opts.dir)
	if err != nil {
		return err
	}
	defer empty.Kill()

	ctx, cancel := context.WithCancel(ctx)
	defer r.stop(cancel)
	if err := r.resume(ctx); err != nil {
		return err
	}
	for _, p := range phases[rec.PhasesDone:end] {
		if err := r.runPhase(ctx, p); err != nil {
			return fmt.Errorf("phase %s: %w", p.name, err)
		}
	}
	return empty.Alive()
}

// stop ends the clients, by calling cancel, and kills the machines.
func (r *rehearsal) stop(cancel func()) {
	cancel()
	r.clients.running.Wait()
	for _, m := range r.machines {
		m.Kill()
	}
}

// resume starts the machines of the last sample, or else the first machine. It starts the clients once a machine is ready.
func (r *rehearsal) resume(ctx context.Context) error {
	last := phases[0]
	if n := len(r.record.samples); n > 0 {
		last = phases[slices.Index(phaseNames(), r.record.samples[n-1].Phase)]
	}
	if err := r.setMachines(ctx, last.machines); err != nil {
		return err
	}
	if err := r.machines[0].awaitReady(ctx); err != nil {
		return err
	}
	for _, m := range r.machines {
		if _, err := m.measure(ctx, new(sample)); err != nil { // the start is not a part of any sample
			return err
		}
	}
	r.sampled = time.Now()
	r.clients.start(ctx, traffic{
		bursts: lookupsPerSecond, lookupsPerBurst: 1, ads: liveAdsPerSecond, statuses: statusesPerSecond, timesNewContent: true,
	})
	r.clients.startCallingEmpty(ctx)
	return nil
}

// setMachines starts and destroys machines, so that exactly those with the given numbers run.
func (r *rehearsal) setMachines(ctx context.Context, numbers []int) error {
	running := len(r.machines)
	for _, number := range numbers {
		if slices.ContainsFunc(r.machines, func(m *machine) bool { return m.number == number }) {
			continue
		}
		flags := []string{"--follow", "http://" + followedAddr}
		if joined, _ := membership.HasPeers(machineDir(r.opts, number)); number > 1 && !joined {
			flags = append(flags, joinFlags(fixedAddresses(1).pool, machineDir(r.opts, 1))...)
		}
		m, err := startMachine(r.opts, number, fixedAddresses(number), r.clients.workload, flags...)
		if err != nil {
			return err
		}
		r.machines = append(r.machines, m)
	}
	for _, m := range r.machines[running:] {
		if err := m.awaitListening(ctx); err != nil {
			return err
		}
		if r.opts.profile {
			go m.saveProfiles(ctx)
		}
	}
	kept := slices.DeleteFunc(slices.Clone(r.machines), func(m *machine) bool { return !slices.Contains(numbers, m.number) })
	r.clients.machines.Store(&kept)
	for _, m := range r.machines {
		if !slices.Contains(kept, m) {
			m.destroyed.Store(true)
			m.Kill()
			if err := os.RemoveAll(m.dir); err != nil {
				return err
			}
		}
	}
	r.machines = slices.Clone(kept)
	return nil
}

func (r *rehearsal) runPhase(ctx context.Context, p phase) error {
	if p.name != phaseSync {
		r.clients.noteReported(r.clients.workload.Backlog)
	}
	if err := r.setMachines(ctx, p.machines); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, r.opts.timeout)
	defer cancel()
	for {
		if err := rig.Sleep(ctx, time.Until(r.sampled.Add(sampleEvery))); err != nil {
			return err
		}
		pool, err := r.sample(ctx, p.name)
		if err != nil {
			return err
		}
		if p.finished(pool, r.record.of(p.name)) {
			r.record.PhasesDone++
			return r.record.save()
		}
	}
}

// sample records a sample. It returns the metrics of the machine with the primary assigner, if there is one.
func (r *rehearsal) sample(ctx context.Context, phase string) (pool metrics, _ error) {
	r.record.Published = int(r.clients.published.Load()) + publishedAhead
	if r.record.Published > len(r.clients.workload.Ads) {
		return nil, errors.New("the rehearsal has taken so long that no live advertisements are left")
	}
	return r.completeSample(ctx, sample{Phase: phase})
}

// completeSample adds the measurements of the machines and the clients to s, and records it. Its result is that of sample.
func (r *rehearsal) completeSample(ctx context.Context, s sample) (pool metrics, _ error) {
	s.Elapsed = time.Since(r.sampled)
	s.Downloaded = r.clients.publishers.Sent.Swap(0)
	r.sampled = time.Now()
	logs := (len(r.record.samples)+1)%samplesPerLog == 0
	for _, m := range r.machines {
		m.checkReady(ctx)
		lines, err := m.measure(ctx, &s)
		if err != nil {
			return nil, err
		}
		if lines.isPrimary() {
			pool = lines
		}
	}
	if logs {
		s.Conditions = poolConditions(ctx, r.machines[0])
	}
	s = merge([]sample{r.clients.take(), s})
	if err := r.record.add(s); err != nil {
		return nil, err
	}
	if logs {
		logProgress(merge(r.record.samples[len(r.record.samples)-samplesPerLog:]))
	}
	return pool, nil
}

// poolConditions returns what signpost health shows on a machine. A failure to get it is returned as a condition too.
func poolConditions(ctx context.Context, m *machine) []health.Condition {
	report, err := poolHealth(ctx, m)
	if err != nil {
		return []health.Condition{{Code: "no-report", Detail: err.Error()}}
	}
	return report.Conditions
}

func poolHealth(ctx context.Context, m *machine) (health.Report, error) {
	member, err := membership.NewClient(m.dir)
	if err != nil {
		return health.Report{}, err
	}
	defer member.HTTP.CloseIdleConnections()
	return health.Ask(ctx, member.HTTP, member.Local.URL(membership.Pool), "")
}

func logProgress(s sample) {
	var codes []health.Code
	for _, c := range s.Conditions {
		codes = append(codes, c.Code)
	}
	log.Printf("%s: %.0f entries/s, %.2f cores, %d MiB memory, %d MiB disk; "+
		"p99 %.1f ms, empty %.1f ms, findable %.0f ms; %d wrong, %d failed %v",
		s.Phase, float64(s.Ingested)/s.Elapsed.Seconds(), s.cores(), s.Memory>>20, s.Disk>>20,
		p99(s.Lookups), p99(s.Empty), p99(s.Findable), s.Wrong, s.Failed, slices.Compact(slices.Sorted(slices.Values(codes))))
}
