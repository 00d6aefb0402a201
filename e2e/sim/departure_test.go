package sim

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/frontend"
	"github.com/signpost-index/signpost/internal/base/wait"
)

// This file has the publishers that stay away for so long that the pool hides or forgets them, and those that return (property 12).

// expiry says how far the pool is known to have expired a dead publisher. Until then, the model allows each later state as soon as its
// timer may have ended.
type expiry int

const (
	notExpired expiry = iota
	// hidden means that no member returns its content.
	hidden
	// forgotten means that no member has a role for it either.
	forgotten
)

func (e expiry) String() string { return [...]string{"not expired", "hidden", "forgotten"}[e] }

// expiryCheckInterval is the time between two checks of a step that waits for a publisher to expire.
const expiryCheckInterval = 5 * time.Second

// unassignedWithin is how long the pool may keep a publisher of which it has no advertisement. Its members may know no address at which to
// measure the silence, so the assigner ends such roles after an hour instead.
const unassignedWithin = 70 * time.Minute

// expiresWithin returns how long a pool without faults may take to expire a dead publisher. An indexer counts silence only at its failed
// attempts, and a backoff can delay those.
func (w *world) expiresWithin(e expiry) time.Duration {
	timers := w.shape.timers
	timer := timers.DeactivateAfter
	if e == forgotten {
		timer = timers.RemoveAfter
	}
	return (timers.Interval+timer)*5/4 + 2*max(timers.Retry, longestSyncBackoff)
}

// leave ends all faults, stops a publisher, and waits until the pool has expired it. From then on, no lookup may find its content.
func (w *world) leave(p *publisher, goal expiry) {
	w.heal()
	p.stop()
	w.locked(func() { w.isIdle = true })
	defer w.locked(func() { w.isIdle = false })
	for start := time.Now(); ; time.Sleep(expiryCheckInterval) {
		var mustExpire bool
		var remnant string
		limit := w.expiresWithin(goal)
		w.locked(func() {
			mustExpire, remnant = p.mustExpire(), p.remnant(goal)
			if p.hasOnlyEmptyRoles() {
				limit = max(limit, unassignedWithin)
			}
		})
		if _, failed := w.newBug(); failed || !mustExpire {
			return
		}
		if remnant == "" {
			break
		}
		if time.Since(start) > limit {
			text := fmt.Sprintf("%s is not %v after %v: %s", p.name, goal, time.Since(p.died), remnant)
			w.locked(func() { w.report(violation{property: expiredIsGone, text: text}) })
			return
		}
	}
	w.log.printf("", "%s is %v after %v", p.name, goal, time.Since(p.died))
	w.locked(func() {
		if p.expiry == notExpired {
			p.expired = time.Now()
		}
		p.expiry = max(p.expiry, goal)
	})
}

// mustExpire reports whether the pool must eventually forget a publisher. That takes another one that responds, as evidence that the
// network works. The caller must hold world.mu.
func (p *publisher) mustExpire() bool {
	isEvidence := func(other *publisher) bool {
		isStored := func(r *record) bool { return r.publisher == other && len(p.w.holders(r)) > 0 }
		return other.host != nil && !other.blocked && slices.ContainsFunc(p.w.records, isStored)
	}
	return p.host == nil && !p.blocked && slices.ContainsFunc(p.w.publishers, isEvidence)
}

// remnant describes what a member still has of a publisher that should have expired. It returns "" if there is nothing. The caller must
// hold world.mu.
func (p *publisher) remnant(goal expiry) string {
	for _, m := range p.w.members() {
		if !m.hasOpenStore() {
			return fmt.Sprint(m, " is not running")
		}
		for _, r := range p.w.records {
			if r.publisher == p && r.expiresWithPublisher() && m.has(r) {
				return fmt.Sprintf("%s returns %s", m, r.name)
			}
		}
		if role, ok := m.roleOf(p); ok && goal == forgotten {
			return fmt.Sprintf("%s has the role %s", m, p.w.abbreviate(role))
		}
	}
	return ""
}

