package plan

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
)

// dividedAds is the length of the chain of a dividedPool. Each advertisement has dividedAdBytes.
const (
	dividedAds     = 60
	dividedAdBytes = 100
)

// dividedPool models two replicas of one chain that has outgrown its indexers during the first sync, so that their ranges are interleaved.
type dividedPool struct {
	rng     *rand.Rand
	members []*dividedMember
}

type dividedMember struct {
	id, continued           peer.ID
	zone                    string
	pieces                  []heights
	room                    int // in advertisements
	owner, filled, draining bool
}

// heights is the range of the advertisements after from, up to and including to.
type heights struct{ from, to int }

func adAt(height int) string {
	if height == 0 {
		return ""
	}
	return strconv.Itoa(height)
}

func newDividedPool(rng *rand.Rand, zones [2]string) *dividedPool {
	p := &dividedPool{rng: rng}
	shared := rng.Perm(dividedAds)[:5] // a large advertisement tends to end a range in both replicas
	for _, zone := range zones {
		replica := []*dividedMember{p.add(zone, 0), p.add(zone, 0), p.add(zone, 1+rng.IntN(10))}
		replica[1].continued, replica[2].continued, replica[2].owner = replica[0].id, replica[1].id, true
		ends := slices.Concat(shared, rng.Perm(dividedAds)[:3], []int{0, dividedAds})
		slices.Sort(ends)
		ends = slices.Compact(ends)
		for i, holder := 1, 0; i < len(ends); i++ {
			holder = (holder + 1 + rng.IntN(2)) % len(replica)
			replica[holder].pieces = append(replica[holder].pieces, heights{ends[i-1], ends[i]})
		}
	}
	return p
}

func (p *dividedPool) add(zone string, room int) *dividedMember {
	m := &dividedMember{id: peer.ID(fmt.Sprintf("%08x", p.rng.Uint32())), zone: zone, room: room}
	p.members = append(p.members, m)
	return m
}

func (m *dividedMember) ads() (n int) {
	for _, piece := range m.pieces {
		n += piece.to - piece.from
	}
	return n
}

// content returns the member's ranges in the notation of filler.
func (m *dividedMember) content() string {
	var words []string
	for _, piece := range m.pieces {
		words = append(words, "+"+adAt(piece.from)+".."+adAt(piece.to))
	}
	if m.owner {
		words = append(words, adAt(dividedAds)+"..")
	}
	return strings.Join(words, " ")
}

func (p *dividedPool) String() string {
	var b strings.Builder
	for _, m := range p.members {
		fmt.Fprintf(&b, "\n%s after %q, filled %t, draining %t: %s", string(m.id), string(m.continued), m.filled, m.draining, m.content())
	}
	return b.String()
}

func (p *dividedPool) view() View {
	v := View{Replication: 2}
	for _, m := range p.members {
		ix := filler(string(m.id), int64(m.room*dividedAdBytes), m.content())
		ix.Zone, ix.Draining, ix.Stored = m.zone, m.draining, int64(m.ads()*dividedAdBytes)
		ix.Frozen = ix.Frozen && !m.owner
		for i := range ix.Held {
			ix.Held[i].Continued, ix.Held[i].filled = m.continued, m.filled
		}
		v.Indexers = append(v.Indexers, ix)
	}
	return v
}

// fill stores as much of a range as fits and as one source has, and returns the number of advertisements.
func (p *dividedPool) fill(id peer.ID, r *roleops.Fill) int {
	target := p.members[slices.IndexFunc(p.members, func(m *dividedMember) bool { return m.id == id })]
	top, _ := strconv.Atoi(r.Top)
	oldest := top
	for _, source := range p.members {
		for _, piece := range source.pieces {
			if top <= piece.to {
				oldest = min(oldest, piece.from)
			}
		}
	}
	from := top - 1
	for from > oldest && top-from < target.room && !slices.Contains(r.Stops, adAt(from)) {
		from--
	}
	target.pieces, target.filled = append(target.pieces, heights{from, top}), true
	target.room -= top - from
	return top - from
}

// replace drains a member into an empty one, and adds another if the planner asks for room. It reports whether one was enough, and no
// more than the member's content was copied.
func (p *dividedPool) replace(old *dividedMember) (isMinimal bool) {
	old.draining = true
	p.add(old.zone, dividedAds)
	copied, addedAnother := 0, false
	for {
		d := Decide(p.view())
		if i := slices.IndexFunc(d.Steps, func(s Step) bool { return FillOf(s) != nil }); i >= 0 {
			copied += p.fill(d.Steps[i].Indexer, FillOf(d.Steps[i]))
			continue
		}
		if d.Unfilled.Publishers == 0 || addedAnother {
			break
		}
		p.add(old.zone, dividedAds)
		addedAnother = true
	}
	p.members = slices.DeleteFunc(p.members, func(m *dividedMember) bool { return m == old })
	return copied <= old.ads() && !addedAnother
}

func (p *dividedPool) replicasOf(height int) (n int) {
	for _, m := range p.members {
		if slices.ContainsFunc(m.pieces, func(piece heights) bool { return piece.from < height && height <= piece.to }) {
			n++
		}
	}
	return n
}

// The ranges of a holder can fit both replicas equally well, so a few replacements cost more than the minimum. All must restore both
// replicas.
func TestSuccessiveReplacementsCopyEachRangeOnce(t *testing.T) {
	rng := seeded(t)
	replacements := 0
	var wasteful []string
	for range soak(100, 20_000) {
		for _, zones := range [][2]string{{}, {"east", "west"}} {
			p := newDividedPool(rng, zones)
			for range 4 {
				holders := slices.DeleteFunc(slices.Clone(p.members), func(m *dividedMember) bool { return m.owner })
				before := p.String()
				replacements++
				if !p.replace(holders[rng.IntN(len(holders))]) {
					wasteful = append(wasteful, fmt.Sprintf("before:%s\nafter:%s", before, p))
				}
				for height := 1; height <= dividedAds; height++ {
					if n := p.replicasOf(height); n < 2 {
						t.Fatalf("advertisement %d has %d replicas, want 2\nbefore:%s\nafter:%s", height, n, before, p)
					}
				}
			}
		}
	}
	t.Logf("%d of %d replacements cost more than the minimum", len(wasteful), replacements)
	if limit := 1 + replacements/400; len(wasteful) > limit {
		t.Errorf("got %d such replacements, want at most %d; for example:\n%s", len(wasteful), limit, wasteful[0])
	}
}

// A replica has passed from A to the lost owner, to B, and back to the lost owner. B froze during a backlog, so its checkpoint is lower
// than that of A, although it has the newer content.
func TestSuccessorOfALostOwnerContinuesFromTheNewestContent(t *testing.T) {
	older, newer, lost := filler("A", 0, "+..x"), filler("B", 0, "+y..z"), filler("L", 50, "x..y z..")
	older.Held[0].Height, older.Held[0].layout = 120, &admin.Layout{Heights: map[string]uint64{"x": 40}}
	newer.Held[0].Height, newer.Held[0].Above, newer.Held[0].layout = 40, 60, &admin.Layout{}
	lost.Lost, lost.Reachable = true, false
	steps := Plan(View{Indexers: []Indexer{older, newer, lost, filler("N", 100, "")}, Replication: 1})
	if len(steps) != 1 || steps[0].Kind != Handoff || steps[0].From != "B" {
		t.Errorf("got the steps %+v, want one handoff from B", steps)
	}
}
