package pool

import (
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/internal/text"
)

// Seen is what is known of a member at one moment. Nothing in it changes.
type Seen struct {
	admin.PoolMember
	At       time.Time
	Client   Client
	Facts    *Facts // nil: nothing is known of it
	State    State
	Up       bool // the last look succeeded
	Hinted   bool // Facts are from a pool map
	Joins    bool // it was never read, and may still be starting
	Awaited  bool // it was never read, may still be, and does not pass for an indexer that restarts
	Resting  bool // it is frozen for a restart, and keeps its publishers
	LostDisk bool // it is gone, and others have not fetched all that it had
	// Missing is true if the pool has to do without it for now: it is down, rests or crashes.
	Missing bool
	Error   string    // what is wrong with it; empty if nothing is
	Failing time.Time // since when it cannot be read; the zero time: it can
	ReadAt  time.Time // when the last look that succeeded ended
	LostAt  time.Time // when its publishers go to others, or went; the zero time: never
	Bound   bool      // publishers are bound to it, and go to no other indexer
	Steps   int       // under way
	Leaving Leaving
	// Expected is until when a member that was never read passes for an indexer that restarts.
	Expected time.Time
	Moved    peer.ID // the indexer that was here, and answers at another member's address now
}

// ID is the indexer's peer ID, empty if that is not known.
func (s Seen) ID() peer.ID {
	if s.Facts == nil {
		return ""
	}
	return s.Facts.ID
}

// Name is the indexer's peer ID, or until that is known its admin URL.
func (s Seen) Name() string {
	if s.Facts == nil {
		return s.Admin
	}
	return s.Facts.ID.String()
}

// Publishers is how many it owns or holds something of.
func (s Seen) Publishers() int {
	if s.Facts == nil {
		return 0
	}
	return len(s.Facts.Roles)
}

// BoundStay is said of a member that is Bound.
const BoundStay = "publishers that are bound to it stay, until signpost pool assign frees them"

// Trouble says in words what is wrong with it: the cause, the remedy as far as it is certain,
// and when its publishers go to others.
func (s Seen) Trouble() string {
	said := s.Admin
	if s.State != StateStandalone && s.State != StateRefusing {
		said += " is " + string(s.State)
	}
	if s.Error != "" {
		said += ": " + s.Error
	}
	switch {
	case s.Publishers() == 0 || s.LostAt.IsZero():
	case s.At.Before(s.LostAt):
		said += "; its publishers go to others at " + Clock(s.LostAt) + ", unless it is well before"
	default:
		said += "; its publishers go to others"
	}
	if s.Bound {
		said += "; " + BoundStay
	}
	return said
}

// Members returns what is known of all members, in the order of the pool.
func (p *Pool) Members(now time.Time) []Seen {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.seen(now)
}

// seen is Members for a caller that holds mu.
func (p *Pool) seen(now time.Time) []Seen {
	all := make([]Seen, len(p.members))
	for i, n := range p.members {
		all[i] = p.see(n, now)
	}
	return all
}

// see is what is known of n. The caller holds mu.
func (p *Pool) see(n *Member, now time.Time) Seen {
	s := Seen{
		PoolMember: n.PoolMember, At: now, Client: n.indexer, Facts: n.facts, State: p.state(n, now), Up: n.up(), Hinted: n.hinted,
		Joins: n.joining(now, p.cfg.Grace), LostDisk: n.isLostDisk(), Failing: n.failing, ReadAt: n.looked,
		Steps: len(n.underway), Leaving: n.leaving, Expected: p.expected(n, now), Moved: n.moved,
	}
	s.Awaited = n.awaited(now, p.cfg.Grace) && s.Expected.IsZero()
	if s.Facts != nil {
		s.Resting, s.LostAt = s.Facts.Resting(now, p.cfg.Grace), n.lostAt(now, p.cfg.Grace)
		s.Bound = !s.LostAt.IsZero() && (len(n.Preset) > 0 || slices.ContainsFunc(p.requests().Pins, func(pin intents.Pin) bool { return slices.Contains(pin.Indexers, s.Facts.ID) }))
	}
	s.Missing = !n.isDuplicate() && (!s.Up || s.Resting || n.crashes.Looping(now))
	switch {
	case n.err != nil:
		s.Error = n.err.Error()
	case s.State == StateCrashing || s.State == StateLost:
		s.Error = n.crashes.Text()
	}
	return s
}

// Find returns the member with this admin URL or this peer ID. It does not compare the URL's scheme.
func (p *Pool) Find(adminURL string, id peer.ID) (Seen, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, n := range p.members {
		if text.Host(n.Admin) == text.Host(adminURL) || id != "" && n.facts != nil && n.facts.ID == id {
			return p.see(n, time.Now()), true
		}
	}
	return Seen{}, false
}

// Host names it by the host and port of its admin URL.
func (s Seen) Host() string { return text.Host(s.Admin) }
