package liveness

import (
	"testing"
	"time"

	"github.com/signpost-index/signpost/store"
)

var pollStart = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

const day = 24 * time.Hour

// TestNextPollDecides checks which action nextPoll chooses, and for when, for combinations of publisher states and times.
func TestNextPollDecides(t *testing.T) {
	at := func(d time.Duration) time.Time { return pollStart.Add(d) }
	c := PollConfig{}.withDefaults()
	never := func(change func(*PollConfig)) PollConfig {
		c := c
		change(&c)
		return c.withDefaults()
	}
	active := func(silent time.Duration, tried time.Time) store.PublisherState {
		return store.PublisherState{Contact: pollStart, Tried: tried, Silent: silent}
	}
	inactive, removed := active(8*day, at(8*day)), store.PublisherState{Phase: store.PhaseRemoved, Contact: pollStart,
		Removed: at(15 * day), Tried: at(15 * day), Addrs: []string{"/a"}, Silent: 15 * day}
	inactive.Phase = store.PhaseInactive
	expired := active(15*day, at(15*day))
	expired.Phase = store.PhaseInactive
	buried, returning := removed, active(0, pollStart)
	buried.Addrs = nil
	returning.Phase = store.PhaseReturning
	tests := []struct {
		name   string
		st     store.PublisherState
		c      PollConfig
		now    time.Time
		action pollAction
		when   time.Time
	}{
		{"just heard from", active(0, time.Time{}), c, at(time.Hour), pollWait, at(day)},
		{"silent for a day", active(0, time.Time{}), c, at(day), pollAsk, at(day)},
		{"asked in vain", active(day, at(day)), c, at(day + time.Hour), pollWait, at(day + 5*time.Hour)},
		{"asked again", active(day, at(day)), c, at(day + 5*time.Hour), pollAsk, at(day + 5*time.Hour)},
		{"failed before the last contact", active(0, at(-time.Hour)), c, at(time.Hour), pollWait, at(day)},
		{"not silent enough to hide", active(8*day-1, at(8*day)), c, at(8 * day), pollWait, at(8*day + 5*time.Hour)},
		{"to be hidden", active(8*day, at(8*day)), c, at(8 * day), pollDeactivate, at(8 * day)},
		{"hidden", inactive, c, at(8 * day), pollWait, at(8*day + 5*time.Hour)},
		{"to be removed", expired, c, at(15 * day), pollRemove, at(15 * day)},
		{"left to the pool", expired, never(func(c *PollConfig) { c.pooled = true }), at(15 * day), pollWait, at(15*day + 5*time.Hour)},
		{"removed", removed, c, at(15 * day), pollWait, at(16 * day)},
		{"removed, asked now and then", removed, c, at(16 * day), pollAsk, at(16 * day)},
		{"grace is over", removed, c, at(45 * day), pollForget, at(45 * day)},
		{"nothing left to ask", buried, c, at(16 * day), pollWait, time.Time{}},
		{"returned", returning, c, at(15 * day), pollRemove, at(15 * day)},
		{"returned and silent again", store.PublisherState{Phase: store.PhaseReturning, Silent: 15 * day}, c, at(60 * day), pollRemove, at(60 * day)},
		{"never polled", active(0, time.Time{}), never(func(c *PollConfig) { c.Interval = -1 }), at(100 * day), pollWait, time.Time{}},
		{"never polled, returned", returning, never(func(c *PollConfig) { c.Interval = -1 }), at(day), pollRemove, at(day)},
		{"never hidden", active(14*day, at(14*day)), never(func(c *PollConfig) { c.DeactivateAfter = -1 }), at(14 * day), pollWait, at(14*day + 5*time.Hour)},
		{"never removed", inactive, never(func(c *PollConfig) { c.RemoveAfter = -1 }), at(100 * day), pollAsk, at(100 * day)},
		{"asked again once an interval", active(day, at(day)), never(func(c *PollConfig) { c.Retry = -1 }), at(day), pollWait, at(2 * day)},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			action, when := nextPoll(test.st, test.c, test.now)
			if action != test.action || !when.Equal(test.when) {
				t.Errorf("got %d at %v, want %d at %v", action, when, test.action, test.when)
			}
		})
	}
}

func TestOverridesArePerPublisher(t *testing.T) {
	c := PollConfig{}.withDefaults()
	own := c.withOverrides(store.PublisherState{Contact: pollStart, PollInterval: time.Hour, PollRetry: -1})
	if own.Interval != time.Hour || own.Retry != time.Hour || c.Interval != day {
		t.Errorf("own times: %+v", own)
	}
}

// TestDowntimeCountsOnlyFailedAttempts checks that a publisher's downtime excludes the time during which this node was stopped, or did not
// poll the publisher.
func TestDowntimeCountsOnlyFailedAttempts(t *testing.T) {
	c := PollConfig{}.withDefaults()
	h := func(n int) time.Time { return pollStart.Add(time.Duration(n) * time.Hour) }
	for _, test := range []struct {
		name                string
		started, tried, now time.Time
		want                time.Duration
	}{
		{"the first attempt counts from the contact", h(-5), time.Time{}, h(24), 24 * time.Hour},
		{"the next counts from that attempt", h(-5), h(24), h(29), 5 * time.Hour},
		{"started an hour ago", h(38), h(29), h(39), time.Hour},
		{"not polled for a week", h(0), h(39), h(39 + 7*24), 48 * time.Hour},
		{"the clock went back", h(1000), h(39), h(999), 0},
	} {
		st := store.PublisherState{Contact: h(0), Tried: test.tried}
		if got := silenceUntil(st, c, test.started, test.now); got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}
