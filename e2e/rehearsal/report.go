package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/e2e/internal/rig"
)

// minutes returns every minute of the samples; consecutive minutes overlap. Samples that span less than a minute count as one.
func minutes(samples []sample) (all []sample) {
	const perMinute = int(time.Minute / sampleEvery)
	for start := 0; start == 0 || start+perMinute <= len(samples); start++ {
		all = append(all, merge(samples[start:min(start+perMinute, len(samples))]))
	}
	return all
}

// worstMinute returns the highest p99 of lookups in any minute, and that of the empty handler in the same minute.
func worstMinute(samples []sample) (lookups, empty float64) {
	for _, minute := range minutes(samples) {
		if latency := p99(minute.Lookups); latency > lookups {
			lookups, empty = latency, p99(minute.Empty)
		}
	}
	return lookups, empty
}

// tenths divides the samples into ten parts that have ingested about equally many entries.
func tenths(samples []sample) (parts [10][]sample) {
	total := merge(samples).Ingested + 1
	var before int64
	for _, s := range samples {
		part := 10 * (before + s.Ingested/2) / total
		parts[part] = append(parts[part], s)
		before += s.Ingested
	}
	return parts
}

// report returns the results as Markdown.
func report(r *record) string {
	var b strings.Builder
	all := merge(r.samples)
	fmt.Fprintf(&b, "The backlog has %d entries in %d advertisements.\n", r.Entries, r.Ads)
	fmt.Fprintf(&b, "%d lookups were timed, and %d answers had to contain a provider. %d answers were wrong, and %d requests failed.\n",
		len(all.Lookups), all.Required, all.Wrong, all.Failed)
	fmt.Fprintf(&b, "The peak memory of a machine was %d MiB.\n", all.PeakMemory>>20)
	fmt.Fprintf(&b, "CPU: %s.\n\n", rig.Processor())
	writePhases(&b, r)
	writeCosts(&b, r)
	writeConditions(&b, r)
	return b.String()
}

func writePhases(b *strings.Builder, r *record) {
	b.WriteString("| phase | time | cores | downloaded, GB | written, GB | memory, MiB | disk, GB | ")
	b.WriteString("lookup p99 in the worst minute, ms | empty handler, ms | findable p99, ms |\n" + strings.Repeat("|---", 10) + "|\n")
	for _, name := range phaseNames() {
		samples := r.of(name)
		if len(samples) == 0 {
			continue
		}
		s := merge(samples)
		lookups, empty := worstMinute(samples)
		fmt.Fprintf(b, "| %s | %v | %.2f | %.1f | %.1f | %d | %.2f | %.1f | %.1f | %.0f |\n", name, s.Elapsed.Round(time.Second), s.cores(),
			float64(s.Downloaded)/1e9, float64(s.Written)/1e9, s.Memory>>20, float64(s.Disk)/1e9, lookups, empty, p99(s.Findable))
	}
}

// writeCosts writes the CPU time per entry. The net figure omits what one machine uses for the clients at rest.
func writeCosts(b *strings.Builder, r *record) {
	var rest float64
	if samples := r.of(phaseRest); len(samples) > 0 {
		rest = merge(samples).cores()
	}
	row := func(name string, s sample, entries int64) {
		if s.Elapsed > 0 {
			gross := s.CPU.Seconds()
			net := gross - rest*s.Elapsed.Seconds()
			fmt.Fprintf(b, "| %s | %v | %.2f | %.2f |\n", name, s.Elapsed.Round(time.Second), 1e6*gross/float64(entries), 1e6*net/float64(entries))
		}
	}
	b.WriteString("\n| work | time | CPU time per entry, µs | without the load at rest |\n|---|---|---|---|\n")
	for n, part := range tenths(r.of(phaseSync)) {
		s := merge(part)
		row(fmt.Sprintf("tenth %d", n+1), s, s.Ingested)
	}
	for _, name := range []string{phaseSync, phaseJoin, phaseRebuild} {
		row(name, merge(r.of(name)), int64(r.Entries))
	}
}

// writeConditions lists the last occurrence of each health condition in each phase.
func writeConditions(b *strings.Builder, r *record) {
	b.WriteString("\n| phase | health condition | detail | remedy |\n|---|---|---|---|\n")
	for _, name := range phaseNames() {
		listed := make(map[health.Code]bool)
		for _, c := range slices.Backward(merge(r.of(name)).Conditions) {
			if !listed[c.Code] {
				listed[c.Code] = true
				fmt.Fprintf(b, "| %s | %s (%v) | %s | %s |\n", name, c.Code, c.Severity, c.Detail, c.Remedy)
			}
		}
	}
}
