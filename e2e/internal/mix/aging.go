package mix

import (
	"math"
	"math/rand/v2"
	"slices"
	"sort"
)

const (
	// RoundsPerTurnover is the number of rounds in which a History replaces its live content once.
	RoundsPerTurnover = 4
	// MinTurnovers is the length of the shortest History. In a shorter one, no publisher would leave after the peak.
	MinTurnovers = 5
	// MinLiveEntries is the size of the smallest History.
	MinLiveEntries = 10_000

	// During the peak, publishers add content peakRate times as fast as usual, and remove nothing. The live content quadruples.
	peakRounds = 4
	peakRate   = 3
	// These are points in a History, as fractions of the rounds after the backlog.
	peakStart      = 0.3
	firstDeparture = 0.05
	lastDeparture  = 0.7
	// absence is the fraction of those rounds after which one in returnStride of the departed publishers returns.
	absence      = 0.2
	returnStride = 3

	// The number of publishers and the size of the largest advertisements are proportional to the live content.
	liveEntriesPerPublisher = 10_000
	largestAdDivisor        = 50
)

// Round is one step of a History.
type Round struct {
	Leaving, Returning []int // the publishers that stop and resume responding before the round
	Ads                Phase
	Peak               bool
	Live               int // the entries after the round, without those of absent publishers
}

// History is a workload whose live content keeps its size while it is replaced, the oldest first. Its first round is the backlog.
//
// A third of the publishers leave without removing their content. The methods of Workload do not know that, so the caller must give their
// advertisements the appropriate Stage.
type History struct {
	*Workload
	Rounds []Round
}

// Aging returns a History of the production mix. It has about the given number of live entries, and replaces them turnovers times.
func Aging(seed uint64, liveEntries, turnovers int) (*History, error) {
	rnd := rand.New(rand.NewPCG(seed, 0))
	publishers := min(max(liveEntries/liveEntriesPerPublisher, MinPublishers), maxPublishers)
	h := &History{
		Workload: &Workload{seed: seed, Publishers: productionPublishers(publishers, []Health{Slow, Dead})},
		Rounds:   make([]Round, 1+turnovers*RoundsPerTurnover),
	}
	h.schedule()
	p := turnoverPlanner{w: h.Workload, rnd: rnd, target: liveEntries, away: make(map[int][]int)}
	p.adsPerRound = sort.Search(liveEntries, func(ads int) bool { return p.entriesOf(ads) >= liveEntries/RoundsPerTurnover })
	for n := range h.Rounds {
		p.plan(&h.Rounds[n])
	}
	h.Backlog = h.Rounds[0].Ads
	h.assignPopular(rnd, func(*Ad) bool { return true })
	h.assignSlots(productionRecordCounts(rnd), uint64(h.Entries(Phase{0, len(h.Ads)})/liveEntries))
	h.countLive()
	return h, h.encode()
}

// schedule decides in which rounds the peak is, and the publishers leave and return. The largest publisher stays. The second largest
// leaves last, when the peak may have moved it, and returns shortly before the end.
func (h *History) schedule() {
	roundAt := func(fraction float64) int { return 1 + int(fraction*float64(len(h.Rounds)-1)) }
	for n := range peakRounds {
		h.Rounds[roundAt(peakStart)+n].Peak = true
	}
	var candidates []int
	for p := 1; p < len(h.Publishers); p++ {
		if h.Publishers[p].Health != Dead {
			candidates = append(candidates, p)
		}
	}
	leaving := (len(h.Publishers) + 2) / 3
	for k := range leaving {
		p := candidates[k*len(candidates)/leaving]
		at := lastDeparture - (lastDeparture-firstDeparture)*float64(k)/float64(leaving-1)
		departure, comeback := &h.Rounds[roundAt(at)], &h.Rounds[roundAt(at+absence)]
		departure.Leaving = append(departure.Leaving, p)
		if k%returnStride == 0 {
			comeback.Returning = append(comeback.Returning, p)
		}
	}
}

// Away reports for each publisher whether it is absent during the given round.
func (h *History) Away(round int) []bool {
	away := make([]bool, len(h.Publishers))
	for _, r := range h.Rounds[:round+1] {
		for _, p := range r.Leaving {
			away[p] = true
		}
		for _, p := range r.Returning {
			away[p] = false
		}
	}
	return away
}

// LiveAds returns the advertisements whose content an index should have after the given round.
func (h *History) LiveAds(round int) (ads []int) {
	away, published := h.Away(round), h.Rounds[round].Ads.To
	for n := range published {
		if h.IsLive(n, published) && !away[h.Ads[n].Publisher] {
			ads = append(ads, n)
		}
	}
	return ads
}

func (h *History) countLive() {
	for round := range h.Rounds {
		for _, n := range h.LiveAds(round) {
			h.Rounds[round].Live += h.Ads[n].Entries()
		}
	}
}

// WithoutHistory returns a workload of new chains that have only the content that is live at the end. It is meant for ingest: its
// model of lookups covers only the keys that OwnKey returns.
func (h *History) WithoutHistory() (*Workload, error) {
	w := &Workload{seed: h.seed, Publishers: slices.Clone(h.Publishers), layout: h.layout}
	for p := range w.Publishers {
		w.Publishers[p].Health = Dead
	}
	for _, n := range h.LiveAds(len(h.Rounds) - 1) {
		old := &h.Ads[n]
		w.Publishers[old.Publisher].Health = Healthy
		w.Ads = append(w.Ads, Ad{
			Publisher: old.Publisher, protocol: h.protocolAt(n, len(h.Ads)), popular: old.popular, firstSlot: old.firstSlot, slots: old.slots,
		})
	}
	w.Backlog = Phase{0, len(w.Ads)}
	return w, w.encode()
}

