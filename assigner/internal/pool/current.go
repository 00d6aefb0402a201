package pool

import (
	"context"
	"slices"
	"time"

	"github.com/signpost-index/signpost/internal/wait"
)

// This file decides whether the assigner's knowledge is current. The other assigner may change the pool whenever this
// one is stopped, suspended or partitioned from the indexers. Then this one must neither plan nor claim to know all
// members.

const (
	// contactSlack is added to the poll interval to give the time after which an assigner that has read no member
	// considers itself cut off.
	contactSlack = 3 * time.Second
	// takeoverTime is how long the other assigner needs to take over from one that is cut off.
	takeoverTime = 5 * time.Second
)

// staleAfter returns the age at which knowledge of the pool is outdated.
func (p *Pool) staleAfter() time.Duration { return p.cfg.PollInterval + contactSlack }

// lastContact returns when a current member's intents were last read, or the zero time. The caller holds mu.
func (p *Pool) lastContact() (last time.Time) {
	for _, n := range p.members {
		if n.replica.readAt.After(last) {
			last = n.replica.readAt
		}
	}
	return last
}

// CutOff reports whether the assigner has read no member recently, or none since it started. Its standby then takes
// over.
func (p *Pool) CutOff(now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return now.Sub(p.lastContact()) > p.staleAfter()
}

// Complete reports whether the member list is certain to include all members, even lost ones.
func (p *Pool) Complete() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	last := p.lastContact()
	if p.lostOverflow || last.IsZero() || p.cfg.Pending() || p.cfg.Shared() && now.Sub(last) > p.staleAfter()+takeoverTime {
		return false
	}
	return p.complete(func(n *Member) bool { return p.expected(n, now).IsZero() })
}

// AwaitCurrent waits for up to a second while the member list is about to be updated: at startup, after a change of
// the intents, and after the process was suspended.
func (p *Pool) AwaitCurrent(ctx context.Context) {
	p.AwaitFirstPlan()
	p.refreshIfOutdated(time.Now())
	ctx, cancel := context.WithTimeout(ctx, firstPollWait)
	defer cancel()
	for p.updating(time.Now()) && wait.For(ctx, 10*time.Millisecond) {
	}
}

// refreshIfOutdated polls all members immediately if the member list is outdated, at most once per loss of contact.
// Polls that timed out while the process was suspended would otherwise stay in backoff for longer than AwaitCurrent
// waits.
func (p *Pool) refreshIfOutdated(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.outdated(now) && p.refreshed.Sub(p.lastContact()) <= p.staleAfter() {
		p.refresh(now)
	}
}

func (p *Pool) updating(now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.cfg.Pending() || p.outdated(now)
}

// outdated reports whether the other assigner may have changed the member list, and a poll is likely to find out. The
// caller holds mu.
func (p *Pool) outdated(now time.Time) bool {
	age := now.Sub(p.lastContact())
	// Members also appear to be down if their polls timed out while the process was suspended. A poll matters for as
	// long as Complete would still vouch for the old list.
	mayRespond := slices.ContainsFunc(p.members, (*Member).up) || age <= p.staleAfter()+takeoverTime
	return mayRespond && age > p.staleAfter() && p.cfg.Shared()
}

// suspended reports whether members appear to be up only because they have not been polled for a long time. The caller
// holds mu.
func (p *Pool) suspended(now time.Time) bool {
	return slices.ContainsFunc(p.members, (*Member).up) && now.Sub(p.lastRead) > p.staleAfter()
}

// refresh polls all members again, including those in backoff, and suspends planning until that is done. The caller
// holds mu.
func (p *Pool) refresh(since time.Time) {
	p.refreshed = since
	for _, n := range p.members {
		wait.Wake(n.pollNow)
	}
}

// mayPlan reports whether the facts about the members are recent enough for a plan. Without this check, the first
// member that responds after a partition would get the publishers of all others.
func (p *Pool) mayPlan(now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.suspended(now) {
		return false
	}
	outdated := func(n *Member) bool { return !n.isLostDisk() && n.polled.Before(p.refreshed) }
	return now.Sub(p.refreshed) > p.cfg.CallTimeout+firstPollWait || !slices.ContainsFunc(p.members, outdated)
}
