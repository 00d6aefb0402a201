package plan

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// zoned returns an indexer like the function ours does, and uses the first letter of id as its zone. The indexer's publishers have no load,
// so the planner does not move them for balance.
func zoned(id, roles string) Indexer {
	ix := ours(id, roles)
	ix.Zone = id[:1]
	for i := range ix.Held {
		ix.Held[i].Load, ix.Held[i].Mark = 0, fmt.Sprint(ix.Held[i].Height)
	}
	return ix
}

func withoutZones(v View) View {
	v.Indexers = slices.Clone(v.Indexers)
	for i := range v.Indexers {
		v.Indexers[i].Zone = ""
	}
	return v
}

func TestPlanWithZones(t *testing.T) {
	pool := func(indexers ...Indexer) View { return View{Indexers: indexers, Replication: 2, Moves: -1} }
	with := func(v View, change func(*View)) View {
		change(&v)
		return v
	}
	wanted := func(v *View) { v.Wanted = ids("p") }
	noMoves := func(v *View) { v.Moves = 0 }
	lost := func(ix *Indexer) { ix.Reachable, ix.Lost = false, true }
	full := func(ix *Indexer) { ix.Frozen = true }
	draining := func(ix *Indexer) { ix.Draining = true }
	preset := func(ix *Indexer) { ix.Presets = ids("p") }
	imported := func(ix *Indexer) { ix.Held[0].OffChain, ix.Held[0].OffChainParts = true, []string{"import"} }

	for _, tc := range []struct {
		name           string
		view           View
		want, zoneless string // the plans with and without the zones
	}{
		{"a new publisher",
			with(pool(zoned("a1", ""), zoned("a2", ""), zoned("b1", "")), wanted), "p>a1 p>b1", "p>a1 p>a2"},
		{"one zone still has two replicas",
			with(pool(zoned("a1", ""), zoned("a2", ""), but(zoned("b1", ""), full)), wanted), "p>a1 p>a2", "p>a1 p>a2"},
		{"a standby is not used for its zone",
			with(pool(zoned("a1", ""), zoned("a2", ""), but(zoned("b1", ""), func(ix *Indexer) { ix.Standby = true })), wanted),
			"p>a1 p>a2", "p>a1 p>a2"},
		{"a zone comes before a preference",
			pool(zoned("a1", "p"), but(zoned("a2", ""), func(ix *Indexer) { ix.Preferred = ids("p") }), zoned("b1", "")), "p>b1", "p>a2"},
		{"pins win",
			with(pool(but(zoned("a1", "p"), preset), but(zoned("a2", "p"), preset), zoned("b1", "")), func(v *View) { v.Bound = ids("p") }),
			"", ""},
		{"a lost owner",
			pool(zoned("a1", "p"), zoned("a2", ""), but(zoned("b1", "p"), lost), zoned("b2", "")), "p>b2", "p>a2"},
		{"two frozen owners do not swap zones",
			pool(but(zoned("b1", "p:-4"), full), zoned("b2", ""), but(zoned("c1", "p:-3"), full), zoned("c2", ""), zoned("c3", ""),
				but(zoned("a1", ""), full)), "p>b2<b1 p>c2<c1", "p>b2<b1 p>c2<c1"},
		{"a frozen owner",
			pool(zoned("a1", "p"), zoned("a2", ""), but(zoned("b1", "p:-4"), full), zoned("b2", "")), "p>b2<b1", "p>a2<b1"},
		{"a drain",
			pool(zoned("a1", "p"), zoned("a2", ""), but(zoned("b1", "p"), draining), zoned("b2", "")), "p>b2<b1", "p>a2<b1"},
		{"owners in one zone",
			pool(zoned("a1", "p"), zoned("a2", "p"), zoned("b1", "")), "p>b1<a1", ""},
		{"a lost owner does not prevent the move",
			pool(zoned("a1", "p"), zoned("a2", "p"), but(zoned("b1", "p"), lost), zoned("b2", "")), "p>b2<a1", ""},
		{"no move while the other owner is down",
			pool(zoned("a1", "p"), down(zoned("a2", "p")), zoned("b1", "")), "", ""},
		{"no move without rebalancing",
			with(pool(zoned("a1", "p"), zoned("a2", "p"), zoned("b1", "")), noMoves), "", ""},
		{"backfills use the moves first",
			with(pool(zoned("a1", "p q:-4"), zoned("a2", "p q"), zoned("b1", "q:4")), func(v *View) { v.Moves = 1 }), "q^b1", ""},
		{"a replica may span zones",
			pool(zoned("a1", "p:-4"), zoned("b1", "p:4"), zoned("c1", "p")), "", ""},
		{"three replicas of a range are not in two zones",
			with(pool(zoned("a1", "p:-4"), zoned("a2", "p"), zoned("b1", "p:-4"), zoned("b2", "p"), zoned("c1", "p:4")),
				func(v *View) { v.Replication = 3 }), "p^c1", ""},
		{"off-chain content in one zone",
			pool(but(zoned("a1", "p"), imported), but(zoned("a2", "p:-4"), imported), zoned("b1", "p")), "p^b1", ""},
		{"off-chain content goes to another zone",
			with(pool(zoned("a1", "p"), but(zoned("a2", "p:-4"), imported), zoned("b1", "p")), noMoves), "p^b1", "p^a1"},
		{"a drain waits for the other zone, even without rebalancing",
			with(pool(zoned("a1", "p"), zoned("a2", "p:-4"), zoned("b1", "p:4"), but(zoned("b2", "p:-4"), draining)), noMoves),
			"p^b1", "p!b2"},
		{"the last indexer of a zone can be drained",
			pool(zoned("a1", "p"), zoned("a2", "p"), but(zoned("b1", "p:-4"), draining)), "p!b1", "p!b1"},
		{"a zone returns",
			pool(zoned("a1", "p"), zoned("a2", "p"), zoned("b1", "p")), "p-a2", "p-b1"},
		{"a zone that returns catches up first",
			pool(zoned("a1", "p"), zoned("a2", "p"), but(zoned("b1", "p"), func(ix *Indexer) { ix.Held[0].Height = 3 })), "", "p-b1"},
	} {
		if got := text(Plan(tc.view)); got != tc.want {
			t.Errorf("%s: got the plan %q, want %q", tc.name, got, tc.want)
		}
		if got := text(Plan(withoutZones(tc.view))); got != tc.zoneless {
			t.Errorf("%s, without zones: got the plan %q, want %q", tc.name, got, tc.zoneless)
		}
	}
}

