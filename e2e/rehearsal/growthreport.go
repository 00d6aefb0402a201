package main

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/rig"
)

const (
	// maxStoredRatio limits the entries of all stores, relative to those of all replicas.
	maxStoredRatio = 1.15
	// maxCopiedRatio limits the entries that the pool writes to replace a machine, relative to those of that machine.
	maxCopiedRatio = 1.2
	// maxGrownMachines limits the pool that has ingested the backlog. Each replica needs one more machine for new content, and health
	// may ask for another just before a compaction frees space.
	maxGrownMachines = replicas*(machinesPerReplica+1) + 1
	// maxFailedShare limits the requests that fail while a machine is replaced, relative to the lookups. It is not zero, because requests
	// time out on a busy computer. If lookups need the lost machine, most of them fail.
	maxFailedShare = 0.05
)

// growthResult describes the pool at the end of a phase.
type growthResult struct {
	phase string
	// publishedBefore and published are the numbers of published advertisements at the end of the previous phase and of this one.
	publishedBefore, published int
	removed                    storeSize // the store that the phase has replaced, if any
	stores                     []storeSize
	faultyAds                  int // the result of the audit
}

// storeToReplace returns the fullest frozen store. If all have resumed since their freeze, because compactions have freed enough space, it
// returns the fullest of all. It omits the first machine, which runs the primary assigner. A failover would only add half a minute.
func (r growthResult) storeToReplace() (storeSize, error) {
	if len(r.stores) <= replicas {
		return storeSize{}, errors.New("the pool has not outgrown its first machines")
	}
	candidates := r.stores[1:]
	if frozen := slices.DeleteFunc(slices.Clone(candidates), func(s storeSize) bool { return !s.frozen }); len(frozen) > 0 {
		candidates = frozen
	}
	return slices.MaxFunc(candidates, func(a, b storeSize) int { return cmp.Compare(a.entries, b.entries) }), nil
}

// amount is a measured quantity with the least that it could be.
type amount struct{ got, minimum float64 }

func (a amount) ratio() float64 { return a.got / a.minimum }

// String formats the amount in millions.
func (a amount) String() string { return fmt.Sprintf("%.1f (%.2f×)", a.got/1e6, a.ratio()) }

// growthCosts are the costs of a phase. The stored amounts are totals at its end. The copied ones are zero if it has replaced no machine.
type growthCosts struct {
	storedEntries, storedBytes, downloadedBytes, copiedEntries, copiedBytes amount
}

func (g *growth) costs(r growthResult) (c growthCosts) {
	w, samples := g.clients.workload, merge(g.record.of(r.phase))
	entries, blockBytes := w.Needed(r.published)
	bytesPerEntry := math.Inf(1)
	for _, s := range r.stores {
		c.storedEntries.got += float64(s.entries)
		c.storedBytes.got += float64(s.bytes.Total)
		bytesPerEntry = min(bytesPerEntry, float64(s.bytes.Total)/float64(s.entries))
	}
	c.storedEntries.minimum = float64(replicas * entries)
	c.storedBytes.minimum = c.storedEntries.minimum * bytesPerEntry

	for _, earlier := range g.results {
		c.downloadedBytes.got += float64(merge(g.record.of(earlier.phase)).Downloaded)
		if earlier.phase == r.phase {
			break
		}
	}
	c.downloadedBytes.minimum = float64(blockBytes)

	if r.removed.machine != nil {
		copied := samples.Stored
		for n := r.publishedBefore; n < r.published; n++ {
			copied -= int64(replicas * w.Ads[n].Entries())
		}
		c.copiedEntries = amount{float64(copied), float64(r.removed.entries)}
		c.copiedBytes = amount{c.copiedEntries.ratio() * float64(r.removed.bytes.Total), float64(r.removed.bytes.Total)}
	}
	return c
}

