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
	"github.com/signpost-index/signpost/internal/coverage/holdings"
	"github.com/signpost-index/signpost/internal/judge"
	"github.com/signpost-index/signpost/internal/text"
	"github.com/signpost-index/signpost/internal/wait"
)

// This file tracks indexers whose content the pool has lost.
//
// When a service restarts with an empty disk, a new indexer responds at the old address, and the old content may be on
// no member. The same happens when an indexer is removed too early. Until other indexers have that content, the pool
// keeps the old indexer as a placeholder, called a lost member. Its address never responds. Frontends query it like any
// other member, so they report a partial result instead of "not found".

// lostDisk is the suffix of a lost member's URLs.
const lostDisk = holdings.LostSuffix

// maxLostRoles limits the total number of roles of lost members. A limit is needed because a pool map, or a faulty
// indexer with a new identity at each poll, could add any number of them. Frontends query every lost member, so each is
// charged an extra lostMemberCost roles.
const (
	maxLostRoles   = 100_000
	lostMemberCost = 100
)

var errLostDisk = errors.New("it is gone, and other indexers have not fetched all of its content yet: to abandon that content, remove it")

func (n *Member) isLostDisk() bool { return strings.HasSuffix(n.Find, lostDisk) }

// keepLost adds a lost member for an indexer that is gone. It keeps only the roles with content that the other members
// do not have, and adds nothing if there are none. The caller holds mu.
func (p *Pool) keepLost(f *Facts, now time.Time) {
	if p.byID(f.ID) != nil || p.givenUp(f.ID) {
		return
	}
	roles := missingRoles(p.snapshots(now), f, true)
	if len(roles) == 0 {
		return
	}
	gone := *f
	gone.SetRoles(roles)
	f = &gone
	kept := lostMemberCost + len(f.Roles)
	for _, n := range p.members {
		if n.isLostDisk() {
			kept += lostMemberCost + len(n.facts.Roles)
		}
	}
	if kept > p.lostRoleLimit {
		p.lostOverflow = true
		p.cfg.Logger.Error("too many lost indexers to track another one; lookups that find nothing return 503 until the assigner restarts",
			"indexer", f.ID, "publishers", len(f.Roles))
		return
	}
	n := newMember(now)
	url := holdings.LostURL(f.ID)
	n.PoolMember = admin.PoolMember{Find: url, Ingest: url, Admin: url}
	n.facts, n.err, n.failing, n.lastSuccess = f, errLostDisk, now.Add(-p.cfg.Grace), now
	n.started, n.reportedState = true, StateLost // prevents Run from starting goroutines for it
	p.members = append(p.members, n)
	p.note(events.Event{Kind: EventMember, Indexer: f.ID, State: StateLost, Admin: url,
		Text: fmt.Sprintf("gone, with content of %s that other indexers have yet to fetch", text.Count(len(f.Roles), "publisher"))})
	p.changes++
	wait.Wake(p.changed)
	wait.Wake(p.lost)
}

// keepForgotten handles an indexer that has fewer roles after a restart because it was restored from a snapshot. The
// missing roles become a separate lost member. The caller holds mu.
func (p *Pool) keepForgotten(n *Member, old, f *Facts, now time.Time) {
	var roles []admin.PublisherRole
	for _, r := range old.Roles {
		released := n.underway[r.Publisher] != nil && n.underway[r.Publisher].Kind == plan.Release
		if f.Role(r.Publisher) == nil && r.Mark != "" && !released {
			roles = append(roles, r)
		}
	}
	// Each restore gets its own ID, so that giving up the content of one does not also give up that of the next.
	id, err := multihash.Sum(fmt.Appendf(nil, "what %s has lost at %d", old.ID, f.Node.Started.UnixNano()), multihash.SHA2_256, -1)
	if len(roles) == 0 || err != nil {
		return
	}
	lost := &Facts{ID: peer.ID(id), Frozen: true, Usage: -1}
	lost.SetRoles(roles)
	p.keepLost(lost, now)
}