func TestCleanupKeepsTheOnlyReplicaOutsideAZone(t *testing.T) {
	v := View{Replication: 2, Indexers: []Indexer{zoned("a1", "p"), zoned("a2", "p"), zoned("a3", "p:-4"), zoned("b1", "p:-4")}}
	if got, want := text(Surplus(v)), "p!a3"; got != want {
		t.Errorf("got the cleanup %q, want %q", got, want)
	}
	if got, want := text(Surplus(withoutZones(v))), "p!a3 p!b1"; got != want {
		t.Errorf("without zones: got the cleanup %q, want %q", got, want)
	}
}

// Zones a and b each have two replicas of the older range, so two would survive the loss of either. Zone c must still keep its own.
func TestCleanupKeepsARangeInItsThirdZone(t *testing.T) {
	v := View{Replication: 3, Indexers: []Indexer{
		zoned("a1", "p"), zoned("a2", "p"), zoned("b1", "p"), zoned("b2", "p"), zoned("c1", "p:4"), zoned("c2", "p:-4"),
	}}
	if got := text(Surplus(v)); got != "" {
		t.Errorf("got the cleanup %q, want none", got)
	}
	v.Indexers[4] = zoned("c1", "p")
	if got, want := text(Surplus(v)), "p!c2"; got != want {
		t.Errorf("after a backfill in zone c: got the cleanup %q, want %q", got, want)
	}
}

// TestBalanceWithinUnequalZones uses two replicas and two zones, so the only indexer of zone a carries half of the total load. The
// planner must still move publishers to a new, empty indexer in zone b.
func TestBalanceWithinUnequalZones(t *testing.T) {
	var names []string
	for n := range 60 {
		names = append(names, fmt.Sprint("p", n))
	}
	v := View{Replication: 2, Moves: -1}
	for id, publishers := range map[string][]string{"a1": names, "b1": names[:20], "b2": names[20:40], "b3": names[40:], "b4": nil} {
		v.Indexers = append(v.Indexers, but(ours(id, strings.Join(publishers, " ")), func(ix *Indexer) { ix.Zone = id[:1] }))
	}
	v = apply(v, Plan(v))
	for id, least := range map[peer.ID]int{"a1": 60, "b1": 12, "b2": 12, "b3": 12, "b4": 12} {
		owned := slices.DeleteFunc(slices.Clone(v.find(id).Held), func(h Held) bool { return h.Role != admin.RoleOwner })
		if len(owned) < least {
			t.Errorf("%s owns %d publishers, want at least %d", string(id), len(owned), least)
		}
	}
	if steps := Plan(v); len(steps) > 0 {
		t.Errorf("got the further steps %s", text(steps))
	}
}

func TestAdviceKeepsZones(t *testing.T) {
	v := View{Replication: 2}
	for n, id := range []string{"b1", "a1", "a2", "a3"} {
		v.Indexers = append(v.Indexers, but(zoned(id, ""), func(ix *Indexer) { ix.Watched, ix.Room, ix.Stored = true, 100, int64(n) }))
	}
	if got := Advise(v).Indexer; got != "a1" {
		t.Errorf("got the advice to remove %q, want a1, because b1 is the last of its zone", string(got))
	}
}

