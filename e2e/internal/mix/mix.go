// Package mix generates the advertisement chains and lookups of the side-by-side benchmark, and models the correct
// answers.
//
// A [Workload] is a sequence of advertisements in the order of publication. [Production] builds an estimate of what a
// public index receives, [Aging] builds a long history of such content, and [Uniform] builds advertisements of one size.
// The same arguments always produce the same blocks.
//
// Memory use is proportional to the number of advertisements, not of multihashes. A multihash is computed from its
// [Key], and an entry chunk is encoded again whenever it is requested.
package mix

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
)

const (
	// MinSize is the smallest number of advertisements that Production accepts.
	MinSize = 100
	// MinPublishers is the number of publishers of that workload. It includes every kind of fault.
	MinPublishers = MinSize / 4
	// FullSize is the smallest workload, in advertisements, in which the popular multihashes have their full number of
	// records. An advertisement adds at most one record to a multihash, so smaller workloads reduce the number of
	// records in proportion.
	FullSize = 500_000

	maxPublishers     = 1000
	publisherExponent = 1.2
	removalShare      = 0.02
	updateShare       = 0.03
	// churner is the index of the publisher that removes half of what it adds.
	churner = 9
	// maxLiveAds is the maximum number of advertisements in each of the two live phases. It does not grow with the
	// workload, because those phases run in real time.
	maxLiveAds = 600
)

// Health says how a publisher responds to requests.
type Health int

const (
	Healthy Health = iota
	Slow           // responds after a delay
	Dead           // announces, but never responds
	Broken         // responds to requests for some blocks with 404
)

// Publisher is the publisher of one chain, and the provider of its content.
type Publisher struct {
	ID     peer.ID
	Health Health
	key    crypto.PrivKey
}

// Kind is the effect of an advertisement.
type Kind int

const (
	Content Kind = iota // adds multihashes under a new context ID
	Removal             // removes the context of an earlier advertisement
	Update              // changes the metadata of an earlier advertisement
)

// Ad describes one advertisement.
type Ad struct {
	CID       cid.Cid
	Publisher int // index in Workload.Publishers
	Kind      Kind
	// ChangedBy is the index of the last removal or update of this advertisement, or 0 if there is none.
	ChangedBy int

	updatedBy int // the index of an update that precedes the removal ChangedBy, or 0
	target    int // for a removal or update, the index of the advertisement that it changes
	protocol  protocol
	// A broken publisher withholds the advertisement itself, or only its entries.
	withheld, entriesWithheld bool
	// A content advertisement has three kinds of entries, in this order: popular keys, ordinary keys (one for each of
	// its slots; see layout), and one key that is unique to it (see OwnKey).
	popular          []Key
	firstSlot, slots uint64
	block            []byte
	chunks           []cid.Cid
	chunkBytes       int // the size of all chunks
}

// Entries returns the number of multihashes in the advertisement.
func (a *Ad) Entries() int {
	if a.Kind != Content {
		return 0
	}
	return len(a.popular) + int(a.slots) + 1
}

// Phase is a half-open range [From, To) of indexes into Workload.Ads.
type Phase struct{ From, To int }

// Workload is a set of publishers and their advertisements. It is immutable and safe for concurrent use.
type Workload struct {
	Publishers []Publisher // the largest first
	Ads        []Ad        // in the order of publication
	// Backlog is the range of advertisements that are published before the system under test starts. The two Live
	// phases follow the backlog, and are empty in a uniform workload.
	Backlog Phase
	Live    [2]Phase

	seed    uint64
	layout  layout
	popular [][]int // for each popular key, the advertisements that contain it
	blocks  map[cid.Cid]blockRef
}

// Production returns a workload that resembles a public index's load, with the given number of advertisements. That
// number must be at least MinSize. doc/reference/benchmarks.md lists the workload's distributions.
func Production(seed uint64, size int) (*Workload, error) {
	w := planProduction(seed, size)
	return w, w.encode()
}

// FirstSync returns the production mix with a backlog of about the given number of entries, followed by liveAds advertisements. A
// third of its unhealthy publishers are broken.
func FirstSync(seed uint64, entries, liveAds int) (*Workload, error) {
	return ScaledSync(seed, entries, liveAds, Limits{})
}

// Limits scale down the parts of a workload that would dominate a small backlog. Zero means no limit.
type Limits struct {
	Publishers int // at least MinPublishers
	// BacklogEntries and LiveEntries limit the size of an advertisement in and after the backlog, without the popular multihashes.
	BacklogEntries, LiveEntries int
}

// ScaledSync is like FirstSync, within the given limits.
func ScaledSync(seed uint64, entries, liveAds int, limits Limits) (*Workload, error) {
	const entriesPerAd = 1750 // slightly below the mean, so that the backlog is not too small
	backlog := max(entries/entriesPerAd, MinSize, liveAds/2)
	w := plan(seed, backlog+liveAds, liveAds/2, []Health{Slow, Dead, Broken}, limits)
	return w, w.encode()
}

