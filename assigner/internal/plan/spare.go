package plan

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

const (
	// enoughDays is for how long the disks of the other indexers have to last.
	enoughDays = 90
	// anyTakes is a load, in multihashes a second, that every indexer can take: a
	// hundredth of what two cores do (doc/reference/benchmarks.md).
	anyTakes = 90_000
)

// Advice is an indexer that the pool could do without, and what its drain would cost.
type Advice struct {
	Indexer peer.ID `json:",omitempty"`
	Admin   string  `json:",omitempty"` // its admin URL
	// Why says why there is no such indexer; empty if there is one.
	Why string `json:",omitempty"`
	// Owned and Held are the publishers that would move. Of Fetched of them others would
	// have to fetch content, at most Bytes.
	Owned   int   `json:",omitzero"`
	Held    int   `json:",omitzero"`
	Fetched int   `json:",omitzero"`
	Bytes   int64 `json:",omitzero"`
	// FullDays is when the other disks would be full, in days; 0 if they do not grow.
	FullDays float64 `json:",omitzero"`
}

// Advise finds the indexer with the least content without which the others could go on
// for 90 days: with as many copies as wished while one of them is down, on their disks at
// the growth seen, and without more load than an indexer can take. It is pure.
func Advise(v View) Advice {
	var able []*Indexer
	var room, growth, load, most float64
	for i := range v.Indexers {
		ix := &v.Indexers[i]
		growth += ix.Growth
		switch {
		case ix.Lost || ix.Draining:
			room -= float64(ix.Stored) // others have to take that
		case !ix.takes() || ix.Standby || ix.Plain || ix.Room < 0:
		case !ix.Watched:
			return Advice{Why: fmt.Sprintf("the growth of indexer %s is not known: it takes a day to see", ix.ID)}
		default:
			able = append(able, ix)
			room += float64(ix.Room)
			load += ix.load()
			most = max(most, ix.load())
		}
	}
	copies := v.Replication
	for _, n := range v.Copies {
		copies = max(copies, n)
	}
	others := len(able) - 1
	switch {
	case v.Unread > 0:
		return Advice{Why: string(WaitsUnread)}
	case others <= copies:
		return Advice{Why: fmt.Sprintf("%d indexers take publishers, and %d copies are wished: one less, and there would be none to spare if another one fails", len(able), copies)}
	case load/float64(others) > max(most, anyTakes):
		return Advice{Why: fmt.Sprintf("the others would have to take %.0f multihashes a second each, more than any does now", load/float64(others))}
	}
	slices.SortStableFunc(able, func(a, b *Indexer) int { return cmp.Or(cmp.Compare(a.Stored, b.Stored), cmp.Compare(a.ID, b.ID)) })
	longest := -1.0
	for _, ix := range able {
		if ix.Exempt || len(ix.Presets) > 0 {
			continue
		}
		days := daysLeft(room-float64(ix.Room)-float64(ix.Stored), growth)
		if days >= enoughDays {
			return retiring(v, ix, days)
		}
		longest = max(longest, days)
	}
	if longest < 0 {
		return Advice{Why: "all indexers that take publishers are exempt, or have publishers reserved for them"}
	}
	return Advice{Why: fmt.Sprintf("without any of them, the disks of the others would be full in %.0f days", longest)}
}

// load is that of the publishers it owns, in multihashes a second.
func (ix *Indexer) load() (sum float64) {
	for i := range ix.Held {
		if ix.Held[i].Role == admin.RoleOwner {
			sum += ix.Held[i].Load
		}
	}
	return sum
}

// daysLeft is how long room lasts, both in bytes, at a growth in bytes a second.
func daysLeft(room, growth float64) float64 {
	switch {
	case room <= 0:
		return 0
	case growth <= 0:
		return math.Inf(1)
	}
	return room / growth / (24 * time.Hour).Seconds()
}

// retiring is what it costs to drain an indexer. The disks of the others then last for
// days.
func retiring(v View, ix *Indexer, days float64) Advice {
	a := Advice{Indexer: ix.ID}
	if !math.IsInf(days, 1) {
		a.FullDays = math.Floor(days)
	}
	its := make(map[peer.ID]bool, len(ix.Held))
	for _, h := range ix.Held {
		its[h.Publisher] = true
		if h.Role == admin.RoleOwner {
			a.Owned++
		} else {
			a.Held++
		}
	}
	v.Indexers = slices.Clone(v.Indexers)
	for i := range v.Indexers { // only its publishers matter now
		all := v.Indexers[i].Held
		v.Indexers[i].Held = nil
		for k := range all {
			if its[all[k].Publisher] {
				v.Indexers[i].Held = append(v.Indexers[i].Held, all[k])
			}
		}
	}
	if a.Fetched = len(Needing(v, ix.ID)); a.Fetched > 0 {
		a.Bytes = ix.Stored
	}
	return a
}
