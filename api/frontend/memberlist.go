package frontend

import (
	"slices"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/internal/fanout"
	"github.com/signpost-index/signpost/internal/cluster/lost"
	"github.com/signpost-index/signpost/internal/features/adstatus"
)

// memberList is what one or more sources say about the composition of the pool. It has no duplicates.
type memberList struct {
	indexers []adstatus.Indexer // the servers to query
	lost     []lost.Indexer
	// joining lists the find URLs of the indexers that an assigner has only just added. The method equal ignores it.
	joining []string
	// incomplete is true if the pool may have further indexers. A lookup that finds nothing then returns 503 instead of 404.
	incomplete bool
}

// listOf returns the list of the given pool members.
func listOf(members []admin.PoolMember) (list memberList) {
	for _, m := range members {
		list.add(m.Find, m.Ingest, "")
	}
	return list
}

// add adds a member in its form on the wire. The ingest URL and the ID may be empty.
func (l *memberList) add(find, ingest string, id peer.ID) {
	if ix, isLost := lost.FromURL(find, id); isLost {
		l.addLost(ix)
	} else {
		l.addIndexer(adstatus.Indexer{Find: strings.TrimRight(find, "/"), Ingest: ingest})
	}
}

func (l *memberList) addIndexer(ix adstatus.Indexer) {
	if !l.has(ix.Find) {
		l.indexers = append(l.indexers, ix)
	}
}

func (l *memberList) addLost(ix lost.Indexer) {
	if !slices.ContainsFunc(l.lost, ix.Is) {
		l.lost = append(l.lost, ix)
	}
}

// has reports whether the list has an indexer with the given find URL.
func (l memberList) has(find string) bool {
	return slices.ContainsFunc(l.indexers, func(ix adstatus.Indexer) bool { return ix.Find == find })
}

// union merges lists, and keeps the first entry for each member. The result is incomplete if any of the lists is.
func union(lists ...memberList) (all memberList) {
	for _, l := range lists {
		for _, ix := range l.indexers {
			all.addIndexer(ix)
		}
		for _, ix := range l.lost {
			all.addLost(ix)
		}
		for _, find := range l.joining {
			if !slices.Contains(all.joining, find) {
				all.joining = append(all.joining, find)
			}
		}
		all.incomplete = all.incomplete || l.incomplete
	}
	return all
}

func (l memberList) equal(other memberList) bool {
	return slices.Equal(l.indexers, other.indexers) && slices.Equal(l.lost, other.lost) && l.incomplete == other.incomplete
}

// urls returns the base URLs of the indexers' find APIs.
func (l memberList) urls() (urls []string) {
	for _, ix := range l.indexers {
		urls = append(urls, ix.Find)
	}
	return urls
}

// withBackends returns the list in the form of package fanout, given the backends for its indexers.
func (l memberList) withBackends(backends []fanout.Backend) fanout.Members {
	m := fanout.Members{Backends: backends, Joining: l.joining, Incomplete: l.incomplete}
	for _, ix := range l.lost {
		m.Lost = append(m.Lost, string(ix))
	}
	return m
}

// absent returns the names of the members that have no server to query.
func (l memberList) absent() []string { return l.withBackends(nil).Absent() }
