package rangetest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/load"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// sequence is one random history of a chain.
type sequence struct {
	rand    *rand.Rand
	c       *chain
	members []member
	log     []string
}

// A step changes the chain or the member m, and may use another member. It returns a description, or "" if it does not apply.
type step struct {
	name   string
	weight int
	run    func(q *sequence, m, other member) string
}

var steps = []step{
	{"publish", 6, (*sequence).publish},
	{"fork", 1, (*sequence).fork},
	{"open", 1, (*sequence).open},
	{"ingest", 8, (*sequence).ingest},
	{"catch up", 5, (*sequence).catchUp},
	{"freeze", 2, (*sequence).freeze},
	{"unfreeze", 4, (*sequence).unfreeze},
	{"hand off", 6, (*sequence).handOff},
	{"skip ahead", 2, (*sequence).skipAhead},
	{"fill", 8, (*sequence).fill},
	{"backfill", 2, (*sequence).backfill},
	{"drop", 4, (*sequence).drop},
}

var stepsWithMerges = append(slices.Clip(steps), step{"merge", 6, (*sequence).merge})

func pick[T any](q *sequence, from []T) T { return from[q.rand.IntN(len(from))] }

func (q *sequence) publish(_, _ member) (text string) {
	for range 1 + q.rand.IntN(4) {
		text += q.publishAfter(q.c.head())
	}
	return text
}

// publishAfter publishes an ad that usually has a new context, and otherwise removes or extends an older one.
func (q *sequence) publishAfter(prev int) string {
	a := ad{prev: prev, context: q.c.head() + 1}
	if kind := q.rand.IntN(10); kind < 4 && prev != 0 {
		a.context, a.isRemoval = q.c.ads[pick(q, q.c.ancestors(prev))].context, kind < 3
	}
	q.c.publish(a)
	if a.isRemoval {
		return fmt.Sprintf(" %d:-c%d", q.c.head(), a.context)
	}
	return fmt.Sprintf(" %d:+c%d", q.c.head(), a.context)
}

func (q *sequence) fork(_, _ member) string {
	ads := q.c.ancestors(q.c.head())
	if len(ads) < 5 || !*forks {
		return ""
	}
	prev := pick(q, ads[1:5])
	return fmt.Sprintf("after %d:%s", prev, q.publishAfter(prev))
}

func (q *sequence) open(m, _ member) string {
	if m.isOwner() || m.s.Frozen.Load() {
		return ""
	}
	m.must(roles.On(m.s).Open([]peer.ID{q.c.id}, storetest.Time)...)
	return m.name
}

// ingest does some of a member's work, in a random order.
func (q *sequence) ingest(m, _ member) string {
	if !m.hasRole() {
		return ""
	}
	limit := 1 + q.rand.IntN(8)
	m.read(limit)
	m.reprocess()
	var applied []int
	for _, ad := range m.backlog() {
		if q.rand.IntN(3) > 0 {
			m.apply(ad)
			applied = append(applied, q.c.numbers[ad.Ad])
		}
	}
	return fmt.Sprintf("%s reads up to %d ads, applies %v", m.name, limit, applied)
}

func (q *sequence) catchUp(m, _ member) string {
	if !m.hasRole() {
		return ""
	}
	m.catchUp()
	return m.name
}

func (q *sequence) freeze(m, _ member) string {
	if !m.hasRole() || m.s.Frozen.Load() {
		return ""
	}
	m.must(roles.On(m.s).Freeze(storetest.Time))
	return m.name
}

func (q *sequence) unfreeze(m, _ member) string {
	if !m.s.Frozen.Load() {
		return ""
	}
	m.must(roles.On(m.s).Unfreeze())
	return m.name
}

func (q *sequence) handOff(m, next member) string {
	if !m.isOwner() || next.isOwner() || next.s.Frozen.Load() {
		return ""
	}
	closed := must(roles.On(m.s).CloseRoles([]peer.ID{q.c.id}, storetest.Time))[0]
	o := roles.Takeover{Publisher: q.c.id, From: peer.ID(m.name), Time: storetest.Time, Spans: closed.Spans}
	if closed.Ad.Defined() {
		o.Mark, o.Height = rows.AdRef{Ad: closed.Ad, Pos: walkStride}, closed.Height
		o.Place = m.known().Runs.At(closed.Pos)
	}
	m.must(roles.On(next.s).TakeOver([]roles.Takeover{o})...)
	return fmt.Sprintf("%s to %s at %d, lends %s", m.name, next.name, q.c.numbers[closed.Ad], q.c.format(closed.Spans...))
}

// isRefusal reports whether a store has declined a request, which it may always do.
func isRefusal(err error) bool {
	refusals := []error{exchange.ErrChainBusy, exchange.ErrUnplaced, engine.ErrFrozen, rows.ErrInvalid}
	return slices.ContainsFunc(refusals, func(refusal error) bool { return errors.Is(err, refusal) })
}

// orderOf returns what the source tells m about the place of an ad.
func orderOf(m, source member, ad cid.Cid) exchange.Order {
	return must(load.On(source.s).OrderOf(m.c.id, ad, must(load.On(m.s).Landmarks(m.c.id))))
}

