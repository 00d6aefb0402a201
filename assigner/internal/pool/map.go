package pool

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/poolstate"
	"github.com/signpost-index/signpost/internal/wait"
)

// The active assigner writes the pool map to the indexers. It tells an assigner that starts or stands by what
// unresponsive and lost indexers have.

// maxMapVersion is where versions of pool maps end that are taken for one.
const maxMapVersion = 1 << 62

// mapReadCalls is the timeout for reading a pool map, in call timeouts. The map of a large pool takes tens of megabytes.
const mapReadCalls = 4

// readMap reads n's pool map if it is from before the start (earlier), or if the other assigner has written it since.
// old and f are n's facts from the previous and the current poll. After an error, the next poll tries again.
func (p *Pool) readMap(ctx context.Context, n *Member, ix Client, old, f *Facts, earlier bool) {
	version := f.Node.PoolMapVersion
	p.mu.Lock()
	// The map of an indexer that has just joined may be from another pool, but one that changes is being written now.
	n.mapRewritten = old != nil && old.ID == f.ID && (n.mapRewritten || version != old.Node.PoolMapVersion)
	rewritten := n.mapRewritten && version > p.version && version != n.mapRead && !p.readingMap
	if rewritten {
		p.readingMap = true
	}
	p.mu.Unlock()
	if !earlier && !rewritten {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, mapReadCalls*p.cfg.CallTimeout)
	defer cancel()
	m, err := ix.PoolMap(ctx)
	read := err == nil || foreign(err)
	if read {
		if m, err = unpack(m); err != nil {
			p.cfg.Logger.Warn("ignoring a damaged pool map", "url", n.url, "err", err)
			m = admin.PoolMap{}
		}
		p.takeMap(n, &m, rewritten, time.Now())
	} else {
		p.cfg.Logger.Debug("pool map not read", "url", n.url, "err", err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if rewritten {
		p.readingMap = false
	}
	if read {
		n.mapRead = version
	}
}

// ignoreMap records that the pool map which n stores is from another pool.
func (p *Pool) ignoreMap(n *Member) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n.earlier, n.mapRewritten = false, false
}

// takeMap uses the map that n stores, if it is the newest so far, and either from before the start or rewritten since.
func (p *Pool) takeMap(n *Member, m *admin.PoolMap, rewritten bool, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	earlier, known := n.earlier, uint64(0)
	if n.earlier = false; p.hint != nil {
		known = p.hint.Version
	}
	if !earlier && !rewritten || m.Version <= known || m.Version >= maxMapVersion {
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
	p.ownMap = len(n.replica.entries.Values(poolstate.PoolPrefix)) > 0
	for _, n := range p.members {
		p.useHint(n)
	}
	wait.Wake(p.changed)
}

// recall takes the intents and the lost members from a pool map that has just been read. It reports whether there was one.
func (p *Pool) recall() bool {
	p.mu.Lock()
	m, tokenFile := p.untaken, p.tokenFile
	p.mu.Unlock()
	if m != nil {
		p.cfg.MergeMap(m, tokenFile)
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

// Restarted makes the pool read all members and their pool maps again before it plans. It is called when the assigner
// becomes active or passive.
func (p *Pool) Restarted() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, n := range p.members {
		n.earlier = n.moved == "" // an indexer that has moved keeps its map at its new address
	}
	p.refresh(time.Now())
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

// complete reports false if the intents file was lost, and an unresponsive member that is in no pool map may have the
// only copy of the intents. It ignores members for which waited returns false. The caller holds mu.
func (p *Pool) complete(waited func(*Member) bool) bool {
	return !p.cfg.Requests.Lost() || p.untaken == nil && !slices.ContainsFunc(p.members, func(n *Member) bool {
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

// Version grows whenever a look brought other facts, or requests changed.
func (p *Pool) Version() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.changes + p.cfg.Requests.Changes()
}
