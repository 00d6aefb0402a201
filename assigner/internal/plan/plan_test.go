package plan

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// ids returns a peer ID for each word. The words are the raw bytes of the IDs, so the IDs sort like the words.
func ids(words string) []peer.ID {
	var out []peer.ID
	for w := range strings.FieldsSeq(words) {
		out = append(out, peer.ID(w))
	}
	return out
}

// holding returns the publishers that an indexer without the roles API owns. Each word has the form "p" for publisher p, or "p<F" if the
// indexer took p over from the frozen indexer F.
func holding(words string) []Held {
	var out []Held
	for w := range strings.FieldsSeq(words) {
		publisher, frozen, _ := strings.Cut(w, "<")
		out = append(out, Held{Publisher: peer.ID(publisher), IsOwner: true, Chain: ChainProgress{Continued: peer.ID(frozen)}})
	}
	return out
}

// active returns a reachable indexer without the roles API, like storetheindex.
func active(id, assigned string) Indexer {
	return Indexer{ID: peer.ID(id), Reachable: true, Plain: true, Held: holding(assigned)}
}

func frozen(id, assigned string) Indexer {
	ix := active(id, assigned)
	ix.Frozen = true
	return ix
}

func down(ix Indexer) Indexer {
	ix.Reachable = false
	return ix
}

func but(ix Indexer, change func(*Indexer)) Indexer {
	change(&ix)
	return ix
}

// ours returns a Signpost indexer. Each word of roles describes what the indexer has of one publisher p, whose chain has two segments:
//   - "p": an owner with both
//   - "p:-+": an owner with only the second
//   - "p.+-": a holder with only the first
func ours(id, roles string) Indexer {
	ix := Indexer{ID: peer.ID(id), Reachable: true, Room: -1, SegmentRoom: -1}
	for w := range strings.FieldsSeq(roles) {
		h, items := Held{Publisher: peer.ID(w), IsOwner: !strings.Contains(w, "."), HasLog: true, Load: 1, Weight: 1}, "++"
		if i := strings.IndexAny(w, ":."); i >= 0 {
			h.Publisher, items = peer.ID(w[:i]), w[i+1:]
		}
		h.Log.Segments = make(segment.Holdings)
		for n, item := range items {
			h.Log.Segments[segment.ID{Born: segment.Time(n + 1)}] = holdingOf(item == '+')
		}
		if h.IsOwner {
			h.Log.Role = segment.Owner
		}
		ix.Held = append(ix.Held, h)
	}
	return ix
}

// holdingOf returns what an indexer has of a segment with one item.
func holdingOf(hasItem bool) segment.Holding {
	if !hasItem {
		return segment.Holding{Applied: 1, Live: 1, LiveItems: 1}
	}
	return segment.Holding{Applied: 1, Live: 1, LiveItems: 1, Have: 1, Needs: 1, Items: 1, Bytes: 100}
}

// loaded returns an indexer that owns one publisher for each load. Their names are its ID followed by "a", "b" and so on.
func loaded(id string, loads ...float64) Indexer {
	ix := ours(id, "")
	for n, load := range loads {
		h := ours(id, id+string(rune('a'+n))).Held[0]
		h.Load = load
		ix.Held = append(ix.Held, h)
	}
	return ix
}

// describe formats the steps of a plan, followed by its work: "p-A" (drop the log), "p+A" (copy segments) and "p/A" (drop segments).
func describe(v View) string {
	d := Decide(v)
	words := strings.Fields(text(d.Steps))
	signs := map[placement.Verb]string{placement.Disown: "-", placement.Copy: "+", placement.Drop: "/"}
	for _, s := range d.Work {
		if w := string(s.Publisher) + signs[s.Verb] + string(s.Member); !d.IsOnHold && !slices.Contains(words, w) {
			words = append(words, w)
		}
	}
	return strings.Join(words, " ")
}