// planProduction decides everything about the production mix, but encodes no blocks.
func planProduction(seed uint64, size int) *Workload {
	return plan(seed, size, min(maxLiveAds, size/5), []Health{Slow, Dead}, Limits{})
}

// plan plans size advertisements, of which each live phase has live. The unhealthy publishers have the given faults in equal shares.
func plan(seed uint64, size, live int, faults []Health, limits Limits) *Workload {
	rnd := rand.New(rand.NewPCG(seed, 0))
	w := &Workload{
		seed:       seed,
		Publishers: productionPublishers(min(maxPublishers, size/4, cmp.Or(limits.Publishers, maxPublishers)), faults),
		Backlog:    Phase{0, size - 2*live},
		Live:       [2]Phase{{size - 2*live, size - live}, {size - live, size}},
	}
	w.assignPublishers(rnd, size)
	w.assignChanges(rnd)
	w.assignSizes(rnd, w.Backlog, cmp.Or(limits.BacklogEntries, math.MaxInt))
	for _, phase := range w.Live {
		w.assignSizes(rnd, phase, cmp.Or(limits.LiveEntries, math.MaxInt))
	}
	w.withholdBlocks()
	w.assignPopular(rnd, func(ad *Ad) bool { return ad.ChangedBy == 0 })
	w.assignSlots(productionRecordCounts(rnd), 1)
	return w
}

// Uniform returns a workload that consists only of a backlog. Each publisher has adsEach advertisements, and each
// advertisement has the given number of unique multihashes.
func Uniform(seed uint64, publishers, adsEach, entries int) (*Workload, error) {
	w := &Workload{seed: seed, Publishers: make([]Publisher, publishers), Backlog: Phase{0, publishers * adsEach}}
	for n := range w.Backlog.To {
		w.Ads = append(w.Ads, Ad{Publisher: n % publishers, protocol: bitswap, slots: uint64(entries - 1)})
	}
	w.assignSlots([]int{1}, 1)
	return w, w.encode()
}

// Entries returns the number of multihashes that the advertisements of a phase contain, including repetitions.
func (w *Workload) Entries(p Phase) int {
	total := 0
	for n := p.From; n < p.To; n++ {
		total += w.Ads[n].Entries()
	}
	return total
}

// productionPublishers returns n publishers, of which a third have one of the faults. The largest 5 % are
// always healthy, because a long chain from a slow publisher would determine the duration of the whole benchmark.
func productionPublishers(n int, faults []Health) []Publisher {
	publishers := make([]Publisher, n)
	first := max(churner+1, n/20)
	unhealthy := n / 3
	for k := range unhealthy {
		publishers[first+k*(n-first)/unhealthy].Health = faults[k%len(faults)]
	}
	return publishers
}

// assignPublishers creates the advertisements and distributes them among the publishers by Zipf's law. Every publisher
// that is not dead has an advertisement in the backlog.
func (w *Workload) assignPublishers(rnd *rand.Rand, size int) {
	count := func(publisher int, largest float64) int {
		if w.Publishers[publisher].Health == Dead {
			return 0
		}
		return max(1, int(math.Round(largest*math.Pow(float64(publisher+1), -publisherExponent))))
	}
	total := func(largest float64) (sum int) {
		for p := range w.Publishers {
			sum += count(p, largest)
		}
		return sum
	}
	low, high := 0.0, float64(size)
	for high-low > 0.5 {
		middle := (low + high) / 2
		if total(middle) > size {
			high = middle
		} else {
			low = middle
		}
	}
	var later []Ad
	for p := range w.Publishers {
		if n := count(p, low); n > 0 {
			w.Ads = append(w.Ads, Ad{Publisher: p})
			later = append(later, slices.Repeat([]Ad{{Publisher: p}}, n-1)...)
		}
	}
	later = append(later, make([]Ad, size-total(low))...) // assign the rounding remainder to the largest publisher
	rnd.Shuffle(len(later), func(i, j int) { later[i], later[j] = later[j], later[i] })
	w.Ads = append(w.Ads, later...)
}

// assignChanges turns some advertisements into removals and updates. No advertisement is changed twice.
func (w *Workload) assignChanges(rnd *rand.Rand) {
	unchanged := make([][]int, len(w.Publishers))
	var removalsDue, updatesDue float64
	churned := 0
	for n := range w.Ads {
		ad := &w.Ads[n]
		candidates := unchanged[ad.Publisher]
		removalsDue += removalShare
		updatesDue += updateShare
		switch {
		case ad.Publisher == churner:
			churned++
			if churned%3 == 0 {
				ad.Kind = Removal
			}
		case len(candidates) > 0 && removalsDue >= 1:
			removalsDue--
			ad.Kind = Removal
		case len(candidates) > 0 && updatesDue >= 1:
			updatesDue--
			ad.Kind = Update
		}
		if ad.Kind == Content {
			unchanged[ad.Publisher] = append(candidates, n)
			continue
		}
		k := rnd.IntN(len(candidates))
		ad.target = candidates[k]
		w.Ads[ad.target].ChangedBy = n
		unchanged[ad.Publisher] = slices.Delete(candidates, k, k+1)
	}
}

