package sim

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"

	"github.com/signpost-index/signpost/api/health"
)

// excuse identifies a violation that a known limit explains. Repeated lookups of one record at one frontend count once.
type excuse struct {
	limit   knownLimit
	record  *record
	machine *machine
}

// tally counts what a run of histories has not checked. Without bounds on that, a pool could pass by always warning, and the model by
// excusing everything.
type tally struct {
	mu                sync.Mutex
	histories, failed int
	probes            map[probeResult]int
	skippedIn         map[probeResult]int // the number of histories with such a probe
	excused           map[knownLimit]int
	excusedIn         map[knownLimit]int // the number of histories with such a violation
	remedies          map[health.Code]int
	remediedIn        map[health.Code]int // the number of histories that have needed such a remedy
}

// bounds has the largest expected share of the histories that skip a probe, have an excused violation or need an operator, for each
// reason. A reason that is not listed must not occur.
type bounds struct {
	skipped  map[probeResult]float64
	excused  map[knownLimit]float64
	remedied map[health.Code]float64
}

func newTally() *tally {
	return &tally{
		probes:     make(map[probeResult]int),
		skippedIn:  make(map[probeResult]int),
		excused:    make(map[knownLimit]int),
		excusedIn:  make(map[knownLimit]int),
		remedies:   make(map[health.Code]int),
		remediedIn: make(map[health.Code]int),
	}
}

// add counts a history that has ended.
func (t *tally) add(w *world, failed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.histories++
	if failed {
		t.failed++
	}
	for result, n := range w.probes {
		t.probes[result] += n
		if result != probeRan {
			t.skippedIn[result]++
		}
	}
	for code, n := range w.remedies {
		t.remedies[code] += n
		t.remediedIn[code]++
	}
	limits := make(map[knownLimit]int)
	for e := range w.excuses {
		limits[e.limit]++
	}
	for limit, n := range limits {
		t.excused[limit] += n
		t.excusedIn[limit]++
	}
}

func (t *tally) String() string {
	return fmt.Sprintf("%d histories, %d failed; %d probes ran; other probes: %s; excused violations: %s; remedies by an operator: %s",
		t.histories, t.failed, t.probes[probeRan], formatCounts(t.probes, t.skippedIn), formatCounts(t.excused, t.excusedIn),
		formatCounts(t.remedies, t.remediedIn))
}

func formatCounts[K ~string](counts, histories map[K]int) string {
	if len(histories) == 0 {
		return "none"
	}
	var parts []string
	for _, reason := range slices.Sorted(maps.Keys(histories)) {
		parts = append(parts, fmt.Sprintf("%d %s (in %d)", counts[reason], reason, histories[reason]))
	}
	return strings.Join(parts, ", ")
}

// exceeded describes the counts that are beyond their bounds.
func (t *tally) exceeded(b bounds) []string {
	return slices.Concat(beyondShares(t.skippedIn, b.skipped, t.histories), beyondShares(t.excusedIn, b.excused, t.histories),
		beyondShares(t.remediedIn, b.remedied, t.histories))
}

// beyondShares describes the counts that exceed their share of the total by over three standard deviations, so that a small run does not
// fail by chance.
func beyondShares[K ~string](counts map[K]int, shares map[K]float64, total int) (problems []string) {
	for reason, count := range counts {
		mean := shares[reason] * float64(total)
		if limit := int(math.Ceil(mean + 3*math.Sqrt(mean*(1-shares[reason])))); count > limit {
			problems = append(problems, fmt.Sprintf("%q occurs in %d of %d histories, want at most %d", reason, count, total, limit))
		}
	}
	return problems
}