// zoneHistory applies plans to a pool whose indexers execute every step.
type zoneHistory struct {
	t   *testing.T
	r   *rand.Rand
	v   View
	ads int
	log []string
}

func (h *zoneHistory) fail(format string, args ...any) {
	h.t.Helper()
	for _, ix := range h.v.Indexers {
		h.log = append(h.log, fmt.Sprintf("%s in %q: frozen %t, draining %t, lost %t", string(ix.ID), ix.Zone, ix.Frozen, ix.Draining, ix.Lost))
		for _, held := range ix.Held {
			h.log = append(h.log, fmt.Sprint("\t", string(held.Publisher), " ", held.Role, " ", held.Ranges, held.spans))
		}
	}
	h.t.Fatalf("%s, with %d replicas, after\n%s", fmt.Sprintf(format, args...), h.v.Replication, strings.Join(h.log, "\n"))
}

// order returns a layout that lists all ads at which ranges end, the oldest first.
func (h *zoneHistory) order() *admin.Layout {
	layout := new(admin.Layout)
	for n := range h.ads {
		layout.Order = append(layout.Order, fmt.Sprint("ad", n+1))
	}
	return layout
}

// finishBackfill stores the content that step s has asked for: the whole chain, or a span from the top of a hole to the nearest stop.
func (h *zoneHistory) finishBackfill(held *Held, s Step) {
	held.Filling = false
	request := FillOf(s)
	if request == nil {
		held.Ranges = []admin.Range{{}}
		return
	}
	span, order := admin.Range{To: request.Top}, h.order().Order
	for _, ad := range order[:slices.Index(order, request.Top)] {
		if slices.Contains(request.Stops, ad) {
			span.From = ad
		}
	}
	held.spans, held.filled = append(slices.Clone(held.spans), span), true
}

// replicas counts the complete replicas of p. It ignores the indexers in the given zones.
func (h *zoneHistory) replicas(p peer.ID, without ...string) int {
	parts := []holdings.Part{holdings.Part{Layout: h.order()}.OrderOnly()}
	for _, ix := range h.v.Indexers {
		if held := ix.held(p); held != nil && !ix.Lost && (ix.Zone == "" || !slices.Contains(without, ix.Zone)) {
			parts = append(parts, holdings.Part{Ranges: held.Ranges, Spans: held.spans})
		}
	}
	return holdings.Copies(parts, admin.Range{}, 0, h.v.Replication)
}

// worstCase returns the number of replicas of p that remain after the loss of any one zone.
func (h *zoneHistory) worstCase(p peer.ID) int {
	fewest := h.v.Replication
	for _, ix := range h.v.Indexers {
		fewest = min(fewest, h.replicas(p, ix.Zone))
	}
	return fewest
}

// usableZones counts the zones in which an indexer accepts publishers.
func (h *zoneHistory) usableZones() int {
	zones := make(map[string]bool)
	for _, ix := range h.v.Indexers {
		if ix.acceptsPublishers() {
			zones[ix.Zone] = true
		}
	}
	return len(zones)
}

// execute applies the steps, and checks that no move or release reduces a publisher's redundancy.
func (h *zoneHistory) execute(steps []Step) {
	h.log = append(h.log, text(steps))
	for _, s := range steps {
		p := s.Publisher
		replicas, worstCase := h.replicas(p), min(h.worstCase(p), h.usableZones()-1, h.v.Replication-1)
		if s.Kind == Handoff || s.Kind == Close {
			// The indexer that stops ingesting ends its open range. Use a new ad as the end, so that no other range ends there.
			stopping := h.v.find(cmp.Or(s.From, s.Indexer)).held(p)
			if last := len(stopping.Ranges) - 1; stopping.Ranges[last].To == "" {
				stopping.Ranges = append(slices.Clone(stopping.Ranges[:last]), admin.Range{From: stopping.Ranges[last].From, To: h.newAd()})
			}
		}
		h.v = apply(h.v, []Step{s})
		if held := h.v.find(s.Indexer).held(p); held != nil {
			held.Height, held.Mark, held.Current, held.Weight = 5, "5", true, 1
			held.Load, held.layout = float64(p[0]%4), h.order()
			if held.Filling {
				h.finishBackfill(held, s)
			}
		}
		if !IsMove(s.Why) && s.Kind != Release {
			continue
		}
		if got := h.replicas(p); got < replicas {
			h.fail("%s leaves %d of %d replicas", text([]Step{s}), got, replicas)
		}
		if got := h.worstCase(p); got < worstCase {
			h.fail("after %s, %d replicas survive a zone, and before it %d", text([]Step{s}), got, worstCase)
		}
	}
}

