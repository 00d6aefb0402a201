package pool

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/internal/wait"
)

// Indexers keep the pool map that the assigner leaves at them. After a start it tells the assigner
// what silent indexers have, and which requests operators had made, if their file is lost.

// maxMapVersion is where versions of pool maps end that are taken for one.
const maxMapVersion = 1 << 62

// takeMap takes the map that n keeps, if the map is from before the start and the newest so far.
func (p *Pool) takeMap(n *Member, m *admin.PoolMap, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	earlier, known := n.earlier, uint64(0)
	if n.earlier = false; p.hint != nil {
		known = p.hint.Version
	}
	if !earlier || m.Version <= known || m.Version >= maxMapVersion {
		return
	}
	// If the map was written by a clock that is ahead of this one, its holds may have ended already.
	fromTheFuture := m.Time.After(now.Add(holdJitter))
	for i := range m.Members {
		until := &m.Members[i].HeldUntil
		if fromTheFuture || until.After(now.Add(admin.MaxHold)) {
			*until = time.Time{}
		}
		*until = wait.Rebase(*until, now)
	}
	p.hint, p.version = m, max(p.version, m.Version)
	p.untaken, p.tokenFile = m, n.TokenFile
	for _, n := range p.members {
		p.useHint(n)
	}
	wait.Wake(p.changed)
}

// recall repeats the requests in the newest pool map, if the assigner has lost its own, and misses
// members that were there when this assigner left the map, and are not now. It reports whether there was a new
// map.
func (p *Pool) recall() bool {
	p.mu.Lock()
	m, tokenFile := p.untaken, p.tokenFile
	p.mu.Unlock()
	if m != nil && p.cfg.RequestsLost {
		p.cfg.TakeRequests(m, tokenFile)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.recalled = true
	if m != nil {
		p.keepLostOf(m, time.Now())
	}
	if p.untaken == m {
		p.untaken = nil
	}
	return m != nil
}

// Restarted has the pool begin as if the assigner had just started: it begins or ceases to
// stand by, and the other assigner may have left newer pool maps.
func (p *Pool) Restarted() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, n := range p.members {
		n.earlier = n.moved == "" // an indexer that has moved keeps its map at its new address
		n.lookSoon()
	}
}

// keepRequests makes the file of requests once all pool maps of before the start are read, also if it has no line.
// Otherwise each assigner would take the requests for lost until an operator has made one.
func (p *Pool) keepRequests(now time.Time) {
	p.mu.Lock()
	read := p.untaken == nil && len(p.members) > 0 && p.cfg.Absent(now) == 0 && !slices.ContainsFunc(p.members, func(n *Member) bool {
		return n.earlier && !n.isDuplicate() && (n.facts == nil || !n.facts.Plain)
	})
	p.mu.Unlock()
	if !read {
		return
	}
	p.kept.Do(func() {
		if err := p.cfg.Requests.Change(func(*intents.Requests) error { return nil }); err != nil {
			p.cfg.Logger.Warn("the next assigner will take requests for lost", "err", err)
		}
	})
}

// Complete reports whether the pool has all members that operators had added, and all lost ones. If the
// operators' requests are lost, an indexer that does not answer and is in no pool map may have the only map
// that names them.
func (p *Pool) Complete() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	return !p.forgot && p.complete(func(n *Member) bool { return p.expected(n, now).IsZero() })
}

// expected is until when a member that was never read passes for an indexer that restarts, as that comes back
// at another address in Kubernetes. No indexer has given it content, as the newest pool map does not
// name it, or it has joined since the start. The zero time: the member passes for none. The caller holds mu.
func (p *Pool) expected(n *Member, now time.Time) (until time.Time) {
	if n.facts != nil || n.earlier && p.hint == nil {
		return until
	}
	held := func(t time.Time) {
		if t.After(now) && t.After(until) {
			until = t
		}
	}
	for _, other := range p.members {
		if other.facts != nil && !other.up() {
			held(other.facts.HeldUntil)
		}
	}
	for i := 0; p.hint != nil && i < len(p.hint.Members); i++ {
		if m := &p.hint.Members[i]; p.byID(m.ID) == nil {
			held(m.HeldUntil)
		}
	}
	return until
}

