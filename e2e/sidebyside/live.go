package main

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/e2e/internal/mix"
	"github.com/signpost-index/signpost/e2e/internal/rig"
)

// In the live workload, each of livePublishers announces one advertisement of liveEntries multihashes per second.
const (
	livePublishers = 50
	liveEntries    = 3
	// warmUpSeconds precede the measurement. The work that they defer is then measured in place of the work that the last
	// advertisements defer.
	warmUpSeconds = 3
)

// liveWorkload returns the live workload. Its backlog is the first advertisement of each publisher. Its first live phase
// is the warm-up, and its second lasts for the given number of seconds.
func liveWorkload(seed uint64, seconds int) (*mix.Workload, error) {
	w, err := mix.Uniform(seed, livePublishers, 1+warmUpSeconds+seconds, liveEntries)
	if err != nil {
		return nil, err
	}
	w.Backlog = mix.Phase{To: livePublishers}
	w.Live[0] = mix.Phase{From: w.Backlog.To, To: w.Backlog.To + warmUpSeconds*livePublishers}
	w.Live[1] = mix.Phase{From: w.Live[0].To, To: len(w.Ads)}
	return w, nil
}

// measureSteadyState runs the live workload. The CPU time includes all periodic work of the daemons during that time.
func (r *run) measureSteadyState(ctx context.Context) error {
	if err := r.announceSteadily(ctx, r.workload.Backlog); err != nil {
		return err
	}
	if err := r.awaitHeads(ctx); err != nil {
		return err
	}
	if err := r.announceSteadily(ctx, r.workload.Live[0]); err != nil {
		return err
	}
	measured := r.workload.Live[1]
	cpu, err := r.measureCPU(ctx, "steady", func() (cpuTimes, error) {
		if err := r.announceSteadily(ctx, measured); err != nil {
			return nil, err
		}
		return r.system.cpuSince(nil)
	})
	if err != nil {
		return err
	}
	r.column.set(steadyCPUPerAd, micros(cpu)/float64(measured.To-measured.From))
	return r.awaitHeads(ctx)
}

// announceSteadily publishes and announces the advertisements of a phase at even intervals, and waits until the system
// has stopped fetching.
func (r *run) announceSteadily(ctx context.Context, p mix.Phase) error {
	const interval = time.Second / livePublishers
	announces, announceCtx := errgroup.WithContext(ctx)
	start := time.Now()
	for n := p.From; n < p.To && announceCtx.Err() == nil; n++ {
		publisher := r.publishers.Publish(n)
		announces.Go(func() error { return r.announce(announceCtx, publisher) })
		time.Sleep(time.Until(start.Add(interval * time.Duration(n+1-p.From))))
	}
	if err := announces.Wait(); err != nil {
		return err
	}
	return rig.Poll(ctx, rig.Patience, "the last blocks to be fetched", func() (bool, error) { return r.publishers.Quiet(), nil })
}