// text formats steps as "p>A" (assign), "p>A<F" (handoff) and "p!A" (release).
func text(steps []Step) string {
	signs := map[Kind]string{Assign: ">", Handoff: ">", Release: "!"}
	var words []string
	for _, s := range steps {
		w := string(s.Publisher) + signs[s.Kind] + string(s.Indexer)
		if s.Kind == Handoff {
			w += "<" + string(s.From)
		}
		words = append(words, w)
	}
	return strings.Join(words, " ")
}

func TestPlan(t *testing.T) {
	standby := func(ix *Indexer) { ix.Standby = true }
	preset := func(p string) func(*Indexer) { return func(ix *Indexer) { ix.Presets = ids(p) } }
	prefers := func(p string) func(*Indexer) { return func(ix *Indexer) { ix.Preferred = ids(p) } }
	refuses := func(p string) func(*Indexer) { return func(ix *Indexer) { ix.Refused = ids(p) } }
	spent := func(p string) func(*Indexer) { return func(ix *Indexer) { ix.Spent = ids(p) } }
	drained := func(ix *Indexer) { ix.Draining = true }
	empty := func(ix *Indexer) { ix.Held[0].Chain.IsEmpty = true }
	at := func(mark string) func(*Indexer) {
		return func(ix *Indexer) { ix.Held[0].Chain.Mark, ix.Held[0].Chain.IsCurrent = mark, true }
	}

	tests := []struct {
		name string
		view View
		want string
	}{
		{"an empty pool has nothing to do", View{Wanted: ids("p")}, ""},
		{"publishers are spread within one plan",
			View{Indexers: []Indexer{active("A", ""), active("B", ""), active("C", "")}, Wanted: ids("p q r s t u")},
			"p>A q>B r>C s>A t>B u>C"},
		{"the least loaded is filled first",
			View{Indexers: []Indexer{active("A", "a b"), active("B", "c")}, Wanted: ids("p q r")},
			"p>B q>A r>B"},
		{"an assigned publisher stays", View{Indexers: []Indexer{active("A", "p"), active("B", "")}, Wanted: ids("p")}, ""},
		{"a copy on an indexer that is down counts",
			View{Indexers: []Indexer{down(active("A", "p")), active("B", "")}, Wanted: ids("p")}, ""},
		{"an indexer that is down gets nothing",
			View{Indexers: []Indexer{down(active("A", "")), active("B", "a b c")}, Wanted: ids("p")}, "p>B"},
		{"a frozen indexer gets nothing",
			View{Indexers: []Indexer{frozen("A", ""), active("B", "a b c")}, Wanted: ids("p")}, "p>B"},
		{"a preferring indexer comes before a less loaded one",
			View{Indexers: []Indexer{active("A", ""), but(active("B", "a b"), prefers("p"))}, Wanted: ids("p q")},
			"p>B q>A"},
		{"a standby waits while others can take the publisher",
			View{Indexers: []Indexer{but(but(active("A", ""), standby), prefers("p")), active("B", "a b")}, Wanted: ids("p")},
			"p>B"},
		{"a standby steps in when no other can",
			View{Indexers: []Indexer{but(active("A", ""), standby), frozen("B", "q"), down(active("C", "r"))}, Wanted: ids("p")},
			"p>A q>A<B"},
		{"a preset publisher goes to its presets only",
			View{Indexers: []Indexer{active("A", ""), but(active("B", "a b"), preset("p"))}, Wanted: ids("p q"), Bound: ids("p")},
			"p>B q>A"},
		{"a preset publisher waits for its preset",
			View{Indexers: []Indexer{active("A", ""), down(but(active("B", ""), preset("p")))}, Wanted: ids("p"), Bound: ids("p")}, ""},
		{"a preset of a member never read binds too",
			View{Indexers: []Indexer{active("A", "")}, Wanted: ids("p q"), Bound: ids("p")}, "q>A"},
		{"an assignment against the preset does not count",
			View{Indexers: []Indexer{active("A", "p"), but(active("B", ""), preset("p"))}, Bound: ids("p")}, "p>B"},
		{"an indexer that refused is passed over",
			View{Indexers: []Indexer{but(active("A", ""), refuses("p")), active("B", "a b")}, Wanted: ids("p q")}, "p>B q>A"},
		{"replication takes different indexers",
			View{Indexers: []Indexer{active("A", ""), active("B", ""), active("C", "")}, Wanted: ids("p q r"), Replication: 2},
			"p>A p>B q>C q>A r>B r>C"},
		{"replication larger than the pool takes all",
			View{Indexers: []Indexer{active("A", ""), active("B", "")}, Wanted: ids("p"), Replication: 5}, "p>A p>B"},
		{"a standby makes up for replication",
			View{Indexers: []Indexer{active("A", "p"), but(active("S", ""), standby)}, Replication: 2}, "p>S"},
		{"a raised replication covers publishers known only by assignment",
			View{Indexers: []Indexer{active("A", "p"), active("B", "")}, Replication: 2}, "p>B"},

		{"an unread member holds up a new publisher",
			View{Indexers: []Indexer{active("A", "")}, Wanted: ids("p"), Unread: 1}, ""},
		{"an unread member holds up a handoff, which may be done",
			View{Indexers: []Indexer{frozen("A", "p"), active("B", "")}, Unread: 1}, ""},
		{"an unread member holds up further replicas",
			View{Indexers: []Indexer{active("A", "p"), active("B", ""), active("C", "")}, Replication: 3, Unread: 1}, ""},

		{"publishers of a frozen indexer are spread",
			View{Indexers: []Indexer{frozen("F", "p q r s"), active("A", "a"), active("B", "b c")}},
			"p>A<F q>A<F r>B<F s>A<F"},
		{"handoffs and assignments share the load",
			View{Indexers: []Indexer{frozen("F", "z"), active("A", ""), active("B", "")}, Wanted: ids("p")}, "p>A z>B<F"},
		{"a finished handoff is not repeated",
			View{Indexers: []Indexer{frozen("F", "p"), active("A", "p<F"), active("B", "")}, Wanted: ids("p")}, ""},
		{"a finished handoff whose target is down is not repeated",
			View{Indexers: []Indexer{frozen("F", "p"), down(active("A", "p<F")), active("B", "")}, Wanted: ids("p")}, ""},
		{"another active copy continues a frozen one",
			View{Indexers: []Indexer{frozen("F", "p"), active("A", "p"), active("B", "")}}, ""},
		{"with replication a lost copy is made up for by handoff",
			View{Indexers: []Indexer{frozen("F", "p"), active("A", "p"), active("B", "")}, Replication: 2}, "p>B<F"},
		{"a chain of handoffs goes on from its end",
			View{Indexers: []Indexer{frozen("E", "p"), frozen("F", "p<E"), active("A", "")}}, "p>A<F"},
		{"an indexer that came back from frozen is its own continuation",
			View{Indexers: []Indexer{active("F", "p"), frozen("A", "p<F"), active("B", "")}}, ""},
		{"two frozen copies make two handoffs",
			View{Indexers: []Indexer{frozen("E", "p"), frozen("F", "p"), active("A", ""), active("B", "")}, Replication: 2},
			"p>A<E p>B<F"},
		{"a frozen indexer that is down is waited for",
			View{Indexers: []Indexer{down(frozen("F", "p")), active("A", "")}, Wanted: ids("p")}, ""},
		{"nowhere to hand off to leaves it undone",
			View{Indexers: []Indexer{frozen("F", "p"), frozen("G", ""), down(active("A", ""))}, Wanted: ids("p q")}, ""},
		{"after a handoff that came to nothing the publisher is assigned",
			View{Indexers: []Indexer{but(frozen("F", "p"), spent("p")), active("A", "")}}, "p>A"},
		{"a pinned owner reads the whole chain, because the other may not keep it",
			View{Indexers: []Indexer{frozen("F", "p"), active("A", ""), but(active("B", "a"), preset("p"))}, Bound: ids("p")}, "p>B"},
		{"a handoff passes over who refused",
			View{Indexers: []Indexer{frozen("F", "p"), but(active("A", ""), refuses("p")), active("B", "a")}}, "p>B<F"},

		{"a drained indexer keeps its publisher while another fetches the chain",
			View{Indexers: []Indexer{but(but(active("A", "p"), at("2")), drained), but(active("B", "p"), at("1"))}}, ""},
		{"and is let go when that one has as much",
			View{Indexers: []Indexer{but(but(active("A", "p"), at("2")), drained), but(active("B", "p"), at("2"))}}, "p!A"},
		{"but not when that one went on from it and lacks the beginning",
			View{Indexers: []Indexer{but(but(active("A", "p"), at("2")), drained), but(active("B", "p<A"), at("2"))}}, ""},
		{"which an indexer with room then fetches",
			View{Indexers: []Indexer{but(but(active("A", "p"), at("2")), drained), but(active("B", "p<A"), at("2")), ours("C", "")}}, "p>C"},
		{"also that of a frozen one, and the whole chain",
			View{Indexers: []Indexer{but(but(frozen("A", "p"), at("2")), drained), but(active("B", "p<A"), at("3")), active("C", "")}}, "p>C"},
		{"once",
			View{Indexers: []Indexer{but(but(frozen("A", "p"), at("2")), drained), but(active("B", "p<A"), at("3")), ours("C", "p:")}}, ""},
		{"and then the drained one is let go, and both go on",
			View{Indexers: []Indexer{but(but(frozen("A", "p"), at("2")), drained), but(active("B", "p<A"), at("3")), but(ours("C", "p"), at("3"))}}, "p!A"},
		{"a drained indexer that has nothing of a publisher is let go at once",
			View{Indexers: []Indexer{but(but(active("A", "p"), empty), drained), active("B", "p")}}, "p!A"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if tt.view.Replication == 0 {
				tt.view.Replication = 1
			}
			if diff := cmp.Diff(tt.want, describe(tt.view)); diff != "" {
				t.Errorf("plan (-want +got):\n%s", diff)
			}
		})
	}
}

