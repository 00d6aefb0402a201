package plan

import (
	"fmt"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

// filler returns an indexer that can fill ranges, and has the given room. It is frozen if it has none. Each word of the content describes
// the publisher p: "a..b" is a range, "+a..b" a span, and "-a..b" a borrowed range. An indexer with content has stored 100 bytes.
func filler(id string, room int64, content string) Indexer {
	ix := Indexer{ID: peer.ID(id), Reachable: true, Frozen: room == 0, Room: room}
	ix.Full = ix.Frozen
	if content == "" {
		return ix
	}
	role := admin.PublisherRole{Publisher: "p", Role: admin.RoleHolder, Mark: "head", Height: 9, Multihashes: 10}
	for word := range strings.FieldsSeq(content) {
		from, to, _ := strings.Cut(strings.TrimLeft(word, "+-"), "..")
		r := admin.Range{From: from, To: to}
		switch word[0] {
		case '+':
			role.Spans = append(role.Spans, r)
		case '-':
			role.Borrowed = append(role.Borrowed, r)
		default:
			role.Ranges = append(role.Ranges, r)
		}
		if to == "" {
			role.Role = admin.RoleOwner
		}
	}
	ix.Stored, ix.Held = 100, []Held{HeldOf(&role, false)}
	return ix
}

func TestHolesAreFilledWhereTheyFit(t *testing.T) {
	changed := func(ix Indexer, change func(*Indexer)) Indexer {
		change(&ix)
		return ix
	}
	lose := func(ix *Indexer) { ix.Lost, ix.Reachable = true, false }
	drain := func(ix *Indexer) { ix.Draining = true }
	fill := func(ix *Indexer) { ix.Held[0].Filling = true }
	hasFilled := func(ix *Indexer) { ix.Held[0].filled = true }
	tooFull := func(ix *Indexer) { ix.Held[0].unfilledTo, ix.Held[0].unfilledBytes = "z", 70 }
	// The other replica is complete in all cases. Its owner has the most room, but must not get a second replica of anything.
	complete := []Indexer{filler("B", 0, "..y"), filler("F", 9000, "y..")}
	for _, test := range []struct {
		name     string
		indexers []Indexer
		want     string
	}{
		{
			"an owner with ample room gets only the lost range",
			[]Indexer{filler("A", 0, "..x"), changed(filler("C", 0, "x..z"), lose), filler("E", 1000, "z.."), filler("N", 2000, "")},
			"E fills up to z, stopping at [x]",
		},
		{
			"an empty indexer gets the range if the owner has little room",
			[]Indexer{changed(filler("A", 0, "..x"), lose), filler("C", 0, "x..z"), filler("E", 50, "z.."), filler("N", 100, "")},
			"N fills up to x, stopping at []",
		},
		{
			"the rest of a partly filled range follows",
			[]Indexer{filler("A", 0, "..x"), filler("E", 50, "z.."), filler("N", 0, "+cut..z")},
			"E fills up to cut, stopping at [x]",
		},
		{
			"an indexer that froze during a fill is not waited for",
			[]Indexer{changed(filler("A", 0, "..x"), fill), filler("E", 50, "z.."), filler("N", 100, "")},
			"N fills up to z, stopping at [x]",
		},
		{
			"a borrowed range is replaced",
			[]Indexer{changed(filler("A", 0, "+gap..x"), lose), filler("E", 50, ".. -gap..x"), filler("N", 100, "")},
			"N fills up to x, stopping at [gap]",
		},
		{
			"fills do not continue past the start of a borrowed range",
			[]Indexer{
				filler("A", 0, "+a..c"), changed(filler("C", 0, "+b..d +a..b"), hasFilled), filler("E", 50, ".. -c..d -a..c"), filler("N", 100, ""),
			},
			"",
		},
		{
			"a drain leaves room on an owner that is needed",
			[]Indexer{changed(filler("A", 0, "..x"), drain), filler("E", 50, "x..")},
			"E fills up to x, stopping at [], keeping room",
		},
		{
			"an owner that has copied one span gets another whose order is unknown",
			[]Indexer{changed(filler("A", 0, "+a..b +c..d"), drain), changed(filler("E", 50, ".. +c..d -a..b -c..d"), hasFilled)},
			"E fills up to b, stopping at [d a c], keeping room",
		},
		{
			"a range that fits nowhere is reported",
			[]Indexer{filler("A", 0, "..x"), changed(filler("E", 50, "z.."), tooFull)},
			"70 bytes are unfilled",
		},
		{
			"a lender completes the replica",
			[]Indexer{filler("A", 0, "+gap..x"), filler("E", 50, ".. -gap..x"), filler("N", 100, "")},
			"",
		},
	} {
		d := Decide(View{Indexers: append(test.indexers, complete...), Replication: 2})
		var got []string
		for _, s := range d.Steps {
			text := fmt.Sprintf("%s at %s", s.Kind, string(s.Indexer))
			if r := FillOf(s); r != nil {
				text = fmt.Sprintf("%s fills up to %s, stopping at %v", string(s.Indexer), r.Top, r.Stops)
				if r.KeepsRoom {
					text += ", keeping room"
				}
			}
			got = append(got, text)
		}
		if d.Unfilled.Publishers > 0 {
			got = append(got, fmt.Sprintf("%d bytes are unfilled", d.Unfilled.Bytes))
		}
		if got := strings.Join(got, "; "); got != test.want {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}
}

func TestLenderIsHandedOffAgainIfItsSuccessorHasNothing(t *testing.T) {
	lender, empty := filler("A", 0, "+gap..x"), filler("B", 0, "+gap..x")
	empty.Held = []Held{HeldOf(&admin.PublisherRole{Publisher: "p", Role: admin.RoleHolder, Continued: "A"}, false)}
	steps := Decide(View{Indexers: []Indexer{lender, empty, filler("N", 100, "")}, Replication: 1}).Steps
	if len(steps) != 1 || steps[0].Kind != Handoff || steps[0].From != "A" {
		t.Errorf("got the steps %+v, want a handoff from A", steps)
	}
}

// TestFrozenOwnerIsHandedOffBeforeItsPredecessors has a publisher that has not advertised since its first handoff, so that its later
// owners have no ranges.
func TestFrozenOwnerIsHandedOffBeforeItsPredecessors(t *testing.T) {
	first, second, third := filler("A", 0, "..x"), filler("B", 0, "..x"), filler("C", 0, "x..")
	second.Held[0].Ranges, second.Held[0].Continued, third.Held[0].Continued = nil, "A", "B"
	steps := Decide(View{Indexers: []Indexer{first, second, third, filler("N", 100, "")}, Replication: 1}).Steps
	if len(steps) != 1 || steps[0].Kind != Handoff || steps[0].From != "C" {
		t.Errorf("got the steps %+v, want a handoff from C", steps)
	}
}

// The predecessor of the owner F has left the pool, so nothing reserves B for F, and the other owner uses it in place of the draining C.
// F must then get A and the fills of C's ranges, or those are copied to one indexer after another.
func TestCompleteReplicaLeavesWhatItDoesNotNeed(t *testing.T) {
	continuing := func(ix Indexer, previous peer.ID) Indexer {
		ix.Held[0].Continued = previous
		return ix
	}
	draining, filled := continuing(filler("C", 0, "..w x..y"), "A"), filler("N", 200, "+x..y")
	draining.Draining, filled.Held[0].filled = true, true
	d := Decide(View{Replication: 2, Indexers: []Indexer{
		filler("A", 0, "+w..x +y..z"), draining, continuing(filler("E", 50, "z.."), "C"),
		filler("B", 0, "..w w..z"), continuing(filler("F", 1, "z.."), "removed"), filled,
	}})
	if len(d.Steps) != 1 || d.Steps[0].Indexer != "N" || FillOf(d.Steps[0]) == nil || FillOf(d.Steps[0]).Top != "w" {
		t.Errorf("got the steps %+v and %d unfilled bytes, want N to fill up to w", d.Steps, d.Unfilled.Bytes)
	}
}

// Either of the unfrozen indexers could continue the first replica, but B has a range of the second.
func TestSuccessorIsNoPartOfAnotherReplica(t *testing.T) {
	indexers := []Indexer{filler("A", 0, ".."), filler("B", 9000, "..x"), filler("C", 1000, "x.."), filler("N", 1000, "")}
	indexers[3].Stored = 5000
	if got, want := summarize(Plan(View{Indexers: indexers, Replication: 2})), "handoff at N"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A drained indexer can have parts of both replicas. One empty indexer takes all of them, because they do not overlap.
func TestOneIndexerReplacesPartsOfBothReplicas(t *testing.T) {
	drained := filler("D", 50, "..x +y..z")
	drained.Draining = true
	between := filler("B", 0, "x..z")
	between.Held[0].layout = &admin.Layout{Runs: []admin.Range{{From: "x", To: "y"}, {From: "y", To: "z"}}}
	d := Decide(View{Replication: 2, Indexers: []Indexer{
		drained, filler("A", 0, "..y"), between, filler("E", 1, "z.."), filler("F", 1, "z.."), filler("N", 100, "+y..z"),
	}})
	if len(d.Steps) != 1 || d.Steps[0].Indexer != "N" || FillOf(d.Steps[0]) == nil || FillOf(d.Steps[0]).Top != "x" {
		t.Errorf("got the steps %+v and %d unfilled bytes, want N to fill up to x", d.Steps, d.Unfilled.Bytes)
	}
}

// The successors of both holders have left the pool, and both holders have followed the chain to its head.
func TestHandoffContinuesTheNewestContent(t *testing.T) {
	older, newer := filler("A", 0, "..x"), filler("B", 0, "+x..y y..z")
	older.Held[0].layout = &admin.Layout{Heights: map[string]uint64{"x": 2}}
	newer.Held[0].layout = &admin.Layout{Heights: map[string]uint64{"x": 2, "y": 4, "z": 7}}
	steps := Plan(View{Indexers: []Indexer{older, newer, filler("N", 100, "")}, Replication: 1})
	if len(steps) != 1 || steps[0].Kind != Handoff || steps[0].From != "B" {
		t.Errorf("got the steps %+v, want a handoff from B", steps)
	}
}

// No range adjoins the borrowed one, but it is part of the open range, so N's copy of the older content cannot overlap it.
func TestBorrowedRangeIsNewerThanTheTakeover(t *testing.T) {
	copied := filler("N", 100, "+..x")
	copied.Held[0].filled = true
	steps := Plan(View{Indexers: []Indexer{copied, filler("E", 1, "x.. -y..z")}, Replication: 1})
	if len(steps) != 1 || steps[0].Indexer != "N" || FillOf(steps[0]).Top != "z" {
		t.Errorf("got the steps %+v, want N to fill up to z", steps)
	}
}

// B and C name each other as predecessors, so only A seems to lack a successor. The content after A has enough replicas.
func TestHandoffSkipsAnOutdatedSource(t *testing.T) {
	holder := func(id string, previous peer.ID, content string, heights map[string]uint64) Indexer {
		ix := filler(id, 0, content)
		ix.Held[0].Continued, ix.Held[0].layout = previous, &admin.Layout{Heights: heights}
		return ix
	}
	steps := Plan(View{Replication: 1, Indexers: []Indexer{
		holder("A", "", "+..w", map[string]uint64{"w": 2}), holder("B", "C", "x..y", map[string]uint64{"y": 6}),
		holder("C", "B", "w..x y..z", map[string]uint64{"z": 8}), filler("N", 100, ""),
	}})
	if len(steps) != 1 || steps[0].Kind != Handoff || steps[0].From != "C" {
		t.Errorf("got the steps %+v, want a handoff from C", steps)
	}
}