// keepLostOf adds the lost members that a pool map lists. If one of this pool's assigners wrote the map, it also adds
// the members that left the pool file or DNS while this assigner was not running. The caller holds mu.
func (p *Pool) keepLostOf(m *admin.PoolMap, now time.Time) {
	own := (m.Assigner == p.cfg.ID || p.cfg.Standby || p.ownMap) && p.cfg.Absent(now) == 0
	for _, mm := range m.Members {
		left := own && !slices.ContainsFunc(p.members, func(n *Member) bool { return n.Admin == mm.Admin })
		if mm.ID != "" && (left || strings.HasSuffix(mm.Admin, lostDisk)) {
			p.keepLost(FactsOf(mm), now)
		}
	}
}

// givenUpPrefix is the prefix of the replicated keys for lost members that an operator has removed. Each value is the
// time of the removal.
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

// cancelGiveUp undoes GiveUp for an indexer that has rejoined the pool as n, so that a later loss is detected.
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

// DropLost removes the lost member with the given ID, and reports whether there was one.
func (p *Pool) DropLost(id peer.ID, why string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.IndexFunc(p.members, func(n *Member) bool { return n.isLostDisk() && n.facts.ID == id })
	if i < 0 {
		return false
	}
	p.note(events.Event{
		Kind:    EventMember,
		Indexer: id,
		State:   StateRemoved,
		Admin:   p.members[i].Admin,
		Text:    "lost indexer dropped: " + why,
	})
	p.members = slices.Delete(slices.Clone(p.members), i, i+1)
	p.changes++
	wait.Wake(p.changed)
	return true
}

// DropReplaced removes the lost members whose content is now on other indexers or was given up by an operator.
func (p *Pool) DropReplaced(now time.Time) {
	members := p.Members(now)
	for _, m := range members {
		if m.LostDisk && p.givenUp(m.ID()) {
			p.DropLost(m.ID(), "an operator removed it")
		} else if m.LostDisk && len(missingRoles(members, m.Facts, true)) == 0 {
			p.DropLost(m.Facts.ID, "other indexers have its content")
		}
	}
}

// Missed returns the number of publishers that would have missing content without the given indexer.
func (p *Pool) Missed(id peer.ID, now time.Time) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := p.byID(id)
	if n == nil {
		return 0
	}
	return len(missingRoles(p.snapshots(now), n.facts, !n.up()))
}

// missingRoles returns the roles of a departed or departing indexer whose content clients cannot find on the other members.
// If byBranch is true, those members must also be known to be on the indexer's branch of the chain. The pool does not
// normally have that information while the indexer is up.
func missingRoles(members []Seen, gone *Facts, byBranch bool) (roles []admin.PublisherRole) {
	others := slices.DeleteFunc(slices.Clone(members), func(m Seen) bool { return m.ID() == gone.ID })
	unread := Unread(others)
	for _, r := range gone.Roles {
		if !gone.read.IsZero() && !r.Unsure && r.Mark == "" && r.Multihashes == 0 && max(r.Height, r.Top) == 0 {
			continue // it had no content
		}
		had := r // ignore the ads that it had not fetched yet
		had.Pending, had.Gaps, had.LeftOut, had.Unsure = 0, 0, 0, false
		readings := append(Readings(others, r.Publisher), judge.Reading{
			Indexer:       gone.ID,
			Silent:        true,
			Plain:         gone.Plain,
			PublisherRole: had,
		})
		for i := 0; i < len(readings) && !byBranch; i++ {
			readings[i].Known = nil
		}
		// An owner may have ingested ads after its last poll, so it is only replaced once another indexer owns the
		// publisher.
		takes := r.Role == admin.RoleOwner && slices.ContainsFunc(r.Ranges, func(r admin.Range) bool { return r.To == "" })
		if s := judge.Publisher(readings, unread).State; !s.Found() || s == judge.Stopped && takes {
			roles = append(roles, r)
		}
	}
	return roles
}
