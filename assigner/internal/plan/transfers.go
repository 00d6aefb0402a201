package plan

import (
	"cmp"
	"maps"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/content/segment"
	place "github.com/signpost-index/signpost/internal/replicas/placement"
)

// Route is the target and the source of a copy.
type Route struct{ To, From peer.ID }

// Workload sums up the copies and drops that a pool with segments has yet to finish.
type Workload struct {
	// Transfers has one element for each route, and one for each indexer that drops anything. It is sorted.
	Transfers []admin.Transfer
	Drains    map[peer.ID]DrainWork
}

// DrainWork is the content that a draining indexer cannot drop yet.
type DrainWork struct {
	Bytes uint64
	// ByRoute has the part of Bytes for which copies have been ordered. A segment with several copies is divided among them.
	ByRoute map[Route]uint64
}

// segmentKey identifies a segment in a pool. The zero ID stands for the publisher's log.
type segmentKey struct {
	publisher peer.ID
	id        segment.ID
}

// workloadOf returns the value of Decision.Workload. It includes the drops that members have begun, which a plan need not repeat.
func workloadOf(pool *place.Pool, steps []place.Step) Workload {
	var sums transferSums
	routes, dropped := make(map[segmentKey][]Route), make(map[peer.ID]map[segmentKey]bool)
	for _, s := range steps {
		switch key := (segmentKey{s.Publisher, s.Segment}); s.Verb {
		case place.Copy:
			route := Route{To: s.Member, From: s.Source}
			routes[key] = append(routes[key], route)
			sums.add(route, key, s.Bytes)
		case place.Drop, place.Disown:
			if dropped[s.Member] == nil {
				dropped[s.Member] = make(map[segmentKey]bool)
			}
			dropped[s.Member][key] = true
		}
	}

	drains := make(map[peer.ID]DrainWork)
	for _, m := range pool.Members {
		drain := DrainWork{ByRoute: make(map[Route]uint64)}
		for publisher, report := range m.Reports {
			if log := (segmentKey{publisher: publisher}); dropped[m.ID][log] || report.Role == segment.LeavingOwner && !m.IsDown {
				sums.add(Route{To: m.ID}, log, report.LogBytes())
			}
			for id, h := range report.Segments {
				switch key := (segmentKey{publisher, id}); {
				case dropped[m.ID][key] || h.IsLeaving && !m.IsDown:
					sums.add(Route{To: m.ID}, key, h.Bytes)
				case m.IsDraining:
					drain.Bytes += h.Bytes
					for _, route := range routes[key] {
						drain.ByRoute[route] += h.Bytes / uint64(len(routes[key]))
					}
				}
			}
		}
		if m.IsDraining {
			drains[m.ID] = drain
		}
	}
	return Workload{Transfers: sums.sorted(), Drains: drains}
}

// transferSums has one transfer for each route. A route without a source stands for drops. The zero value is ready for use.
type transferSums struct {
	byRoute map[Route]admin.Transfer
	counted map[routedPublisher]bool
}

type routedPublisher struct {
	route     Route
	publisher peer.ID
}

func (s *transferSums) add(route Route, key segmentKey, bytes uint64) {
	if s.byRoute == nil {
		s.byRoute, s.counted = make(map[Route]admin.Transfer), make(map[routedPublisher]bool)
	}
	t := s.byRoute[route]
	t.Kind, t.Indexer, t.From = admin.TransferCopy, route.To, route.From
	if route.From == "" {
		t.Kind = admin.TransferDrop
	}
	if p := (routedPublisher{route, key.publisher}); !s.counted[p] {
		s.counted[p] = true
		t.AddPublisher(key.publisher)
	}
	if key.id != (segment.ID{}) {
		t.Segments++
	}
	t.Bytes += bytes
	s.byRoute[route] = t
}

func (s *transferSums) sorted() []admin.Transfer {
	return slices.SortedFunc(maps.Values(s.byRoute), func(a, b admin.Transfer) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Indexer, b.Indexer), cmp.Compare(a.From, b.From))
	})
}
