package tracker

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/cluster/lost"
	"github.com/signpost-index/signpost/internal/cluster/process"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// Teller reports which segments of which logs a backend stores. An admin.Client for the backend's find URL implements
// it.
type Teller interface {
	Coverage(ctx context.Context) (admin.Coverage, error)
}

// Identifier probes whether a server implements the find API. A find.Client implements it.
type Identifier interface {
	Identify(ctx context.Context) error
}

// Member is a backend, or a part of the pool that has no server. Its fields must not change once it is in use.
type Member struct {
	Name       string
	Teller     Teller     // nil if the member cannot be polled
	Identifier Identifier // may be nil
	// Process identifies the backend's current process. It is nil if the Teller cannot tell.
	Process *process.Server
	// Lost is nil unless the member is an indexer that has left the pool before others had all of its content.
	Lost *lost.Indexer
	*Liveness
}

// Liveness records when a backend has responded. Successive Members with the same name share it. It is safe for concurrent use.
type Liveness struct {
	Discovered bool      // the address appeared in DNS after startup; immutable
	AddedAt    time.Time // when it joined a working pool, or zero; immutable

	lastResponse atomic.Pointer[time.Time] // time of the last response to any request
	lastPoll     atomic.Pointer[time.Time] // start of the last poll that it has answered
	returned     atomic.Bool               // see HasReturned
	foreign      atomic.Bool               // the server does not implement the find API
}

// upAfterResponse is how long a backend is considered up after a response.
const upAfterResponse = 10 * time.Second

// isolatedAfter is how long a backend may be unresponsive before Isolated counts it as unreachable. A working one answers a poll in less.
const isolatedAfter = holdings.PollEvery + holdings.PollWithin + time.Second

// pollOverdue is how long a poll may take before the assigner's reports are needed. They then arrive before the next round.
const pollOverdue = 500 * time.Millisecond

// NoteAnswer records a response to any request.
func (m *Member) NoteAnswer() {
	now := time.Now()
	if last := m.lastResponse.Swap(&now); last != nil && now.Sub(*last) > isolatedAfter {
		m.noteReturn()
	}
}

// NoteFailure records that a request which was sent after the backend's return has failed.
func (m *Member) NoteFailure() { m.returned.Store(false) }

func (m *Member) noteReturn() { m.returned.Store(true) }

// HasReturned reports whether the backend responds again after an outage or a restart, and has not failed since.
func (m *Member) HasReturned() bool { return m.returned.Load() }

// HasResponded reports whether the backend has ever responded.
func (m *Member) HasResponded() bool { return m.lastResponse.Load() != nil }

// HeardWithin reports whether the backend's last response is at most d old.
func (m *Member) HeardWithin(d time.Duration) bool {
	at := m.lastResponse.Load()
	return at != nil && time.Since(*at) <= d
}

func (m *Member) isUp() bool { return m.HeardWithin(upAfterResponse) }

// IsJoining reports whether the backend was added so recently that other frontends may not know it yet.
func (m *Member) IsJoining() bool { return time.Since(m.AddedAt) < holdings.DiscoveryTime }

// HasMissedPoll reports whether the answer to a poll is overdue, or the member has never answered one.
func (m *Member) HasMissedPoll() bool {
	at := m.lastPoll.Load()
	return at == nil || time.Since(*at) > holdings.PollEvery+pollOverdue
}

// answersLookups probes whether the backend implements the find API. It returns true if there is no Identifier.
func (m *Member) answersLookups(ctx context.Context) bool {
	if m.Identifier == nil {
		return true
	}
	err := m.Identifier.Identify(ctx)
	m.foreign.Store(errors.Is(err, find.ErrNoLookups))
	return err == nil
}

// unresponsiveLabel returns the name under which the backend is listed as unresponsive, with the reason if that is
// known.
func (m *Member) unresponsiveLabel() string {
	if m.foreign.Load() {
		return m.Name + " (" + find.ErrNoLookups.Error() + ")"
	}
	return m.Name
}
