package sim

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
)

// This file generates histories with one fault or planned operation at a time. The pool settles after each. In the steps below, S and T
// are two members, and U is a new one. The publishers act at each "...". P is any of them, and B one that is partly broken.

// operation is a fault or a planned operation.
type operation struct {
	weight int
	// minMembers is the size of the smallest pool to which the operation applies.
	minMembers int
	text       string
}

// serveOperations apply to signpost serve.
var serveOperations = []operation{
	// Planned operations.
	{3, 1, "... stop S ... wait {0s,1s,10s,40s}; start S; ready S"},
	{3, 2, "... restart all"},
	{3, 2, "... restart S ... stop T ... start T; ready T ... restart S"},
	{3, 2, "... stop S; wait {0s,10s}; reinstall S ... {,restart T}"},
	{3, 1, "... join U ... {,restart S}"},
	{3, 3, "... retire S"},
	{1, 2, "join U ... retire S"},
	{1, 3, "retire S ... join S"},
	{1, 1, "... rotate-token S ... {restart S,join U}"},
	{2, 2, "stop S; rotate-token T; {,rotate-token T,join U} ... start S; ready S"},
	{1, 1, "failed-join U ..."},

	// Faults.
	{2, 2, "{crash S,hang S,cut S all; crash S} ... serving; wait {0s,50s}"},
	{1, 1, "... crash S ... start S"},
	// The previous recovery is not over until the assigner has recorded it, which takes its poll interval and holdings.UnreplicatedEvery.
	{3, 2, "wait 5s; crash S ... wait {1s,70s}; remove S; {,rotate-token T}; join {S,U}"},
	{1, 2, "wait 5s; crash S ... join U; wait {1s,70s}; remove S"},
	{3, 2, "wait 5s; wipe S ... serving"},
	{2, 2, "wait 5s; unmount S ... serving; mount S"},
	{3, 2, "isolate S ... serving; {,rotate-token T}; wait {0s,50s}"},
	{2, 1, "offline {S,all}; start all ... wait {3s,40s}"},
	{1, 2, "renumber S ... start S"},
	{2, 1, "... crash all; start S ... wait {0s,5s,40s}"},
	{2, 2, "disk S {nearly-full,full,read-only} ... serving"},
	{2, 1, "... backup ... restore-pool {0s,0s,10s}"},
	{1, 1, "garble S assigner/intents; start S ... serving"},
	{2, 2, "... settle; probe S"},
	{2, 2, "{flip,unreadable} S {postings,rows} ... check S"},
}

// daemonOperations apply to separate daemons. M is any daemon, and Z is a zone or, in a pool without zones, a host with all three daemons.
var daemonOperations = []operation{
	// Planned operations.
	{2, 2, "... stop M ... serving; start M"},
	{2, 2, "... at a1 upgrade"},
	{1, 2, "... at a1 add U ... serving"},
	{2, 2, "at a1 add U ... at a1 drain S ... serving; settle; at a1 remove S"},
	{2, 3, "... at a1 freeze S ... serving; at a1 unfreeze S ... at a1 clean"},
	{1, 3, "... at a1 move P S T ... serving; at a1 clean"},

	// Faults.
	{2, 2, "{crash M,hang M,cut S all} ... serving; wait {0s,50s,5m}"},
	{4, 2, "{crash,hang} Z ... serving; wait {0s,50s,5m}"},
	{2, 2, "... crash {S,Z} ..."},
	{1, 2, "isolate Z ... wait {20s,70s}"},
	{1, 2, "cut S publishers ... serving"},
	{2, 2, "wait 5s; wipe M ... serving"},
	{1, 2, "snapshot S ... settle; wait 5s; restore S ... serving"},
	{2, 2, "disk S {nearly-full,full,read-only,stalled} ... serving"},
	{1, 2, "flip S {postings,rows} ... check S"},
	{2, 2, "... settle; probe {S,Z}"},
}

// policyChange precedes one operation in four, and lasts until the pool settles.
const policyChange = "{block,block,delete,deny} {p1,p2,p3}; wait 10s"

// breakages make a publisher partly broken.
var breakages = []string{
	"publish B 3; lose-entries B {0,1,2}",
	"publish B 3; lose-ad B {0,1,2}",
	"lose-{ad,entries} B {0,1,3}",
	"publish B 5; wait {100ms,300ms,2s}; die B",
	"slow B {200ms,2s}; publish B 4",
	"fork B {1,2,4}",
	"publish B 3; lose-{ad,entries} B {0,1} S",
}

