package replication

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/replicas/placement"
	"github.com/signpost-index/signpost/store"
)

// reconsider schedules an election. The caller must hold mu.
func (m *Member) reconsider(publisher peer.ID) {
	m.undecided[publisher] = true
	wait.Wake(m.electSoon)
}

// reconsiderAll schedules an election for each publisher. The caller must hold mu.
func (m *Member) reconsiderAll() {
	for publisher := range m.chains {
		m.reconsider(publisher)
	}
}

// suspendElections postpones the elections for some publishers until its result is called. The store shows a new role before the chain has
// its new state, and an election in between would neither wait for the other owners nor adopt. The caller must hold roleChanges.
func (m *Member) suspendElections(publishers []peer.ID) (resume func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, publisher := range publishers {
		m.suspended[publisher] = true
	}
	return func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		for _, publisher := range publishers {
			delete(m.suspended, publisher)
			m.reconsider(publisher)
		}
	}
}

// runElections keeps the standing for each publisher current, until ctx ends.
func (m *Member) runElections(ctx context.Context) {
	for {
		m.mu.Lock()
		publishers := slices.Collect(maps.Keys(m.undecided))
		clear(m.undecided)
		m.mu.Unlock()
		for _, publisher := range publishers {
			m.elect(publisher)
		}
		select {
		case <-ctx.Done():
			return
		case <-m.electSoon:
		}
	}
}

// observe returns a publisher's offer as far as it depends only on this indexer.
func (m *Member) observe(publisher peer.ID, role store.Role) offer {
	head := m.logs.Head(publisher)
	if role != store.RoleOwner || head.IsHolder {
		return offer{Publisher: publisher, IsEnded: true}
	}
	if head.IsUnnamed {
		return offer{Publisher: publisher, IsUnnamed: true, Addrs: m.cfg.Store.PublisherAddrs(publisher)}
	}
	activity, isWritable := m.ingester.Activity(publisher), !m.cfg.IsUnwritable()
	return offer{
		Publisher: publisher, Addrs: m.cfg.Store.PublisherAddrs(publisher), IsRestored: m.cfg.IsRestored(publisher),
		IsSilent: m.cfg.Liveness.Silence(publisher) > 0,
		Standing: placement.Standing{
			IsReady:       !head.IsLeaving && isWritable && !m.hasResigned.Load() && m.cfg.MayRead(publisher),
			HasRoom:       m.cfg.Store.Takes(publisher),
			IsUnreachable: activity.IsUnreachable, IsStuck: activity.IsStuck, HasDamagedRows: m.cfg.HasDamagedRows(),
		},
	}
}

// elect decides what the indexer does about a publisher's chain, and tells the other members and the ingester if that has changed.
func (m *Member) elect(publisher peer.ID) {
	role := m.role(publisher)
	next := m.observe(publisher, role)
	m.noteMigratedEntries(publisher)

	m.mu.Lock()
	if m.suspended[publisher] {
		m.mu.Unlock()
		return
	}
	c := m.chains[publisher]
	if c == nil {
		c = &chain{offer: offer{Publisher: publisher, IsEnded: true}}
		m.chains[publisher] = c
	}
	last := c.offer
	wasFollowed := c.isFollowed
	c.isFollowed = !next.IsEnded && !next.IsUnnamed && m.decide(c, &next.Standing)
	isFollowed := c.isFollowed
	c.offer = next
	if role == 0 && last.IsEnded && !c.awaitsAdoption && c.notBefore.IsZero() {
		delete(m.chains, publisher)
	}
	if !reflect.DeepEqual(next, last) {
		for f := range m.feeds {
			f.noteOffer(publisher)
		}
	}
	m.mu.Unlock()

	if isFollowed != wasFollowed {
		m.cfg.Store.Stream.SetFollowed(publisher, isFollowed)
	}
	if next.Standing.Duty != last.Standing.Duty {
		m.cfg.Log.Debug("duty changed", "publisher", publisher, "duty", next.Standing.Duty)
		m.cfg.Store.ChangeLog.Note(publisher)
		m.renewWants(publisher)
		m.reconcile(publisher)
		m.ingester.DutyChanged(publisher)
	}
}

// decide completes an owner's standing with what depends on the other owners. It reports whether any of them expects new items from this
// one. The caller must hold mu.
func (m *Member) decide(c *chain, standing *placement.Standing) (isFollowed bool) {
	publisher := c.offer.Publisher
	var others []placement.Candidate
	isCurrent := c.migrated == nil
	for id, l := range m.links {
		if log := l.logs[publisher]; log != nil {
			other := placement.Candidate{ID: id, Standing: log.offer.Standing}
			isHelping := c.offer.Standing.Duty == placement.Help
			other.IsStuck = other.IsStuck && !log.awaitsHelpPause && (log.isCurrent || isHelping)
			others = append(others, other)
			isCurrent = isCurrent && log.isCurrent
		}
		isCurrent = isCurrent && l.isKnown
	}
	if pause := time.Until(c.notBefore); pause > 0 && len(others) == 0 {
		time.AfterFunc(pause, func() { m.ActivityChanged(publisher) })
		isCurrent = false
	}
	if isCurrent && slices.ContainsFunc(others, func(other placement.Candidate) bool { return other.IsReady }) {
		c.awaitsAdoption = false // the log has survived
	}
	if isCurrent && !c.awaitsAdoption {
		if c.isJoining {
			m.renew(publisher)
		}
		c.hasCaughtUp, c.isJoining, c.notBefore = true, false, time.Time{}
	}
	standing.IsReady = standing.IsReady && c.hasCaughtUp
	standing.Duty = c.offer.Standing.Duty
	// The owners of a new publisher become ready at about the same time. Each must expect that of the others, or all would start to read.
	for i := range others {
		others[i].IsReady = others[i].IsReady || standing.Duty == placement.Follow && m.links[others[i].ID].logs[publisher].isStarting()
	}
	standing.Duty = placement.Elect(publisher, placement.Candidate{ID: m.cfg.Self, Standing: *standing}, others)
	if standing.Duty == placement.Follow {
		return false
	}
	if pause := time.Until(c.expectsOwnerUntil); pause > 0 && len(others) == 0 {
		if !c.isFollowed {
			time.AfterFunc(pause, func() { m.ActivityChanged(publisher) })
		}
		return true
	}
	return slices.ContainsFunc(others, func(other placement.Candidate) bool { return other.HasRoom })
}

// reconcile does the work that other writers' entries have left for the reader, and that needs nothing from the publisher. That includes
// the checkpoint: only a reader advances it, so an owner that has stopped reading can pass on one that is older than its log.
func (m *Member) reconcile(publisher peer.ID) {
	reader := m.cfg.Store.Reader
	reading := reader.Reading(publisher)
	if m.Duty(publisher) != placement.Read || !reader.Work(publisher).IsLocal && reading.Checkpoint == reading.Newest {
		return
	}
	// This is only the first step. The store's background task takes the others, and repeats them after a failure.
	if _, err := reader.Reconcile(publisher); err != nil {
		m.cfg.Log.Debug("cannot reconcile a log now", "publisher", publisher, "err", err)
	}
}
