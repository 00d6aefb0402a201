package plan

import (
	"cmp"
	"maps"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/internal/content/segment"
	place "github.com/signpost-index/signpost/internal/replicas/placement"
)

// orderBook collects the steps of a plan into one order for each indexer and publisher.
type orderBook struct {
	t      *tally
	pool   *place.Pool
	orders map[peer.ID]map[peer.ID]*roleops.Order // by indexer and publisher
	sizes  map[peer.ID]int                        // see roleops.MaxOrderedSegments
}

// order returns the order to which a step is to be added. If the indexer has too many, the result is discarded, and a later plan repeats
// the step.
func (b *orderBook) order(indexer, p peer.ID) *roleops.Order {
	if b.orders == nil {
		b.orders, b.sizes = make(map[peer.ID]map[peer.ID]*roleops.Order), make(map[peer.ID]int)
	}
	if b.sizes[indexer] == roleops.MaxOrderedSegments {
		return new(roleops.Order)
	}
	b.sizes[indexer]++
	if b.orders[indexer] == nil {
		b.orders[indexer] = make(map[peer.ID]*roleops.Order)
	}
	order := b.orders[indexer][p]
	if order == nil {
		order = &roleops.Order{Publisher: p, Quorum: b.pool.Quorum(p)}
		for _, c := range b.t.placements[p] {
			if c.on.ID != indexer && c.on.Reachable && !c.on.Lost && !c.on.isForeign {
				order.Others = append(order.Others, c.on.ID)
			}
		}
		b.orders[indexer][p] = order
	}
	return order
}

func (b *orderBook) add(s place.Step) {
	switch order := b.order(s.Member, s.Publisher); s.Verb {
	case place.Disown:
		order.Disown = true
	case place.Copy:
		items := b.t.heldBy(b.t.indexer(s.Source), s.Publisher).report().Segments[s.Segment].Items
		order.Copies = append(order.Copies, roleops.Copy{Segment: s.Segment, Source: s.Source, Items: items, Bytes: s.Bytes})
	case place.Abandon:
		order.Abandon = append(order.Abandon, s.Segment)
	case place.Drop:
		order.Drop = append(order.Drop, s.Segment)
	}
}

// addCensus orders a census from the reader of a publisher's chain, if it may have anything to adopt, replace or kill.
func (b *orderBook) addCensus(p peer.ID) {
	for _, c := range b.t.placements[p] {
		if c.log == nil || c.log.Duty != place.Read || !c.on.Reachable || c.on.isForeign {
			continue
		}
		lost := b.missedMembers(p, c.log.Report)
		if len(lost) == 0 && !b.pool.NeedsCensus(p, c.log.Report) {
			continue
		}
		census := b.pool.Census(p, c.log.Report)
		b.order(c.on.ID, p).Census = &roleops.Census{Available: census.Available, Replicated: census.Replicated, Lost: lost}
	}
}

// missedMembers returns the lost indexers that have had items of a publisher that the others do not, or may have had.
func (b *orderBook) missedMembers(p peer.ID, reader segment.Report) (lost []roleops.LostMember) {
	if b.t.count(p, func(c placement) bool { return c.on.Lost }) == 0 {
		return nil
	}
	var others []segment.Report
	for _, c := range b.t.placements[p] {
		if !c.on.Lost {
			others = append(others, c.report())
		}
	}
	for _, c := range b.t.placements[p] {
		if c.on.Lost && c.log != nil && (c.on.IsGone || !place.Covers(others, c.log.Report)) {
			hasUnknownItems := !place.Covers(append(slices.Clip(others), place.Logged(reader)), c.log.Report)
			lost = append(lost, roleops.LostMember{ID: c.on.ID, Remains: c.log.Remains, HasUnknownItems: hasUnknownItems})
		}
	}
	return lost
}

// byIndexer returns the value of Decision.Orders.
func (b *orderBook) byIndexer() map[peer.ID][]roleops.Order {
	all := make(map[peer.ID][]roleops.Order, len(b.orders))
	for indexer, orders := range b.orders {
		for order := range maps.Values(orders) {
			all[indexer] = append(all[indexer], *order)
		}
		slices.SortFunc(all[indexer], func(x, y roleops.Order) int { return cmp.Compare(x.Publisher, y.Publisher) })
	}
	return all
}
