package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/mix"
	"github.com/signpost-index/signpost/e2e/internal/rig"
)

// brokenPromises returns an error if an answer or a replica was wrong, or too many requests have failed. The job waits for its other
// promises, and fails after -timeout.
func (a *aging) brokenPromises() (err error) {
	all := merge(a.record.samples)
	if all.Wrong > 0 {
		err = fmt.Errorf("%d answers were wrong", all.Wrong)
	}
	if a.faultyAds > 0 {
		err = errors.Join(err, fmt.Errorf("%d advertisements had the wrong number of replicas", a.faultyAds))
	}
	if float64(all.Failed) > maxFailedShare*float64(len(all.Lookups)) {
		err = errors.Join(err, fmt.Errorf("%d of %d lookups failed", all.Failed, len(all.Lookups)))
	}
	if a.phase == phaseDrain && all.Frozen == 0 {
		err = errors.Join(err, errors.New("the peak has frozen no machine, so the job needs a smaller quota"))
	}
	return err
}

func (a *aging) panels() []panel {
	return []panel{
		{"Live entries, millions (grey: stored in the pool, per replica)", []func(sample) float64{
			func(s sample) float64 { return float64(s.Live) / 1e6 },
			func(s sample) float64 { return float64(s.Postings) / replicas / 1e6 },
		}},
		{"Disk of all machines, MB (grey: the largest)", []func(sample) float64{
			func(s sample) float64 { return float64(s.PoolDisk) / 1e6 },
			func(s sample) float64 { return float64(s.Disk) / 1e6 },
		}},
		{"Memory of the largest machine, MiB", []func(sample) float64{func(s sample) float64 { return float64(s.Memory >> 20) }}},
		{"Frozen machines", []func(sample) float64{func(s sample) float64 { return float64(s.Frozen) }}},
	}
}

// report returns the results as Markdown.
func (a *aging) report() string {
	var b strings.Builder
	h, all := a.history, merge(a.record.samples)
	var left, returned int
	for _, round := range h.Rounds {
		left += len(round.Leaving)
		returned += len(round.Returning)
	}
	fmt.Fprintf(&b, "The history has %d entries in %d advertisements, and %d entries are live at its end.\n",
		h.Entries(mix.Phase{To: len(h.Ads)}), len(h.Ads), h.Rounds[len(h.Rounds)-1].Live)
	fmt.Fprintf(&b, "Of %d publishers, %d leave, and %d of those return. Each machine has a quota of %.1f MB.\n",
		len(h.Publishers), left, returned, float64(a.quotaBytes)/1e6)
	fmt.Fprintf(&b, "%d lookups were checked, and %d answers had to contain a provider. %d answers were wrong, and %d requests failed.\n",
		len(all.Lookups), all.Required, all.Wrong, all.Failed)
	fmt.Fprintf(&b, "CPU: %s. The machines used %v of CPU time.\n\n", rig.Processor(), all.CPU.Round(time.Second))

	b.WriteString("| phase | time | most frozen machines | most disk of all machines, MB | most memory of one, MiB | failed requests |\n")
	b.WriteString(strings.Repeat("|---", 6) + "|\n")
	for _, phase := range []string{phaseBacklog, phaseTurnover, phasePeak, phaseRecovery, phaseSettle, phaseDrain} {
		if s := merge(a.record.of(phase)); s.Elapsed > 0 {
			fmt.Fprintf(&b, "| %s | %v | %d | %.1f | %d | %d |\n",
				phase, s.Elapsed.Round(time.Second), s.Frozen, float64(s.PoolDisk)/1e6, s.Memory>>20, s.Failed)
		}
	}
	if slices.Contains([]footprint{a.fresh, a.aged}, footprint{}) {
		return b.String()
	}
	b.WriteString("\n| before the drain | aged pool | new pool, compacted | ratio |\n|---|---|---|---|\n")
	row := func(what string, aged, fresh int64) {
		fmt.Fprintf(&b, "| %s | %.2f | %.2f | %.2f |\n", what, float64(aged)/1e6, float64(fresh)/1e6, float64(aged)/float64(fresh))
	}
	row("million entries, including removed ones", a.aged.entries, a.fresh.entries)
	row("index and rows, MB", a.aged.content, a.fresh.content)
	fmt.Fprintf(&b, "\nThe aged pool also has %.2f MB of ledger, and %.2f MB of log.\n", float64(a.aged.ledger)/1e6, float64(a.aged.log)/1e6)
	return b.String()
}
