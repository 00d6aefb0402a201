package rangetest

import (
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/load"
	"github.com/signpost-index/signpost/store/internal/merge"
)

// This file has short histories of faults that random sequences have found. Unlike seeds, they keep their meaning if the steps change.

// newHistory returns a sequence with three members, of which the first owns the publisher.
func newHistory(t *testing.T) (q *sequence, a, b, c member) {
	q = &sequence{c: newChain(1)}
	for i, s := range openStores(t) {
		q.members = append(q.members, member{t: t, name: string(rune('A' + i)), s: s, c: q.c})
	}
	q.open(q.members[0], member{})
	return q, q.members[0], q.members[1], q.members[2]
}

// add publishes one ad for each of the contexts.
func (c *chain) add(contexts ...int) {
	for _, context := range contexts {
		c.publish(ad{prev: c.head(), context: context})
	}
}

func (c *chain) remove(context int) { c.publish(ad{prev: c.head(), context: context, isRemoval: true}) }

// mustRequest makes m request the ads in the interval (after, top], and returns the stored request.
func (m member) mustRequest(source member, after, top int) exchange.Transfer {
	m.t.Helper()
	request := exchange.FillRequest{Top: m.c.cids[top], Height: uint64(len(m.c.ancestors(top)))}
	if after != 0 {
		request.Stops = []cid.Cid{m.c.cids[after]}
	}
	m.must(m.requestFill(source, request))
	stored, _ := load.On(m.s).TransferOf(m.c.id)
	return stored
}

// mustCopy makes m copy the ads in the interval (after, top].
func (m member) mustCopy(source member, after, top int) {
	m.t.Helper()
	request := m.mustRequest(source, after, top)
	part, ok, err := load.On(source.s).SectionTo(m.c.id, request.Top, m.known().Progress.Mark.Ad, request.Stops)
	if !ok {
		m.t.Fatalf("%s does not offer the range (%d,%d]: %v", source.name, after, top, err)
	}
	m.copyFrom(source, request.Top, part)
}

// catchUpAndCheck also verifies that the member has no work left, because check would otherwise ignore removed content.
func (m member) catchUpAndCheck() {
	m.t.Helper()
	m.catchUp()
	if p := m.known(); p.Progress.Mark.Ad != m.c.cids[m.c.head()] || p.Unfinished() {
		m.t.Fatalf("%s has not caught up: %s", m.name, m.describe())
	}
	m.check()
}

// TestCheckpointBeforeTheSourcesTakeoverIsNoFork merges from an owner that has never read the target's checkpoint. The obstacle must be
// the one that lets the target skip ahead.
func TestCheckpointBeforeTheSourcesTakeoverIsNoFork(t *testing.T) {
	q, a, b, c := newHistory(t)
	d := member{t: t, name: "D", s: openStore(t), c: q.c}
	q.open(b, member{})
	q.c.add(1, 2, 3)
	a.catchUp()
	q.handOff(a, c)
	q.c.add(4, 5)
	b.catchUp()
	q.handOff(b, d)
	q.c.add(6, 7)
	d.catchUp()

	noPause := func() error { return nil }
	described := must(merge.On(d.s).Describe(t.Context(), c.summaries(), noPause))
	running := must(merge.On(c.s).Begin(t.Context(), described, func(_, _ peer.ID) bool { return true }, noPause))
	if got := running.Results()[0].Obstacle; got != exchange.OtherRange {
		t.Errorf("the obstacle is %q, want %q", got, exchange.OtherRange)
	}
}

// TestCopyOfAShorterBranchIsNewerThanTheCheckpoint copies a range of a new branch to a store whose checkpoint is higher, but abandoned.
func TestCopyOfAShorterBranchIsNewerThanTheCheckpoint(t *testing.T) {
	q, a, b, c := newHistory(t)
	q.c.add(1)
	a.catchUp()
	q.handOff(a, b)
	q.open(c, member{})
	q.c.add(2, 3, 4, 5)
	b.catchUp()
	c.catchUp()
	q.c.publish(ad{prev: 3, context: 2, isRemoval: true})
	c.catchUp()

	b.mustCopy(c, 3, 6)
	q.c.add(7)
	b.catchUpAndCheck()
}

