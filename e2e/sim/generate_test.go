package sim

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
)

// event is a template for a random part of a history, which is the sequence of steps in one simulation. In its text, {a,b} is a random
// choice, and these letters stand for random names: I and J for indexers, N for a new indexer, A for an assigner, M and O for any
// machines, P for a publisher, Z for a zone, and H for a host with all three daemons. Other events can happen at each "...".
type event struct {
	weight int
	text   string
}

// ordinaryEvents occur in every history.
var ordinaryEvents = []event{
	{12, "publish P {1,1,2,5}"},
	{6, "withdraw P {0,1,2,5}"},
	{2, "update P {0,1,3}"},
	{4, "probe {I,I,I,M,H}"},
	{2, "settle; probe I"},
}

// faults are the events that do not occur in every history. Each history uses a random subset of them, which makes rare combinations
// more likely than if every history used all of them.
var faults = []event{
	{2, "die P"},
	{3, "publish P {5,20}; wait {100ms,300ms,700ms,1500ms}; die P"},
	{1, "die P ... revive P"},
	{2, "lose-{ad,entries} P {0,1,3}"},
	{3, "publish P 3; lose-{ad,entries,entries} P {0,1} {,I,I} ... {skip P,skip P,wait 1m}"},
	{2, "slow P {200ms,2s,8s} ... slow P 0s"},
	{1, "slow P 1s; publish P 60"},
	{2, "fork P {1,2,4}"},
	{1, "fork P {2,5}; wait {100ms,1s}; withdraw P {0,2,7}"},
	{2, "move P"},

	{4, "crash {I,M} ... heal"},
	{3, "crash I; wait {1s,20s,6m} ... start I"},
	{3, "publish P 1; wait {100ms,200ms,400ms,700ms}; crash I ... start I"},
	{3, "cut I publishers; publish P 1; wait {500ms,2s,20s}; crash J ... heal"},
	{2, "disk I stalled; publish P 1; wait {2s,20s}; crash I; start I"},
	{2, "stop M; wait {1s,10s,40s}; start M"},
	{2, "hang M ... resume M"},
	{2, "cut M O ... mend M"},
	{2, "cut M O; cut O M ... mend M"},
	{2, "cut M all ... mend M"},
	{2, "cut I publishers ... mend I"},
	{1, "snapshot I ... rollback I"},
	{1, "snapshot I ... restore I"},
	{1, "wipe {I,M}"},
	{1, "at A clone N I"},
	{2, "disk I {nearly-full,full} ... disk I healthy"},
	{2, "disk I {read-only,stalled} ... disk I healthy"},
	{1, "flip I {postings,postings,rows} ... {repair I,check I,check I}"},

	{2, "at A add N"},
	{2, "at A join N P {,,frozen}"},
	{1, "unlist I ... list I"},
	{1, "at A upgrade"},
	{3, "at A add N; at A drain I ... {settle,wait 30s}; at A remove I"},
	{2, "at A drain I ... at A undrain I"},
	{1, "crash I; wait 6m; at A remove I"},
	{2, "at A freeze I ... at A unfreeze I; at A clean"},
	{2, "at A move P I J ... at A clean"},
	{1, "at A replication P {1,2,3} ... at A replication P 0; at A clean"},
	{1, "{block,at A deny,at A block,at A delete} P"},
	{2, "publish P 1; wait {100ms,400ms,3s}; crash H; wait {1s,20s,6m} ... start H"},
}

// zoneEvents occur in every history of a pool with zones.
var zoneEvents = []event{
	{3, "probe Z"},
	{2, "crash Z ... heal"},
	{1, "crash Z; wait {20s,6m} ... start Z"},
	{2, "publish P 1; wait {100ms,200ms,400ms,700ms}; crash Z ... start Z"},
	{1, "cut Z publishers; publish P 1; wait {500ms,2s,20s}; crash I ... heal"},
	{1, "hang Z ... resume Z"},
	{2, "isolate Z ... mend Z"},
}

// serveEvents occur in every history of signpost serve.
var serveEvents = []event{
	{2, "isolate I ... mend I"},
	{1, "crash all; start I ... heal"},
}

// needsSeparateDaemons matches the events that do not apply to signpost serve, or whose counterparts there wait for a pool without faults.
var needsSeparateDaemons = regexp.MustCompile(`\b(N|unlist|upgrade|remove)\b`)

const pause = "wait {10ms,300ms,1s,1s,3s,3s,8s,20s,20s,70s}"

var (
	choicePattern = regexp.MustCompile(`\{[^}]*\}`)
	namePattern   = regexp.MustCompile(`\b[A-Z]\b`)
)

// generator makes the random choices of one history.
type generator struct {
	*rand.Rand
	shape      shape
	indexers   int // the number of indexers so far, including those that events have added
	publishers int
}

