package liveness

import (
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store"
)

// IsFailing reports whether the last attempt to reach a publisher failed.
func (t *Tracker) IsFailing(publisher peer.ID) bool {
	_, failing := t.failing.Load(publisher)
	return failing
}

// IsInactive reports whether a publisher is inactive, which hides its content from lookups.
func (t *Tracker) IsInactive(publisher peer.ID) bool {
	_, inactive := t.inactive.Load(publisher)
	return inactive
}

// IsReachable reports whether a publisher is active and responded to the last attempt to reach it. If not, the indexer
// processes the publisher's announces even if they contain nothing new, because an announce may mean that the publisher
// is back.
func (t *Tracker) IsReachable(publisher peer.ID) bool {
	st := t.State(publisher)
	return st.Phase == store.PhaseActive && !Unanswered(st)
}

// IsGone reports whether a publisher's content has been removed.
func (t *Tracker) IsGone(publisher peer.ID) bool { return isGone(t.State(publisher).Phase) }

// Silence returns how long a publisher is known to have been unresponsive.
func (t *Tracker) Silence(publisher peer.ID) time.Duration { return t.State(publisher).Silent }

// State returns a publisher's state. For an unknown publisher it returns the zero value: active, with no failures.
func (t *Tracker) State(publisher peer.ID) (st store.PublisherState) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.entries[publisher]; e != nil {
		st = e.st
	}
	return st
}

// KnownState returns one publisher's state, like Snapshot()[id]. If the publisher already has an entry, KnownState
// avoids the cost of visiting all publishers.
func (t *Tracker) KnownState(id peer.ID) (st store.PublisherState, ok bool) {
	t.mu.Lock()
	e := t.entries[id]
	if e != nil {
		st = e.st
	}
	t.mu.Unlock()
	if e != nil {
		return st, true
	}
	st, ok = t.Snapshot()[id]
	return st, ok
}

// Snapshot returns the states of all known publishers.
func (t *Tracker) Snapshot() map[peer.ID]store.PublisherState {
	t.addNewPublishers(t.now())
	t.mu.Lock()
	defer t.mu.Unlock()
	all := make(map[peer.ID]store.PublisherState, len(t.entries))
	for id, e := range t.entries {
		all[id] = e.st
	}
	return all
}

// NextPoll returns when a publisher in the given state is polled next. It returns the zero time if the publisher is
// never polled again, or if another action, such as hiding or removing the publisher, is due instead.
func (t *Tracker) NextPoll(st store.PublisherState, now time.Time) time.Time {
	action, when := nextPoll(st, t.cfg.withOverrides(st), now)
	if action != pollWait && action != pollAsk {
		return time.Time{}
	}
	return when
}
