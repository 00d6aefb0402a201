package sim

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/api/health"
)

// With one replica, the loss of a machine can destroy content, and no probe runs.
var lifeBounds = bounds{
	skipped:  map[probeResult]float64{probeUnreplicated: 1.0 / 3},
	excused:  map[knownLimit]float64{allLost: 1.0 / 6},
	remedied: map[health.Code]float64{health.PoolNodeSilent: 1.0 / 12},
}

// TestLifeHistories checks that a pool can outgrow its machines and replace any of them, and that it is like a new one after its content
// has turned over, and its publishers have left and returned.
func TestLifeHistories(t *testing.T) {
	playSeeds(t, defaultLifeHistories, lifeBounds, lifeHistory)
}

func lifeHistory(seed uint64, focus *regexp.Regexp) script {
	s := generateLife(seed, *onlyServe || seed%4 == 0, focus)
	if *omitForks {
		s.steps = slices.DeleteFunc(s.steps, func(step string) bool { return strings.HasPrefix(step, "fork ") })
	}
	return s
}

// In the events of this file, P is a publisher that lives, and E is the number of entries in one of its advertisements. D is a publisher
// that has left. I and J are two indexers. The content changes at each "...".

// chainEvents can follow the advertisements of a publisher.
var chainEvents = []event{
	{6, "withdraw P {0,3,10,25,60}; withdraw P {1,7,40}"},
	{6, "extend P {5,20,60} E"},
	{3, "extend P {10,30} E; wait {1s,1m}; withdraw P 0"},
	{2, "withdraw P {10,30}; reuse P 0"},
	{2, "update P {0,10,40}"},
	{3, "lose-entries P {0,2,10}"},
	{2, "lose-ad P first"},
	{1, "lose-ad P first; wait 1m; skip P"},
	{2, "wait 1m; lose-{ad,entries} P {1,5,15}"},
	{2, "stream P {5s,20s}"},
	{1, "move P"},
	{8, "fork P {1,2,4}"},
}

const (
	longTurnover = "turnover p-small 500"
	// logKiBPerTurnover is the size that each machine has at least for each longTurnover of a history. An owner needs the whole log, and
	// that of 500 removed contexts takes 85 KiB, with as much again reserved for compactions.
	logKiBPerTurnover = 320
)

// incidents are the faults and commands of a life history. They happen one at a time.
var incidents = []event{
	{3, "{crash,stop,hang} I ... wait {1s,40s,6m}"},
	{1, "crash all; start all ..."},
	{1, "cut I publishers ... wait {20s,2m}"},
	{4, "... fill I {10s,1m} {,full} ..."},
	{1, "disk I {read-only,stalled} ... wait 20s"},
	// The removed contexts arrive in rounds, because a single backlog of that length needs more than the quotas, whatever its content; see
	// doc/manual/sizing.md.
	{1, strings.Repeat(longTurnover+"; grow; ", 3) + longTurnover},

	{2, "at primary freeze I ... wait {5s,1m}; at primary unfreeze I"},
	{1, "freeze I ... wait {5s,1m}; unfreeze I"},
	{1, "at primary drain I ... wait {2s,20s}; at primary undrain I"},
	{2, "at primary drain I; at primary drain J ... grow; retire I; retire J"},
	{1, "add ..."},
	{1, "at primary move P I J ..."},
	{1, "at primary pin P I J ... wait 20s; at primary pin P"},
	{1, "at primary replication {P,D} 3 ... grow; at primary replication P 0; at primary replication D 0"},
	{1, "at primary rebalance off ... at primary rebalance on"},
	{1, "at primary exempt I; at primary name D ... at primary include I"},
	{1, "at primary {block,deny} P ... wait 20s; at primary allow P"},
	{1, "block P ... wait 20s; at primary allow P"},
	{1, "at primary deny D ... wait {20s,11m}; at primary allow D"},
	{1, "at primary delegate D P ... at primary undelegate D"},
	{3, "at primary {delete,delete,evict} P; wait 30s; at primary allow P; resync P ..."},
	{2, "... resync {P,P,D}"},
	{1, "... requeue P {0,5,20}"},
	{1, "... compact I"},
	{1, "... reindex I"},
	{1, "at primary reindex I; at primary task {pause,skip} ... at primary task resume; at primary task retry; wait 20s; at primary task end"},
	{1, "... at primary clean"},
}

// replicatedIncidents would lose content in a pool without replicas.
var replicatedIncidents = []event{
	{2, "snapshot I ... grow; wait 5s; restore I"},
	{2, "flip I {postings,rows} ... {check,repair} I"},
	{1, "at primary discard P I ..."},
}

// daemonIncidents and serveIncidents apply to one kind of pool.
var (
	daemonIncidents = []event{
		{1, "... at primary upgrade"},
		{1, "{crash,wipe} {a1,f1} ... wait {1s,40s}"},
	}
	serveIncidents = []event{
		{2, "... restart all"},
		{1, "isolate I ... wait {20s,2m}"},
		{1, "rotate-token I ..."},
		{2, "backup ... restore-pool {0s,10s}"},
	}
)

