package pool

import (
	"context"
	"slices"
	"time"

	"github.com/signpost-index/signpost/internal/wait"
)

// This file decides whether the assigner's knowledge of the pool is up to date. While an assigner is stopped, suspended
// or cut off from the indexers, the other assigner may change the pool. An assigner with outdated knowledge must
// neither plan nor claim to know all members.

const (
	// An assigner considers itself cut off if it has reached no member for one poll interval plus contactSlack.
	contactSlack = 3 * time.Second
	// takeoverTime is how long an assigner needs to take over after the other assigner is cut off from the indexers.
	takeoverTime = 5 * time.Second
)

// staleAfter returns the age at which knowledge of the pool is outdated.
func (p *Pool) staleAfter() time.Duration { return p.cfg.PollInterval + contactSlack }

// lastContact returns when the operator settings were last read from any current member, or the zero time if they never
// were. The caller holds mu.
func (p *Pool) lastContact() (last time.Time) {
	for _, n := range p.members {
		if n.intents.readAt.After(last) {
			last = n.intents.readAt
		}
	}
	return last
}

// CutOff reports whether the assigner has not reached any member recently, or has not reached any since it started. The
// standby assigner then takes over.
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
	return p.hasAllSettings(func(n *Member) bool { return p.assumedRestartingUntil(n, now).IsZero() })
}

// AwaitCurrent waits for up to a second if an update of the member list is imminent. That is the case at startup, after
// an operator has added members, and after the process was suspended.
func (p *Pool) AwaitCurrent(ctx context.Context) {
	p.AwaitFirstPlan()
	p.refreshIfOutdated(time.Now())
	ctx, cancel := context.WithTimeout(ctx, firstPollWait)
	defer cancel()
	for p.updating(time.Now()) && wait.For(ctx, 10*time.Millisecond) {
	}
}

// refreshIfOutdated polls all members immediately if the member list is outdated. It does so at most once per loss of
// contact. Polls that timed out while the process was suspended are in backoff, and would otherwise not be retried
// before AwaitCurrent gives up.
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

// outdated reports whether the member list should be refreshed: the other assigner may have changed it, and a new poll
// is likely to succeed. The caller holds mu.
func (p *Pool) outdated(now time.Time) bool {
	age := now.Sub(p.lastContact())
	// A new poll is worthwhile if a member is up, or if contact was lost only recently. In the second case, the polls
	// may have timed out only because this process was suspended.
	mayRespond := slices.ContainsFunc(p.members, (*Member).up) || age <= p.staleAfter()+takeoverTime
	return mayRespond && age > p.staleAfter() && p.cfg.Shared()
}

// suspended reports whether this process seems to have been suspended: some members are still marked as up, but no poll
// has succeeded for a long time. The caller holds mu.
func (p *Pool) suspended(now time.Time) bool {
	return slices.ContainsFunc(p.members, (*Member).up) && now.Sub(p.lastRead) > p.staleAfter()
}

// refresh polls all members again, including those in backoff, and suspends planning until that is done. The caller
// holds mu.
func (p *Pool) refresh(since time.Time) {
	p.refreshed = since
	for _, n := range p.members {
		wait.Wake(n.poll.wake)
	}
}

// mayPlan reports whether the members were polled recently enough for a plan. After a network partition, all members
// appear lost until they are polled again. Without this check, the first member to respond would get the publishers of
// all the others.
func (p *Pool) mayPlan(now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.suspended(now) {
		return false
	}
	outdated := func(n *Member) bool { return !n.lostDisk && n.poll.lastStart.Before(p.refreshed) }
	return now.Sub(p.refreshed) > p.cfg.CallTimeout+firstPollWait || !slices.ContainsFunc(p.members, outdated)
}
