package newcomers

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/internal/network/httpheader"
)

// This file decides who is tried first, who is refused, and who is forgotten.

const (
	// Room is the number of newcomers that are all kept and retried.
	Room = 512
	// RetryAfter is the minimum interval between the newcomers that a crowded roster accepts from a failing host.
	RetryAfter = 30 * time.Second
	// keepCrowdFor is how long a crowded roster keeps a newcomer that is unlikely to work. It is enough for an attempt that times out.
	keepCrowdFor = time.Minute
	// fewArrivals is the number of newcomers that a host may send without counting as part of a crowd.
	fewArrivals = 4
	// manyFailed is the number of failed newcomers from which the newcomers of untried hosts are expendable too.
	manyFailed = Room / 4
	// trustFor is how long a host is trusted after one of its newcomers has worked.
	trustFor = time.Minute
	// rememberFor is how long the record of a host outlasts its last arrival.
	rememberFor = 10 * time.Minute
)

// Limits on concurrent trials; see Roster.TryStart.
const (
	maxTrials = 4 * Room
	// These apply to each host: while it is trusted, before any result, and after a failure.
	maxTrustedTrials = Room
	maxUnknownTrials = Room / 4
	maxFailingTrials = 8
	// trickleInterval is the interval at which one trial starts in spite of the limits.
	trickleInterval = 5 * time.Second
)

// ErrCrowded is the response to an announce that Roster.Refuses.
var ErrCrowded = &message.UnavailableError{
	Text: "announce refused: too many new publishers at the announced address have not served an advertisement: " +
		"check that the address is reachable, keep the publisher's key across restarts, and announce again later",
	RetryAfter: RetryAfter,
	Kind:       httpheader.KindCrowded,
}

func (r *Roster) crowded() bool { return len(r.members) > Room }

func (h *host) trusted(now time.Time) bool { return now.Sub(h.workedAt) < trustFor }

// Refuses reports whether an announce of a publisher that has never worked must be refused with ErrCrowded.
func (r *Roster) Refuses(id peer.ID, hostName string, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	h := r.hosts[hostName]
	if !r.crowded() || h == nil || r.members[id] != nil {
		return false
	}
	return h.failures > 0 && h.arrivals > fewArrivals && !h.trusted(now) && now.Sub(h.arrivedAt) < RetryAfter
}

// Rank is a newcomer's place in the order of trials.
type Rank struct {
	trials, arrivals int
	seq              uint64
}

// Compare returns a negative number if a goes before b, and a positive number if b goes first.
func (a Rank) Compare(b Rank) int {
	return cmp.Or(cmp.Compare(a.trials, b.trials), cmp.Compare(a.arrivals, b.arrivals), cmp.Compare(b.seq, a.seq))
}

func (m *member) rank() Rank { return Rank{m.host.trials, m.host.arrivals, m.seq} }

// Rank returns the current rank of a newcomer. Any other publisher gets the zero Rank, which goes first.
func (r *Roster) Rank(id peer.ID) Rank {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m := r.members[id]; m != nil {
		return m.rank()
	}
	return Rank{}
}

// TryStart starts the trial of a newcomer unless too many are running, and reports whether the trial has started. It is for a caller
// whose trials are expensive. A trial runs until the newcomer has worked or is removed.
func (r *Roster) TryStart(id peer.ID, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := r.members[id]
	if m != nil && r.mayStart(m.host, now) {
		r.start(m)
	}
	return m != nil && m.started
}

func (r *Roster) mayStart(h *host, now time.Time) bool {
	switch {
	case r.started >= maxTrials:
		return false
	case h.trusted(now):
		return h.started < maxTrustedTrials
	case r.crowded():
		return h.trials == 0
	case h.failures > 0:
		return h.started < maxFailingTrials
	}
	return h.started < maxUnknownTrials
}

// StartWaiting starts the trials for which TryStart would now succeed, in order of rank. Once per trickleInterval, it also starts the best
// of the others, so that no host is locked out. It reports whether it has started any.
func (r *Roster) StartWaiting(now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	var ready []*member
	var best *member
	for _, m := range r.members {
		switch {
		case m.started:
		case r.mayStart(m.host, now):
			ready = append(ready, m)
		case best == nil || m.rank().Compare(best.rank()) < 0:
			best = m
		}
	}
	before := r.started
	slices.SortFunc(ready, func(a, b *member) int { return a.rank().Compare(b.rank()) })
	for _, m := range ready {
		if r.mayStart(m.host, now) {
			r.start(m)
		}
	}
	if best != nil && now.Sub(r.trickled) >= trickleInterval {
		r.trickled = now
		r.start(best)
	}
	return r.started > before
}

// Surplus returns the newcomers that the caller should forget because of a crowd. It must be called every few seconds.
//
// The result is empty unless attempts have failed, so newcomers that only wait for a working indexer are safe. Newcomers whose host has
// sent only a few are returned last, and only if there are more than Room of them.
func (r *Roster) Surplus(now time.Time) (ids []peer.ID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.hosts, func(_ string, h *host) bool {
		isNotable := h.trusted(now) || h.failures > 0 && now.Sub(h.arrivedAt) < rememberFor
		return h.members.Len() == 0 && !isNotable
	})
	if r.crowded() {
		r.crowdedAt = now
		if r.failed >= manyFailed {
			r.jammedAt = now
		}
	}
	var lone []*member
	for _, m := range r.members {
		switch {
		case !r.isExpendable(m, now):
		case m.host.arrivals > fewArrivals:
			ids = append(ids, m.id)
		default:
			lone = append(lone, m)
		}
	}
	slices.SortFunc(lone, func(a, b *member) int { return cmp.Compare(a.seq, b.seq) })
	for _, m := range lone[:max(len(lone)-Room, 0)] {
		ids = append(ids, m.id)
	}
	return ids
}

// isExpendable reports whether a newcomer has been part of a crowd, is older than keepCrowdFor, and is unlikely to work.
func (r *Roster) isExpendable(m *member, now time.Time) bool {
	if m.since.After(r.crowdedAt) || now.Sub(m.since) < keepCrowdFor || m.host.trusted(now) {
		return false
	}
	return m.host.failures > 0 || !m.since.After(r.jammedAt)
}

// Victim returns the newcomer that must make room for one at the given host: the oldest eligible one of the host that has the most. There
// is none if that would leave the victim's host with fewer than the given one. eligible must not call the Roster.
func (r *Roster) Victim(hostName string, eligible func(peer.ID) bool) (peer.ID, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var largest *host
	most := r.sizeOf(hostName) + 1
	for _, h := range r.hosts {
		if h.members.Len() > most {
			largest, most = h, h.members.Len()
		}
	}
	if largest == nil {
		return "", false
	}
	for element := largest.members.Front(); element != nil; element = element.Next() {
		if id := element.Value.(*member).id; eligible(id) {
			return id, true
		}
	}
	return "", false
}

// UsesAsMuch reports whether a newcomer's host has at least as many newcomers as the given host.
func (r *Roster) UsesAsMuch(id peer.ID, hostName string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := r.members[id]
	return m != nil && m.host.members.Len() >= r.sizeOf(hostName)
}

func (r *Roster) sizeOf(hostName string) int {
	if h := r.hosts[hostName]; h != nil {
		return h.members.Len()
	}
	return 0
}