func TestPlanOfSignpostIndexers(t *testing.T) {
	lost := func(ix *Indexer) { ix.Reachable, ix.Lost = false, true }
	drained := func(ix *Indexer) { ix.Draining = true }
	paused := func(ix *Indexer) { ix.NoNew = true }
	frozen := func(ix *Indexer) { ix.Frozen, ix.Full = true, true }
	standby := func(ix *Indexer) { ix.Standby = true }
	preset := func(ix *Indexer) { ix.Presets = ids("p") }
	prefers := func(ix *Indexer) { ix.Preferred = ids("p") }
	refuses := func(ix *Indexer) { ix.Refused = ids("p") }
	unproven := func(ix *Indexer) { ix.Held[0].Unproven = true }
	stale := func(ix *Indexer) { ix.Held[0].Stale, ix.Held[0].Unproven = true, true }
	pool := func(indexers ...Indexer) View { return View{Indexers: indexers, Replication: 1} }
	wanted := func(publishers string) func(*View) { return func(v *View) { v.Wanted = ids(publishers) } }
	pinned := func(v *View) { v.Bound = ids("p") }
	for _, tt := range []struct {
		name   string
		view   View
		change func(*View)
		want   string
	}{
		{"publishers are spread within one plan", pool(ours("A", ""), ours("B", "")), wanted("p q r s"), "p>A q>B r>A s>B"},
		{"the least loaded is filled first", pool(ours("A", "a b"), ours("B", "c")), wanted("p q r"), "p>B q>A r>B"},
		{"a preferring indexer comes first", pool(ours("A", ""), but(ours("B", "a b"), prefers)), wanted("p"), "p>B"},
		{"an indexer that has refused is passed over", pool(but(ours("A", ""), refuses), ours("B", "a")), wanted("p"), "p>B"},
		{"a standby waits for the others", pool(but(ours("A", ""), standby), ours("B", "a b")), wanted("p"), "p>B"},
		{"a standby steps in", pool(but(ours("A", ""), standby), but(ours("B", "p"), frozen)), nil, "p>A"},
		{"a frozen owner gets a successor", pool(but(ours("A", "p"), frozen), ours("B", "")), nil, "p>B"},
		{"and then drops only its log", pool(but(ours("A", "p:+-"), frozen), ours("B", "p:-+")), nil, "p-A"},
		{"a holder that has thawed stays one", pool(ours("A", "p.+-"), ours("B", "p:-+")), nil, ""},
		{"a holder becomes an owner if no other can", pool(ours("A", "p.+-"), but(ours("B", "p:-+"), frozen)), nil, "p>A"},
		{"one of two owners leaves", pool(ours("A", "p"), ours("B", "p")), nil, "p-B p/B"},
		{"an indexer that is down keeps its publishers", pool(down(ours("A", "p")), ours("B", "")), wanted("new"), "new>B"},
		{"a lost owner is replaced", pool(but(ours("A", "p"), lost), ours("B", "")), nil, "p>B"},
		{"a drained owner's publisher moves", pool(but(ours("A", "p"), drained), ours("B", "")), nil, "p>B p+B"},
		{"a drained holder keeps what the others lack", pool(but(ours("A", "p.+-"), drained), ours("B", "p:-+")), nil, "p+B"},
		{"and drops it once they have it", pool(but(ours("A", "p.+-"), drained), ours("B", "p")), nil, "p/A"},
		{"a paused drain moves nothing", pool(but(ours("A", "p"), paused), ours("B", "a b")), wanted("new"), "new>B"},
		{"a pinned publisher moves to its indexer", pool(ours("A", "p"), but(ours("B", ""), preset)), pinned, "p>B"},
		{"or waits for it", pool(ours("A", "p"), down(but(ours("B", ""), preset))), pinned, ""},
		{"one publisher may have more replicas", pool(ours("A", "p q"), ours("B", "")),
			func(v *View) { v.Copies = map[peer.ID]int{"q": 2} }, "q>B q+B"},
		{"a publisher without ads is released", pool(but(ours("A", "p:"), stale)), nil, "p!A"},
		{"unless it is announced", pool(but(ours("A", "p:"), stale)), wanted("p"), ""},
		{"unproven publishers are limited", pool(but(ours("A", "p:"), unproven), ours("B", "q")),
			func(v *View) { v.Wanted, v.MaxStrangers = ids("r s t"), 2 }, "r>A"},
		{"denied publishers are left alone", pool(but(ours("A", "p"), frozen), ours("B", "")),
			func(v *View) { v.Wanted, v.Denied = ids("q"), ids("p q") }, ""},
		{"and those with steps in progress", pool(but(ours("A", "p"), frozen), ours("B", "")), func(v *View) { v.Busy = ids("p") }, ""},
		{"an unread member holds up copies", pool(ours("A", "p"), ours("B", "")), func(v *View) { v.Replication, v.Unread = 2, 1 }, ""},
	} {
		if tt.change != nil {
			tt.change(&tt.view)
		}
		if got := describe(tt.view); got != tt.want {
			t.Errorf("%s: got the plan %q, want %q", tt.name, got, tt.want)
		}
	}
}

