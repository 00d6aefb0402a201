package plan

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
	"github.com/signpost-index/signpost/internal/testutil/seedtest"
)

// seeded returns a random source and logs its seed. Set SIGNPOST_SEED to repeat a run.
func seeded(t *testing.T) *rand.Rand {
	seed := seedtest.Seed(t)
	return rand.New(rand.NewPCG(seed, 0))
}

// soak returns the number of iterations for a random test. It returns the second argument if SIGNPOST_SOAK is set. Otherwise it returns the
// first argument, or a fifth of it with -short.
func soak(usual, long int) int {
	if os.Getenv("SIGNPOST_SOAK") != "" {
		return long
	}
	if testing.Short() {
		return usual / 5
	}
	return usual
}

func (v *View) find(id peer.ID) *Indexer {
	return &v.Indexers[slices.IndexFunc(v.Indexers, func(ix Indexer) bool { return ix.ID == id })]
}

// roleFor returns the indexer's role for a publisher. If it has none, it becomes a holder without items.
func (ix *Indexer) roleFor(p peer.ID) *Held {
	i := slices.IndexFunc(ix.Held, func(h Held) bool { return h.Publisher == p })
	if i < 0 {
		i, ix.Held = len(ix.Held), append(ix.Held, ours("", string(p)+".--").Held[0])
	}
	return &ix.Held[i]
}

// apply executes a plan. A new owner of a publisher that no indexer has fetches its content.
func apply(v *View, d Decision, now time.Time) {
	for _, s := range d.Steps {
		h := v.find(s.Indexer).roleFor(s.Publisher)
		h.IsOwner, h.Log.Role, h.Since = true, segment.Owner, now
		if s.Why == ReasonNew {
			h.Log = ours("", "p").Held[0].Log
		}
	}
	for _, s := range d.Work {
		ix := v.find(s.Member)
		if h := ix.roleFor(s.Publisher); s.Verb == placement.Disown {
			h.IsOwner, h.Log.Role = false, segment.Holder
		} else {
			h.Log.Segments[s.Segment] = holdingOf(s.Verb == placement.Copy)
		}
		ix.Held = slices.DeleteFunc(ix.Held, func(h Held) bool { return !h.IsOwner && !h.Log.HasItems() })
	}
}

// settle executes plans until they are empty, and checks each of them.
func settle(t *testing.T, v *View) {
	t.Helper()
	for round := range 100 {
		before := fmt.Sprintf("%+v", *v)
		d := Decide(*v)
		if after := fmt.Sprintf("%+v", *v); after != before {
			t.Fatalf("Decide has changed its view\nfrom %s\nto   %s", before, after)
		}
		if got, other := describe(*v), describe(reversed(*v)); got != other {
			t.Fatalf("the order of the reports matters: got %q and %q for\n%s", got, other, before)
		}
		for _, s := range d.Steps {
			if broken := brokenRule(*v, s); broken != "" {
				t.Fatalf("%s: %s, for\n%s", text([]Step{s}), broken, before)
			}
		}
		if len(d.Steps)+len(d.Work) == 0 {
			return
		}
		apply(v, d, time.Now().Add(time.Duration(round)))
	}
	t.Fatalf("the plans do not end: got %q for\n%+v", describe(*v), *v)
}

func reversed(v View) View {
	v.Indexers, v.Wanted = slices.Clone(v.Indexers), slices.Clone(v.Wanted)
	slices.Reverse(v.Indexers)
	slices.Reverse(v.Wanted)
	for i := range v.Indexers {
		v.Indexers[i].Held = slices.Clone(v.Indexers[i].Held)
		slices.Reverse(v.Indexers[i].Held)
	}
	return v
}

// brokenRule returns why an assignment must not be made, or "".
func brokenRule(v View, s Step) string {
	switch ix := v.find(s.Indexer); {
	case !ix.Reachable || ix.Frozen || ix.Draining || ix.Lost || ix.NoNew:
		return "the indexer accepts no publishers"
	case slices.Contains(v.Bound, s.Publisher) && !slices.Contains(ix.Presets, s.Publisher):
		return "the publisher is pinned elsewhere"
	case slices.ContainsFunc(ix.Held, func(h Held) bool { return h.Publisher == s.Publisher && h.IsOwner }):
		return "the indexer is an owner already"
	}
	return ""
}