// hasOnlyEmptyRoles reports whether no running member has an advertisement of the publisher. The caller must hold world.mu.
func (p *publisher) hasOnlyEmptyRoles() bool {
	return !slices.ContainsFunc(p.w.members(), func(m *machine) bool {
		if !m.hasOpenStore() {
			return false
		}
		role, _ := m.roleOf(p)
		return role.Mark != "" || role.Pending > 0 || role.Multihashes > 0
	})
}

// roleOf returns the role of a running indexer for a publisher. It bypasses the network. The caller must hold world.mu.
func (m *machine) roleOf(p *publisher) (admin.PublisherRole, bool) {
	roles, err := m.proc.indexer.Roles().Roles(context.Background(), "")
	if err != nil {
		return admin.PublisherRole{}, false
	}
	i := slices.IndexFunc(roles.Publishers, func(role admin.PublisherRole) bool { return role.Publisher == p.id })
	if i < 0 {
		return admin.PublisherRole{}, false
	}
	return roles.Publishers[i], true
}

// expiresWithPublisher reports whether the record's provider has only one publisher. Otherwise, the others may keep it alive.
func (r *record) expiresWithPublisher() bool {
	return r.onBehalfOf == nil && len(r.publisher.agents) == 0
}

// hasExpired reports whether a lookup that was sent at the given time must not find the record. The caller must hold world.mu.
func (r *record) hasExpired(sent time.Time) bool {
	p := r.publisher
	return p.expiry != notExpired && r.expiresWithPublisher() && sent.Sub(p.expired) > frontend.MaxCacheFor
}

// reviveExpired is called when a machine gets an older disk, on which dead publishers may not have expired yet. The caller must hold
// world.mu.
func (w *world) reviveExpired() {
	for _, p := range w.publishers {
		p.expiry = notExpired
	}
}

// revive starts a dead publisher again. If the pool may have hidden it, lookups may miss its content until the members have noticed.
func (p *publisher) revive() {
	w := p.w
	w.locked(func() { p.expiry = notExpired }) // if the pool has none of its content, that is hidden before any timer has ended
	if p.host == nil && p.isInactive() {
		w.locked(func() {
			p.mayBeForgotten = p.mayBeForgotten || time.Since(p.died) > w.shape.timers.RemoveAfter
			p.wasDeleted = p.wasDeleted || p.mayBeForgotten
			p.returning = true
		})
		revived := time.Now()
		w.tasks.Go(func() { p.awaitReturn(revived) })
	}
	p.start()
	p.announce()
}

// awaitReturn ends p.returning once the pool has had no fault for long enough to notice the publisher. It gives up if that dies again.
func (p *publisher) awaitReturn(revived time.Time) {
	w := p.w
	quietSince, done := revived, false
	for !done && wait.For(w.ctx, time.Second) {
		w.locked(func() {
			if p.muted || p.blocked || p.delay > 0 || slices.ContainsFunc(w.machines, w.isFaulty) {
				quietSince = time.Now()
			}
			done = p.died.After(revived)
			if !done && time.Since(quietSince) > noticeWithin {
				p.completeReturn()
				done = true
			}
		})
	}
}

// completeReturn makes the model expect the publisher's content again. If the pool may have forgotten the publisher, it is new, and the
// earlier reports promise nothing. The caller must hold world.mu.
func (p *publisher) completeReturn() {
	for _, r := range p.w.records {
		if r.publisher == p && p.mayBeForgotten {
			r.added.reported = time.Time{}
			r.findable = false
		}
	}
	p.returning, p.mayBeForgotten = false, false
}

// awaitReturns waits until the model expects the content of the publishers that have just returned.
func (w *world) awaitReturns() {
	isReturning := func(p *publisher) bool { return p.returning && p.host != nil }
	for start := time.Now(); time.Since(start) < 2*noticeWithin; time.Sleep(time.Second) {
		var waiting bool
		w.locked(func() { waiting = slices.ContainsFunc(w.publishers, isReturning) })
		if !waiting {
			return
		}
	}
}
