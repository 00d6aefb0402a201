package fanout

import (
	"github.com/signpost-index/signpost/internal/cluster/lost"
)

// Members is the composition of a pool. A pool can have content for which there is no backend to query. Answers are then
// incomplete, just as if a backend with that content had not responded.
type Members struct {
	Backends []Backend
	// Lost lists the peer IDs of indexers that have left the pool before others had all of their content. In Holdings.Backend
	// and in errors, the name of such an indexer is "lost indexer ID".
	Lost []string
	// Joining names the backends that other frontends may not know yet; see [Finder.Joining]. It matters only at startup, because
	// the Finder assumes that of every backend that is added later.
	Joining []string
	// Incomplete is true if the pool may have indexers that are not listed.
	Incomplete bool
}

// unlistedName is listed in PartialError.Missing while Members.Incomplete is true.
const unlistedName = "indexers missing from the incomplete member list"

// Absent returns the names under which errors list the members that have no backend.
func (m Members) Absent() (names []string) {
	for _, id := range m.Lost {
		names = append(names, lost.Indexer(id).Name())
	}
	if m.Incomplete {
		names = append(names, unlistedName)
	}
	return names
}

// absentLinks returns a link for each member that has no backend. These links have neither a Finder nor a Teller.
func (m Members) absentLinks() (links []*link) {
	add := func(name string, indexer *lost.Indexer) {
		l := newLink(Backend{Name: name}, nil) // its circuit breaker sees no requests, and never changes state
		l.absent, l.Lost = true, indexer
		links = append(links, l)
	}
	for _, id := range m.Lost {
		add(lost.Indexer(id).Name(), new(lost.Indexer(id)))
	}
	if m.Incomplete {
		add(unlistedName, nil)
	}
	return links
}
