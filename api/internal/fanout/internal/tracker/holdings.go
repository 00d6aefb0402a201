package tracker

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/lost"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// ConfirmedFor is how long a backend's report of its content (Holdings) is considered current. During that time, a
// backend that was frozen is assumed to stay frozen. Lookups also rely on the backend to serve the reported content
// when another backend with that content is down.
const ConfirmedFor = holdings.ReliedOn

// Holdings is one backend's report of which segments of which publishers' logs it stores. AsOf is the time at which the
// report was requested.
type Holdings struct {
	Backend string // the backend's name
	AsOf    time.Time
	// HeldFor is how long after AsOf the backend has promised to stay frozen. The report stays valid for that time, or
	// for ConfirmedFor if HeldFor is 0.
	HeldFor  time.Duration
	Coverage admin.Coverage
	// Rough is true if the report comes from the assigner instead of the backend itself.
	Rough bool

	// shards replaces Coverage.Publishers; see shards.go.
	shards *shards
	// origin is what the shards of an assigner's report were built from.
	origin relayOrigin

	previous *Holdings // the report of the previous polling round, if it is recent
	silent   bool      // the backend did not answer in this polling round
	process  string    // the backend's process that has last answered a poll; see process.Server.ID

	// replacedAt is when another indexer first answered at the backend's address; see keepReplaced.
	replacedAt time.Time

	// newCoverage sets these fields.
	expired bool // see the method until
	// hasReturned is true if the backend's process has answered this poll, but not the previous one.
	hasReturned bool
	// lastAway is the last polling round in which the backend was silent or new, or had restarted.
	lastAway time.Time
}

// relayOrigin identifies the immutable inputs of shardRelayed.
type relayOrigin struct {
	first  *admin.CoveredPublisher // of the assigner's list; nil if it is empty
	count  int
	direct *shards
}

// domain returns the backend's failure domain. Without a zone, each address is a domain of its own.
func (h Holdings) domain() placement.Domain {
	return placement.DomainOf(peer.ID(h.Backend), h.Coverage.Zone)
}

// lostName returns the name that the backend gets if the pool lists it as lost instead of under its address. An unresponsive backend
// keeps its last report under that name, until the assigner's report arrives. Otherwise its removal would fail lookups in between.
func (h Holdings) lostName() string { return lost.Of(h.Coverage.ID).Name() }

// until returns the time at which the report expires.
func (h Holdings) until() time.Time {
	if h.Coverage.Frozen {
		return h.AsOf.Add(cmp.Or(h.HeldFor, ConfirmedFor))
	}
	return h.AsOf.Add(ConfirmedFor)
}

func (h Holdings) heldAt(now time.Time) bool {
	return h.Coverage.Frozen && now.Before(h.AsOf.Add(h.HeldFor))
}

// baseline returns the report to use when checking whether other backends have all of this backend's content. That is
// the report of the previous polling round if there is one, and otherwise h itself.
func (h Holdings) baseline() Holdings {
	if h.previous != nil {
		return *h.previous
	}
	return h
}

// withPrevious returns a copy of h that remembers the report of the previous polling round (see baseline). It ignores a
// previous report that is too old. The pool may report an advertisement as indexed after holdings.ReportedAfter, and
// assumes that every frontend's reports include the advertisement by then.
func (h Holdings) withPrevious(previous Holdings) Holdings {
	recent := h.AsOf.Sub(previous.AsOf) <= holdings.PollEvery+time.Second
	if h.Rough || previous.Rough {
		// A report from the assigner can be older than one round, because the assigner polls on its own schedule.
		recent = time.Since(previous.AsOf) <= ConfirmedFor
	}
	if recent && previous.Coverage.Replicas > 1 && previous.Coverage.ID == h.Coverage.ID {
		previous.previous = nil
		h.previous = &previous
	}
	return h
}

// withProgressOf returns the assigner's report h, updated from a report that came directly from the backend. For each
// publisher, it uses the direct report's entry if that has applied more of the log. The direct report can be ahead although it is older,
// because the assigner reads the progress of a large indexer less often than its status.
func (h Holdings) withProgressOf(direct Holdings) Holdings {
	if direct.Coverage.ID != h.Coverage.ID || direct.shards == nil {
		return h
	}
	h.Coverage.Publishers = slices.Clone(h.Coverage.Publishers)
	for i := range h.Coverage.Publishers {
		p := &h.Coverage.Publishers[i]
		q := direct.shards.find(p.Publisher)
		if q != nil && p.Log != nil && q.Log != nil && q.Log.HasApplied(p.Log.Report) && !p.Log.HasApplied(q.Log.Report) {
			*p = *q
		}
	}
	return h
}

// sharded returns h with its publishers moved from Coverage.Publishers to shards.
func (h Holdings) sharded() Holdings {
	if h.shards == nil {
		h.shards = new(shards).with(h.Coverage.Publishers, nil)
		h.Coverage.Publishers = nil
	}
	return h
}

// inShard returns the part of a sharded report that concerns shard n. The result lists its publishers in Coverage.Publishers.
func (h Holdings) inShard(n int) Holdings {
	if h.shards != nil {
		h.Coverage.Publishers = h.shards[n].list()
	}
	if h.previous != nil {
		h.previous = new(h.previous.inShard(n))
	}
	return h
}

// content returns what the backend stores, with one element for each publisher.
func (h Holdings) content() []holdings.Replica { return holdings.ReplicasOf(h.Coverage) }

// sortedReports returns a sharded copy of the reports, sorted by backend.
func sortedReports(all []Holdings) []Holdings {
	sorted := make([]Holdings, len(all))
	for i, h := range all {
		sorted[i] = h.sharded()
	}
	slices.SortStableFunc(sorted, func(a, b Holdings) int { return strings.Compare(a.Backend, b.Backend) })
	return sorted
}