// brokenPromises returns an error if an answer or a replica was wrong, lookups have needed a removed machine, or the pool has used
// too much.
func (g *growth) brokenPromises() (err error) {
	if wrong := merge(g.record.samples).Wrong; wrong > 0 {
		err = fmt.Errorf("%d answers were wrong", wrong)
	}
	for _, r := range g.results {
		c, s := g.costs(r), merge(g.record.of(r.phase))
		if r.faultyAds > 0 {
			err = errors.Join(err, fmt.Errorf("phase %s: %d advertisements have the wrong number of replicas", r.phase, r.faultyAds))
		}
		if r.removed.machine == nil && len(r.stores) > maxGrownMachines {
			err = errors.Join(err, fmt.Errorf("phase %s: got %d machines, want at most %d", r.phase, len(r.stores), maxGrownMachines))
		}
		if r.removed.machine != nil && float64(s.Failed) > maxFailedShare*float64(len(s.Lookups)) {
			err = errors.Join(err, fmt.Errorf("phase %s: %d requests failed during %d lookups", r.phase, s.Failed, len(s.Lookups)))
		}
		if ratio := c.storedEntries.ratio(); ratio > maxStoredRatio {
			err = errors.Join(err, fmt.Errorf("phase %s: the pool stores %.2f times the minimum, want at most %g", r.phase, ratio, maxStoredRatio))
		}
		if ratio := c.copiedEntries.ratio(); r.removed.machine != nil && ratio > maxCopiedRatio {
			err = errors.Join(err, fmt.Errorf("phase %s: the pool copied %.2f times the minimum, want at most %g", r.phase, ratio, maxCopiedRatio))
		}
	}
	return err
}

const growthLegend = `
The figures in parentheses are relative to the minimum. Stored and downloaded amounts are totals since the start. The least that can be
stored is two replicas of the content that is served and not removed, with the bytes per entry of the most compact store. The least that
can be downloaded is that content once, so the ratio is 2 if each replica fetches it. The copied entries are all that the stores have
written in the phase, less two replicas of its new advertisements. Their minimum is the removed machine's store, and their bytes assume
its bytes per entry.
`

// report returns the results as Markdown.
func (g *growth) report() string {
	var b strings.Builder
	all := merge(g.record.samples)
	replica, _ := g.clients.workload.Needed(g.record.Ads)
	fmt.Fprintf(&b, "The backlog has %d entries in %d advertisements, and one replica needs %d. Each machine has a quota of %.1f MB.\n",
		g.record.Entries, g.record.Ads, replica, float64(g.quotaBytes)/1e6)
	fmt.Fprintf(&b, "%d lookups were timed, and %d answers had to contain a provider. %d answers were wrong, and %d requests failed.\n",
		len(all.Lookups), all.Required, all.Wrong, all.Failed)
	fmt.Fprintf(&b, "CPU: %s. The machines used %v of CPU time.\n\n", rig.Processor(), all.CPU.Round(time.Second))

	b.WriteString("| phase | time | machines | failed requests | stored, million entries | stored, MB | downloaded, MB | ")
	b.WriteString("copied, million entries | copied, MB |\n" + strings.Repeat("|---", 9) + "|\n")
	for _, r := range g.results {
		c, s := g.costs(r), merge(g.record.of(r.phase))
		copied := " | "
		if r.removed.machine != nil {
			copied = fmt.Sprint(c.copiedEntries, " | ", c.copiedBytes)
		}
		fmt.Fprintf(&b, "| %s | %v | %d | %d | %v | %v | %v | %s |\n",
			r.phase, s.Elapsed.Round(time.Second), len(r.stores), s.Failed, c.storedEntries, c.storedBytes, c.downloadedBytes, copied)
	}
	b.WriteString(growthLegend)
	if len(g.results) > 0 {
		b.WriteString("\n| machine at the end | frozen | share of one replica of the backlog | MB |\n|---|---|---|---|\n")
		for _, s := range g.results[len(g.results)-1].stores {
			fmt.Fprintf(&b, "| %d | %v | %.2f | %.1f |\n", s.machine.number, s.frozen, float64(s.entries)/float64(replica), float64(s.bytes.Total)/1e6)
		}
	}
	return b.String()
}
