package pool

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/holdings"
	"github.com/signpost-index/signpost/internal/judge"
	"github.com/signpost-index/signpost/internal/text"
	"github.com/signpost-index/signpost/internal/wait"
)

// When a service starts again with an empty disk, a new indexer answers at the old
// indexer's address, and no member has the old content. Content is also missing when an indexer leaves the
// pool too early. Until other indexers have the content, the pool keeps the old indexer as a
// lost member. A lost member's address never answers, so that frontends, which ask it as any
// member, do not take silence for "not found".

// lostDisk ends the URLs of such a member.
const lostDisk = holdings.LostSuffix

// maxLostRoles bounds what the pool keeps of lost members: a faulty indexer, with a new identity at each
// look, or a pool map can add any number. As frontends ask each, a member counts as lostCosts roles more.
const (
	maxLostRoles = 100_000
	lostCosts    = 100
)

var errLostDisk = errors.New("it is gone, and other indexers have not fetched all of its content yet: to give that content up, remove it")

func (n *Member) isLostDisk() bool { return strings.HasSuffix(n.Find, lostDisk) }

// keepLost keeps an indexer that is gone as a lost member, with the publishers of which other
// members lack content. The caller holds mu.
func (p *Pool) keepLost(f *Facts, now time.Time) {
	if p.byID(f.ID) != nil || p.givenUp(f.ID) {
		return
	}
	roles := missed(p.seen(now), f, true)
	if len(roles) == 0 {
		return
	}
	gone := *f
	gone.SetRoles(roles)
	f = &gone
	kept := lostCosts + len(f.Roles)
	for _, n := range p.members {
		if n.isLostDisk() {
			kept += lostCosts + len(n.facts.Roles)
		}
	}
	if kept > p.mostLost {
		p.forgot = true
		p.cfg.Logger.Error("an indexer that is gone is forgotten, as there are too many; lookups that find nothing are 503 until the assigner restarts",
			"indexer", f.ID, "publishers", len(f.Roles))
		return
	}
	n := newMember(now)
	url := holdings.LostURL(f.ID)
	n.PoolMember = admin.PoolMember{Find: url, Ingest: url, Admin: url}
	n.facts, n.err, n.failing, n.looked = f, errLostDisk, now.Add(-p.cfg.Grace), now
	n.started, n.told = true, StateLost // nothing is to be asked of it
	p.members = append(p.members, n)
	p.note(events.Event{Kind: EventMember, Indexer: f.ID, State: StateLost, Admin: url,
		Text: fmt.Sprintf("gone, with content of %s that other indexers have yet to fetch", text.Count(len(f.Roles), "publisher"))})
	p.changes++
	wait.Wake(p.changed)
	wait.Wake(p.lost)
}

// keepForgotten keeps what an indexer had before it restarted and does not know any more, as it
// was restored from a snapshot. The part that is lost is a member of its own. The caller holds mu.
func (p *Pool) keepForgotten(n *Member, old, f *Facts, now time.Time) {
	var roles []admin.PublisherRole
	for _, r := range old.Roles {
		released := n.underway[r.Publisher] != nil && n.underway[r.Publisher].Kind == plan.Release
		if f.Role(r.Publisher) == nil && r.Mark != "" && !released {
			roles = append(roles, r)
		}
	}
	// Each restore has its own ID, so that giving up one does not give up the next.
	id, err := multihash.Sum(fmt.Appendf(nil, "what %s has lost at %d", old.ID, f.Node.Started.UnixNano()), multihash.SHA2_256, -1)
	if len(roles) == 0 || err != nil {
		return
	}
	lost := &Facts{ID: peer.ID(id), Frozen: true, Usage: -1}
	lost.SetRoles(roles)
	p.keepLost(lost, now)
}

// keepLostOf keeps the lost members that a pool map names. A map of one of the pool's assigners may also name members
// that have left the pool file or DNS while this assigner did not run. The caller holds mu.
func (p *Pool) keepLostOf(m *admin.PoolMap, now time.Time) {
	own := (m.Assigner == p.cfg.ID || p.cfg.Standby || p.ownMap) && p.cfg.Absent(now) == 0
	for _, mm := range m.Members {
		left := own && !slices.ContainsFunc(p.members, func(n *Member) bool { return n.Admin == mm.Admin })
		if mm.ID != "" && (left || strings.HasSuffix(mm.Admin, lostDisk)) {
			p.keepLost(FactsOf(mm), now)
		}
	}
}

