package pages

import (
	"cmp"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/assigner/page"
	"github.com/signpost-index/signpost/internal/assigners"
	"github.com/signpost-index/signpost/internal/frontends"
	"github.com/signpost-index/signpost/internal/judge"
)

// PoolPage is the answer of GET /signpost/v1/pool. Frontends read from it which
// indexers to ask.
type PoolPage struct {
	ID         peer.ID  `json:",omitempty"` // the assigner's, if it has one
	Members    []Member // in the order of the pool file
	Publishers int      // assigned to some indexer
	Unplaced   int      // known publishers that no active indexer has or can take
	// Standings are how many of them stand how: "indexed", "indexing", "waiting", "silent", …
	Standings map[judge.State]int `json:",omitempty"`
	// Vitals are what tells first how the pool is. Worst are the publishers that need a look first: those that
	// clients cannot find, then the slowest.
	Vitals page.Vitals
	Worst  []page.Publisher `json:",omitempty"`
	// Assigners lists the assigner that responds, followed by the other assigners of the pool.
	Assigners []assigners.Assigner `json:",omitempty"`
	// Frontends lists the frontends that report to this assigner. Only operators see them.
	Frontends []frontends.Frontend `json:",omitempty"`
	// Passive is true while the assigner is a standby, and the other assigner answers.
	Passive bool `json:",omitzero"`
	// Incomplete is true if members may be missing: the assigner has not read the pool's current intents from the
	// indexers, or has not applied them yet.
	Incomplete bool `json:",omitzero"`
}

// Member is one indexer of the pool. ID is empty until the indexer was read.
type Member struct {
	ID         peer.ID `json:",omitempty"`
	Find       string
	Ingest     string
	Admin      string
	State      pool.State
	Publishers int     // that it owns or holds something of
	Owned      int     // that it owns
	Unfetched  int     `json:",omitzero"` // that it tried, and never got a valid head of
	Usage      float64 // percent in use, -1 unknown
	UsageOf    string  `json:",omitempty"` // what that is of: "disk" or "quota", empty if it does not tell
	// FreezePercent is the configured usage at which the indexer freezes; absent if it has none. If the disk reserve
	// freezes it earlier, ReserveBytes is that reserve. FreeBytes is the free space of the disk with the least room.
	FreezePercent float64 `json:",omitzero"`
	ReserveBytes  int64   `json:",omitzero"`
	FreeBytes     int64   `json:",omitzero"`
	// Full is true if the indexer has reached its limit, or was frozen by it and is still close to it.
	Full bool `json:",omitzero"`
	// FreezeSeconds is the time until the indexer freezes at its present growth;
	// absent if it does not grow. FrozenWhy is why it is frozen.
	FreezeSeconds        *float64 `json:",omitempty"`
	FrozenWhy            string   `json:",omitempty"`
	MultihashesPerSecond float64  // over the last minute
	PendingAds           int      // known and not done
	StoredBytes          int64
	RoomBytes            int64 // until it freezes, -1 unknown
	// LostShare is the part of all multihashes whose postings the indexer may have
	// lost to damage, 0 to 1.
	LostShare float64 `json:",omitzero"`
	// Copies are those that the indexer makes of other indexers' content.
	Copies []admin.Copy `json:",omitempty"`
	Plain  bool         `json:",omitzero"`  // it knows no roles: not one of ours
	Steps  int          `json:",omitzero"`  // under way
	Error  string       `json:",omitempty"` // why the last look failed, and what to do if that is certain
	// AsOf is when the figures were read, if the indexer does not answer now; else absent.
	AsOf time.Time `json:",omitzero"`
}

