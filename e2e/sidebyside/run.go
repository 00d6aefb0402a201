package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ipfs/go-cid"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/e2e/internal/mix"
	"github.com/signpost-index/signpost/e2e/internal/rig"
)

const (
	// The rates, per second, at which the live phases publish multihashes and send lookups. They are estimates for a
	// public index.
	liveMultihashRate = 60_000
	liveLookupRate    = 1300
	// distance is the simulated round-trip time to publishers in the phase that measures latencies.
	distance = 50 * time.Millisecond
	// frontendCacheTime is how long a Signpost frontend may serve a cached answer.
	frontendCacheTime = 5 * time.Second
)

// run measures one system with one workload.
type run struct {
	*options
	setup    setup
	name     string
	kind     string // a value of the -workloads flag
	workload *mix.Workload
	column   *column

	system     *system
	publishers *rig.Publishers
	checker    *rig.Checker
	rnd        *rand.Rand
	phasesCPU  time.Duration // of the backlog and, in the production mix, the first live phase

	reportedHeads map[*rig.Publisher]cid.Cid // the heads that awaitHeads has seen
}

// measure starts the system in a subdirectory of dir and runs all phases. If it succeeds, the caller must call the
// finish method.
func (r *run) measure(ctx context.Context, dir string) (err error) {
	r.system = &system{dir: filepath.Join(dir, r.name)}
	defer func() {
		if err != nil {
			r.stop()
		}
	}()
	if err := os.MkdirAll(r.system.data(""), 0o700); err != nil {
		return err
	}
	var ca *rig.Authority
	if r.https {
		ca, err = rig.NewAuthority(r.system.roots())
		if err != nil {
			return err
		}
	}
	if err := r.startSystem(ctx); err != nil {
		return err
	}
	r.publishers, err = rig.StartPublishers(r.workload, 0, ca)
	if err != nil {
		return err
	}
	r.checker = rig.NewChecker(r.workload, r.system.find...)
	r.rnd = rand.New(rand.NewPCG(r.seed, 1))

	switch r.kind {
	case "live":
		err = r.measureSteadyState(ctx)
	case "mix":
		err = r.measureMix(ctx)
	default:
		r.phasesCPU, err = r.measureBacklog(ctx)
	}
	if err != nil || r.system.isFloor() {
		return err
	}
	return r.verify(ctx)
}

// startSystem starts the daemons. A single indexer gets a frontend only in the production mix.
func (r *run) startSystem(ctx context.Context) error {
	var err error
	switch r.setup.kind {
	case "serve":
		return r.system.startServe(ctx, r.setup.binary, 1)
	case "serve3":
		return r.system.startServe(ctx, r.setup.binary, 3)
	case "indexer":
		err = r.system.startStandalone(ctx, r.setup.binary)
	case "pool":
		err = r.system.startPool(ctx, r.setup.binary, r.indexers, 1)
	case "replicated":
		err = r.system.startPool(ctx, r.setup.binary, 3, 2)
	case "floor":
		scheme := "http"
		if r.https {
			scheme = "https"
		}
		err = r.system.startFloor(ctx, r.setup.binary, scheme)
	case "reference":
		err = r.system.startReference(ctx, r.setup.binary)
	}
	switch {
	case err != nil || r.kind != "mix" && r.system.assigner == "":
		return err
	case r.setup.kind == "reference":
		return r.system.startIndexstar(ctx, filepath.Join(r.bin, "indexstar"))
	default:
		return r.system.startFrontend(ctx, r.setup.binary, strings.Fields(r.frontendFlags))
	}
}

func (r *run) stop() {
	r.system.stop()
	if r.publishers != nil {
		r.publishers.Stop()
	}
}

// announce sends a publisher's announce to one of the system's machines. The floor accepts only JSON.
func (r *run) announce(ctx context.Context, p *rig.Publisher) error {
	return r.publishers.Announce(ctx, r.system.announce.Pick(), r.system.isFloor(), p)
}

// phase calls the given function and then waits for the daemons to finish their background work. It returns the CPU
// time that all daemons used during both steps.
func (r *run) phase(ctx context.Context, name string, work func() error) (time.Duration, error) {
	return r.measureCPU(ctx, name, func() (cpuTimes, error) {
		if err := work(); err != nil {
			return nil, err
		}
		return r.system.awaitIdle(ctx)
	})
}

// measureCPU returns the CPU time that all daemons use from now until the reading that the given function returns.
func (r *run) measureCPU(ctx context.Context, name string, work func() (cpuTimes, error)) (time.Duration, error) {
	start := time.Now()
	before, err := r.system.cpuSince(nil)
	if err != nil {
		return 0, err
	}
	if r.profiles != "" {
		defer startProfiles(ctx, r.system.admins, filepath.Join(r.profiles, r.name+"-"+name))()
	}
	after, err := work()
	if err != nil {
		return 0, fmt.Errorf("%s: %w", name, err)
	}
	var each []string
	for n, d := range r.system.daemons {
		each = append(each, fmt.Sprintf("%s %.2f s", d.Name(), (after[n]-before[n]).Seconds()))
	}
	log.Printf("%s: %s took %.1f s; CPU: %s", r.name, name, time.Since(start).Seconds(), strings.Join(each, ", "))
	return after.total() - before.total(), nil
}

