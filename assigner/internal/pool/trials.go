package pool

import (
	"maps"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner/internal/plan"
)

// This file tells package delivery which new publishers work, and releases those that it has given up.

// Trial is what the members have reported about a publisher that may be new. A greater value takes precedence.
type Trial int

const (
	TrialPending Trial = iota // no member has tried to fetch from the publisher
	TrialFailed               // a member has tried, but has no advertisement
	TrialPassed               // a member has an advertisement, or cannot report whether it has one
)

// dismissalLifetime is how long the pool tries to release a dismissed publisher early. After that, StaleAfter applies.
const dismissalLifetime = 5 * time.Minute

// Trials returns the result for each of the publishers, in order.
func (rt *Router) Trials(publishers []peer.ID) []Trial {
	results := make([]Trial, len(publishers))
	rt.registry.mu.Lock()
	defer rt.registry.mu.Unlock()
	for _, n := range rt.registry.members {
		if n.facts == nil {
			continue
		}
		for i, id := range publishers {
			results[i] = max(results[i], n.facts.trialOf(id))
		}
	}
	return results
}

func (f *Facts) trialOf(publisher peer.ID) Trial {
	r := f.Role(publisher)
	switch {
	case r == nil:
		return TrialPending
	case f.Plain || !hasNoAds(r):
		return TrialPassed
	case r.NeverFetched || r.Addr != "" && r.LastError != "":
		return TrialFailed
	}
	return TrialPending
}

// Dismiss makes the pool release the publishers without waiting for StaleAfter. It has no effect on a publisher that serves an
// advertisement or announces again before then.
func (rt *Router) Dismiss(publishers []peer.ID) {
	reg, now := rt.registry, time.Now()
	reg.mu.Lock()
	defer reg.mu.Unlock()
	if reg.dismissed == nil {
		reg.dismissed = make(map[peer.ID]time.Time)
	}
	maps.DeleteFunc(reg.dismissed, func(_ peer.ID, at time.Time) bool { return now.Sub(at) > dismissalLifetime })
	for _, id := range publishers {
		reg.dismissed[id] = now
	}
	reg.requestPlan()
}

// markDismissed marks a member's empty roles as stale if their publishers have been dismissed. The caller holds mu.
func (reg *Registry) markDismissed(f *Facts, held []plan.Held, now time.Time) {
	for i := range held {
		h := &held[i]
		if at, dismissed := reg.dismissed[h.Publisher]; dismissed && now.Sub(at) <= dismissalLifetime {
			_, empty := f.emptySince[h.Publisher]
			h.Stale = empty
		}
	}
}