// activities are what publishers ordinarily do.
var activities = []string{
	"publish P {1,2,5}",
	"publish p1 1; publish p2 1; publish B 1",
	"stream {P,B} {700ms,2s}",
	"withdraw P {0,1,5}",
	"withdraw P {0,2}; publish P 1",
	"{update P 1,move P,fork p1 1,revive B}",
}

// operationsPerHistory keeps a history short, so that many seeds can be tried.
const operationsPerHistory = 3

// generateSingleFaults returns the history of a seed, for signpost serve or for separate daemons. If focus is not nil, the operations
// whose text it matches are frequent.
func generateSingleFaults(seed uint64, serve bool, focus *regexp.Regexp) script {
	g := &singleFaultGenerator{Rand: rand.New(rand.NewPCG(seed, 3))}
	operations := serveOperations
	if serve {
		g.shape = shape{seed: seed, replicas: 2, serve: []int{1, 2, 2, 3, 3, 3, 3, 4}[g.IntN(8)], sameSettings: g.IntN(2) == 0}
	} else {
		operations = daemonOperations
		g.shape = shape{seed: seed, replicas: 2, indexers: 2 + g.IntN(3), assigners: 2, frontends: 2, zones: 2 * g.IntN(2)}
		if g.shape.zones > 0 {
			g.shape.indexers = 4 // so that each zone keeps an indexer during a freeze or a drain
		}
	}
	for range g.shape.serve + g.shape.indexers {
		g.members = append(g.members, g.newMachine())
	}
	g.add("publish p1 3; publish p2 2; publish p3 2; publish p4 2; wait {0s,3s}")
	for _, broken := range []string{"p3", "p4"} {
		g.add(strings.ReplaceAll(g.pick(breakages...), "B", broken))
	}
	g.add("settle")
	policyRand := rand.New(rand.NewPCG(seed, 4))
	for range operationsPerHistory {
		var texts []string
		for _, o := range operations {
			if focus != nil && focus.MatchString(o.text) {
				o.weight *= 20
			}
			if len(g.members) >= o.minMembers {
				texts = append(texts, slices.Repeat([]string{o.text}, o.weight)...)
			}
		}
		if policyRand.IntN(4) == 0 {
			at := g.members[policyRand.IntN(len(g.members))]
			if !serve {
				at = "a1"
			}
			g.steps = append(g.steps, splitSteps(choose(policyRand, "at "+at+" "+policyChange))...)
		}
		g.add(g.pick(texts...) + "; settle")
	}
	return g.script
}

// singleFaultGenerator makes the random choices of one history with single faults.
type singleFaultGenerator struct {
	*rand.Rand
	script
	members  []string
	machines int // the number of names that are in use
}

func (g *singleFaultGenerator) pick(options ...string) string { return options[g.IntN(len(options))] }

func (g *singleFaultGenerator) newMachine() string {
	g.machines++
	if g.shape.serve == 0 {
		return fmt.Sprint("i", g.machines)
	}
	return fmt.Sprint("s", g.machines)
}

// add expands a text, and appends its steps to the history.
func (g *singleFaultGenerator) add(text string) {
	text = choose(g.Rand, text)
	first := g.IntN(len(g.members))
	names := map[string]string{
		"S": g.members[first],
		"T": g.members[(first+1)%len(g.members)],
		"P": g.pick("p1", "p2", "p3", "p4"),
		"B": g.pick("p3", "p4"),
	}
	names["M"] = g.pick(names["S"], names["S"], g.pick("a1", "a2"), g.pick("f1", "f2"))
	names["Z"] = g.pick("m1", "m2")
	if g.shape.zones > 0 {
		names["Z"] = g.pick("z1", "z2")
	}
	if strings.Contains(text, "U") {
		names["U"] = g.newMachine()
	}
	text = replaceNames(text, names)
	for i, part := range strings.Split(text, "...") {
		if i > 0 {
			g.add(g.pick(slices.Concat(activities, activities, breakages)...) + "; wait {0s,100ms,1s,3s}")
		}
		for _, step := range splitSteps(part) {
			g.steps = append(g.steps, step)
			switch verb, name, _ := strings.Cut(strings.TrimPrefix(step, "at a1 "), " "); verb {
			case "join", "add":
				g.members = append(g.members, name)
			case "retire", "remove":
				g.members = slices.DeleteFunc(g.members, func(member string) bool { return member == name })
			}
		}
	}
}
