package replication

// This file has what a follower sends on a link: the cursors of the logs that it wants, and hints.

import (
	"context"
	"encoding/gob"
	"maps"
	"reflect"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
	"github.com/signpost-index/signpost/store"
)

// renewWants makes all links send the current cursors of publishers. It must be called if a cursor has changed other than by an update.
func (m *Member) renewWants(publishers ...peer.ID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, publisher := range publishers {
		m.renew(publisher)
	}
}

// renew is like renewWants. The caller must hold mu.
func (m *Member) renew(publisher peer.ID) {
	for _, l := range m.links {
		l.renew(publisher)
	}
}

// restartWants is like renewWants, for a member that may now be far behind.
func (m *Member) restartWants(publisher peer.ID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, l := range m.links {
		if log := l.logs[publisher]; log != nil {
			log.isCurrent, log.number = false, 0
			l.renew(publisher)
		}
	}
	m.reconsider(publisher)
}

// renew schedules a new want, if the other member has the log. The caller must hold Member.mu.
func (l *link) renew(publisher peer.ID) {
	if l.logs[publisher] != nil {
		l.unsent[publisher] = true
		wait.Wake(l.sendSoon)
	}
}

func (l *link) renewLater(publisher peer.ID) {
	time.AfterFunc(retryPause, func() {
		l.m.mu.Lock()
		defer l.m.mu.Unlock()
		l.renew(publisher)
	})
}

// send sends wants and hints until ctx ends.
func (l *link) send(ctx context.Context, encoder *gob.Encoder) error {
	for ctx.Err() == nil {
		publishers, hints := l.takeUnsent()
		if len(publishers)+len(hints) == 0 {
			select {
			case <-ctx.Done():
			case <-l.sendSoon:
			}
			continue
		}
		message := followerMessage{Hints: hints}
		for _, publisher := range publishers {
			if w, ok := l.newWant(publisher); ok {
				message.Wants = append(message.Wants, w)
			}
		}
		if len(message.Wants)+len(hints) == 0 {
			continue
		}
		if err := encoder.Encode(&message); err != nil {
			return err
		}
	}
	return nil
}

// takeUnsent returns what the next message is about.
func (l *link) takeUnsent() (publishers []peer.ID, hints []hint) {
	l.m.mu.Lock()
	defer l.m.mu.Unlock()
	publishers = takeKeys(l.unsent, perMessage)
	for publisher, h := range l.hints {
		if len(hints) < perMessage {
			hints = append(hints, h)
			delete(l.hints, publisher)
		}
	}
	return publishers, hints
}

// takeKeys removes up to limit publishers from a set, and returns them.
func takeKeys(set map[peer.ID]bool, limit int) (publishers []peer.ID) {
	for publisher := range set {
		if len(publishers) == limit {
			break
		}
		publishers = append(publishers, publisher)
		delete(set, publisher)
	}
	return publishers
}

// newWant returns the next want for a publisher, unless this member has nothing of it.
func (l *link) newWant(publisher peer.ID) (w want, ok bool) {
	m := l.m
	role := m.role(publisher)
	if role == 0 || !m.logs.Exists(publisher) || m.cfg.Store.Migration.IsUnnamed(publisher) {
		return w, false
	}
	cursor := m.cursor(publisher, role)

	m.mu.Lock()
	defer m.mu.Unlock()
	log := l.logs[publisher]
	if log == nil || log.offer.IsUnnamed {
		return w, false
	}
	if log.offer.Standing.Duty == placement.Follow && m.isCatchingUpWithReader(publisher) {
		l.renewLater(publisher) // both would send the same entries
		return w, false
	}
	// A new number discards the update that is on its way. On a slow link, repeated wants would then keep every update from being applied.
	if log.number == 0 || !reflect.DeepEqual(log.cursor, cursor) {
		l.lastNumber++
		log.number, log.cursor = l.lastNumber, cursor
	}
	c := m.chains[publisher]
	takesProgress := c == nil || c.offer.Standing.Duty != placement.Read
	return want{Publisher: publisher, Number: log.number, Cursor: cursor, IsUrgent: !log.isCurrent, TakesProgress: takesProgress}, true
}

// cursor returns what this member has of a log, and which items it wants from the stream. It declines the segments that were written while
// it took no items, unless the assigner has ordered them. Those normally have their replicas elsewhere.
func (m *Member) cursor(publisher peer.ID, role store.Role) store.StreamCursor {
	hasRoom := role == store.RoleOwner && m.cfg.Store.Takes(publisher)
	segments := m.logs.Segments(publisher)
	var declined map[segment.ID]bool
	m.mu.Lock()
	c := m.chains[publisher]
	wantsItems := hasRoom && c != nil && !c.isJoining
	if c != nil && wantsItems != c.wantsItems {
		c.wantsItems, c.declined = wantsItems, make(map[segment.ID]bool)
		for _, s := range segments {
			if s.Have == 0 && s.Live.Last > 0 {
				c.declined[s.ID] = true
			}
		}
	}
	if wantsItems {
		for _, order := range m.orders[publisher].Copies {
			delete(c.declined, order.Segment)
		}
		declined = maps.Clone(c.declined)
	}
	m.mu.Unlock()

	cursor := m.cfg.Store.Stream.Cursor(publisher, wantsItems)
	if cursor.WantsItems {
		maps.Copy(cursor.Declined, declined)
	}
	return cursor
}

// isCatchingUpWithReader reports whether a reader has more entries of a publisher for this member. The caller must hold mu.
func (m *Member) isCatchingUpWithReader(publisher peer.ID) bool {
	for _, l := range m.links {
		if log := l.logs[publisher]; log != nil && !log.isCurrent && log.offer.Standing.Duty == placement.Read {
			return true
		}
	}
	return false
}
