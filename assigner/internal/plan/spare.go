package plan

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/replicas/placement"
)

const (
	// minDaysLeft is how many days the free disk space must still last after an indexer is removed.
	minDaysLeft = 90
	// minCapacity is a load, in multihashes per second, that any indexer is assumed to sustain. It is one hundredth of
	// the throughput of two cores (doc/reference/benchmarks.md).
	minCapacity = 90_000
)

// Advice names an indexer that the pool does not need, and estimates the cost of draining it.
type Advice struct {
	Indexer peer.ID `json:",omitempty"`
	Admin   string  `json:",omitempty"` // the indexer's admin URL
	// Why explains why no indexer can be removed. It is empty if Indexer is set.
	Why string `json:",omitempty"`
	// Owned is the number of publishers that the indexer owns. Held is the number of publishers for which it only keeps
	// older content.
	//
	// Fetched is the number of publishers, of either kind, whose content other indexers would have to copy during a
	// drain. Bytes is an upper bound on the size of that content.
	Owned   int   `json:",omitzero"`
	Held    int   `json:",omitzero"`
	Fetched int   `json:",omitzero"`
	Bytes   int64 `json:",omitzero"`
	// FullDays is the number of days until the remaining disks would be full, or 0 if usage is not growing.
	FullDays float64 `json:",omitzero"`
}

// Advise finds an indexer that the pool will not need for the next 90 days. If there are several, it picks the one with
// the least content. The remaining indexers must be able to:
//
//   - keep the desired number of replicas while one of them is down,
//   - store the content at the observed growth rate, without putting more replicas into one zone, and
//   - sustain the ingest load.
//
// Advise is a pure function.
func Advise(v View) Advice {
	var eligible []*Indexer
	var room, growth, load, most float64
	for i := range v.Indexers {
		ix := &v.Indexers[i]
		growth += ix.Growth
		isRegular := ix.acceptsPublishers() && !ix.Standby && !ix.Plain
		switch {
		case ix.Lost || ix.Draining:
			room -= float64(ix.Stored) // the indexer's content must move to the other indexers
		case !isRegular || ix.Room < 0:
		case !ix.Watched:
			return Advice{Why: fmt.Sprintf("the growth rate of indexer %s is unknown until it has been observed for a day", ix.ID)}
		default:
			eligible = append(eligible, ix)
			room += float64(ix.Room)
			load += ix.load()
			most = max(most, ix.load())
		}
	}
	copies := v.Replication
	for _, n := range v.Copies {
		copies = max(copies, n)
	}
	others := len(eligible) - 1
	switch {
	case v.Unread > 0:
		return Advice{Why: string(WaitsUnread)}
	case others <= copies:
		return Advice{
			Why: fmt.Sprintf("with one indexer fewer, the pool would have no spare for a failure (active indexers: %d, replicas: %d)",
				len(eligible), copies),
		}
	case load/float64(others) > max(most, minCapacity):
		return Advice{
			Why: fmt.Sprintf("each remaining indexer would have to ingest %.0f multihashes per second, more than any indexer ingests now",
				load/float64(others)),
		}
	}
	slices.SortStableFunc(eligible, func(a, b *Indexer) int { return cmp.Or(cmp.Compare(a.Stored, b.Stored), cmp.Compare(a.ID, b.ID)) })
	longest := -1.0
	for _, ix := range eligible {
		if ix.Exempt || len(ix.Presets) > 0 {
			continue
		}
		days := daysLeft(room-float64(ix.Room)-float64(ix.Stored), growth)
		days = min(days, daysLeftInZone(eligible, ix, copies))
		if days >= minDaysLeft {
			return adviceToDrain(v, ix, days)
		}
		longest = max(longest, days)
	}
	if longest < 0 {
		return Advice{Why: "every active indexer is exempt or has pinned publishers"}
	}
	return Advice{Why: fmt.Sprintf("with one indexer fewer, the remaining disks would be full in %.0f days", longest)}
}

// load returns the total ingest rate of the publishers that ix owns, in multihashes per second.
func (ix *Indexer) load() (sum float64) {
	for i := range ix.Held {
		if ix.Held[i].IsOwner {
			sum += ix.Held[i].Load
		}
	}
	return sum
}

// daysLeft returns the number of days until the free space is used up at the given growth rate.
func daysLeft(freeBytes, bytesPerSecond float64) float64 {
	switch {
	case freeBytes <= 0:
		return 0
	case bytesPerSecond <= 0:
		return math.Inf(1)
	}
	return freeBytes / bytesPerSecond / (24 * time.Hour).Seconds()
}

// daysLeftInZone returns the number of days until the other indexers in the zone of ix would be full, if they took over the content of
// ix. It returns infinity if the pool has more zones than replicas, because other zones can then accept that content.
func daysLeftInZone(eligible []*Indexer, ix *Indexer, replicas int) float64 {
	domains := make(map[placement.Domain]bool)
	room, growth := -float64(ix.Room)-float64(ix.Stored), 0.0
	for _, other := range eligible {
		d := other.domain()
		domains[d] = true
		if d == ix.domain() {
			room += float64(other.Room)
			growth += other.Growth
		}
	}
	if len(domains) > replicas || len(domains) == 1 {
		return math.Inf(1)
	}
	return daysLeft(room, growth)
}

// adviceToDrain returns the Advice to drain indexer ix. diskDaysLeft is the number of days for which the remaining
// disks would last.
func adviceToDrain(v View, ix *Indexer, diskDaysLeft float64) Advice {
	a := Advice{Indexer: ix.ID}
	if !math.IsInf(diskDaysLeft, 1) {
		a.FullDays = math.Floor(diskDaysLeft)
	}
	its := make(map[peer.ID]bool, len(ix.Held))
	for _, h := range ix.Held {
		its[h.Publisher] = true
		if h.IsOwner {
			a.Owned++
		} else {
			a.Held++
		}
	}
	v.Indexers = slices.Clone(v.Indexers)
	for i := range v.Indexers {
		// Restrict the view to the publishers that ix has.
		all := v.Indexers[i].Held
		v.Indexers[i].Held = nil
		for k := range all {
			if its[all[k].Publisher] {
				v.Indexers[i].Held = append(v.Indexers[i].Held, all[k])
			}
		}
	}
	a.Fetched = len(Needing(v, ix.ID))
	if a.Fetched > 0 {
		a.Bytes = ix.Stored
	}
	return a
}
