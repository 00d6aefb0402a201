package main

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/e2e/internal/mix"
	"github.com/signpost-index/signpost/e2e/internal/rig"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// This file implements the -capacity flag. All machines share this host's CPUs, so a pool's capacity is derived from its CPU time: it is
// the number of machines, divided by the cost of the work relative to one machine.

const (
	// usualConns is the number of connections per machine that keeps a pool busy.
	usualConns = 64
	// The pools take turns, so that their ratios stay valid on a noisy host.
	turnsPerRun = 3
	turnTime    = 1500 * time.Millisecond
	crowdTime   = 8 * time.Second // long enough to amortize the new connections
)

// moderateConns lists the connections per machine among which a pool has its best rate.
var moderateConns = []int{usualConns, 4 * usualConns}

// poolShape describes a pool of signpost serve.
type poolShape struct {
	label    string
	machines int
	flags    []string // see startServe
	down     int      // the number of machines that are killed before the lookups
}

// poolShapes has the values of the -capacity flag.
var poolShapes = map[string]poolShape{
	"1":       {label: "1", machines: 1},
	"2":       {label: "2", machines: 2},
	"3":       {label: "3", machines: 3},
	"6":       {label: "6", machines: 6},
	"6-zones": {label: "6 in two zones", machines: 6, flags: []string{"--zone a", "--zone b"}},
	"3-full":  {label: "3 with three replicas", machines: 3, flags: []string{"--replication 3"}},
	"3-down":  {label: "3 with three replicas, one down", machines: 3, flags: []string{"--replication 3"}, down: 1},
}

// measuredPool is a running pool with its measurements.
type measuredPool struct {
	*run
	poolShape
	ingestCPU     time.Duration
	lookupMicros  []float64       // the CPU time per complete lookup in each turn
	crowdedShares []float64       // the rate of each overload, relative to the best rate just before it
	incomplete    int             // lookups in the turns and overloads
	alone         *rig.LoadResult // with one connection
}

// measureCapacity measures the CPU time of ingest and lookups in pools of signpost serve, and prints a table.
func (o *options) measureCapacity(ctx context.Context) error {
	if err := checkList("-capacity", o.capacity, slices.Sorted(maps.Keys(poolShapes))...); err != nil {
		return err
	}
	w, err := mix.Uniform(o.seed, 24, 5, 20_000)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "signpost-capacity-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	var pools []*measuredPool
	for kind := range strings.SplitSeq(o.capacity, ",") {
		setups := []setup{{kind, kind, filepath.Join(o.bin, "signpost")}}
		if o.other != "" {
			setups = append(setups, setup{otherPrefix + kind, kind, o.other})
		}
		for _, s := range setups {
			r := &run{options: o, setup: s, name: s.name, workload: w, system: &system{dir: filepath.Join(dir, s.name)}}
			defer r.stop()
			pools = append(pools, &measuredPool{run: r, poolShape: poolShapes[kind]})
		}
	}
	if err := forEachPool(ctx, pools, (*measuredPool).start); err != nil {
		return err
	}
	// For a while after a machine has joined, lookups query all machines, and the pool reports no content as indexed.
	if err := rig.Sleep(ctx, holdings.ReportedAfter); err != nil {
		return err
	}
	if err := forEachPool(ctx, pools, (*measuredPool).ingest, (*measuredPool).killSome, (*measuredPool).measureLatency); err != nil {
		return err
	}
	if err := forEachPool(ctx, slices.Repeat(pools, turnsPerRun*o.runs), (*measuredPool).takeTurn); err != nil {
		return err
	}
	if err := forEachPool(ctx, slices.Repeat(pools, o.runs), (*measuredPool).overload); err != nil {
		return err
	}
	o.printCapacity(pools)
	return nil
}

// forEachPool runs the first step for all pools, then the second, and so on.
func forEachPool(ctx context.Context, pools []*measuredPool, steps ...func(*measuredPool, context.Context) error) error {
	for _, step := range steps {
		for _, p := range pools {
			if err := step(p, ctx); err != nil {
				return fmt.Errorf("pool %s: %w", p.name, err)
			}
		}
	}
	return nil
}

func (p *measuredPool) start(ctx context.Context) (err error) {
	if err := os.MkdirAll(p.system.dir, 0o700); err != nil {
		return err
	}
	p.publishers, err = rig.StartPublishers(p.workload, 0, nil)
	if err != nil {
		return err
	}
	return p.system.startServe(ctx, p.setup.binary, p.machines, p.flags...)
}

