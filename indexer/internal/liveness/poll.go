package liveness

import (
	"cmp"
	"time"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/store"
)

// Defaults for PollConfig. The exported ones match storetheindex.
const (
	DefaultPollInterval    = 24 * time.Hour
	DefaultPollRetry       = 5 * time.Hour
	DefaultDeactivateAfter = 7 * 24 * time.Hour
	DefaultRemoveAfter     = 14 * 24 * time.Hour

	defaultGrace      = 30 * 24 * time.Hour
	defaultGraceRetry = 24 * time.Hour
)

// PollConfig is the polling schedule. It is documented at its public alias, indexer.PollConfig. Because of that alias,
// the type must keep its exported fields and remain comparable.
type PollConfig struct {
	Interval time.Duration
	// Retry is the time between polls. If it is negative, Interval is used.
	Retry           time.Duration
	DeactivateAfter time.Duration
	RemoveAfter     time.Duration

	// grace is how long the addresses of a removed publisher are kept. During that time, the publisher is polled at the
	// interval graceRetry, or at Interval if that is shorter.
	grace, graceRetry time.Duration
	// pooled is true if the indexer only hides an expired publisher, and leaves its removal to the pool.
	pooled bool
}

func (c PollConfig) withDefaults() PollConfig {
	c.Interval, c.Retry = cmp.Or(c.Interval, DefaultPollInterval), cmp.Or(c.Retry, DefaultPollRetry)
	c.DeactivateAfter, c.RemoveAfter = cmp.Or(c.DeactivateAfter, DefaultDeactivateAfter), cmp.Or(c.RemoveAfter, DefaultRemoveAfter)
	c.grace, c.graceRetry = cmp.Or(c.grace, defaultGrace), cmp.Or(c.graceRetry, defaultGraceRetry)
	if c.Retry < 0 {
		c.Retry = c.Interval
	}
	return c
}

// withOverrides returns the configuration with one publisher's overrides applied.
func (c PollConfig) withOverrides(st store.PublisherState) PollConfig {
	c.Interval, c.Retry = cmp.Or(st.PollInterval, c.Interval), cmp.Or(st.PollRetry, c.Retry)
	if c.Retry < 0 {
		c.Retry = c.Interval
	}
	return c
}

// contactWindow returns the period over which the indexer counts attempts to reach publishers, in order to judge its
// own connectivity. The period is long enough for every publisher to be polled and retried once, even with some delay.
func (c PollConfig) contactWindow() time.Duration {
	return c.Interval + c.Retry + 3*minPassInterval
}

// expires reports whether a publisher has been unresponsive for long enough to be removed.
func (c PollConfig) expires(st store.PublisherState) bool {
	return c.Interval > 0 && c.RemoveAfter > 0 && st.Silent >= c.Interval+c.RemoveAfter
}

// hides reports whether a publisher has been unresponsive for long enough to be hidden.
func (c PollConfig) hides(st store.PublisherState) bool {
	return c.Interval > 0 && c.DeactivateAfter > 0 && st.Silent >= c.Interval+c.DeactivateAfter || c.expires(st)
}

// pollAction is the next action for a publisher.
type pollAction uint8

const (
	pollWait       pollAction = iota // do nothing
	pollAsk                          // fetch the publisher's head
	pollDeactivate                   // hide the publisher's providers
	pollRemove                       // remove the publisher's content, progress and role
	pollForget                       // forget the addresses of a removed publisher
)

// nextPoll returns the action that is due for a publisher. If the action is pollWait, the returned time is when to
// check again, and the zero time means never.
func nextPoll(st store.PublisherState, c PollConfig, now time.Time) (pollAction, time.Time) {
	switch {
	case st.Phase == store.PhaseReturning:
		return pollRemove, now
	case c.Interval <= 0, st.Phase == store.PhaseRemoved && len(st.Addrs) == 0:
		return pollWait, time.Time{}
	case st.Phase == store.PhaseRemoved && !now.Before(st.Removed.Add(c.grace)):
		return pollForget, now
	case st.Phase == store.PhaseRemoved:
		return askAt(st.Tried.Add(min(c.graceRetry, c.Interval)), now)
	case st.Phase == store.PhaseActive && c.hides(st):
		return pollDeactivate, now
	case c.expires(st) && !c.pooled:
		return pollRemove, now
	case Unanswered(st):
		return askAt(st.Tried.Add(c.Retry), now)
	}
	return askAt(st.Contact.Add(c.Interval), now)
}

func askAt(due, now time.Time) (pollAction, time.Time) {
	if due.After(now) {
		return pollWait, due
	}
	return pollAsk, now
}

// Unanswered reports whether the last attempt to reach a publisher failed.
func Unanswered(st store.PublisherState) bool { return st.Tried.After(st.Contact) }

// lastAttempt returns the time of the last attempt to reach a publisher, whether or not it failed.
func lastAttempt(st store.PublisherState) time.Time {
	if Unanswered(st) {
		return st.Tried
	}
	return st.Contact
}

// rebaseTimes converts the times in a stored publisher state to the monotonic clock. A time in the future is replaced
// by the current time, because polling would otherwise pause until then. The converted times still show whether the
// last attempt failed.
func rebaseTimes(st store.PublisherState, now time.Time) store.PublisherState {
	failed := Unanswered(st)
	st.Contact = wait.Past(st.Contact, now)
	st.Tried = wait.Past(st.Tried, now)
	st.Removed = wait.Past(st.Removed, now)
	if failed && !Unanswered(st) {
		st.Contact = st.Tried.Add(-time.Nanosecond)
	}
	return st
}

// silenceUntil returns the time that a failed attempt adds to a publisher's silence, which is the time since the last attempt or
// contact. Two limits apply:
//   - The period before started is excluded, because this indexer was not running.
//   - The result is at most twice the polling interval, because a longer pause means that the indexer was not polling.
func silenceUntil(st store.PublisherState, c PollConfig, started, now time.Time) time.Duration {
	return max(0, min(now.Sub(started), now.Sub(st.Contact), now.Sub(st.Tried), 2*max(c.Interval, c.Retry)))
}

// isGone reports whether a publisher in the given phase has had its content removed.
func isGone(phase store.Phase) bool {
	return phase == store.PhaseRemoved || phase == store.PhaseReturning
}
