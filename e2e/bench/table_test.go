package bench

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Performance targets of TestBenchWholeWay, for a machine with two cores that the indexer shares with the publishers. Names such as a-json
// refer to benchCases.
const (
	targetJSON    = 1_000_000 // multihashes per second in the case a-json
	targetCBOR    = 2_000_000 // multihashes per second in the case a-cbor
	targetCPU     = 1.3       // microseconds of daemon CPU time per multihash in the case a-json
	targetAds     = 10_000    // small ads per second in the case d-0ms
	targetFarAds  = 2_000     // small ads per second from a publisher with high latency
	targetShareRT = 0.8       // fraction of the rate of a-json that b-50ms should reach
)

func (f benchFigures) mhsRate() float64      { return float64(f.mhs()) / f.elapsed.Seconds() }
func (f benchFigures) adsRate() float64      { return float64(f.allAds()) / f.elapsed.Seconds() }
func (f benchFigures) cpuPerMh() float64     { return perUnit(f.cpu, f.mhs()) }
func (f benchFigures) cpuPerAd() float64     { return perUnit(f.cpu, f.allAds()) }
func perUnit(d time.Duration, n int) float64 { return d.Seconds() * 1e6 / float64(n) }

// target returns the case's performance target, and the measured value as a percentage of that target. For a CPU time target, a lower
// percentage is better.
func (f benchFigures) target(all []benchFigures) (target, reached string) {
	base := slices.IndexFunc(all, func(o benchFigures) bool { return o.name == "a-json" })
	against := func(rate float64, what string) (string, string) {
		return fmt.Sprintf("%.0f mhs/s%s", rate, what), percent(f.mhsRate() / rate)
	}
	switch {
	case f.name == "a-json":
		target, reached = against(targetJSON, "")
		return fmt.Sprintf("%s at %.1f us/mh", target, targetCPU), fmt.Sprintf("%s, CPU %s", reached, percent(f.cpuPerMh()/targetCPU))
	case f.name == "a-cbor":
		return against(targetCBOR, "")
	case f.name == "d-0ms":
		return fmt.Sprintf("%d ads/s", targetAds), percent(f.adsRate() / targetAds)
	case f.chunks*f.size == 10:
		return fmt.Sprintf("%d ads/s", targetFarAds), percent(f.adsRate() / targetFarAds)
	case base < 0:
		return "as a-json, which was not run", "?"
	case f.name == "b-50ms":
		return against(targetShareRT*all[base].mhsRate(), fmt.Sprintf(": %s of a-json", percent(targetShareRT)))
	default:
		return against(all[base].mhsRate(), ": as a-json")
	}
}

func percent(share float64) string { return fmt.Sprintf("%.0f %%", 100*share) }

// benchTable formats the rows as a Markdown table.
func benchTable(rows []benchFigures) string {
	var b strings.Builder
	for _, f := range rows {
		fmt.Fprintf(&b, "%s: %d publishers x %d ads x %d chunks x %d = %d multihashes, %s, delay %v, round trip %v\n",
			f.name, f.publishers, f.ads, f.chunks, f.size, f.mhs(), f.codec, f.delay, f.roundTrip.Round(time.Microsecond))
	}
	b.WriteString("\n| case | mhs/s | ads/s | seconds | daemon CPU s | us CPU/mh | us CPU/ad | publisher CPU s |" +
		" peak memory MiB | MB on the wire | bytes/mh on disk | target | reached |\n")
	b.WriteString("|---|---|---|---|---|---|---|---|---|---|---|---|---|\n")
	for _, f := range rows {
		target, reached := f.target(rows)
		fmt.Fprintf(&b, "| %s | %.0f | %.0f | %.2f | %.2f | %.2f | %.0f | %.2f | %d | %.0f | %.1f | %s | %s |\n", f.name,
			f.mhsRate(), f.adsRate(), f.elapsed.Seconds(), f.cpu.Seconds(), f.cpuPerMh(), f.cpuPerAd(), f.publisher.Seconds(),
			f.peak>>20, float64(f.wire)/1e6, float64(f.disk)/float64(f.mhs()), target, reached)
	}
	return b.String()
}
