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
	// interval graceRetry.
	grace, graceRetry time.Duration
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

// pollAction is the next action for a publisher.
type pollAction uint8

const (
	pollWait       pollAction = iota // do nothing
	pollAsk                          // fetch the publisher's head
	pollDeactivate                   // hide the publisher's providers
	pollRemove                       // remove the publisher's content
	pollReindex                      // index the publisher's chain from the first ad
	pollForget                       // forget the addresses of a removed publisher
)

// nextPoll returns the action that is due for a publisher. If the action is pollWait, the returned time is when to
// check again, and the zero time means never.
func nextPoll(st store.PublisherState, c PollConfig, now time.Time) (pollAction, time.Time) {
	if c.Interval <= 0 {
		if st.Phase == store.PhaseReturning {
			return pollReindex, now
		}
		return pollWait, time.Time{}
	}
	switch {
	case st.Phase == store.PhaseRemoved && len(st.Addrs) == 0:
		return pollWait, time.Time{}
	case st.Phase == store.PhaseRemoved && !now.Before(st.Removed.Add(c.grace)):
		return pollForget, now
	case st.Phase == store.PhaseRemoved:
		return askAt(st.Tried.Add(c.graceRetry), now)
	case c.RemoveAfter > 0 && st.Silent >= c.Interval+c.RemoveAfter:
		return pollRemove, now
	case st.Phase == store.PhaseReturning:
		return pollReindex, now
	case st.Phase == store.PhaseActive && c.DeactivateAfter > 0 && st.Silent >= c.Interval+c.DeactivateAfter:
		return pollDeactivate, now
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

// afterFailure returns a publisher's state after a failed attempt to reach it. It adds the time since the last attempt
// or contact to st.Silent, the time for which the publisher has been unresponsive. Two limits apply:
//   - The period before onlineSince is excluded, because this indexer may have been offline then. If onlineSince is
//     zero, nothing is added.
//   - At most twice the polling interval is added, because a longer pause means that the indexer was not polling.
func afterFailure(st store.PublisherState, c PollConfig, onlineSince, now time.Time) store.PublisherState {
	if !onlineSince.IsZero() {
		for _, t := range []time.Time{st.Contact, st.Tried} {
			if t.After(onlineSince) {
				onlineSince = t
			}
		}
		st.Silent += max(0, min(now.Sub(onlineSince), 2*max(c.Interval, c.Retry)))
	}
	st.Tried = now
	return st
}

// isMajority reports whether failed attempts should count against publishers. If fewer than half of the publishers
// were reached, or none was tried, the fault may be in this indexer's own network.
func isMajority(tried, reached int) bool { return tried > 0 && 2*reached >= tried }
