package indexer

import (
	"cmp"
	"time"

	"github.com/signpost-index/signpost/internal/wait"
	"github.com/signpost-index/signpost/store"
)

// Defaults of PollConfig, which are those of the reference implementation.
const (
	DefaultPollInterval    = 24 * time.Hour
	DefaultPollRetry       = 5 * time.Hour
	DefaultDeactivateAfter = 7 * 24 * time.Hour
	DefaultRemoveAfter     = 14 * 24 * time.Hour

	defaultGrace      = 30 * 24 * time.Hour
	defaultGraceRetry = 24 * time.Hour
)

// PollConfig says when the indexer polls, hides and removes a silent publisher.
// Contact with a publisher is a fetched signed head. 0 is the default, negative is
// never.
//
//	last contact ── Interval ──► polled every Retry
//	                               ├── DeactivateAfter ──► inactive: hidden
//	                               └── RemoveAfter ──────► removed: its content is gone
type PollConfig struct {
	Interval time.Duration
	// Retry negative: every Interval.
	Retry           time.Duration
	DeactivateAfter time.Duration
	RemoveAfter     time.Duration

	// For grace after a removal the addresses are kept and asked every
	// graceRetry.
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

// of is what holds for one publisher.
func (c PollConfig) of(st store.PublisherState) PollConfig {
	c.Interval, c.Retry = cmp.Or(st.PollInterval, c.Interval), cmp.Or(st.PollRetry, c.Retry)
	if c.Retry < 0 {
		c.Retry = c.Interval
	}
	return c
}

// recent is how long the outcome of a try tells about this indexer's own network. By then each
// publisher that was reached is polled again, a few looks late, and had the time of a retry to
// answer.
func (c PollConfig) recent() time.Duration {
	return c.Interval + c.Retry + 3*lookMin
}

// pollAction is what is to be done about a publisher.
type pollAction uint8

const (
	pollWait       pollAction = iota // nothing
	pollAsk                          // fetch its head
	pollDeactivate                   // hide its providers
	pollRemove                       // remove what it published
	pollReindex                      // index its chain from the first ad
	pollBury                         // forget where a removed publisher was
)

// nextPoll decides what is to be done about a publisher now, and if that is
// nothing, when to look again; the zero time is never.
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
		return pollBury, now
	case st.Phase == store.PhaseRemoved:
		return askAt(st.Tried.Add(c.graceRetry), now)
	case c.RemoveAfter > 0 && st.Silent >= c.Interval+c.RemoveAfter:
		return pollRemove, now
	case st.Phase == store.PhaseReturning:
		return pollReindex, now
	case st.Phase == store.PhaseActive && c.DeactivateAfter > 0 && st.Silent >= c.Interval+c.DeactivateAfter:
		return pollDeactivate, now
	case unanswered(st):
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

// unanswered tells whether the last try to reach a publisher failed.
func unanswered(st store.PublisherState) bool { return st.Tried.After(st.Contact) }

// resumed returns a stored state with its times on the monotonic clock. Times in the future become now,
// because polling would otherwise pause until then. The outcome of the last attempt is preserved.
func resumed(st store.PublisherState, now time.Time) store.PublisherState {
	failed := unanswered(st)
	st.Contact = wait.Past(st.Contact, now)
	st.Tried = wait.Past(st.Tried, now)
	st.Removed = wait.Past(st.Removed, now)
	if failed && !unanswered(st) {
		st.Contact = st.Tried.Add(-time.Nanosecond)
	}
	return st
}

// unreached is the state of a publisher after a try that failed now. Its silence grows by the
// time since the last try or contact. Time before from does not count, as this indexer may have
// been out of reach or not running; if from is zero, no time counts. Nor does more than twice the
// pause between two tries: the indexer did not ask then.
func unreached(st store.PublisherState, c PollConfig, from, now time.Time) store.PublisherState {
	if !from.IsZero() {
		for _, t := range []time.Time{st.Contact, st.Tried} {
			if t.After(from) {
				from = t
			}
		}
		st.Silent += max(0, min(now.Sub(from), 2*max(c.Interval, c.Retry)))
	}
	st.Tried = now
	return st
}

// silenceCounts decides whether silence counts: if less than half were reached, or none was tried, it
// may be this indexer that cannot be reached.
func silenceCounts(tried, reached int) bool { return tried > 0 && 2*reached >= tried }
