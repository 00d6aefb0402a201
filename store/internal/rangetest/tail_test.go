package rangetest

import (
	"slices"
	"testing"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/internal/content/offchain"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/load"
)

// This file tests forks that abandon a tail. Ranges do not describe such a branch, so it is one off-chain part.

// applyExcept makes m read the chain, and apply all ads except the lost ones.
func (m member) applyExcept(lost ...int) {
	m.read(1000)
	for _, ad := range m.backlog() {
		if !slices.Contains(lost, m.c.numbers[ad.Ad]) {
			m.apply(ad)
		}
	}
}

// abandonTail makes a and b owners of the ads 1 to 6, except for the ones that each has lost, and then forks the chain after ad 2.
func abandonTail(q *sequence, a member, lostByA []int, b member, lostByB []int) {
	q.open(b, member{})
	q.c.add(1, 2, 3, 4, 5, 6)
	a.applyExcept(lostByA...)
	b.applyExcept(lostByB...)
	q.c.publish(ad{prev: 2, context: 7})
	a.applyExcept(lostByA...)
	b.applyExcept(lostByB...)
}

// mustCopyPart makes m copy an off-chain part.
func (m member) mustCopyPart(source member, name offchain.Name) {
	m.t.Helper()
	top := offchain.End(name)
	m.must(load.On(m.s).RequestFill(m.c.id, exchange.FillRequest{Top: top, OffChain: true}))
	part, ok, err := load.On(source.s).SectionTo(m.c.id, top, m.known().Progress.Mark.Ad, []cid.Cid{top})
	if !ok {
		m.t.Fatalf("%s does not offer the part %x: %v", source.name, name, err)
	}
	m.copyFrom(source, top, part)
}

// nameOfOnlyPart returns the name under which m offers its off-chain content.
func (m member) nameOfOnlyPart() offchain.Name {
	m.t.Helper()
	m.must(load.On(m.s).NameOffChain(m.c.id))
	names := m.known().Runs.LeftNames()
	if len(names) != 1 {
		m.t.Fatalf("%s has the off-chain parts %x, want one", m.name, names)
	}
	return names[0]
}

func TestCopyOfAnAbandonedTailOmitsTheChain(t *testing.T) {
	q, a, b, c := newHistory(t)
	abandonTail(q, a, []int{4}, b, []int{5})
	own := a.nameOfOnlyPart()
	a.mustCopyPart(b, b.nameOfOnlyPart())

	q.handOff(b, c)
	c.mustCopyPart(a, own)
	for n, want := range map[int]bool{1: false, 2: false, 3: true, 5: true, 6: true, 7: false} {
		if got := c.finds(n); got != want {
			t.Errorf("the copy has the content of ad %d: got %t, want %t", n, got, want)
		}
	}
}

func TestAbandonedTailsHaveEqualNamesOnlyForEqualContent(t *testing.T) {
	for name, tc := range map[string]struct {
		lostByA, lostByB []int
		wantEqual        bool
	}{
		"equal":                          {[]int{4}, []int{4}, true},
		"equal, and stuck at the fork":   {[]int{3}, []int{3}, true},
		"different tails":                {[]int{4}, []int{4, 5}, false},
		"different up to the checkpoint": {[]int{4}, []int{3, 4}, false},
	} {
		t.Run(name, func(t *testing.T) {
			q, a, b, _ := newHistory(t)
			abandonTail(q, a, tc.lostByA, b, tc.lostByB)
			if got := a.nameOfOnlyPart() == b.nameOfOnlyPart(); got != tc.wantEqual {
				t.Errorf("the names are equal: got %t, want %t", got, tc.wantEqual)
			}
			a.catchUpAndCheck()
			if a.nameOfOnlyPart() == b.nameOfOnlyPart() {
				t.Error("the names are equal, although only one store has fetched the lost ads")
			}
		})
	}
}

// TestOwnAbandonedTailIsNotCopiedAgain covers an assigner that has seen the fork in the report of only one replica.
func TestOwnAbandonedTailIsNotCopiedAgain(t *testing.T) {
	q, a, b, _ := newHistory(t)
	abandonTail(q, a, []int{4}, b, []int{4})
	bulk := load.On(b.s)
	b.must(bulk.RequestFill(q.c.id, exchange.FillRequest{Top: offchain.End(a.nameOfOnlyPart()), OffChain: true}))
	if _, isRequested := bulk.TransferOf(q.c.id); isRequested {
		t.Error("the store requests a part that it has")
	}
}

func TestCopyOfTheNewBranchOmitsAnAbandonedTail(t *testing.T) {
	for name, after := range map[string]int{"after the fork point": 2, "after the abandoned checkpoint": 3} {
		t.Run(name, func(t *testing.T) {
			q, a, b, c := newHistory(t)
			abandonTail(q, a, []int{4}, b, []int{4})
			q.handOff(b, c)
			c.mustCopy(a, after, 7)
			if c.finds(6) || !c.finds(7) {
				t.Errorf("the copy has the abandoned ad: %t, and the new ad: %t; want only the new ad", c.finds(6), c.finds(7))
			}
		})
	}
}

func TestCopyIncludesATailToWhichThePublisherHasReturned(t *testing.T) {
	q, a, b, c := newHistory(t)
	abandonTail(q, a, []int{4}, b, []int{4})
	q.c.publish(ad{prev: 6, context: 8})
	a.catchUp()
	b.catchUp()
	q.handOff(b, c)
	c.mustCopy(a, 2, 8)
	c.catchUpAndCheck()
}