// MemberOf is a member as the API shows it.
func MemberOf(s pool.Seen) Member {
	m := Member{
		Find: s.Find, Ingest: s.Ingest, Admin: s.Admin, State: s.State, Error: s.Error, Steps: s.Steps, Usage: -1, RoomBytes: -1,
	}
	f := s.Facts
	if f == nil {
		return m
	}
	m.ID, m.Usage, m.Publishers, m.Owned = f.ID, f.Usage, len(f.Roles), f.Owned()
	m.Plain, m.FrozenWhy, m.LostShare = f.Plain, f.Node.FrozenWhy, f.Node.LostShare
	m.MultihashesPerSecond, m.PendingAds = f.Node.MultihashesPerSecond, f.Node.PendingAds
	m.Copies = slices.DeleteFunc(slices.Clone(f.Node.Copies), func(c admin.Copy) bool { return c.To != f.ID })
	m.StoredBytes, m.RoomBytes = f.Node.StoredBytes, f.Room()
	m.FreezePercent, m.Full = max(f.Node.FreezePercent, 0), isFull(s)
	if d, ok := tightestDisk(f.Node); ok {
		m.FreeBytes = boundedBytes(d.FreeBytes)
		_, byReserve := d.Limit(f.Node.FreezePercent)
		if byReserve && d.Room(f.Node.FreezePercent) < float64(m.RoomBytes)+1 { // the quota may be reached earlier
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
	for _, r := range f.Roles {
		if r.NeverFetched {
			m.Unfetched++
		}
	}
	return m
}

// Brief returns the part of Summary that frontends poll. It omits the vital signs and standings, which are expensive to compute.
func (ps *Pages) Brief(now time.Time) PoolPage {
	d := ps.Pool.Outcome()
	p := PoolPage{ID: ps.ID, Publishers: d.Publishers, Unplaced: d.Unplaced, Passive: !ps.Active(), Incomplete: !ps.Pool.Complete()}
	p.Assigners = ps.Assigners()
	for _, s := range ps.Pool.Members(now) {
		p.Members = append(p.Members, MemberOf(s))
	}
	return p
}

// Summary returns the response to GET /signpost/v1/pool. Only operators see what frontends report.
func (ps *Pages) Summary(now time.Time, operate bool) PoolPage {
	seen := ps.Page(false)
	p := ps.Brief(now)
	p.Standings, p.Vitals, p.Worst = seen.Standings, seen.Vitals, seen.Worst
	if operate {
		v := ps.frontendView(now, ps.Pool.Members(now))
		v.addVitals(&p.Vitals)
		p.Frontends = v.all
	}
	return p
}

// Placement is one row of GET /signpost/v1/assignments: Indexer owns or holds
// Publisher. Continued is the indexer that it took the publisher over from, or empty.
// State is that of the indexer, or StatePending.
type Placement struct {
	Publisher peer.ID
	Indexer   peer.ID
	Role      admin.Role `json:",omitempty"`
	Continued peer.ID    `json:",omitempty"`
	State     pool.State
	Filling   bool `json:",omitzero"` // it fetches older ads
	// Unfetched says why the indexer never fetched a valid head of the publisher. It
	// is empty if the indexer did, or has not tried.
	Unfetched string `json:",omitempty"`
}

// Placements are every assignment, and every step under way, by publisher and then by
// indexer.
func Placements(p *pool.Pool, now time.Time) []Placement {
	rows := []Placement{} // not nil: in JSON an empty list
	facts := make(map[peer.ID]*pool.Facts)
	for _, s := range p.Members(now) {
		if s.Facts == nil {
			continue
		}
		facts[s.Facts.ID] = s.Facts
		for _, r := range s.Facts.Roles {
			row := Placement{Publisher: r.Publisher, Indexer: s.Facts.ID, Role: r.Role, Continued: r.Continued, State: s.State, Filling: r.Filling}
			if r.NeverFetched {
				row.Unfetched = r.LastError
			}
			rows = append(rows, row)
		}
	}
	for _, u := range p.Steps() {
		if f := facts[u.Indexer]; f != nil && f.Role(u.Publisher) == nil {
			rows = append(rows, Placement{Publisher: u.Publisher, Indexer: u.Indexer, Continued: u.From, State: pool.StatePending})
		}
	}
	slices.SortFunc(rows, func(a, b Placement) int {
		return cmp.Or(cmp.Compare(a.Publisher, b.Publisher), cmp.Compare(a.Indexer, b.Indexer))
	})
	return rows
}