// entriesThatFit returns about the number of entries with which a machine freezes. The step "usage" shows the figures.
func entriesThatFit(sizeKiB int) int { return 27 * (sizeKiB - 190) }

// lifeChain is what the generator knows of a publisher.
type lifeChain struct {
	name      string
	peak      int // the number of its contexts when the pool has grown
	contexts  int // about the number that it has now
	adEntries int
	isDead    bool
}

// lifeGenerator makes the random choices of one life history.
type lifeGenerator struct {
	*rand.Rand
	script    script
	chains    []*lifeChain
	incidents []event
}

// generateLife returns the script of a life history. One seed in three has a single replica, and one in three has zones. If focus is not
// nil, the incidents whose text it matches are frequent.
//
// The content first grows to between 1.5 and 5 times the average machine, and the chain of p1 exceeds the largest one. Some publishers
// then die. While they expire, the content of the others turns over, one machine is replaced, and incidents happen. Some return.
func generateLife(seed uint64, serve bool, focus *regexp.Regexp) script {
	g := &lifeGenerator{Rand: rand.New(rand.NewPCG(seed, 6))}
	g.chooseShape(seed, serve)
	g.chooseChains()
	g.chooseIncidents(focus)
	g.growUp()

	departed := g.depart()
	replacedAfter := g.IntN(3)
	for n := range 3 {
		if n == 1 && g.IntN(2) == 0 {
			g.append("leave D hidden")
			if g.IntN(3) == 0 {
				g.revive(departed[0])
			}
		}
		if n == replacedAfter {
			g.addReplacement()
		} else {
			g.addIncident()
		}
	}
	for _, c := range departed {
		if c.isDead {
			g.append("leave " + c.name)
		}
	}
	g.revive(slices.DeleteFunc(departed, func(c *lifeChain) bool { return !c.isDead || g.IntN(2) == 0 })...)
	g.addIncident()
	g.append("audit; retire I; settle; probe J")
	turnovers := strings.Count(strings.Join(g.script.steps, ";"), longTurnover)
	for i, size := range g.script.shape.sizesKiB {
		g.script.shape.sizesKiB[i] = max(size, turnovers*logKiBPerTurnover)
	}
	return g.script
}

// append expands a text, and appends its steps to the history.
func (g *lifeGenerator) append(text string) { g.appendFor(g.pickChain(false), text) }

// appendFor is like append, but the caller chooses P.
func (g *lifeGenerator) appendFor(c *lifeChain, text string) {
	member := g.IntN(1000) // the generator does not know how many machines the pool has
	names := map[string]string{
		"P": c.name,
		"E": fmt.Sprint(c.adEntries),
		"D": g.pickChain(true).name,
		"I": fmt.Sprint(memberPrefix, member),
		"J": fmt.Sprint(memberPrefix, member+1),
	}
	for i, part := range strings.Split(replaceNames(choose(g.Rand, text), names), "...") {
		if i > 0 {
			g.changeContent()
		}
		g.script.steps = append(g.script.steps, splitSteps(part)...)
	}
}

// pickChain returns a dead or a living publisher, or any if there is none.
func (g *lifeGenerator) pickChain(isDead bool) *lifeChain {
	chains := slices.DeleteFunc(slices.Clone(g.chains), func(c *lifeChain) bool { return c.isDead != isDead })
	if len(chains) == 0 {
		chains = g.chains
	}
	return chains[g.IntN(len(chains))]
}

func (g *lifeGenerator) pickEvent(events []event) string {
	var texts []string
	for _, e := range events {
		texts = append(texts, slices.Repeat([]string{e.text}, e.weight)...)
	}
	return texts[g.IntN(len(texts))]
}

func (g *lifeGenerator) chooseShape(seed uint64, serve bool) {
	s := shape{seed: seed, replicas: 2, assigners: 1, frontends: 1 + g.IntN(2), timers: lifeTimers}
	switch seed % 3 {
	case 1:
		s.replicas = 1
	case 2:
		s.zones = 2 + g.IntN(3)/2
	}
	s.indexers = max(s.replicas+g.IntN(2), s.zones)
	if serve {
		s.serve, s.sameSettings = s.indexers, true
	} else if g.IntN(2) == 0 {
		s.bandwidthKiB = 32 // a copy then takes long enough to overlap with ingest
	}
	sizes := []int{768, 1024, 1280, 1536}
	g.Shuffle(len(sizes), func(i, j int) { sizes[i], sizes[j] = sizes[j], sizes[i] })
	s.sizesKiB = sizes[:3]
	g.script.shape = s
}