// assignSizes gives the content advertisements of a phase their sizes and protocols. It uses evenly spaced quantiles
// instead of random samples, so that the heavy tail does not make the amount of work depend on the seed.
func (w *Workload) assignSizes(rnd *rand.Rand, p Phase, maxEntries int) {
	var content []*Ad
	for n := p.From; n < p.To; n++ {
		if w.Ads[n].Kind == Content {
			content = append(content, &w.Ads[n])
		}
	}
	for k, rank := range rnd.Perm(len(content)) {
		content[k].setSize(rank, len(content), maxEntries)
	}
}

// setSize gives a content advertisement the size and protocol that belong to its rank among count advertisements.
func (a *Ad) setSize(rank, count, maxEntries int) {
	a.slots = uint64(min(adSize((float64(rank)+0.5)/float64(count)), maxEntries) - 1)
	a.protocol = gateway
	if a.slots > 0 {
		a.protocol = []protocol{graphsync, bitswap, gateway}[rank%3]
	}
}

// withholdBlocks decides what broken publishers do not serve. Every second one has lost the first advertisement of its chain, and the
// others have lost the entries of every fifth advertisement.
func (w *Workload) withholdBlocks() {
	heights := make([]int, len(w.Publishers))
	for n := range w.Ads {
		ad := &w.Ads[n]
		if w.Publishers[ad.Publisher].Health != Broken {
			continue
		}
		heights[ad.Publisher]++
		if ad.Publisher%2 == 0 {
			ad.withheld = heights[ad.Publisher] == 1
		} else {
			ad.entriesWithheld = heights[ad.Publisher]%5 == 2
		}
	}
}

// adSize returns the number of multihashes of the advertisement at quantile q.
func adSize(q float64) int {
	const median, mean = 3000, 9000 // multihashes in a large advertisement
	switch {
	case q < 0.5:
		return 1
	case q < 0.8:
		return logUniform(10, 1000, (q-0.5)/0.3)
	default:
		sigma := math.Sqrt(2 * math.Log(mean/median))
		normal := math.Sqrt2 * math.Erfinv(2*(q-0.8)/0.2-1)
		return max(2, int(median*math.Exp(sigma*normal)))
	}
}

// logUniform returns quantile q of a distribution over [low, high] whose logarithm is uniform.
func logUniform(low, high, q float64) int {
	return int(low * math.Pow((high+1)/low, q))
}

// productionRecordCounts returns a record count for each of 1,000 multihashes, in random order.
func productionRecordCounts(rnd *rand.Rand) []int {
	counts := slices.Repeat([]int{1}, 600)
	for k := range 350 {
		counts = append(counts, logUniform(2, 10, (float64(k)+0.5)/350))
	}
	for k := range 50 {
		counts = append(counts, logUniform(11, 100, (float64(k)+0.5)/50))
	}
	rnd.Shuffle(len(counts), func(i, j int) { counts[i], counts[j] = counts[j], counts[i] })
	return counts
}

// assignPopular adds the popular multihashes to advertisements that have several entries and are eligible. The first
// popular multihash has the most records, and only its newest record offers HTTP.
func (w *Workload) assignPopular(rnd *rand.Rand, eligible func(*Ad) bool) {
	var carriers, withoutHTTP []int
	var newestHTTP, olderWithoutHTTP int
	for n := range w.Ads {
		ad := &w.Ads[n]
		if ad.slots == 0 || !eligible(ad) {
			continue
		}
		carriers = append(carriers, n)
		if ad.protocol == gateway {
			newestHTTP = n
			olderWithoutHTTP = len(withoutHTTP)
		} else {
			withoutHTTP = append(withoutHTTP, n)
		}
	}
	sample := func(from []int, count int) []int {
		var chosen []int
		for _, k := range rnd.Perm(len(from))[:min(count, len(from))] {
			chosen = append(chosen, from[k])
		}
		slices.Sort(chosen)
		return chosen
	}
	scaled := func(records int) int { return max(1, records*min(len(w.Ads), FullSize)/FullSize) }

	w.popular = [][]int{
		append(sample(withoutHTTP[:olderWithoutHTTP], scaled(100_000)-1), newestHTTP),
		sample(carriers, scaled(14_000)),
	}
	for range 100 {
		w.popular = append(w.popular, sample(carriers, scaled(2000)))
	}
	for k, ads := range w.popular {
		for _, n := range ads {
			w.Ads[n].popular = append(w.Ads[n].popular, popularKeys+Key(k))
		}
	}
}

// assignSlots numbers the ordinary entries (slots) of all advertisements consecutively, and distributes multihashes
// over them. The slots are divided into segments of equal size, and all records of a multihash are in the same segment.
func (w *Workload) assignSlots(recordCounts []int, segments uint64) {
	var total uint64
	for n := range w.Ads {
		w.Ads[n].firstSlot = total
		total += w.Ads[n].slots
	}
	w.layout = newLayout((total+segments-1)/segments, recordCounts)
}