// measureBacklog makes all publishers announce their existing chains to the empty index, and measures the ingest. It
// returns the CPU time used.
func (r *run) measureBacklog(ctx context.Context) (time.Duration, error) {
	backlog := r.workload.Backlog
	for n := range backlog.To {
		r.publishers.Publish(n)
	}
	var elapsed time.Duration
	cpu, err := r.phase(ctx, "backlog", func() error {
		start := time.Now()
		var announces errgroup.Group
		announces.SetLimit(rig.MaxClients)
		for _, p := range r.publishers.All {
			announces.Go(func() error { return r.announce(ctx, p) })
		}
		if err := announces.Wait(); err != nil {
			return err
		}
		err := r.awaitHeads(ctx)
		elapsed = time.Since(start)
		return err
	})
	if err != nil {
		return 0, err
	}
	r.column.set(backlogCPU, cpu.Seconds())
	r.column.set(backlogCPUPerEntry, micros(cpu)/float64(r.workload.Entries(backlog)))
	r.column.set(backlogCPUPerAd, micros(cpu)/float64(backlog.To))
	r.column.set(backlogTime, elapsed.Seconds())
	return cpu, nil
}

// ingestAll announces the whole workload, and waits until it has been ingested.
func (r *run) ingestAll(ctx context.Context) error {
	for n := range r.workload.Ads {
		r.publishers.Publish(n)
	}
	for _, p := range r.publishers.All {
		if err := r.announce(ctx, p); err != nil {
			return err
		}
	}
	return r.awaitHeads(ctx)
}

// awaitHeads waits until the system reports the head of every chain. It queries the system only while no blocks are
// being fetched, so that the queries add little to the measured CPU time. It asks about each provider separately, because
// a long list of all providers can be 30 seconds old.
func (r *run) awaitHeads(ctx context.Context) error {
	if r.system.isFloor() { // it fetches an advertisement before it acknowledges the announce
		return nil
	}
	if r.reportedHeads == nil {
		r.reportedHeads = make(map[*rig.Publisher]cid.Cid)
	}
	awaited := slices.DeleteFunc(slices.Clone(r.publishers.All), func(p *rig.Publisher) bool {
		return p.Health == mix.Dead || r.reportedHeads[p] == r.publishers.HeadOf(p)
	})
	return rig.Poll(ctx, rig.Patience, "all chains to be ingested", func() (bool, error) {
		if !r.publishers.Quiet() {
			return false, nil
		}
		for ; len(awaited) > 0; awaited = awaited[1:] {
			p := awaited[0]
			head, err := r.reportedHead(ctx, p)
			if err != nil || head != r.publishers.HeadOf(p) {
				return false, err
			}
			r.reportedHeads[p] = head
		}
		return true, nil
	})
}

// reportedHead returns the newest advertisement of a publisher that the system reports, or cid.Undef if it reports none.
func (r *run) reportedHead(ctx context.Context, p *rig.Publisher) (cid.Cid, error) {
	path := "/providers/" + p.ID.String()
	resp, body, err := rig.Get(ctx, r.system.providers.Pick()+path, "application/json")
	if err != nil || resp.StatusCode != http.StatusOK {
		return cid.Undef, err
	}
	var provider struct{ LastAdvertisement cid.Cid }
	if err := json.Unmarshal(body, &provider); err != nil {
		return cid.Undef, fmt.Errorf("decode %s: %w", path, err)
	}
	return provider.LastAdvertisement, nil
}

// measureMix runs the backlog, two phases that publish in real time, and then a phase with only lookups. The first live
// phase measures CPU time. The second measures latencies; it delays the publishers' responses to simulate a network, and
// polls until new content is found.
func (r *run) measureMix(ctx context.Context) error {
	backlogCPU, err := r.measureBacklog(ctx)
	if err != nil {
		return err
	}
	cpu, err := r.phase(ctx, "live", func() error {
		_, _, err := r.runLive(ctx, r.workload.Live[0], false)
		return err
	})
	if err != nil {
		return err
	}
	r.column.set(liveCPU, cpu.Seconds())
	r.phasesCPU = backlogCPU + cpu

	r.publishers.Distance.Store(int64(distance))
	_, err = r.phase(ctx, "distant", func() error {
		lookups, findable, err := r.runLive(ctx, r.workload.Live[1], true)
		r.column.setPercentiles(lookupP50, lookupP99, lookups)
		r.column.setPercentiles(findableP50, findableP99, findable)
		return err
	})
	if err != nil {
		return err
	}

	count := min(20_000, 5*r.size)
	cpu, err = r.phase(ctx, "lookups", func() error {
		r.checker.SendLookups(ctx, r.rnd, count, 0, mix.Phase{From: r.workload.Backlog.To, To: len(r.workload.Ads)})
		return nil
	})
	if err != nil {
		return err
	}
	r.column.set(lookupCPU, micros(cpu)/float64(count))
	return rig.Sleep(ctx, frontendCacheTime) // the verify method must not get cached answers
}