// LookupAfter returns the key for a client's next lookup when the given number of advertisements are published. Half of the keys were
// never published. The others are random entries, mostly of recent advertisements, whose content may be live or removed.
func (h *History) LookupAfter(rnd *rand.Rand, published int) Key {
	if rnd.IntN(2) == 0 {
		return absentKeys + Key(rnd.Uint64N(1<<56))
	}
	age := int(rnd.ExpFloat64() * float64(2*h.Backlog.To)) // one turnover has an addition and a removal for each live advertisement
	n := published - 1 - age%published
	if h.Ads[n].Kind != Content {
		n = h.Ads[n].target
	}
	return h.entryKey(n, rnd.IntN(h.Ads[n].Entries()))
}

// turnoverPlanner appends the advertisements of a History, one round at a time.
type turnoverPlanner struct {
	w           *Workload
	rnd         *rand.Rand
	target      int // the number of live entries
	adsPerRound int // the number of content advertisements

	queue      []int         // the live advertisements of present publishers, in the order of their removal
	live       int           // their entries
	away       map[int][]int // the live advertisements of each absent publisher
	updatesDue float64
}

func (p *turnoverPlanner) sized(rank, count int) (ad Ad) {
	ad.setSize(rank, count, p.target/largestAdDivisor)
	return ad
}

// entriesOf returns the entries of a batch of count content advertisements.
func (p *turnoverPlanner) entriesOf(count int) (entries int) {
	for rank := range count {
		ad := p.sized(rank, count)
		entries += ad.Entries()
	}
	return entries
}

// plan applies a round's departures and returns, and appends its advertisements.
func (p *turnoverPlanner) plan(r *Round) {
	for _, publisher := range r.Leaving {
		p.leave(publisher)
	}
	for _, publisher := range r.Returning {
		p.enqueue(p.away[publisher]...)
		delete(p.away, publisher)
	}
	r.Ads.From = len(p.w.Ads)
	isBacklog, batches := r.Ads.From == 0, 1
	var first []int // every publisher that is not dead has an advertisement in the backlog
	switch {
	case isBacklog:
		batches, first = RoundsPerTurnover, p.present()
	case r.Peak:
		batches = peakRate
	}
	pick := p.publisherPicker()
	for range batches {
		for _, rank := range p.rnd.Perm(p.adsPerRound) {
			ad := p.sized(rank, p.adsPerRound)
			ad.Publisher = pick()
			if len(first) > 0 {
				ad.Publisher, first = first[0], first[1:]
			}
			p.w.Ads = append(p.w.Ads, ad)
			p.enqueue(len(p.w.Ads) - 1)
			p.updateIfDue()
			for p.live > p.target && !r.Peak && !isBacklog {
				p.removeOldest()
			}
		}
	}
	r.Ads.To = len(p.w.Ads)
}

// present returns the publishers that respond.
func (p *turnoverPlanner) present() (publishers []int) {
	for n, publisher := range p.w.Publishers {
		if _, isAway := p.away[n]; !isAway && publisher.Health != Dead {
			publishers = append(publishers, n)
		}
	}
	return publishers
}

// publisherPicker returns a function that chooses among the present publishers by Zipf's law.
func (p *turnoverPlanner) publisherPicker() func() int {
	present := p.present()
	var cumulative []float64
	var total float64
	for _, publisher := range present {
		total += math.Pow(float64(publisher+1), -publisherExponent)
		cumulative = append(cumulative, total)
	}
	return func() int { return present[sort.SearchFloat64s(cumulative, total*p.rnd.Float64())] }
}

func (p *turnoverPlanner) enqueue(ads ...int) {
	for _, n := range ads {
		p.queue = append(p.queue, n)
		p.live += p.w.Ads[n].Entries()
	}
}

func (p *turnoverPlanner) leave(publisher int) {
	var own, others []int
	for _, n := range p.queue {
		if p.w.Ads[n].Publisher == publisher {
			own = append(own, n)
			p.live -= p.w.Ads[n].Entries()
		} else {
			others = append(others, n)
		}
	}
	p.away[publisher], p.queue = own, others
}

// updateIfDue updates the metadata of a random live advertisement, unless that has been updated before.
func (p *turnoverPlanner) updateIfDue() {
	p.updatesDue += updateShare
	if target := p.queue[p.rnd.IntN(len(p.queue))]; p.updatesDue >= 1 && p.w.Ads[target].ChangedBy == 0 {
		p.updatesDue--
		p.change(target, Update)
	}
}

func (p *turnoverPlanner) removeOldest() {
	target := p.queue[0]
	p.queue = p.queue[1:]
	p.live -= p.w.Ads[target].Entries()
	p.change(target, Removal)
}

func (p *turnoverPlanner) change(target int, kind Kind) {
	ad := &p.w.Ads[target]
	ad.updatedBy, ad.ChangedBy = ad.ChangedBy, len(p.w.Ads)
	p.w.Ads = append(p.w.Ads, Ad{Publisher: ad.Publisher, Kind: kind, target: target})
}