// givenUpPrefix begins the replicated keys of lost members that an operator has removed. The value is the time.
const (
	givenUpPrefix = "given-up "
	maxGivenUp    = 1000
)

func (p *Pool) givenUp(id peer.ID) bool { return p.cfg.Requests.Value(givenUpPrefix+id.String()) != "" }

// GiveUp drops a lost member at both assigners, although no other indexer has its content.
func (p *Pool) GiveUp(id peer.ID) error {
	err := p.cfg.Requests.ChangeValues(givenUpPrefix, func(values map[string]string) error {
		oldestFirst := slices.SortedFunc(maps.Keys(values), func(a, b string) int { return strings.Compare(values[a], values[b]) })
		for _, key := range oldestFirst[:max(0, len(values)-maxGivenUp+1)] {
			delete(values, key)
		}
		values[givenUpPrefix+id.String()] = time.Now().UTC().Format(time.RFC3339)
		return nil
	})
	if err == nil {
		p.DropLost(id, "an operator removed it")
	}
	return err
}

// cancelGiveUp undoes GiveUp for an indexer that has joined the pool again as n, so that a later loss is noticed.
func (p *Pool) cancelGiveUp(n *Member, id peer.ID) {
	if !p.givenUp(id) || p.requests().Removes(n.url, id) {
		return
	}
	err := p.cfg.Requests.ChangeValues(givenUpPrefix+id.String(), func(values map[string]string) error {
		clear(values)
		return nil
	})
	if err != nil {
		p.cfg.Logger.Warn("cannot record that a lost indexer has returned", "indexer", id, "err", err)
	}
}

// DropLost drops the lost member that an indexer left behind, if id is one.
func (p *Pool) DropLost(id peer.ID, why string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.IndexFunc(p.members, func(n *Member) bool { return n.isLostDisk() && n.facts.ID == id })
	if i < 0 {
		return false
	}
	p.note(events.Event{Kind: EventMember, Indexer: id, State: StateRemoved, Admin: p.members[i].Admin, Text: "no longer missed: " + why})
	p.members = slices.Delete(slices.Clone(p.members), i, i+1)
	p.changes++
	wait.Wake(p.changed)
	return true
}

// DropReplaced drops lost members whose content other indexers have, or an operator has given up.
func (p *Pool) DropReplaced(now time.Time) {
	members := p.Members(now)
	for _, m := range members {
		if m.LostDisk && p.givenUp(m.ID()) {
			p.DropLost(m.ID(), "an operator removed it")
		} else if m.LostDisk && len(missed(members, m.Facts, true)) == 0 {
			p.DropLost(m.Facts.ID, "others have what it had")
		}
	}
}

// Missed counts the publishers of which the pool would lack content without an indexer.
func (p *Pool) Missed(id peer.ID, now time.Time) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := p.byID(id)
	if n == nil {
		return 0
	}
	return len(missed(p.seen(now), n.facts, !n.up()))
}

// missed returns the roles of an indexer that is gone, or will be, with content that clients do
// not find at the other members. With byBranch, these members must be known to be on the
// indexer's branch. The pool does not ask them that while the indexer answers.
func missed(members []Seen, gone *Facts, byBranch bool) (roles []admin.PublisherRole) {
	others := slices.DeleteFunc(slices.Clone(members), func(m Seen) bool { return m.ID() == gone.ID })
	unread := Unread(others)
	for _, r := range gone.Roles {
		if !gone.read.IsZero() && !r.Unsure && r.Mark == "" && r.Multihashes == 0 && max(r.Height, r.Top) == 0 {
			continue // it had nothing
		}
		had := r // without what it had yet to fetch
		had.Pending, had.Gaps, had.LeftOut, had.Unsure = 0, 0, 0, false
		readings := append(Readings(others, r.Publisher), judge.Reading{Indexer: gone.ID, Silent: true, Plain: gone.Plain, PublisherRole: had})
		for i := 0; i < len(readings) && !byBranch; i++ {
			readings[i].Known = nil
		}
		// The pool did not read the last ads that an owner took, so another indexer has to own the publisher.
		takes := r.Role == admin.RoleOwner && slices.ContainsFunc(r.Ranges, func(r admin.Range) bool { return r.To == "" })
		if s := judge.Publisher(readings, unread).State; !s.Found() || s == judge.Stopped && takes {
			roles = append(roles, r)
		}
	}
	return roles
}