// TestNewOwnerNeedsNoCopies covers the assignment of many publishers. The second owner's report is then often older than the reader's
// first segment, and its next one takes long.
func TestNewOwnerNeedsNoCopies(t *testing.T) {
	reader := ours("A", "p:+")
	reader.Held[0].Log.Open = segment.ID{Born: 1}
	for name, tt := range map[string]struct {
		second Indexer
		want   string
	}{
		"responds":         {ours("B", "p:"), ""},
		"is slow":          {but(down(ours("B", "p:")), func(ix *Indexer) { ix.Slow = true }), ""},
		"is down":          {down(ours("B", "p:")), "p+C"},
		"has missed items": {ours("B", "p:-"), "p+B"},
	} {
		if got := describe(View{Indexers: []Indexer{reader, tt.second, ours("C", "")}, Replication: 2}); got != tt.want {
			t.Errorf("an owner that %s: got the plan %q, want %q", name, got, tt.want)
		}
	}
}

// TestBalanceTakesFewMoves checks that the planner chooses moves that both relieve an overloaded indexer and fill the underloaded
// indexers.
func TestBalanceTakesFewMoves(t *testing.T) {
	for _, c := range []struct {
		name     string
		indexers []Indexer
		want     string
	}{
		{"one is empty", []Indexer{loaded("A", 40, 30, 20, 10), loaded("B", 40, 30, 20, 10), loaded("C")}, "Aa>C Bc>C"},
		{"the one that fits", []Indexer{loaded("A", 60, 40), loaded("B", 20, 20, 20), loaded("C", 10, 10)}, "Ab>C"},
		{"more than the giver can spare, which gets something else",
			[]Indexer{loaded("A", 62, 8, 8, 8, 8, 8), loaded("B", 40, 30, 29), loaded("C")}, "Aa>C Bc>A"},
	} {
		if got := describe(View{Replication: 1, Moves: -1, Indexers: c.indexers}); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

// TestBalanceIgnoresBriefOutage checks that a briefly unreachable indexer keeps its share of the load, so that the shares of the others do
// not change.
func TestBalanceIgnoresBriefOutage(t *testing.T) {
	v := View{Replication: 1, Moves: -1}
	v.Indexers = []Indexer{loaded("A", 300), loaded("B", 10, 40, 40, 40), loaded("C", 50, 50), loaded("D", 50, 50)}
	a := &v.Indexers[0]
	for what, c := range map[string]struct {
		change func()
		moves  bool
	}{
		"up":     {func() {}, false},
		"down":   {func() { a.Reachable = false }, false},
		"frozen": {func() { a.Frozen = true }, true},
	} {
		*a = Indexer{ID: "A", Reachable: true, Room: -1, SegmentRoom: -1, Held: a.Held}
		c.change()
		moves := slices.ContainsFunc(Decide(v).Steps, func(s Step) bool { return s.Why == ReasonBalance })
		if moves != c.moves {
			t.Errorf("%s: load moves: %v, want %v", what, moves, c.moves)
		}
	}
}

// TestPlanAcceptsLargestFacts checks that plans are valid for the most extreme values that the assigner passes to the planner.
func TestPlanAcceptsLargestFacts(t *testing.T) {
	v := View{Replication: 1, Moves: -1, Indexers: []Indexer{ours("A", "p q"), ours("B", "")}}
	v.Indexers[0].Held[0].Load = 1e12
	for _, s := range Decide(v).Steps {
		if broken := brokenRule(v, s); broken != "" {
			t.Errorf("%s: %s", text([]Step{s}), broken)
		}
	}
}

// TestPlanNeverMovesTwoReplicasToOneIndexer overloads both owners of each publisher, and offers only one other indexer to move to. The plan
// must not move both replicas of a publisher to that indexer.
func TestPlanNeverMovesTwoReplicasToOneIndexer(t *testing.T) {
	v := View{Replication: 2, Moves: -1, Indexers: []Indexer{ours("A", "p q r s"), ours("B", "p q r s"), ours("C", "")}}
	moved := make(map[Step]bool)
	for _, s := range Decide(v).Steps {
		to := Step{Publisher: s.Publisher, Indexer: s.Indexer}
		if moved[to] {
			t.Errorf("%s gets %s twice", s.Indexer, s.Publisher)
		}
		moved[to] = true
	}
	if len(moved) == 0 {
		t.Error("nothing moves, so this shows nothing")
	}
}