// TestCopyWithinACopyGetsMissedRemovals copies a range from a lagging source. The range ends within one that the target has copied before.
func TestCopyWithinACopyGetsMissedRemovals(t *testing.T) {
	q, current, target, lagging := newHistory(t)
	q.open(lagging, member{})
	q.c.add(1)
	lagging.catchUp()
	q.c.remove(1)
	q.c.add(3, 4)
	current.catchUp()
	q.handOff(current, target)

	target.mustCopy(current, 0, 3)
	target.mustCopy(lagging, 0, 1)
	target.catchUpAndCheck()
}

// TestFetchedRangeIncludesContentOfACopy fetches a range with ads that the store has copied before, and so does not fetch again. A copy of
// the fetched range must have their content too.
func TestFetchedRangeIncludesContentOfACopy(t *testing.T) {
	for name, top := range map[string]int{"ends within the copy": 2, "encloses the copy": 4} {
		t.Run(name, func(t *testing.T) {
			q, a, b, c := newHistory(t)
			q.c.add(1, 2, 3, 4, 5)
			a.catchUp()
			q.handOff(a, b)
			b.mustCopy(a, 1, 3)
			b.must(load.On(b.s).FillByCopy(q.c.id, b.mustRequest(a, 0, top).Top, false))
			b.catchUpAndCheck()

			q.handOff(b, c)
			c.mustCopy(b, 0, top)
			c.catchUpAndCheck()
		})
	}
}

// TestRangeOfThisEpochSparesNoOlderContent leaves a store with content of an earlier epoch that is in none of its ranges. A loan then
// closes the first range of the new epoch, before the store has applied the removals that precede its takeover.
func TestRangeOfThisEpochSparesNoOlderContent(t *testing.T) {
	q, a, b, _ := newHistory(t)
	q.c.add(1, 2)
	a.read(1)
	a.apply(a.backlog()[0])
	q.handOff(a, b)
	a.catchUp()
	q.c.remove(2)
	b.catchUp()
	q.c.add(4, 5)
	b.read(1)
	b.apply(b.backlog()[0])
	q.freeze(b, member{})
	q.handOff(b, a)

	a.read(2)
	for _, pending := range a.backlog() {
		a.apply(pending)
	}
	a.catchUpAndCheck()
}

// TestBackfillDoesNotClaimAnAbandonedBranch fetches the ads before a takeover at a removal, which the publisher has since abandoned. The
// store has applied that removal, but the walk does not reach the ads before it.
func TestBackfillDoesNotClaimAnAbandonedBranch(t *testing.T) {
	q, a, b, _ := newHistory(t)
	q.c.add(1)
	a.catchUp()
	q.handOff(a, b)
	q.c.add(2, 3)
	q.c.remove(1)
	b.catchUp()
	a.read(3)
	q.handOff(b, a)
	a.catchUp()
	q.c.publish(ad{prev: 2, context: 5})
	a.catchUp()

	bulk := load.On(a.s)
	a.must(bulk.BackfillByCopy([]peer.ID{q.c.id})...)
	a.must(bulk.FillByCopy(q.c.id, q.c.cids[4], false))
	a.catchUpAndCheck()
}

// TestSkipAheadKeepsNewerLoans lets an owner without content skip to a checkpoint in a section that it has not read. It must not store the
// borrowed range after that section.
func TestSkipAheadKeepsNewerLoans(t *testing.T) {
	q, lender, owner, other := newHistory(t)
	q.open(other, member{})
	q.c.add(1, 2)
	other.catchUp()
	q.freeze(other, member{})
	q.c.add(3, 4, 5)
	other.catchUp()
	lender.read(2)
	for _, pending := range lender.backlog() {
		lender.apply(pending)
	}
	q.freeze(lender, member{})
	q.handOff(lender, owner)
	owner.read(2)
	for _, pending := range owner.backlog() {
		owner.apply(pending)
	}

	if q.skipAhead(owner, other) == "" {
		t.Fatal("the owner does not skip ahead")
	}
	owner.catchUpAndCheck()
	if !owner.finds(3) || owner.finds(5) {
		t.Errorf("the owner has ad 3: %t, and the borrowed ad 5: %t; want only ad 3", owner.finds(3), owner.finds(5))
	}
}
