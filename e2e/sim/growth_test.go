package sim

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"testing"

	"github.com/signpost-index/signpost/api/health"
)

// With one replica, the loss of a machine can destroy content, and no probe runs.
var growthBounds = bounds{
	skipped:  map[probeResult]float64{probeUnreplicated: 1.0 / 3},
	excused:  map[knownLimit]float64{noCurrentReplica: 1.0 / 6},
	remedied: map[health.Code]float64{health.PoolNodeSilent: 1.0 / 12},
}

// TestGrowthHistories checks that a pool can outgrow its machines, and can then replace any of them.
func TestGrowthHistories(t *testing.T) {
	// Few histories run signpost serve, whose cost grows with the square of the number of machines.
	playSeeds(t, defaultGrowthHistories, growthBounds, func(seed uint64, _ *regexp.Regexp) script {
		return generateGrowth(seed, *onlyServe || seed%8 == 0)
	})
}

// entriesThatFit returns about the number of entries with which a machine freezes. The step "usage" shows the figures.
func entriesThatFit(sizeKiB int) int { return 27 * (sizeKiB - 190) }

// growthEvents can follow the advertisements of a publisher P. E is the number of entries in one of them.
var growthEvents = []event{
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
}

// growthGenerator makes the random choices of one growth history.
type growthGenerator struct {
	*rand.Rand
	script script
	// These have an element for each publisher: the entries of its chain, and those of one advertisement.
	chainEntries, adEntries []int
}

// generateGrowth returns the script of a history in which the content grows to between three and five times the average machine, and the
// chain of p1 exceeds the largest one. One machine is then replaced. One seed in three has a single replica, and one in three has zones.
func generateGrowth(seed uint64, serve bool) script {
	g := &growthGenerator{Rand: rand.New(rand.NewPCG(seed, 6))}
	g.chooseShape(seed, serve)
	g.chooseChains()
	rounds := 1 + g.IntN(4)
	for round := range rounds {
		for p := range g.chainEntries {
			g.publish(p, g.chainEntries[p]/rounds)
		}
		if round < rounds-1 {
			g.append("{grow,grow,grow,wait 5s,wait 1m}")
		}
	}
	if g.IntN(4) == 0 { // the pool may have only a part of this chain
		g.append(fmt.Sprintf("wait {1s,5s,30s}; die p%d", len(g.chainEntries)))
	}
	g.append("grow; heal; grow")

	deathsInFour := []int{0, 0, 2, 4}[g.IntN(4)]
	for p := range g.chainEntries {
		if g.IntN(4) < deathsInFour {
			g.append(fmt.Sprint("die p", p+1))
		}
	}
	kind, others := 'i', 3*g.script.shape.replicas
	if serve {
		kind = 's'
	}
	replaced := g.IntN(others)
	g.append(fmt.Sprintf("replace %c%d {lost,lost,wiped,drained,drained-first}", kind, 1+replaced))
	g.append(fmt.Sprintf("settle; probe %c%d", kind, 1+(replaced+1+g.IntN(others-1))%others))
	return g.script
}

func (g *growthGenerator) append(text string) {
	g.script.steps = append(g.script.steps, splitSteps(choose(g.Rand, text))...)
}

func (g *growthGenerator) chooseShape(seed uint64, serve bool) {
	s := shape{seed: seed, replicas: 2, assigners: 1, frontends: 1 + g.IntN(2), uncached: g.IntN(3) == 0}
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

func (g *growthGenerator) chooseChains() {
	sizes := g.script.shape.sizesKiB
	average := 0
	for _, size := range sizes {
		average += entriesThatFit(size) / len(sizes)
	}
	total := 3*average + g.IntN(2*average)
	longest := total
	others := g.IntN(4)
	if others > 0 {
		longest = max(total*(40+g.IntN(40))/100, entriesThatFit(slices.Max(sizes))*5/4)
	}
	g.chainEntries = []int{longest}
	for range others {
		g.chainEntries = append(g.chainEntries, (total-longest)/others)
	}
	for range g.chainEntries {
		g.adEntries = append(g.adEntries, []int{700, 1000, 1500}[g.IntN(3)])
	}
}

// publish appends the steps in which the publisher with index p advertises about the given number of entries.
func (g *growthGenerator) publish(p, entries int) {
	names := map[string]string{"P": fmt.Sprint("p", p+1), "E": fmt.Sprint(g.adEntries[p])}
	g.append(replaceNames("slow P {0s,0s,100ms,500ms}", names))
	g.append(replaceNames(fmt.Sprintf("publish P %d E", max(entries/g.adEntries[p], 1)), names))
	var events []event
	for _, e := range growthEvents {
		events = append(events, slices.Repeat([]event{e}, e.weight)...)
	}
	for range g.IntN(3) {
		g.append(replaceNames(events[g.IntN(len(events))].text, names))
	}
}
