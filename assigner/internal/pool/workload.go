package pool

import (
	"cmp"
	"maps"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// route is the target and the source of a copy.
type route struct{ To, From peer.ID }

// Workload sums up the copies and drops that a pool has yet to finish.
type Workload struct {
	// Transfers has one element for each route, and one for each indexer that drops anything. It is sorted.
	Transfers []admin.Transfer
	drains    map[peer.ID]drainWork
}

// drainWork is the content that a draining indexer cannot drop yet.
type drainWork struct {
	Bytes uint64
	// ByRoute has the part of Bytes for which copies have been ordered. A segment with several copies is divided among them.
	ByRoute map[route]uint64
}

// segmentKey identifies a segment in a pool. The zero ID stands for the publisher's log.
type segmentKey struct {
	publisher peer.ID
	id        segment.ID
}

// WorkloadOf returns the workload of a plan. It includes the drops that members have begun, which a plan need not repeat.
func WorkloadOf(d plan.Decision) Workload {
	var sums transferSums
	routes, dropped := make(map[segmentKey][]route), make(map[peer.ID]map[segmentKey]bool)
	for _, s := range d.Work {
		switch key := (segmentKey{s.Publisher, s.Segment}); s.Verb {
		case placement.Copy:
			r := route{To: s.Member, From: s.Source}
			routes[key] = append(routes[key], r)
			sums.add(r, key, s.Bytes)
		case placement.Drop, placement.Disown:
			if dropped[s.Member] == nil {
				dropped[s.Member] = make(map[segmentKey]bool)
			}
			dropped[s.Member][key] = true
		}
	}

	drains := make(map[peer.ID]drainWork)
	for _, m := range d.Pool.Members {
		drain := drainWork{ByRoute: make(map[route]uint64)}
		for publisher, report := range m.Reports {
			if log := (segmentKey{publisher: publisher}); dropped[m.ID][log] || report.Role == segment.LeavingOwner && !m.IsDown {
				sums.add(route{To: m.ID}, log, report.LogBytes())
			}
			for id, h := range report.Segments {
				switch key := (segmentKey{publisher, id}); {
				case dropped[m.ID][key] || h.IsLeaving && !m.IsDown:
					sums.add(route{To: m.ID}, key, h.Bytes)
				case m.IsDraining:
					drain.Bytes += h.Bytes
					for _, r := range routes[key] {
						drain.ByRoute[r] += h.Bytes / uint64(len(routes[key]))
					}
				}
			}
		}
		if m.IsDraining {
			drains[m.ID] = drain
		}
	}
	return Workload{Transfers: sums.sorted(), drains: drains}
}

// transferSums has one transfer for each route. A route without a source stands for drops. The zero value is ready for use.
type transferSums struct {
	byRoute map[route]admin.Transfer
	counted map[routedPublisher]bool
}

type routedPublisher struct {
	route     route
	publisher peer.ID
}

func (s *transferSums) add(r route, key segmentKey, bytes uint64) {
	if s.byRoute == nil {
		s.byRoute, s.counted = make(map[route]admin.Transfer), make(map[routedPublisher]bool)
	}
	t := s.byRoute[r]
	t.Kind, t.Indexer, t.From = admin.TransferCopy, r.To, r.From
	if r.From == "" {
		t.Kind = admin.TransferDrop
	}
	if p := (routedPublisher{r, key.publisher}); !s.counted[p] {
		s.counted[p] = true
		t.AddPublisher(key.publisher)
	}
	if key.id != (segment.ID{}) {
		t.Segments++
	}
	t.Bytes += bytes
	s.byRoute[r] = t
}

func (s *transferSums) sorted() []admin.Transfer {
	return slices.SortedFunc(maps.Values(s.byRoute), func(a, b admin.Transfer) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Indexer, b.Indexer), cmp.Compare(a.From, b.From))
	})
}