func (q *sequence) skipAhead(m, other member) string {
	if !m.isOwner() || !other.isOwner() {
		return ""
	}
	to := other.role().Stand
	if to.Height <= m.role().Height {
		return ""
	}
	place := other.known().Runs.At(to.Pos)
	point := exchange.ReadPoint{Ad: to.Ad, Height: to.Height, Chain: place.Chain, ChainHeight: place.Height}
	err := load.On(m.s).SkipAhead(q.c.id, point, orderOf(m, other, to.Ad), storetest.Time)
	if isRefusal(err) {
		return ""
	}
	m.must(err)
	return fmt.Sprintf("%s to %d", m.name, q.c.numbers[to.Ad])
}

// fill asks a member for a part of a range that the source claims. The member may divide a range of its own instead.
func (q *sequence) fill(m, source member) string {
	claimed := source.claims()
	if len(claimed) == 0 || m.s.Frozen.Load() {
		return ""
	}
	top := pick(q, claimed)
	ancestors := q.c.ancestors(top)
	request := exchange.FillRequest{Top: q.c.cids[top], Height: uint64(len(ancestors))}
	if stop := q.c.ads[pick(q, ancestors)].prev; stop != 0 {
		request.Stops = []cid.Cid{q.c.cids[stop]}
	}
	bulk := load.On(m.s)
	text := fmt.Sprintf("%s from %s, top %d", m.name, source.name, top)
	if !m.hasRole() {
		point, ok, err := load.On(source.s).ReadPoint(q.c.id)
		if !ok || point.Height < request.Height {
			return ""
		}
		m.must(err, bulk.Hold(q.c.id, point, nil, storetest.Time))
		text += fmt.Sprintf(", holds from %d", q.c.numbers[point.Ad])
	}
	err := m.requestFill(source, request)
	if isRefusal(err) {
		return text + ", refuses"
	}
	m.must(err)
	stored, ok := bulk.TransferOf(q.c.id)
	if !ok || stored.Extent != exchange.OneRange {
		return text + ", divides"
	}
	return text + q.transfer(m, source, stored)
}

// requestFill requests a range as an indexer does if it cannot reach the publisher, and so has asked the source where the range belongs.
func (m member) requestFill(source member, request exchange.FillRequest) error {
	bulk, order := load.On(m.s), orderOf(m, source, request.Top)
	request.FollowsCheckpoint = slices.Contains(order.Older, m.known().Progress.Mark.Ad)
	err := bulk.RequestFill(m.c.id, request)
	if errors.Is(err, exchange.ErrUnplaced) {
		request.Order = &order
		err = bulk.RequestFill(m.c.id, request)
	}
	return err
}

// transfer copies the range that a member has requested, or lets it fetch the range from the publisher.
func (q *sequence) transfer(m, source member, request exchange.Transfer) string {
	part, ok, err := load.On(source.s).SectionTo(q.c.id, request.Top, m.known().Progress.Mark.Ad, request.Stops)
	m.must(err)
	if !ok || q.rand.IntN(4) == 0 {
		m.must(load.On(m.s).FillByCopy(q.c.id, request.Top, false))
		return ", fetches"
	}
	m.copyFrom(source, request.Top, part)
	return fmt.Sprintf(", copies after %d (behind: %t)", q.c.numbers[part.From], part.Behind)
}

// backfill makes an owner copy or fetch the ads before its newest ranges.
func (q *sequence) backfill(m, source member) string {
	if !m.isOwner() || m.known().Assignment.Whole() || m.known().Assignment.Fill != nil || m.s.Frozen.Load() {
		return ""
	}
	err := load.On(m.s).BackfillByCopy([]peer.ID{q.c.id})[0]
	if isRefusal(err) || !m.known().Requests.IsCopying() {
		return ""
	}
	m.must(err)
	top := m.known().Requests.Fill.Top.Ad
	part, ok, err := load.On(source.s).PartTo(q.c.id, top, m.known().Progress.Mark.Ad, false)
	if !ok {
		m.must(err, load.On(m.s).FillByCopy(q.c.id, top, false))
		return fmt.Sprintf("%s fetches up to %d", m.name, q.c.numbers[top])
	}
	m.copyFrom(source, top, part)
	return fmt.Sprintf("%s from %s, %s", m.name, source.name, q.c.format(rows.Range{From: part.From, To: top}))
}

// drop drops a range without live content, or extends it over an older ad that has none.
func (q *sequence) drop(m, _ member) string {
	bulk, st := load.On(m.s), m.role()
	for _, r := range slices.Concat(st.Ranges, st.Spans) {
		if slices.ContainsFunc(q.c.between(r), q.c.isLive) || !bulk.MayReclaim(q.c.id, exchange.Section(r)) {
			continue
		}
		if before := q.c.numbers[r.From]; before != 0 && !q.c.isLive(before) && q.rand.IntN(2) == 0 {
			if err := bulk.ExtendRange(q.c.id, exchange.Section(r), q.c.cids[q.c.ads[before].prev]); !isRefusal(err) {
				m.must(err)
			}
			return fmt.Sprintf("%s extends %s", m.name, q.c.format(r))
		}
		m.must(bulk.DropRange(q.c.id, exchange.Section(r)))
		return fmt.Sprintf("%s drops %s", m.name, q.c.format(r))
	}
	return ""
}
