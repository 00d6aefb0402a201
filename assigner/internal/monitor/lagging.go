package monitor

import (
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/pool"
)

// laggingAfter is the time without progress at which an indexer reports health.PublisherLagging.
const laggingAfter = 30 * time.Minute

// progressWatch finds the publishers that cause an indexer's condition health.PublisherLagging. A single report does not show them,
// because PublisherRole.IndexSeconds includes the time for reading a long chain, and stays high while the indexer works off the backlog.
// The zero value is ready for use, and is safe for concurrent use.
type progressWatch struct {
	mu       sync.Mutex
	backlogs map[peer.ID]backlog // by indexer; immutable
}

// backlog describes the publishers with waiting advertisements in one report of an indexer.
type backlog struct {
	readAt     time.Time
	publishers map[peer.ID]backlogEntry
}

// backlogEntry is the state of one publisher in a backlog.
type backlogEntry struct {
	mark string
	// advanced is the time of the report before the last progress, or before the wait began. It is zero if neither was observed.
	advanced time.Time
}

// observe records the members' reports, and returns the backlog of each indexer. It forgets the indexers that are no longer members.
func (w *progressWatch) observe(members []pool.Seen) map[peer.ID]backlog {
	w.mu.Lock()
	defer w.mu.Unlock()
	backlogs := make(map[peer.ID]backlog, len(members))
	for _, m := range members {
		b := w.backlogs[m.ID()]
		if m.Up && m.ReadAt.After(b.readAt) {
			b = b.next(m)
		}
		backlogs[m.ID()] = b
	}
	w.backlogs = backlogs
	return backlogs
}

// next returns the backlog after a newer report of the member.
func (b backlog) next(m pool.Seen) backlog {
	next := backlog{readAt: m.ReadAt, publishers: make(map[peer.ID]backlogEntry)}
	for _, r := range m.Facts.Roles {
		if !isWaiting(r) {
			continue
		}
		p, waited := b.publishers[r.Publisher]
		if !waited || p.mark != r.Mark || isReadingChain(r) {
			p = backlogEntry{mark: r.Mark, advanced: b.readAt}
		}
		next.publishers[r.Publisher] = p
	}
	return next
}

// isLagging reports whether a publisher may have waited for laggingAfter without progress.
func (b backlog) isLagging(r *admin.PublisherRole) bool {
	if !isWaiting(r) || isReadingChain(r) || r.IndexSeconds < laggingAfter.Seconds() {
		return false
	}
	return b.readAt.Sub(b.publishers[r.Publisher].advanced) >= laggingAfter
}

func isWaiting(r *admin.PublisherRole) bool {
	return r.Pending > 0 || r.Gaps > 0 || r.Awaited || r.Obstacles.Walking
}

func isReadingChain(r *admin.PublisherRole) bool {
	return r.Obstacles.Walking && r.Gaps == 0 && r.LastError == ""
}
