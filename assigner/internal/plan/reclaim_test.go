package plan

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
)

// agingPool models one chain whose advertisements are numbered. Each handoff moves an owner to another indexer after one advertisement.
type agingPool struct {
	replicas int
	roles    []admin.PublisherRole
	live     map[int]bool // the advertisements that still have content
	height   int
}

func newAgingPool(indexers, replicas int) *agingPool {
	m := &agingPool{replicas: replicas, roles: make([]admin.PublisherRole, indexers), live: make(map[int]bool)}
	for i := range m.roles {
		m.roles[i] = admin.PublisherRole{Publisher: "p", Role: admin.RoleHolder}
		if i < replicas {
			m.roles[i].Role, m.roles[i].Ranges = admin.RoleOwner, []admin.Range{{}}
		}
	}
	return m
}

func (m *agingPool) String() (text string) {
	for _, role := range m.roles {
		text += fmt.Sprint("\n", role.Ranges)
	}
	return text
}

func heightOf(ad string) int {
	height, _ := strconv.Atoi(ad) // the start of the chain is 0
	return height
}

func (m *agingPool) handOff(rng *rand.Rand, staysLive bool) {
	m.height++
	if staysLive {
		m.live[m.height] = true
	}
	choose := func(role admin.Role) int {
		for {
			if i := rng.IntN(len(m.roles)); m.roles[i].Role == role {
				return i
			}
		}
	}
	from, to, ad := choose(admin.RoleOwner), choose(admin.RoleHolder), strconv.Itoa(m.height)
	previous, next := &m.roles[from], &m.roles[to]
	previous.Role, previous.Ranges[len(previous.Ranges)-1].To = admin.RoleHolder, ad
	next.Role, next.Continued, next.Ranges = admin.RoleOwner, peer.ID(strconv.Itoa(from)), append(next.Ranges, admin.Range{From: ad})
}

func (m *agingPool) view() View {
	v := View{Replication: m.replicas}
	for i, role := range m.roles {
		var order []string
		for _, r := range role.Ranges {
			order = append(order, r.From, r.To)
		}
		order = slices.DeleteFunc(order, func(ad string) bool { return ad == "" })
		slices.SortFunc(order, func(a, b string) int { return heightOf(a) - heightOf(b) })
		role.Mark, role.Height, role.Layout = "head", uint64(m.height+1), &admin.Layout{Order: slices.Compact(order)}
		ix := filler(strconv.Itoa(i), 1000, "")
		ix.Held = []Held{HeldOf(&role, false)}
		v.Indexers = append(v.Indexers, ix)
	}
	return v
}

func (m *agingPool) hasContent(from, to string) bool {
	for ad := range m.live {
		if heightOf(from) < ad && ad <= heightOf(to) {
			return true
		}
	}
	return false
}

// reclaim runs one round, and reports whether it has changed a range.
func (m *agingPool) reclaim(t *testing.T) bool {
	v, counts := m.view(), make(Counts)
	for id, parts := range OldRanges(v) {
		counts[id] = make(map[roleops.Part]int64)
		for _, part := range parts {
			counts[id][part] = 0
			if m.hasContent(part.From, part.To) {
				counts[id][part] = 1
			}
		}
	}
	requests := Reclaim(v, counts)
	for id, batch := range requests {
		role := &m.roles[heightOf(string(id))]
		for _, r := range batch {
			if m.hasContent(r.From, r.To) || r.Extend && m.hasContent(r.NewFrom, r.To) {
				t.Fatalf("the request %+v concerns live content", r)
			}
			i := slices.Index(role.Ranges, admin.Range{From: r.From, To: r.To})
			if r.Extend {
				role.Ranges[i].From = r.NewFrom
			} else {
				role.Ranges = slices.Delete(role.Ranges, i, i+1)
			}
		}
	}
	return len(requests) > 0
}

func TestRangesStayFewAfterManyHandoffs(t *testing.T) {
	const handoffs, liveAds = 300, 3
	for _, size := range [][2]int{{2, 1}, {5, 1}, {3, 2}, {5, 2}} {
		t.Run(fmt.Sprintf("%d indexers, %d replicas", size[0], size[1]), func(t *testing.T) {
			m, rng := newAgingPool(size[0], size[1]), rand.New(rand.NewPCG(1, 2))
			// Each replica of a live advertisement has a range, and so has what follows it. Each indexer keeps its last range.
			maxRanges := 2 * ((2*liveAds+1)*m.replicas + len(m.roles))
			for n := range handoffs {
				m.handOff(rng, n%(handoffs/liveAds) == 1)
				for m.reclaim(t) {
					if steps := Plan(m.view()); len(steps) > 0 {
						t.Fatalf("after handoff %d, the plan has the steps %q, want none: %v", n, summarize(steps), m)
					}
				}
				ranges := 0
				for _, role := range m.roles {
					ranges += len(role.Ranges)
				}
				if ranges > maxRanges {
					t.Fatalf("after handoff %d, the chain has %d ranges, want at most %d: %v", n, ranges, maxRanges, m)
				}
			}
		})
	}
}