// chooseChains divides the content among up to four publishers, and adds one whose contexts are tiny.
func (g *lifeGenerator) chooseChains() {
	sizes := g.script.shape.sizesKiB
	average := 0
	for _, size := range sizes {
		average += entriesThatFit(size) / len(sizes)
	}
	// The cost of a history is proportional to the number of machines, and with signpost serve to its square.
	total := 3 * average / 2
	switch {
	case g.script.shape.serve > 0:
	case g.IntN(8) == 0:
		total = 3*average + g.IntN(2*average)
	default:
		total += g.IntN(average)
	}
	entries := []int{max(total*(40+g.IntN(50))/100, entriesThatFit(slices.Max(sizes))*9/8)}
	others := 1 + g.IntN(3)
	for range others {
		entries = append(entries, max(total-entries[0], average/4)/others)
	}
	for i, n := range entries {
		adEntries := []int{700, 1000, 1500}[g.IntN(3)]
		g.chains = append(g.chains, &lifeChain{name: fmt.Sprint("p", i+1), peak: max(n/adEntries, 1), adEntries: adEntries})
	}
	g.chains = append(g.chains, &lifeChain{name: "p-small", peak: 40, adEntries: 2})
}

func (g *lifeGenerator) chooseIncidents(focus *regexp.Regexp) {
	g.incidents = slices.Concat(incidents, daemonIncidents)
	if g.script.shape.serve > 0 {
		g.incidents = slices.Concat(incidents, serveIncidents)
	}
	if g.script.shape.replicas > 1 {
		g.incidents = append(g.incidents, replicatedIncidents...)
	}
	for i, e := range g.incidents {
		if focus != nil && focus.MatchString(e.text) {
			g.incidents[i].weight *= 50
		}
	}
}

// growUp appends the steps in which the publishers advertise their content, and the operator adds machines.
func (g *lifeGenerator) growUp() {
	rounds := 1 + g.IntN(3)
	for round := range rounds {
		for _, c := range g.chains {
			g.appendFor(c, "slow P {0s,0s,100ms,500ms}")
			g.publish(c, max(c.peak/rounds, 1))
			for range g.IntN(3) {
				g.addChainEvent(c)
			}
		}
		if round < rounds-1 {
			g.append("{grow,grow,grow,wait 5s,wait 1m}")
		}
	}
	if g.IntN(4) == 0 { // the pool may have only a part of this chain
		c := g.pickChain(false)
		g.appendFor(c, "wait {1s,5s,30s}; die P")
		c.isDead = true
	}
	g.append("grow; heal; grow")
	if g.IntN(3) == 0 { // a machine has about 20 advertisements, so the deeper forks often reach into the content of a frozen one
		g.append("fork P {2,8,20}; grow")
	}
}

func (g *lifeGenerator) publish(c *lifeChain, contexts int) {
	g.appendFor(c, fmt.Sprintf("publish P %d E", contexts))
	c.contexts += contexts
}

func (g *lifeGenerator) addChainEvent(c *lifeChain) {
	g.appendFor(c, g.pickEvent(chainEvents))
}

// depart makes at least one publisher die, and all but one in every third history. It returns the dead ones.
func (g *lifeGenerator) depart() (departed []*lifeChain) {
	chains := slices.Clone(g.chains)
	g.Shuffle(len(chains), func(i, j int) { chains[i], chains[j] = chains[j], chains[i] })
	survivor := g.pickChain(false)
	deathsInThree := []int{1, 1, 3}[g.IntN(3)]
	for _, c := range chains {
		if c != survivor && (c.isDead || len(departed) == 0 || g.IntN(3) < deathsInThree) {
			g.appendFor(c, "die P")
			c.isDead = true
			departed = append(departed, c)
		}
	}
	return departed
}

// revive appends the return of publishers, and the steps after which the pool has settled again.
func (g *lifeGenerator) revive(chains ...*lifeChain) {
	for _, c := range chains {
		c.isDead = false
		g.appendFor(c, "revive P; {,publish P 1 E,turnover P 3}")
	}
	if len(chains) > 0 {
		g.append("grow")
	}
}

// changeContent appends the steps in which a publisher replaces, removes or regains much of its content.
func (g *lifeGenerator) changeContent() {
	c := g.pickChain(false)
	share := 1 + c.contexts*[]int{30, 60, 100}[g.IntN(3)]/100
	switch choice := g.IntN(6); {
	case choice == 0 && share < c.contexts:
		g.appendFor(c, fmt.Sprint("shrink P ", share))
		c.contexts -= share
	case choice == 1 && c.contexts < c.peak:
		g.publish(c, c.peak-c.contexts)
	case choice == 2:
		g.addChainEvent(c)
	default:
		g.appendFor(c, fmt.Sprint("turnover P ", share))
	}
	g.append("wait {0s,1s,5s}")
}

// addReplacement appends the replacement of a machine. In one history in four, no publisher responds meanwhile.
func (g *lifeGenerator) addReplacement() {
	var paused []*lifeChain
	if g.IntN(4) == 0 {
		paused = slices.DeleteFunc(slices.Clone(g.chains), func(c *lifeChain) bool { return c.isDead })
	}
	for _, c := range paused {
		g.appendFor(c, "die P")
	}
	g.append("replace I {lost,lost,wiped,drained,drained-first}")
	g.revive(paused...)
}

// addIncident appends an incident, and the steps after which the pool has settled again.
func (g *lifeGenerator) addIncident() {
	g.append(g.pickEvent(g.incidents) + "; heal; grow")
}
