package pool

import (
	"slices"
	"time"

	"github.com/signpost-index/signpost/internal/base/wait"
)

const (
	// An assigner considers itself cut off if it has reached no member for one poll interval plus contactSlack.
	contactSlack = 3 * time.Second
	// takeoverTime is how long an assigner needs to take over after the other assigner is cut off from the indexers.
	takeoverTime = 5 * time.Second
)

// Freshness decides whether the assigner's knowledge of the pool is up to date. While an assigner is stopped, suspended
// or cut off from the indexers, the other assigner may change the pool. An assigner with outdated knowledge must
// neither plan nor claim to know all members.
type Freshness struct {
	cfg      *Config
	registry *Registry

	// Registry.mu guards the fields below.
	lastRead  time.Time // when the last successful poll of any member ended
	refreshed time.Time // when a new poll of all members was last requested; planning waits for those polls
}

// notePolled records the start and the end of a successful poll. The caller holds Registry.mu.
func (fr *Freshness) notePolled(start, end time.Time) {
	if start.Sub(fr.lastRead) > fr.cfg.staleAfter() && !fr.lastRead.IsZero() {
		fr.refresh(start) // no poll succeeded for a long time: the assigner was suspended or cut off
	}
	fr.lastRead = end
}

// CutOff reports whether the assigner has not reached any member recently, or has not reached any since it started. The
// standby assigner then takes over.
func (fr *Freshness) CutOff(now time.Time) bool {
	fr.registry.mu.Lock()
	defer fr.registry.mu.Unlock()
	return now.Sub(fr.registry.lastContact()) > fr.cfg.staleAfter()
}

// refreshIfOutdated polls all members immediately if the member list is outdated. It does so at most once per loss of
// contact. Polls that timed out while the process was suspended are in backoff, and would otherwise not be retried
// before AwaitCurrent gives up.
func (fr *Freshness) refreshIfOutdated(now time.Time) {
	fr.registry.mu.Lock()
	defer fr.registry.mu.Unlock()
	if fr.outdated(now) && fr.refreshed.Sub(fr.registry.lastContact()) <= fr.cfg.staleAfter() {
		fr.refresh(now)
	}
}

func (fr *Freshness) updating(now time.Time) bool {
	fr.registry.mu.Lock()
	defer fr.registry.mu.Unlock()
	return fr.cfg.Pending() || fr.outdated(now)
}

// outdated reports whether the member list should be refreshed: the other assigner may have changed it, and a new poll
// is likely to succeed. The caller holds Registry.mu.
func (fr *Freshness) outdated(now time.Time) bool {
	age := now.Sub(fr.registry.lastContact())
	// A new poll is worthwhile if a member is up, or if contact was lost only recently. In the second case, the polls
	// may have timed out only because this process was suspended.
	mayRespond := slices.ContainsFunc(fr.registry.members, (*Member).up) || age <= fr.cfg.staleAfter()+takeoverTime
	return mayRespond && age > fr.cfg.staleAfter() && fr.cfg.Shared()
}

// suspended reports whether this process seems to have been suspended: some members are still marked as up, but no poll
// has succeeded for a long time. The caller holds Registry.mu.
func (fr *Freshness) suspended(now time.Time) bool {
	return slices.ContainsFunc(fr.registry.members, (*Member).up) && now.Sub(fr.lastRead) > fr.cfg.staleAfter()
}

// refresh polls all members again, including those in backoff, and suspends planning until that is done. The caller
// holds Registry.mu.
func (fr *Freshness) refresh(since time.Time) {
	fr.refreshed = since
	for _, n := range fr.registry.members {
		wait.Wake(n.poll.wake)
	}
}

// mayPlan reports whether the members were polled recently enough for a plan. After a network partition, all members
// appear lost until they are polled again. Without this check, the first member to respond would get the publishers of
// all the others.
func (fr *Freshness) mayPlan(now time.Time) bool {
	fr.registry.mu.Lock()
	defer fr.registry.mu.Unlock()
	if fr.suspended(now) {
		return false
	}
	outdated := func(n *Member) bool { return !n.lostDisk && n.poll.lastStart.Before(fr.refreshed) }
	return now.Sub(fr.refreshed) > fr.cfg.CallTimeout+firstPollWait || !slices.ContainsFunc(fr.registry.members, outdated)
}
