package plan

import (
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

// This file has a model of a pool with one chain, whose advertisements are numbers and all have the same size. Its members execute steps
// immediately, and report what real indexers would.

const modelAdBytes = 100

type modelPool struct {
	t        *testing.T
	rng      *rand.Rand
	replicas int
	zones    []string
	head     int
	heights  map[string]int // by the name of an advertisement
	members  []*modelMember
	added    int // the number of members that it has ever had
	log      []string
}

type modelMember struct {
	id, continued  peer.ID
	zone           string
	capacity       int // in advertisements
	role           admin.Role
	ranges, spans  []heights // the last range of an owner grows, unless it is frozen
	frozen         bool
	draining, lost bool
}

// name returns the name of an advertisement, which does not reveal its height.
func (p *modelPool) name(height int) string {
	if height == 0 {
		return ""
	}
	name := fmt.Sprintf("%08x@%d", crc32.ChecksumIEEE(fmt.Append(nil, height)), height)
	p.heights[name] = height
	return name
}

func (p *modelPool) rangeOf(h heights) admin.Range {
	return admin.Range{From: p.name(h.from), To: p.name(h.to)}
}

func (p *modelPool) add(zone string, capacity int) {
	p.added++
	id := peer.ID(fmt.Sprintf("%04x.%d", p.rng.IntN(1<<16), p.added))
	p.members = append(p.members, &modelMember{id: id, zone: zone, capacity: capacity})
}

func (p *modelPool) member(id peer.ID) *modelMember {
	return p.members[slices.IndexFunc(p.members, func(m *modelMember) bool { return m.id == id })]
}

func (m *modelMember) pieces() []heights { return slices.Concat(m.ranges, m.spans) }

func (m *modelMember) stored() (n int) {
	for _, piece := range m.pieces() {
		n += piece.to - piece.from
	}
	return n
}

func (m *modelMember) has(height int) bool {
	return slices.ContainsFunc(m.pieces(), func(piece heights) bool { return piece.from < height && height <= piece.to })
}

func (m *modelMember) ingests() bool { return m.role == admin.RoleOwner && !m.frozen && !m.lost }

// ingest lets the owners store new advertisements until they are full.
func (p *modelPool) ingest() {
	for _, m := range p.members {
		if m.ingests() {
			last := &m.ranges[len(m.ranges)-1]
			last.to += max(min(p.head-last.to, m.capacity-m.stored()), 0)
			m.frozen = last.to < p.head
		}
	}
}

// report returns a member's role. It knows the order of the advertisements that it has ingested, but not of those that it has copied.
func (p *modelPool) report(m *modelMember) admin.PublisherRole {
	role := admin.PublisherRole{
		Publisher: "p", Role: m.role, Continued: m.continued, Filled: len(m.spans) > 0, Multihashes: uint64(m.stored()),
		Mark: p.name(p.head), Height: uint64(p.head), Layout: new(admin.Layout),
	}
	var boundaries, ownEnds []int
	for _, other := range p.members {
		for _, piece := range other.pieces() {
			boundaries = append(boundaries, piece.from, piece.to)
		}
	}
	slices.Sort(boundaries)
	for _, r := range m.ranges {
		role.Ranges, ownEnds = append(role.Ranges, p.rangeOf(r)), append(ownEnds, r.from, r.to)
		from := r.from
		for _, b := range boundaries {
			if from < b && b <= r.to {
				role.Layout.Runs, from = append(role.Layout.Runs, p.rangeOf(heights{from, b})), b
			}
		}
	}
	slices.Sort(ownEnds)
	for _, end := range slices.Compact(ownEnds) {
		role.Layout.Order = append(role.Layout.Order, p.name(end))
	}
	for _, s := range m.spans {
		role.Spans = append(role.Spans, p.rangeOf(s))
	}
	if n := len(m.ranges); n > 0 && m.role == admin.RoleHolder {
		stop := m.ranges[n-1].to
		role.Layout.Heights = map[string]uint64{p.name(stop): uint64(stop)}
	}
	if m.ingests() {
		role.Ranges[len(role.Ranges)-1].To = ""
	}
	return role
}

func (p *modelPool) view() View {
	v := View{Replication: p.replicas, Wanted: []peer.ID{"p"}, Moves: -1}
	for _, m := range p.members {
		ix := Indexer{
			ID: m.id, Zone: m.zone, Reachable: !m.lost, Lost: m.lost, Frozen: m.frozen, Draining: m.draining,
			Stored: int64(m.stored() * modelAdBytes), Room: int64(max(m.capacity-m.stored(), 0) * modelAdBytes),
		}
		ix.Full = ix.Frozen
		if m.role != "" {
			role := p.report(m)
			ix.Held = []Held{HeldOf(&role, false)}
		}
		v.Indexers = append(v.Indexers, ix)
	}
	return v
}

func (p *modelPool) execute(s Step) {
	m := p.member(s.Indexer)
	p.log = append(p.log, fmt.Sprintf("%s at %s from %q: %s %+v", s.Kind, string(m.id), string(s.From), s.Why, FillOf(s)))
	switch s.Kind {
	case Assign, Handoff:
		source := m
		if s.Kind == Handoff {
			source, m.continued = p.member(s.From), s.From
			source.role = admin.RoleHolder
		}
		start := 0
		if n := len(source.ranges); n > 0 {
			start = source.ranges[n-1].to
		} else if m.role == "" && p.isScattered() {
			start = p.newestCheckpoint()
		}
		m.role, m.ranges = admin.RoleOwner, append(m.ranges, heights{start, start})
	case Close:
		m.role = admin.RoleHolder
	case Backfill:
		p.fill(m, s)
	case Release:
		m.role, m.continued, m.ranges, m.spans = "", "", nil, nil
	}
}

// isScattered reports whether some member has a span, or ranges with a gap between them.
func (p *modelPool) isScattered() bool {
	return slices.ContainsFunc(p.members, func(m *modelMember) bool {
		return len(m.spans) > 0 || m.role != "" && lastRunStart(p.report(m).Ranges) > 0
	})
}

func (p *modelPool) newestCheckpoint() (height int) {
	for _, m := range p.members {
		if n := len(m.ranges); n > 0 && !m.lost {
			height = max(height, m.ranges[n-1].to)
		}
	}
	return height
}

// fill stores as much of a range as fits, and as one source has.
func (p *modelPool) fill(m *modelMember, s Step) {
	var top int
	var stops []string
	if r := FillOf(s); r != nil {
		top, stops = p.heights[r.Top], r.Stops
	} else {
		top = m.ranges[lastRunStart(p.report(m).Ranges)].from
	}
	oldest := top
	for _, source := range p.members {
		for _, piece := range source.pieces() {
			if !source.lost && top <= piece.to {
				oldest = min(oldest, piece.from)
			}
		}
	}
	if oldest == top {
		oldest = 0 // it fetches the range from the publisher
	}
	from := top - 1
	for from > oldest && top-from < m.capacity-m.stored() && !slices.Contains(stops, p.name(from)) {
		from--
	}
	m.spans = append(m.spans, heights{from, top})
	if m.role == "" {
		m.role = admin.RoleHolder
	}
}

// settle executes plans until they are empty, and adds a member whenever the pool needs one.
func (p *modelPool) settle() {
	for range 500 {
		p.ingest()
		v := p.view()
		d := Decide(v)
		if err := Check(v, d.Steps); err != nil {
			p.fail("%v", err)
		}
		for _, s := range d.Steps {
			p.execute(s)
		}
		owners := slices.DeleteFunc(slices.Clone(p.members), func(m *modelMember) bool { return !m.ingests() || m.draining })
		switch {
		case len(d.Steps) > 0:
		case d.Unfilled.Publishers > 0:
			p.addOutside(d.Unfilled.OtherZones)
		case len(owners) < p.replicas:
			var taken []string
			for _, m := range owners {
				taken = append(taken, m.zone)
			}
			p.addOutside(taken)
		default:
			return
		}
	}
	p.fail("the plans do not end")
}

func (p *modelPool) addOutside(taken []string) {
	free := slices.DeleteFunc(slices.Clone(p.zones), func(zone string) bool { return zone != "" && slices.Contains(taken, zone) })
	p.log = append(p.log, fmt.Sprint("add outside ", taken))
	p.add(free[p.rng.IntN(len(free))], 10+p.rng.IntN(20))
}

// checkReplicas fails the test unless each advertisement is in as many failure domains as the pool has replicas and its owners use.
func (p *modelPool) checkReplicas() {
	count := func(counts func(*modelMember) bool) (indexers, domains int) {
		seen := make(map[string]bool)
		for _, m := range p.members {
			if counts(m) {
				indexers++
				seen[m.domain()] = true
			}
		}
		return indexers, len(seen)
	}
	_, ownerDomains := count((*modelMember).ingests)
	for height := 1; height <= p.head; height++ {
		indexers, domains := count(func(m *modelMember) bool { return m.has(height) })
		if indexers < p.replicas || domains < ownerDomains {
			p.fail("advertisement %d is on %d indexers in %d domains, want %d in %d", height, indexers, domains, p.replicas, ownerDomains)
		}
	}
}

func (m *modelMember) domain() string {
	if m.zone != "" {
		return m.zone
	}
	return string(m.id)
}

func (p *modelPool) fail(format string, args ...any) {
	p.t.Helper()
	p.t.Fatalf("%s, with %d replicas, after\n%s%s", fmt.Sprintf(format, args...), p.replicas, strings.Join(p.log, "\n"), p)
}

func (p *modelPool) String() string {
	var b strings.Builder
	for _, m := range p.members {
		fmt.Fprintf(&b, "\n%s in %q, %s after %q: %v %v of %d", string(m.id), m.zone, m.role, string(m.continued), m.ranges, m.spans, m.capacity)
		fmt.Fprintf(&b, ", frozen %t, draining %t, lost %t", m.frozen, m.draining, m.lost)
	}
	return b.String()
}

func (p *modelPool) stored() (n int) {
	for _, m := range p.members {
		n += m.stored()
	}
	return n
}

// replace drains or destroys a member, and adds an empty one. It reports whether that one was enough, and the pool has not grown.
func (p *modelPool) replace(old *modelMember, isLost bool) (isMinimal bool) {
	p.log = append(p.log, fmt.Sprintf("replace %s (lost: %t) in%s", string(old.id), isLost, p))
	old.lost, old.draining = isLost, !isLost
	p.add(old.zone, old.capacity+1)
	storedBefore, addedBefore := p.stored(), p.added
	p.settle()
	if !isLost && old.role != "" {
		p.fail("the drain of %s does not end", string(old.id))
	}
	p.members = slices.DeleteFunc(p.members, func(m *modelMember) bool { return m == old })
	p.settle()
	return p.stored() <= storedBefore && p.added == addedBefore
}

// A replacement can cost more than the minimum if no member knows the order of the ranges any more, because all have been copied.
func TestRandomHistoriesKeepReplicasAndCopyLittle(t *testing.T) {
	rng := seeded(t)
	replacements := 0
	var wasteful []string
	for range soak(200, 10_000) {
		p := &modelPool{t: t, rng: rng, replicas: 2 + rng.IntN(4)/3, zones: []string{""}, heights: make(map[string]int)}
		if rng.IntN(2) == 0 {
			p.zones = []string{"a", "b", "c", "d"}[:p.replicas+rng.IntN(2)]
		}
		p.settle()
		for range 12 {
			m := p.members[rng.IntN(len(p.members))]
			switch event := rng.IntN(6); {
			case event < 3 || p.head == 0:
				p.head += 1 + rng.IntN(20)
			case event == 3:
				m.frozen, m.capacity = false, m.capacity+5+rng.IntN(10) // as if some of its content had been removed
			default:
				replacements++
				p.log = nil
				if !p.replace(m, event == 4) {
					wasteful = append(wasteful, strings.Join(p.log, "\n")+p.String())
				}
			}
			p.settle()
			p.checkReplicas()
		}
	}
	t.Logf("%d of %d replacements cost more than the minimum", len(wasteful), replacements)
	if limit := 3 + replacements/100; len(wasteful) > limit {
		shortest := slices.MinFunc(wasteful, func(a, b string) int { return len(a) - len(b) })
		t.Errorf("got %d such replacements, want at most %d; for example:\n%s", len(wasteful), limit, shortest)
	}
}
