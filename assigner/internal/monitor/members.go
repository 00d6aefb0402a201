package monitor

import (
	"cmp"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/cluster/checkin"
	"github.com/signpost-index/signpost/internal/cluster/discovery"
	"github.com/signpost-index/signpost/internal/features/poolpage"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// PoolPage is the response to GET /signpost/v1/pool. Frontends use it to learn which indexers to query.
type PoolPage struct {
	ID         peer.ID  `json:",omitempty"` // the assigner's ID, if it has one
	Members    []Member // in the order of the pool file
	Publishers int      // number of assigned publishers
	Unplaced   int      // number of publishers that have no active owner and cannot be assigned
	// Standings counts the publishers by state, such as "indexed", "indexing", "waiting" or "silent".
	Standings map[judge.State]int `json:",omitempty"`
	// Vitals holds the pool's key figures. Worst lists the publishers that most need attention. Publishers whose
	// content clients cannot find come first, followed by the slowest publishers.
	Vitals poolpage.Vitals
	Worst  []poolpage.Publisher `json:",omitempty"`
	// Assigners lists the assigner that sent this response, followed by the other assigners of the pool.
	Assigners []discovery.Assigner `json:",omitempty"`
	// Frontends lists the frontends that report to this assigner. Only operators see them.
	Frontends []checkin.Frontend `json:",omitempty"`
	// Following describes the external indexes that the pool keeps up with. Only operators see this field.
	Following []admin.Followed `json:",omitempty"`
	// Follows lists the base URLs of those indexes, without credentials. Frontends show their number on their home page.
	Follows []string `json:",omitempty"`
	// PoolPolicy identifies the version of the pool's policy. It is empty if there is none.
	PoolPolicy string `json:",omitempty"`
	// Shortfall says why the pool lacks content. Frontends show it on their pages. A passive assigner omits it.
	Shortfall judge.Shortfall `json:",omitzero"`
	// Passive is true while the assigner is a standby and the primary is healthy.
	Passive bool `json:",omitzero"`
	// Incomplete is true if members may be missing from the list. This happens until the assigner has read the current
	// operator settings from the indexers and applied them.
	Incomplete bool `json:",omitzero"`
}

// Member is one indexer of the pool. ID is empty until the assigner has learned it.
type Member struct {
	ID         peer.ID `json:",omitempty"`
	Find       string
	Ingest     string
	Admin      string
	Zone       string `json:",omitempty"`
	State      pool.State
	Publishers int // number of publishers that it owns, or for which it keeps older content
	Owned      int // number of publishers that it owns
	// Unfetched is the number of publishers whose head the indexer has tried to fetch, but never successfully.
	Unfetched int     `json:",omitzero"`
	Usage     float64 // percentage of the disk or quota in use; -1 if unknown
	UsageOf   string  `json:",omitempty"` // what Usage refers to: "disk" or "quota"; empty if not reported
	// FreezePercent is the configured usage at which the indexer freezes, and is absent if there is no such limit.
	// ReserveBytes is the minimum free disk space; it is present only if that limit would freeze the indexer first.
	// FreeBytes is the free space of the disk with the least room.
	FreezePercent float64 `json:",omitzero"`
	ReserveBytes  int64   `json:",omitzero"`
	FreeBytes     int64   `json:",omitzero"`
	// Full is true if the indexer has reached its storage limit, or froze at that limit and is still close to it.
	Full bool `json:",omitzero"`
	// FreezeSeconds is the time until the indexer freezes at its current growth rate. It is absent if the indexer is
	// not growing. FrozenWhy is the reason why it is frozen.
	FreezeSeconds        *float64 `json:",omitempty"`
	FrozenWhy            string   `json:",omitempty"`
	MultihashesPerSecond float64  // ingest rate over the last minute; 0 while it is frozen
	PendingAds           int      // ads that are known but not processed, or that a freeze has left out
	StoredBytes          int64
	RoomBytes            int64 // bytes that it can store before it freezes; -1 if unknown
	// LostShare is the fraction of multihashes, from 0 to 1, whose index entries may have been lost to corruption.
	LostShare float64 `json:",omitzero"`
	// Copies lists the transfers of content from other indexers to this one.
	Copies []admin.Copy `json:",omitempty"`
	Plain  bool         `json:",omitzero"`  // it has no roles API, so it is not a Signpost indexer
	Steps  int          `json:",omitzero"`  // number of steps in progress
	Error  string       `json:",omitempty"` // why the last poll failed, with the remedy if one is known
	// New is true in the first seconds after the indexer has joined, while some frontends may not know it yet.
	New bool `json:",omitzero"`
	// Waiting is set while a drain of the indexer waits. It gives the number of publishers, an example, and the cause.
	Waiting string `json:",omitempty"`
	// Drain and Incoming are the progress of its drain and of all copies to it.
	Drain, Incoming pool.Progress `json:",omitzero"`
	// AsOf is when these figures were read. It is present only if the indexer is currently not responding.
	AsOf time.Time `json:",omitzero"`
}

// MemberOf converts a member to its API representation.
func MemberOf(s pool.Seen) Member {
	urls := s.Listed()
	m := Member{
		Find: urls.Find, Ingest: urls.Ingest, Admin: urls.Admin, State: s.State, Error: s.Error, Steps: s.Steps, Usage: -1, RoomBytes: -1,
		New: s.New,
	}
	f := s.Facts
	if f == nil {
		return m
	}
	m.ID, m.Usage, m.Publishers, m.Owned = f.ID, f.Usage, len(f.Roles), f.Owned()
	m.Plain, m.FrozenWhy, m.LostShare = f.Plain, f.Node.FrozenWhy, f.Node.LostShare
	m.MultihashesPerSecond, m.PendingAds = f.Node.MultihashesPerSecond, f.Node.PendingAds
	if f.Frozen {
		m.MultihashesPerSecond = 0
		m.PendingAds += skippedAds(f)
	}
	m.Copies = slices.DeleteFunc(slices.Clone(f.Node.Copies), func(c admin.Copy) bool { return c.To != f.ID })
	m.Drain, m.Incoming = s.Drain, s.Incoming
	m.Zone, m.Waiting = f.Node.Zone, s.Leaving.Waiting
	m.StoredBytes, m.RoomBytes = f.Node.StoredBytes, f.Room()
	m.FreezePercent, m.Full = max(f.Node.FreezePercent, 0), isFull(s)
	if d, ok := tightestDisk(f.Node); ok {
		m.FreeBytes = boundedBytes(d.FreeBytes)
		_, byReserve := d.Limit(f.Node.FreezePercent)
		if byReserve && d.Room(f.Node.FreezePercent) < float64(m.RoomBytes)+1 {
			// The disk reserve is the limit that the indexer will reach first, before its quota.
			m.ReserveBytes = boundedBytes(d.MinFreeBytes)
		}
	}
	if !s.Up {
		m.AsOf = s.ReadAt
	} else if !f.Frozen {
		m.FreezeSeconds = f.Node.FreezeSeconds
	}
	if !f.Plain {
		m.UsageOf = f.Node.UsageOf()
	}
	m.Unfetched = f.NeverFetched()
	return m
}

// Brief returns a reduced Summary for frontends, which poll it often. It omits Vitals, Standings and Worst, which are
// expensive to compute.
func (mon *Monitor) Brief(now time.Time) PoolPage {
	d := mon.Pool.Planner.Outcome()
	p := PoolPage{ID: mon.ID, Publishers: d.Publishers, Unplaced: d.Unplaced, Passive: !mon.Active(), Incomplete: !mon.Pool.Complete()}
	p.Assigners = mon.Assigners()
	p.Follows = mon.Follows
	p.PoolPolicy = mon.Requests.Policy().Digest()
	members := mon.Pool.Registry.Members(now)
	if !p.Passive {
		p.Shortfall = shortfallOf(members, mon.following())
	}
	for _, s := range members {
		p.Members = append(p.Members, MemberOf(s))
	}
	return p
}

// Summary returns the response to GET /signpost/v1/pool. Only operators see what frontends report.
func (mon *Monitor) Summary(now time.Time, operate bool) PoolPage {
	seen := mon.Page(false)
	p := mon.Brief(now)
	p.Standings, p.Vitals, p.Worst = seen.Standings, seen.Vitals, seen.Worst
	if operate {
		v := mon.frontendView(now, mon.Pool.Registry.Members(now))
		v.addVitals(&p.Vitals)
		p.Frontends = v.all
		p.Following = mon.following()
	}
	return p
}

// Placement is one row of GET /signpost/v1/assignments. It states that Indexer owns Publisher, or keeps older content
// of Publisher.
//
// Continued is the previous owner, if Indexer got the publisher by a handoff. State is the indexer's state, or
// StatePending if the indexer does not list the assignment yet.
type Placement struct {
	Publisher peer.ID
	Indexer   peer.ID
	Role      admin.Role `json:",omitempty"`
	Continued peer.ID    `json:",omitempty"`
	State     pool.State
	// Unfetched is the reason why the indexer has never fetched a valid head from the publisher. It is empty if the
	// indexer has succeeded or has not tried yet.
	Unfetched string `json:",omitempty"`
}

// Placements returns all assignments, including pending ones, sorted by publisher and then by indexer.
func Placements(p *pool.Pool, now time.Time) []Placement {
	rows := []Placement{} // non-nil, so that it encodes as an empty JSON array
	facts := make(map[peer.ID]*pool.Facts)
	for _, s := range p.Registry.Members(now) {
		if s.Facts == nil {
			continue
		}
		facts[s.Facts.ID] = s.Facts
		for _, r := range s.Facts.Roles {
			row := Placement{
				Publisher: r.Publisher,
				Indexer:   s.Facts.ID,
				Role:      r.Role,
				Continued: r.Continued,
				State:     s.State,
			}
			if r.NeverFetched {
				row.Unfetched = r.LastError
			}
			rows = append(rows, row)
		}
	}
	for _, u := range p.Executor.Steps() {
		if f := facts[u.Indexer]; f != nil && f.Role(u.Publisher) == nil {
			rows = append(rows, Placement{Publisher: u.Publisher, Indexer: u.Indexer, Continued: u.From, State: pool.StatePending})
		}
	}
	slices.SortFunc(rows, func(a, b Placement) int {
		return cmp.Or(cmp.Compare(a.Publisher, b.Publisher), cmp.Compare(a.Indexer, b.Indexer))
	})
	return rows
}