func (h *zoneHistory) newAd() string {
	h.ads++
	return fmt.Sprint("ad", h.ads)
}

// settle executes plans until they are empty.
func (h *zoneHistory) settle() {
	for range 200 {
		h.v.Moves = 1 + h.r.IntN(5)
		steps := Plan(h.v)
		if len(steps) == 0 {
			return
		}
		drains := slices.ContainsFunc(h.v.Indexers, func(ix Indexer) bool { return ix.Draining })
		if moves := slices.DeleteFunc(slices.Clone(steps), func(s Step) bool { return !IsMove(s.Why) }); len(moves) > h.v.Moves && !drains {
			h.fail("got the moves %s, want at most %d", text(moves), h.v.Moves)
		}
		h.execute(steps)
	}
	h.fail("the plans do not end")
}

// disturb makes one random change to the pool.
func (h *zoneHistory) disturb(newZone func() string) {
	ix := &h.v.Indexers[h.r.IntN(len(h.v.Indexers))]
	event := []string{"add", "freeze", "drain", "lose", "lose zone", "return", "clean"}[h.r.IntN(7)]
	h.log = append(h.log, event+" "+string(ix.ID))
	switch event {
	case "add":
		id := fmt.Sprint("i", len(h.v.Indexers))
		h.v.Indexers = append(h.v.Indexers, but(ours(id, ""), func(ix *Indexer) { ix.Zone = newZone() }))
	case "freeze":
		ix.Frozen = true
		for i, held := range ix.Held {
			if last := len(held.Ranges) - 1; last >= 0 && held.Ranges[last].To == "" {
				ix.Held[i].Ranges = append(slices.Clone(held.Ranges[:last]), admin.Range{From: held.Ranges[last].From, To: h.newAd()})
			}
		}
	case "drain":
		ix.Draining = true
	case "lose", "lose zone", "return":
		for i := range h.v.Indexers {
			other := &h.v.Indexers[i]
			if other == ix || event != "lose" && other.Zone == ix.Zone && ix.Zone != "" {
				other.Lost, other.Reachable = event != "return", event == "return"
			}
		}
	case "clean":
		h.execute(Surplus(h.v))
	}
}

// TestRandomPoolsSurviveAZone applies random events to a pool without zones, then assigns zones and applies more events. Each time the
// plans have converged, the replicas must be spread over as many zones as possible.
func TestRandomPoolsSurviveAZone(t *testing.T) {
	r := seeded(t)
	for range soak(300, 5000) {
		h := &zoneHistory{t: t, r: r, v: View{Replication: 2 + r.IntN(2), Wanted: ids("p q r s t u")}}
		for n := range 3 + r.IntN(5) {
			h.v.Indexers = append(h.v.Indexers, ours(fmt.Sprint("i", n), ""))
		}
		for range r.IntN(4) {
			h.settle()
			h.disturb(func() string { return "" })
		}
		h.settle()
		zones := 2 + r.IntN(3)
		newZone := func() string { return fmt.Sprint("zone ", r.IntN(zones)) }
		for i := range h.v.Indexers {
			h.v.Indexers[i].Zone = newZone()
		}
		for range 6 {
			h.settle()
			h.checkSpread()
			h.disturb(newZone)
		}
	}
}

// checkSpread checks a pool whose plans have converged. Each publisher must have the desired number of replicas, spread over as many zones
// as possible, unless the pool has too few usable indexers.
func (h *zoneHistory) checkSpread() {
	usable := len(slices.DeleteFunc(slices.Clone(h.v.Indexers), func(ix Indexer) bool { return !ix.acceptsPublishers() }))
	for _, p := range h.v.Wanted {
		if got, want := h.replicas(p), min(h.v.Replication, usable); got < want {
			h.fail("%s has %d replicas, want %d", string(p), got, want)
		}
		if got, want := h.worstCase(p), min(h.v.Replication, h.usableZones())-1; got < want {
			h.fail("%d replicas of %s survive a zone, want %d", got, string(p), want)
		}
		if min(h.v.Replication, h.usableZones()) > 2 {
			h.checkTwoZonesMayFail(p)
		}
	}
	for _, ix := range h.v.Indexers {
		if ix.Draining && !ix.Lost && len(ix.Held) > 0 && usable >= h.v.Replication {
			h.fail("the drain of %s does not end", string(ix.ID))
		}
	}
}

// checkTwoZonesMayFail checks that p keeps a complete replica after the loss of any two zones.
func (h *zoneHistory) checkTwoZonesMayFail(p peer.ID) {
	for _, a := range h.v.Indexers {
		for _, b := range h.v.Indexers {
			if h.replicas(p, a.Zone, b.Zone) == 0 {
				h.fail("%s does not survive the loss of %q and %q", string(p), a.Zone, b.Zone)
			}
		}
	}
}