// ingest announces the workload, and compacts the stores once they have it.
func (p *measuredPool) ingest(ctx context.Context) (err error) {
	p.ingestCPU, err = p.measureCPU(ctx, "ingest", func() (cpuTimes, error) {
		if err := p.ingestAll(ctx); err != nil {
			return nil, err
		}
		if err := p.system.compact(p.setup.binary); err != nil {
			return nil, err
		}
		return p.system.cpuSince(nil)
	})
	return err
}

// killSome kills the machines that should be down, and waits until the others have noticed.
func (p *measuredPool) killSome(ctx context.Context) error {
	if p.down == 0 {
		return nil
	}
	s, up := p.system, p.machines-p.down
	for _, d := range s.daemons[up:] {
		d.Kill()
	}
	s.daemons, s.find, s.admins = s.daemons[:up], s.find[:up], s.admins[:up]
	return rig.Sleep(ctx, holdings.PollEvery)
}

func (p *measuredPool) load(urls rig.BaseURLs, conns int) rig.Load {
	stored := func(rnd *rand.Rand) multihash.Multihash { return p.workload.Multihash(p.workload.RandomKey(rnd)) }
	return rig.Load{URLs: urls, Conns: conns, Stored: stored}
}

// measureLatency warms the pool up, and then sends lookups on one connection.
func (p *measuredPool) measureLatency(ctx context.Context) (err error) {
	if _, err := p.load(p.system.find, 4).Run(ctx, turnTime); err != nil {
		return err
	}
	p.alone, err = p.load(p.system.find[:1], 1).Run(ctx, turnTime)
	return err
}

// send sends lookups on the given number of connections to each machine, and also returns their CPU time.
func (p *measuredPool) send(ctx context.Context, name string, conns int, d time.Duration) (*rig.LoadResult, time.Duration, error) {
	var result *rig.LoadResult
	cpu, err := p.measureCPU(ctx, name, func() (_ cpuTimes, err error) {
		result, err = p.load(p.system.find, conns).Run(ctx, d)
		if err != nil {
			return nil, err
		}
		p.incomplete += result.Count(rig.Inconclusive) + result.Count(rig.Refused)
		return p.system.cpuSince(nil)
	})
	return result, cpu, err
}

func (p *measuredPool) takeTurn(ctx context.Context) error {
	result, cpu, err := p.send(ctx, fmt.Sprint("lookups", len(p.lookupMicros)+1), usualConns, turnTime)
	if err != nil {
		return err
	}
	p.lookupMicros = append(p.lookupMicros, micros(cpu)/float64(result.Count(rig.Complete)))
	return nil
}

// overload measures the best rate, and then the rate with many connections.
func (p *measuredPool) overload(ctx context.Context) error {
	if p.crowd == 0 {
		return nil
	}
	best := 0.0
	for _, conns := range moderateConns {
		result, _, err := p.send(ctx, fmt.Sprint("connections", conns), conns, turnTime)
		if err != nil {
			return err
		}
		best = max(best, result.PerSecond(rig.Complete))
	}
	result, _, err := p.send(ctx, "overload", p.crowd, crowdTime)
	if err != nil {
		return err
	}
	p.crowdedShares = append(p.crowdedShares, result.PerSecond(rig.Complete)/best)
	return nil
}

// printCapacity prints the measurements, relative to one machine of the first pool.
func (o *options) printCapacity(pools []*measuredPool) {
	fmt.Printf("| machines | CPU time per lookup | lookup capacity | CPU time per entry | ingest capacity | latency without load "+
		"| rate with %d connections | incomplete answers |\n|---|---|---|---|---|---|---|---|\n", o.crowd)
	first := pools[0]
	for _, p := range pools {
		label := p.label
		if strings.HasPrefix(p.name, otherPrefix) {
			label += ", other binary"
		}
		lookupCost := median(p.lookupMicros) / median(first.lookupMicros)
		ingestCost := float64(p.ingestCPU) / float64(first.ingestCPU)
		kept := "–"
		if len(p.crowdedShares) > 0 {
			kept = fmt.Sprintf("%.0f %%", 100*median(p.crowdedShares))
		}
		fmt.Printf("| %s | %.0f µs (%.2f) | %.1f | %.2f µs | %.1f | %d µs | %s | %d |\n", label,
			median(p.lookupMicros), lookupCost, float64(p.machines-p.down)/lookupCost,
			micros(p.ingestCPU)/float64(p.workload.Entries(p.workload.Backlog)), float64(p.machines)/ingestCost,
			p.alone.Percentile(rig.Complete, 50).Microseconds(), kept, p.incomplete)
	}
	fmt.Printf("\nCPU: %s.\n", rig.Processor())
}
