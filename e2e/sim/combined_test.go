package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// A random history rarely has a particular change of a chain happen while a particular replica is faulty. A combined history is short,
// and has nothing else: it arranges the replicas, starts one or two faults, changes all chains, and ends the faults. In the steps below,
// each step with a P is repeated for three publishers, so that every indexer has every role. The other letters are as in [event].

// arrangements distribute a chain over the indexers.
var arrangements = []string{
	"",
	"at A freeze I; wait 20s; publish P 2; wait 20s",
	"at A freeze I; wait 20s; publish P 2; wait 10s; at A unfreeze I; at A freeze J; wait {1s,30s}",
	"at A freeze I; wait 20s; publish P 2; wait 10s; at A unfreeze I; wait 10s; at A clean",
	"at A add N; at A drain I; wait {10ms,2s,20s}",
	"at A join N p1 {,frozen}; wait {1s,30s}",
	"at A add N; wait 5s; at A move p1 I N; at A move p2 J N; publish P 2; wait {1s,20s}",
	"at A replication P {1,3}; wait {1s,20s}; publish P 1; at A replication P 0",
}

// outages keep an indexer from following the chains until the "...".
var outages = []string{
	"{crash,stop} I ... start I",
	"hang I ... resume I",
	"cut I publishers ... mend I",
	"disk I {read-only,stalled,full,nearly-full} ... disk I healthy",
	"snapshot I ... {rollback,restore} I",
	" ... wipe I",
	"at A freeze I ... at A unfreeze I",
	"flip I {postings,rows} ... check I",
	"crash {H,A} ... heal",
}

// changes are what the publishers do in the meantime.
var changes = []string{
	"withdraw P 4; publish P 1",
	"publish P 8; withdraw P 12; update P 10",
	"fork P 4; withdraw P 5",
	"fork P 1; update P 3",
	"fork P 12; publish P 1",
	"publish P 3; withdraw P 6; lose-{ad,entries} P {1,2} {,I,J}",
	"slow P 1s; publish P 10; withdraw P 13",
	"move P; withdraw P 2; publish P 1",
}

// generateCombined returns the combined history of a seed.
func generateCombined(seed uint64, serve bool) script {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 2)), publishers: 3}
	g.shape = shape{seed: seed, indexers: 3, replicas: []int{1, 2, 2, 2, 2, 3}[g.IntN(6)], assigners: 1 + g.IntN(2), frontends: 2}
	if g.IntN(4) == 0 {
		g.shape.zones, g.shape.indexers = 2, 4
	}
	g.completeShape(serve)

	// The letter P would be replaced with one publisher, so it is hidden from expand.
	expand := func(options ...string) string {
		options = slices.DeleteFunc(slices.Clone(options), func(text string) bool { return !g.applies(text) })
		return g.expand(strings.ReplaceAll(options[g.IntN(len(options))], " P", " *"))
	}
	parts := []string{expand("publish P 6; wait 20s"), expand(arrangements...)}
	var endings []string
	for range 1 + g.IntN(3)/2 {
		start, end, _ := strings.Cut(expand(outages...), "...")
		parts, endings = append(parts, start), append(endings, end, expand("wait {1s,10s,40s}"))
	}
	parts = append(parts, expand(changes...), expand("wait {2s,18s,65s}"), expand("", "die P", "slow P 8s"))
	parts = append(append(parts, endings...), "settle", expand("probe I"))

	s := script{shape: g.shape}
	for _, step := range splitSteps(strings.Join(parts, ";")) {
		if !strings.Contains(step, "*") {
			s.steps = append(s.steps, step)
			continue
		}
		for n := range g.publishers {
			s.steps = append(s.steps, strings.ReplaceAll(step, "*", fmt.Sprint("p", n+1)))
		}
	}
	return s
}
