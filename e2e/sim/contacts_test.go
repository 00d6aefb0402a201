package sim

import (
	"slices"
	"time"

	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// This file works out whether a frontend can have heard of an advertisement. It uses the faults that the script has injected, and the
// content of the stores. Callers of all its functions must hold world.mu.

// polledWithin is how long a daemon needs to poll a machine that has become reachable.
const polledWithin = holdings.PollEvery + holdings.PollWithin

// route is the direction in which one machine polls another.
type route struct{ from, to *machine }

// contact is a period in which both machines of a route were running, and the network carried its requests.
type contact struct {
	start, end time.Time // end is zero while the contact lasts
	mended     bool      // it began with the end of a network fault or a hang, and not with the start of a daemon
}

// witness is an indexer that has applied an advertisement, for as long as it keeps its disk.
type witness struct {
	machine *machine
	since   time.Time
}

// noteContacts must be called after each event that can start or end a contact.
func (w *world) noteContacts() {
	now := time.Now()
	for _, from := range w.machines {
		for _, to := range w.machines {
			contacts := w.contacts[route{from, to}]
			lasts := len(contacts) > 0 && contacts[len(contacts)-1].end.IsZero()
			switch connected := from.reaches(to); {
			case connected && !lasts:
				mended := now.After(from.started) && now.After(to.started)
				w.contacts[route{from, to}] = append(contacts, contact{start: now, mended: mended})
			case !connected && lasts:
				contacts[len(contacts)-1].end = now
			}
		}
	}
}

// noteWitnesses adds the responding members that have applied the advertisement to its witnesses.
func (a *ad) noteWitnesses(since time.Time) {
	for _, m := range a.record.publisher.w.members() {
		isKnown := func(x witness) bool { return x.machine == m && m.diskLostAfter(x.since).IsZero() }
		if m.responds() && !slices.ContainsFunc(a.witnesses, isKnown) && m.hasApplied(a) {
			a.witnesses = append(a.witnesses, witness{m, since})
		}
	}
}

// hasApplied reports whether the store of a running indexer reflects the addition or the removal of a record. An indexer that has
// neither had the record nor fetched the removal knows nothing of either.
func (m *machine) hasApplied(a *ad) bool {
	r := a.record
	if a != r.removal {
		return m.has(r)
	}
	hadRecord := slices.Contains(r.removedFrom, m) && m.diskLostAfter(a.published).IsZero()
	return (hadRecord || m.hasFetched(a)) && !m.has(r)
}

// hasFetched reports whether the publisher has served an advertisement to the indexer since it got its current disk.
func (m *machine) hasFetched(a *ad) bool {
	at, ok := a.record.publisher.fetched[m.addr][a.cid]
	return ok && m.diskLostAfter(at).IsZero()
}

// diskLostAfter returns the first time, at or after t, at which the machine's disk was replaced. It returns zero if there is none.
func (m *machine) diskLostAfter(t time.Time) time.Time {
	if i := slices.IndexFunc(m.disksLost, func(lost time.Time) bool { return !lost.Before(t) }); i >= 0 {
		return m.disksLost[i]
	}
	return time.Time{}
}

// learnsFrom returns the first time at which m must have learned what the source has known since the given time. It ignores contacts
// that ended before m's memory begins, or began after the source had lost its disk.
func (m *machine) learnsFrom(source witness, memory time.Time) (at time.Time, ok bool) {
	forgotten := source.machine.diskLostAfter(source.since)
	for _, c := range m.w.contacts[route{m, source.machine}] {
		if !forgotten.IsZero() && !c.start.Before(forgotten) {
			break
		}
		polled := c.start
		// The pool must allow for the start of a daemon before it reports an advertisement, and a frontend must poll before it serves.
		opensFrontend := m.kind() == frontendKind && c.start.Equal(m.started)
		if c.mended || c.start.After(source.since) && !opensFrontend {
			polled = polled.Add(polledWithin)
		}
		at = slices.MaxFunc([]time.Time{polled, source.since, memory}, time.Time.Compare)
		if c.end.IsZero() || at.Before(c.end) {
			return at, true
		}
	}
	return time.Time{}, false
}

// mustKnowOf reports whether the frontend must have heard of an advertisement by time t, from a witness or through an assigner. A frontend
// forgets when it restarts, and an assigner when it loses its disk.
func (f *machine) mustKnowOf(a *ad, t time.Time) bool {
	if a.reporter == f && a.reported.After(f.started) {
		return true
	}
	hasHeard := func(source witness) bool {
		at, ok := f.learnsFrom(source, f.started)
		return ok && !at.After(t)
	}
	for _, x := range a.witnesses {
		isListed := x.machine.isInitial() // only an assigner tells frontends of the other indexers
		for _, relay := range f.w.machines {
			if !relay.runs(assignerKind) || !relay.mustKnowMember(x.machine, t) {
				continue
			}
			for _, memory := range append([]time.Time{epoch}, relay.disksLost...) {
				if at, ok := relay.learnsFrom(x, memory); ok && hasHeard(witness{relay, at}) {
					return true
				}
			}
			if at, ok := relay.learnsFrom(witness{x.machine, epoch}, epoch); ok && hasHeard(witness{relay, at}) {
				isListed = true
			}
		}
		if isListed && hasHeard(x) {
			return true
		}
	}
	return false
}

// mustKnowMember reports whether an assigner must have heard of an indexer by time t. It hears of one that the other assigner has added
// only from the indexers that it already knows.
func (a *machine) mustKnowMember(indexer *machine, t time.Time) bool {
	addition := indexer.addition
	if indexer.isInitial() || addition.machine == nil || addition.machine == a {
		return true
	}
	return slices.ContainsFunc(a.w.machines, func(m *machine) bool {
		isOlder := m.isInitial() || m.addition.machine != nil && m.addition.since.Before(addition.since)
		if !isOlder || !a.mustKnowMember(m, t) {
			return false
		}
		// The contact in which an assigner polls an indexer also carries its intents to that indexer.
		stored, wasStored := addition.machine.learnsFrom(witness{m, addition.since}, epoch)
		read, wasRead := a.learnsFrom(witness{m, stored}, epoch)
		return wasStored && wasRead && !read.After(t)
	})
}

// isInitial reports whether the pool was created with this indexer.
func (m *machine) isInitial() bool {
	return m.kind() == serveKind || slices.Index(m.w.machines, m) < m.w.shape.indexers
}

// hasReachedFor reports whether m has been in contact with another machine throughout the last d.
func (m *machine) hasReachedFor(other *machine, d time.Duration) bool {
	return slices.ContainsFunc(m.w.contacts[route{m, other}], func(c contact) bool { return c.end.IsZero() && time.Since(c.start) >= d })
}