// runLive publishes and announces the advertisements of a phase one by one, while clients send lookups. It returns the
// latencies of the lookups. If the argument probe is true, it also returns the times from announce until the content
// was found, for healthy publishers.
func (r *run) runLive(ctx context.Context, p mix.Phase, probe bool) (lookups, findable []time.Duration, err error) {
	duration := time.Duration(r.workload.Entries(p)) * time.Second / liveMultihashRate
	group, groupCtx := errgroup.WithContext(ctx)
	group.Go(func() error {
		// A cached answer can be older than this phase, so require only that answers include the initial backlog.
		during := mix.Phase{From: r.workload.Backlog.To, To: p.To}
		lookups = r.checker.SendLookups(groupCtx, r.rnd, int(duration.Seconds()*liveLookupRate), time.Second/liveLookupRate, during)
		return nil
	})
	times := make(chan time.Duration, p.To-p.From)
	start := time.Now()
	for n := p.From; n < p.To && groupCtx.Err() == nil; n++ {
		time.Sleep(time.Until(start.Add(duration * time.Duration(n-p.From) / time.Duration(p.To-p.From))))
		publisher := r.publishers.Publish(n)
		ad := &r.workload.Ads[n]
		group.Go(func() error {
			announced := time.Now()
			err := r.announce(groupCtx, publisher)
			if err != nil || !probe || ad.Kind != mix.Content || ad.ChangedBy != 0 || publisher.Health != mix.Healthy {
				return err
			}
			err = rig.Poll(groupCtx, rig.Patience, "new content to be found", func() (bool, error) {
				body, err := r.checker.Lookup(groupCtx, mix.OwnKey(n), mix.AnyProtocol)
				return err == nil && body != nil, nil
			})
			times <- time.Since(announced)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, nil, err
	}
	close(times)
	for t := range times {
		findable = append(findable, t)
	}
	return lookups, findable, r.awaitHeads(ctx)
}

// verify compares a sample of the final index with the model. For Signpost, a wrong answer in any phase is an error.
// For the reference implementation, wrong answers are only counted.
func (r *run) verify(ctx context.Context) error {
	const samples = 1000
	w := r.workload
	keys := w.PopularKeys()
	if len(keys) > 0 {
		r.checker.CheckProviders(ctx, keys[0], mix.HTTP, mix.Phase{From: len(w.Ads), To: len(w.Ads)})
	}
	for range samples {
		keys = append(keys, w.RandomKey(r.rnd))
	}
	for n, ad := range w.Ads {
		if ad.Kind == mix.Content && (ad.ChangedBy != 0 || r.rnd.IntN(len(w.Ads)) < samples) {
			keys = append(keys, mix.OwnKey(n))
		}
	}
	for _, key := range keys {
		r.checker.CheckRecords(ctx, key)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	tally := r.checker.Tally()
	r.column.set(checkedAnswers, float64(tally.Checked))
	r.column.set(inconclusiveAnswers, float64(tally.Inconclusive))
	r.column.set(wrongAnswers, float64(tally.Wrong))
	if tally.Wrong == 0 {
		return nil
	}
	err := fmt.Errorf("%d of %d answers were wrong; the first was for %w", tally.Wrong, tally.Checked, tally.FirstWrong)
	if r.setup.kind != "reference" {
		return err
	}
	log.Printf("%s: %v", r.name, err)
	return nil
}

// finish lets the system idle, measures its memory and disk use, and stops it. The live workload is too small for
// these figures.
func (r *run) finish(ctx context.Context) error {
	defer r.stop()
	if r.kind == "live" {
		return nil
	}
	before, err := r.system.cpuSince(nil)
	if err != nil {
		return err
	}
	if err := rig.Sleep(ctx, r.rest); err != nil {
		return err
	}
	used, err := r.system.cpuSince(before)
	if err != nil {
		return err
	}
	var memory int64
	for _, d := range r.system.daemons {
		peak, err := d.PeakMemory()
		if err != nil {
			return err
		}
		memory += peak
	}
	disk, logs, err := rig.DiskUse(r.system.data(""))
	if err != nil {
		return err
	}
	r.column.set(restCPU, used.total().Seconds())
	total := r.phasesCPU + used.total()
	r.column.set(totalCPU, total.Seconds())
	if r.kind != "mix" { // the other workloads consist only of a backlog
		r.column.set(totalCPUPerEntry, micros(total)/float64(r.workload.Entries(r.workload.Backlog)))
		r.column.set(totalCPUPerAd, micros(total)/float64(r.workload.Backlog.To))
	}
	r.column.set(peakMemory, float64(memory)/(1<<20))
	r.column.set(diskPerEntry, float64(disk)/float64(r.workload.LiveEntries()))
	r.column.set(indexPerEntry, float64(disk-logs)/float64(r.workload.LiveEntries()))
	return nil
}

func micros(d time.Duration) float64 { return d.Seconds() * 1e6 }