// TestRandomPoolsSettle applies random events to pools with and without zones. Each time, the plans must keep their rules and converge.
// Every publisher must then have its owners and replicas, in as many zones as possible, and the drains must have ended.
func TestRandomPoolsSettle(t *testing.T) {
	r := seeded(t)
	for range soak(100, 5000) {
		v, zones := View{Replication: 1 + r.IntN(3), Wanted: ids("p q r s t u"), Bound: ids("u"), Moves: 1 + r.IntN(5)}, r.IntN(4)
		add := func() {
			ix := ours(fmt.Sprint("i", len(v.Indexers)), "")
			if zones > 0 {
				ix.Zone = fmt.Sprint("zone ", r.IntN(zones))
			}
			if len(v.Indexers) < 2 {
				ix.Presets = v.Bound
			}
			v.Indexers = append(v.Indexers, ix)
		}
		for range 3 + r.IntN(5) {
			add()
		}
		for range 6 {
			settle(t, &v)
			checkSettled(t, v)
			switch ix := &v.Indexers[r.IntN(len(v.Indexers))]; r.IntN(5) {
			case 0:
				add()
			case 1:
				ix.Frozen = !ix.Frozen
			case 2:
				ix.Draining = true
			default:
				ix.Lost, ix.Reachable = !ix.Lost, ix.Lost
			}
		}
	}
}

// checkSettled checks the publishers that are not pinned, unless the pool has too few usable indexers.
func checkSettled(t *testing.T, v View) {
	t.Helper()
	usable := slices.DeleteFunc(slices.Clone(v.Indexers), func(ix Indexer) bool { return !ix.acceptsPublishers() })
	if len(usable) < v.Replication {
		return
	}
	count := func(indexers []Indexer, match func(*Indexer) bool) (members, domains int) {
		seen := make(map[placement.Domain]bool)
		for _, ix := range indexers {
			if ix.Held = slices.Clone(ix.Held); !ix.Lost && match(&ix) {
				members++
				seen[ix.domain()] = true
			}
		}
		return members, len(seen)
	}
	_, zones := count(usable, func(*Indexer) bool { return true })
	zones = min(zones, v.Replication)
	for _, p := range ids("p q r s t") {
		isOwner := func(ix *Indexer) bool { return ix.roleFor(p).IsOwner }
		if members, domains := count(v.Indexers, isOwner); members != v.Replication || domains < zones {
			t.Fatalf("%s has %d owners in %d zones, in\n%+v", string(p), members, domains, v)
		}
		for _, id := range []segment.ID{{Born: 1}, {Born: 2}} {
			hasItem := func(ix *Indexer) bool { return ix.roleFor(p).Log.Segments[id].Have > 0 }
			if members, domains := count(v.Indexers, hasItem); members > 0 && (members != v.Replication || domains < zones) {
				t.Fatalf("a segment of %s has %d replicas in %d zones, in\n%+v", string(p), members, domains, v)
			}
		}
		if draining, _ := count(v.Indexers, func(ix *Indexer) bool { return ix.Draining && ix.roleFor(p).Log.HasItems() }); draining > 0 {
			t.Fatalf("a draining indexer keeps %s, in\n%+v", string(p), v)
		}
	}
}

func BenchmarkPlan(b *testing.B) {
	const indexers, publishers = 10, 100_000
	v := View{Replication: 1, Moves: -1}
	for i := range indexers {
		v.Indexers = append(v.Indexers, ours(fmt.Sprint("indexer ", i), ""))
	}
	for i := range publishers {
		ix, h := &v.Indexers[i%indexers], ours("", fmt.Sprint("publisher", i)).Held[0]
		ix.Held, v.Wanted = append(ix.Held, h), append(v.Wanted, h.Publisher)
	}
	b.ReportAllocs()
	for b.Loop() {
		if d := Decide(v); len(d.Steps)+len(d.Work) > 0 {
			b.Fatal("got steps in a settled pool")
		}
	}
}

// BenchmarkPlanOfAnUnevenPool plans for 1,000 indexers with very different loads. In the stuck case, no publisher can be moved.
func BenchmarkPlanOfAnUnevenPool(b *testing.B) {
	for _, stuck := range []bool{false, true} {
		b.Run(fmt.Sprintf("stuck=%v", stuck), func(b *testing.B) {
			r := rand.New(rand.NewPCG(1, 1))
			v := View{Replication: 1, Moves: 10}
			for i := range 1000 {
				ix := ours(fmt.Sprintf("indexer %04d", i), "")
				for k := range 100 {
					h := ours("", fmt.Sprintf("publisher%04d/%d", i, k)).Held[0]
					h.Load, h.Excluded = 1/(r.Float64()+0.001)*float64(1+i%7), stuck
					ix.Held = append(ix.Held, h)
				}
				v.Indexers = append(v.Indexers, ix)
			}
			b.ReportAllocs()
			for b.Loop() {
				Decide(v)
			}
		})
	}
}