// generate returns the script of the random history for a seed. The script has at least the given number of steps, not counting
// pauses. If focus is not nil, the faults whose text it matches are frequent in every history.
//
// Two in five pools of separate daemons have zones. One seed in 20 lasts longer than six hours, after which indexers reject an
// advertisement that they cannot fetch. One in 500 lasts longer than a day, after which they hide a dead publisher.
func generate(seed uint64, serve bool, length int, focus *regexp.Regexp) script {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0))}
	replicas := []int{1, 2, 2, 2, 2, 3}[g.IntN(6)]
	g.shape = shape{seed: seed, replicas: replicas, indexers: max(2, replicas+g.IntN(2)), assigners: 1 + g.IntN(2), frontends: 1 + g.IntN(3)}
	g.shape.poolFile = g.IntN(2) == 0
	if seed%5 == 1 || seed%5 == 3 {
		g.shape.zones = 2 + g.IntN(3)/2
		g.shape.indexers = max(g.shape.indexers, 3+g.IntN(2))
	}
	g.completeShape(serve)
	g.publishers = 3 + g.IntN(3)

	var events []event
	for _, e := range slices.Concat(ordinaryEvents, faults) {
		if !g.applies(e.text) {
			continue
		}
		if focus != nil && focus.MatchString(e.text) {
			events = append(events, slices.Repeat([]event{e}, 4*e.weight)...)
		}
		if slices.Contains(ordinaryEvents, e) || g.IntN(3) == 0 {
			events = append(events, slices.Repeat([]event{e}, e.weight)...)
		}
	}
	var extra []event
	if serve {
		extra = serveEvents
	} else if g.shape.zones > 0 {
		extra = zoneEvents
	}
	for _, e := range extra {
		events = append(events, slices.Repeat([]event{e}, e.weight)...)
	}
	s := script{shape: g.shape}
	for n := range g.publishers - 1 {
		s.steps = append(s.steps, fmt.Sprintf("publish p%d %d", n+1, 1+g.IntN(5)))
	}
	var endings []string // the remaining steps of the events in progress
	for count := 0; count < length || len(endings) > 0; {
		var text string
		if len(endings) > 0 && (count >= length || g.IntN(4) < len(endings)) {
			i := g.IntN(len(endings))
			text = endings[i]
			endings = slices.Delete(endings, i, i+1)
		} else {
			parts := strings.Split(g.expand(events[g.IntN(len(events))].text), "...")
			text = parts[0]
			endings = append(endings, parts[1:]...)
		}
		count += len(splitSteps(text)) - strings.Count(text, "wait")
		s.steps = append(s.steps, splitSteps(g.expand(pause)+";"+text)...)
	}
	switch {
	case serve: // its indexers cannot run alone, so long histories would be too expensive
	case seed%500 == 0:
		s.shape.timers = dayTimers
		s.steps = append(s.steps, splitSteps(g.expand("expire P"))...)
	case seed%100 == 12: // the pool gives up on a publisher that has never responded, and on a frontend
		s.steps = append(s.steps, splitSteps("heal; slow p9 2h; publish p9 1; wait 5s; die p9; crash f1; wait 70m; revive p9")...)
	case seed%20 == 0:
		s.steps = append(s.steps, splitSteps(g.expand("heal; publish P 2; lose-entries P 1 {,I}; wait 1m; idle 8h"))...)
	}
	s.steps = append(s.steps, "settle", g.expand("probe I"))
	return s
}

// completeShape allows overlapping faults. If serve is true, it also replaces each indexer with a machine of signpost serve. Those have
// the same settings, so that none creates a new pool after it has lost its disk.
func (g *generator) completeShape(serve bool) {
	g.indexers = g.shape.indexers
	if serve {
		g.shape = shape{seed: g.shape.seed, serve: g.indexers, replicas: g.shape.replicas, sameSettings: true}
	}
	g.shape.overlapping = true
}

// applies reports whether the pool supports the steps in an event's text.
func (g *generator) applies(text string) bool {
	return g.shape.serve == 0 || !needsSeparateDaemons.MatchString(text)
}

// choose replaces each choice in a text, such as {a,b}, with one of its options.
func choose(rng *rand.Rand, text string) string {
	return choicePattern.ReplaceAllStringFunc(text, func(choice string) string {
		options := strings.Split(choice[1:len(choice)-1], ",")
		return options[rng.IntN(len(options))]
	})
}

// expand replaces the choices and placeholders in an event's text with random values.
func (g *generator) expand(text string) string {
	text = choose(g.Rand, text)
	pick := func(kind string, count int) string { return fmt.Sprint(kind, 1+g.IntN(count)) }
	if g.shape.serve > 0 {
		names := map[string]string{"P": pick("p", g.publishers)}
		for _, letter := range []string{"I", "J", "A", "M", "O", "H"} {
			names[letter] = pick("s", g.shape.serve)
		}
		return replaceNames(text, names)
	}
	anyMachine := func() string {
		return []string{pick("i", g.indexers), pick("i", g.indexers), pick("a", g.shape.assigners), pick("f", g.shape.frontends)}[g.IntN(4)]
	}
	names := map[string]string{
		"I": pick("i", g.indexers),
		"J": pick("i", g.indexers),
		"A": pick("a", g.shape.assigners),
		"P": pick("p", g.publishers),
		"M": anyMachine(),
		"O": anyMachine(),
	}
	if strings.Contains(text, "H") {
		names["H"] = pick("m", g.shape.assigners)
	}
	if strings.Contains(text, "Z") {
		names["Z"] = pick("z", g.shape.zones)
	}
	if strings.Contains(text, "N") {
		g.indexers++
		names["N"] = fmt.Sprint("i", g.indexers)
	}
	return replaceNames(text, names)
}

// replaceNames replaces each placeholder in a text with its name.
func replaceNames(text string, names map[string]string) string {
	return namePattern.ReplaceAllStringFunc(text, func(letter string) string { return names[letter] })
}