// complete leaves out indexers that are not waited for.
func (p *Pool) complete(waited func(*Member) bool) bool {
	return !p.cfg.RequestsLost || p.untaken == nil && !slices.ContainsFunc(p.members, func(n *Member) bool {
		return n.earlier && n.facts == nil && !n.isDuplicate() && stateAfter(n.err) == StateDown && waited(n)
	})
}

// useHint gives a member that was never read the facts the pool map has of it.
func (p *Pool) useHint(n *Member) {
	if p.hint == nil || n.facts != nil && !n.hinted {
		return
	}
	for _, m := range p.hint.Members {
		if m.Admin != n.Admin || m.ID == "" || cmp.Or(p.byID(m.ID), n) != n { // or another member is that indexer
			continue
		}
		n.facts, n.hinted, n.moved = FactsOf(m), true, ""
		p.cfg.Logger.Info("indexer was not read yet; what it had is known from a pool map",
			"indexer", m.ID, "url", m.Admin, "publishers", len(m.Publishers), "of", p.hint.Time)
	}
}

// LeaveMap leaves the pool map at all indexers within reach, and reports whether it did. An assigner
// that stands by leaves none, as operators may have asked the other assigner for more. Nor does an
// assigner that waits for indexers with earlier maps: the new map would outrank these.
func (p *Pool) LeaveMap(ctx context.Context) bool {
	if active, _ := p.cfg.Active(); !active {
		return false
	}
	members := p.Members(time.Now())
	m, to := p.newMap(time.Now())
	if len(to) == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, p.cfg.CallTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, ix := range to {
		wg.Go(func() {
			if err := ix.SetPoolMap(ctx, m); err != nil && ctx.Err() == nil {
				p.cfg.Logger.Debug("pool map not left", "err", err)
			}
		})
	}
	wg.Wait()
	p.noteMapped(members)
	return true
}

// noteMapped records that a pool map with these members was distributed.
func (p *Pool) noteMapped(members []Seen) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range members {
		if n := p.byID(m.ID()); n != nil && m.Up {
			n.mapped = m.Facts.Node.Started
		}
	}
}

// hasUnmappedOffChain reports whether the pool has off-chain content, such as an import, and a member
// has started since the last pool map. A new owner learns from the map that it can copy a publisher
// from another indexer. Without the map it would fetch the chain, and lack the off-chain content.
func (p *Pool) hasUnmappedOffChain() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	unmapped := func(n *Member) bool { return n.up() && !n.mapped.Equal(n.facts.Node.Started) }
	hasOffChain := func(n *Member) bool {
		return n.up() && slices.ContainsFunc(n.facts.Roles, func(r admin.PublisherRole) bool { return r.OffChain })
	}
	return slices.ContainsFunc(p.members, unmapped) && slices.ContainsFunc(p.members, hasOffChain)
}

// newMap returns a map, and the indexers at which to leave it.
func (p *Pool) newMap(now time.Time) (m admin.PoolMap, to []Client) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.complete(func(n *Member) bool { return n.awaited(now, p.cfg.Grace) }) {
		return m, nil
	}
	for _, n := range p.members {
		// An indexer ignores lower versions, and its map may come from a clock that is ahead of this one.
		if n.facts != nil && n.facts.Node.PoolMapVersion < maxMapVersion {
			p.version = max(p.version, n.facts.Node.PoolMapVersion)
		}
	}
	p.version = max(p.version+1, uint64(now.UnixMilli()))
	m.Version, m.Time, m.Assigner = p.version, now, p.cfg.ID
	m.Replicas = p.cfg.Replication
	for _, l := range p.requests().Added {
		m.Added = append(m.Added, l.String())
	}
	for _, n := range p.members {
		if n.facts == nil {
			continue
		}
		mm := n.facts.Mapped(n.Admin)
		mm.Find = n.Find
		mm.HeldUntil = wait.Rebase(mm.HeldUntil, now)
		mm.Draining = p.requests().Drained(mm.ID)
		m.Members = append(m.Members, mm)
		if n.up() && !n.facts.Plain {
			to = append(to, n.indexer)
		}
	}
	if slices.ContainsFunc(p.members, func(n *Member) bool { return n.earlier && n.answers(now) && !n.facts.Plain }) {
		return m, nil // it may keep a newer map of the other assigner, which is read first
	}
	return m, to
}

// Version grows whenever a look brought other facts, or requests changed.
func (p *Pool) Version() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.changes + p.cfg.Requests.Changes()
}
