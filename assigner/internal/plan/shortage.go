package plan

import (
	"cmp"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

// shortage is a publisher about which something is to be done, or waited for.
type shortage struct {
	publisher peer.ID
	wish      int
	missing   int         // owners
	owned     int         // owners that take ads, with those of this plan
	sources   []placement // stopped, and continued by no other: to go on from, the most advanced first
	partial   int         // owners that lack the beginning of the chain, which leaves the pool
	surplus   int         // owners too many
	stale     bool        // the publisher never served an ad
	stepped   bool        // this plan gives it to an indexer, or closes one
	waiting   Reason      // why a missing owner is not made now
}

const (
	WaitsUnread  Reason = "indexers of the pool have not been read yet"
	WaitsSource  Reason = "the indexer to go on from cannot be reached"
	waitsBusy    Reason = "a step is under way"
	WaitsTarget  Reason = "no indexer can take it"
	WaitsOwner   Reason = "one of too many owners cannot be reached"
	waitsDenied  Reason = "policy does not allow it"
	waitsFilling Reason = "older ads are being fetched"
	waitsWhole   Reason = "other indexers do not have yet all that the drained one has"
	waitsProof   Reason = "there are too many publishers of whom nothing ever came"
)

// shortages returns the publishers that need a step or wait for one, in
// ascending order. They are found before anything is planned, as no step for
// one publisher changes what another lacks.
func (t *tally) shortages() []shortage {
	var short []shortage
	check := func(p peer.ID) {
		if t.busy[p] || t.denied[p] {
			return
		}
		if s := t.shortageOf(p); s.missing > 0 || s.surplus > 0 || s.owned == 0 || s.stale || t.lacksCopies(p, s.wish) || t.drains(p) {
			short = append(short, s)
		}
	}
	for p := range t.copies {
		check(p)
	}
	for p := range t.wanted {
		if _, known := t.copies[p]; !known {
			check(p)
		}
	}
	slices.SortFunc(short, func(a, b shortage) int { return cmp.Compare(a.publisher, b.publisher) })
	return short
}

func (t *tally) shortageOf(p peer.ID) shortage {
	s := shortage{publisher: p, wish: t.wishedCopies(p)}
	copies := t.copies[p]
	if len(copies) == 0 && t.v.Unread > 0 {
		s.waiting = WaitsUnread
		return s
	}
	if t.stale(p) {
		s.stale, s.owned = true, len(copies)
		return s
	}
	s.missing = s.wish - t.v.Unread
	continued := continued(copies)
	for _, c := range copies {
		switch {
		case t.owns(c):
			s.owned++
			if t.lacksBeginning(c) {
				s.partial++
			} else {
				s.missing--
			}
			if !c.on.Plain || c.Continued == "" {
				s.surplus++
			}
		case t.stopped(c) == "" || c.on.spent[p] || continued[c.on]:
			// Adds no owner and nothing to go on from.
		case c.on.Reachable && (c.on.Plain || !c.on.refused[p]):
			s.sources = append(s.sources, c)
		default:
			s.missing-- // its handoff has to wait for it
			s.waiting = WaitsSource
		}
	}
	s.surplus -= s.wish
	slices.SortFunc(s.sources, highestFirst)
	return s
}

func highestFirst(a, b placement) int {
	return cmp.Or(cmp.Compare(b.Height, a.Height), cmp.Compare(a.on.ID, b.on.ID))
}

// countStrangers works out how many more publishers without an advertisement there may
// be; negative: any number. Indexers without the roles API do not tell.
func (t *tally) countStrangers() {
	if t.strangers = -1; t.v.MaxStrangers == 0 {
		return
	}
	t.strangers = t.v.MaxStrangers
	for _, cs := range t.copies {
		if !slices.ContainsFunc(cs, func(c placement) bool { return c.on.Plain || c.Height > 0 }) {
			t.strangers = max(t.strangers-1, 0)
		}
	}
}

// stale tells whether p has an owner, never had an advertisement, and is not announced.
func (t *tally) stale(p peer.ID) bool {
	cs := t.copies[p]
	return len(cs) > 0 && !t.wanted[p] && !slices.ContainsFunc(cs, func(c placement) bool { return !c.Stale })
}

// stopped says why a copy is one to go on from; empty if it is none.
func (t *tally) stopped(c placement) Reason {
	_, holds := c.last()
	switch {
	case c.on.Lost || !holds && !c.on.Plain:
		return ""
	case c.on.Plain && !c.on.Frozen:
		return "" // it cannot be made to stop
	case c.on.Frozen:
		return ReasonFrozen
	case c.Role == admin.RoleHolder:
		return ReasonClosed
	case c.on.Draining:
		return ReasonDrain
	case !t.allowed(c.on, c.Publisher):
		return ReasonPinned
	}
	return ""
}

// continued tells which copies another indexer goes on from. Indexers with roles
// name the ad: of several that stopped at the same ad, each is continued once.
// Plain indexers name only the indexer that they continue.
func continued(copies []placement) map[*entry]bool {
	done := make(map[*entry]bool)
	if len(copies) < 2 {
		return done
	}
	sorted := slices.SortedFunc(slices.Values(copies), func(a, b placement) int { return cmp.Compare(a.on.ID, b.on.ID) })
	ends := make(map[string][]*end)
	for _, c := range sorted {
		for n, r := range c.Ranges {
			if r.To != "" {
				ends[r.To] = append(ends[r.To], &end{on: c.on, last: n == len(c.Ranges)-1})
			}
		}
	}
	for _, d := range sorted {
		run := runOf(d.Ranges)
		for n, r := range d.Ranges {
			if r.From == "" || d.on.Lost || n > 0 && d.Ranges[n-1].To == r.From {
				continue
			}
			named := peer.ID("")
			if n == run && slices.ContainsFunc(sorted, func(c placement) bool { return c.on.ID == d.Continued }) {
				named = d.Continued
			}
			if e := match(ends[r.From], d.on, named); e != nil {
				e.continued = true
				done[e.on] = done[e.on] || e.last
			}
		}
	}
	for _, c := range sorted {
		done[c.on] = done[c.on] || slices.ContainsFunc(sorted, func(d placement) bool {
			return d.on != c.on && !d.on.Lost && (c.on.Plain || d.on.Plain) && d.Continued == c.on.ID
		})
	}
	return done
}

// runOf is the first of the ranges at the end that follow each other: an indexer that
// was closed and opened again goes on from itself.
func runOf(ranges []admin.Range) int {
	n := max(len(ranges)-1, 0)
	for n > 0 && ranges[n-1].To == ranges[n].From {
		n--
	}
	return n
}

// end is where a range of an indexer stops.
type end struct {
	on        *entry
	last      bool // it has no newer range
	continued bool
}

// match finds the end that an indexer goes on from: the end of the named indexer. If the
// named indexer has left the pool, match prefers an end whose indexer has newer ranges, since
// some indexer must have continued that end. Otherwise it takes the first end.
func match(ends []*end, from *entry, named peer.ID) *end {
	var best *end
	for _, e := range ends {
		if e.continued || e.on == from || named != "" && e.on.ID != named {
			continue
		}
		if best == nil || best.last && !e.last {
			best = e
		}
	}
	return best
}

func (t *tally) handOff(s *shortage, steps []Step) []Step {
	for _, from := range s.sources {
		if s.missing <= 0 {
			break
		}
		if t.ownsNow(from.on, s.publisher) {
			continue // this plan gave it to the indexer that had stopped
		}
		e := t.choose(s.publisher)
		if e == nil {
			s.waiting = WaitsTarget
			break
		}
		why := t.stopped(from)
		// A holder can go on itself, and an indexer that cannot fetch older ads begins anew.
		if e == from.on || t.lacksBeginning(placement{on: e, Held: Held{Publisher: s.publisher, Continued: from.on.ID}}) {
			steps = append(steps, t.toAssign(s, e, why))
			continue
		}
		t.give(e, s.publisher, from.on.ID)
		s.given()
		steps = append(steps, Step{Kind: Handoff, Publisher: s.publisher, Indexer: e.ID, From: from.on.ID, Why: why})
	}
	return steps
}

func (t *tally) ownsNow(e *entry, p peer.ID) bool {
	return slices.ContainsFunc(t.copies[p], func(c placement) bool { return c.on == e && t.owns(c) })
}

func (s *shortage) given() {
	s.missing--
	s.owned++
	s.stepped = true
}

func (t *tally) assign(s *shortage, steps []Step) []Step {
	stranger := len(t.copies[s.publisher]) == 0
	if stranger && s.missing > 0 && t.strangers == 0 {
		s.waiting = waitsProof
		return steps
	}
	for s.missing > 0 {
		e := t.choose(s.publisher)
		if e == nil {
			s.waiting = WaitsTarget
			break
		}
		if stranger {
			t.strangers, stranger = t.strangers-1, false
		}
		why := ReasonCopies
		switch {
		case s.owned == 0 && t.drains(s.publisher):
			why = ReasonDrain
		case s.owned == 0:
			why = ReasonNew
		case s.partial > 0:
			why = ReasonHole
		}
		steps = append(steps, t.toAssign(s, e, why))
	}
	return steps
}

func (t *tally) toAssign(s *shortage, e *entry, why Reason) Step {
	t.give(e, s.publisher, "")
	s.given()
	return Step{Kind: Assign, Publisher: s.publisher, Indexer: e.ID, Why: why}
}

// closeSurplus closes owners too many, those that are least advanced.
func (t *tally) closeSurplus(s *shortage, steps []Step) []Step {
	if s.surplus <= 0 {
		return steps
	}
	var owners []*placement
	for i, c := range t.copies[s.publisher] {
		if t.owns(c) {
			if !c.on.Reachable {
				return steps // what it says is old
			}
			owners = append(owners, &t.copies[s.publisher][i])
		}
	}
	slices.SortFunc(owners, func(a, b *placement) int { return highestFirst(*a, *b) })
	closed := 0
	for _, c := range slices.Backward(owners) {
		if closed == s.surplus {
			break
		}
		if c.on.Plain || c.on.refused[s.publisher] {
			continue
		}
		closed++
		s.stepped = true
		t.stop(c)
		steps = append(steps, Step{Kind: Close, Publisher: s.publisher, Indexer: c.on.ID, Why: ReasonSurplus})
	}
	return steps
}
