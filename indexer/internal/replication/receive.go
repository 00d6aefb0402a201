package replication

// This file has what a follower does with the offers and the updates that arrive on a link.

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
	"github.com/signpost-index/signpost/store"
)

func (l *link) receive(ctx context.Context, message *ownerMessage) error {
	for _, o := range message.Offers {
		if err := l.noteOffer(o); err != nil {
			return err
		}
	}
	if message.Listed != "" {
		if message.Listed != l.id {
			return fmt.Errorf("indexer %s responds at its address", message.Listed)
		}
		l.m.mu.Lock()
		l.isKnown, l.isConnected = true, true
		l.m.reconsiderAll()
		l.m.mu.Unlock()
		wait.Wake(l.m.copySoon)
	}
	if message.Update != nil {
		l.apply(ctx, message.Update)
	}
	return nil
}

func (l *link) noteOffer(o offer) error {
	m := l.m
	if m.role(o.Publisher) != 0 {
		stored := m.cfg.Store.PublisherAddrs(o.Publisher)
		isProven := o.Standing.Duty == placement.Read && !o.Standing.IsUnreachable && m.Duty(o.Publisher) == placement.Follow
		if len(stored) == 0 || isProven && !slices.Equal(stored, o.Addrs) {
			m.takeAddrs(o.Publisher, o.Addrs)
		}
	}
	if open := m.logs.OpenSegment(o.Publisher); open != (segment.ID{}) && !o.Standing.HasRoom && l.hadRoom(o.Publisher) {
		// The segment then stays complete at that owner. A store that cannot write starts a new one when it has recovered.
		_ = m.logs.Seal(o.Publisher, open)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	switch log := l.logs[o.Publisher]; {
	case o.IsEnded:
		delete(l.logs, o.Publisher)
	case log != nil && log.offer.IsUnnamed == o.IsUnnamed:
		if o.Standing.IsStuck && !log.offer.Standing.IsStuck && !log.awaitsHelpPause {
			log.awaitsHelpPause = true
			time.AfterFunc(helpPause, func() { l.prepareToHelp(o.Publisher, log) })
		}
		log.offer, log.offered = o, time.Now()
	case len(l.logs) == maxPublishers:
		return errors.New("it offers too many logs")
	default:
		l.logs[o.Publisher] = &offeredLog{offer: o, since: time.Now(), offered: time.Now()}
		l.renew(o.Publisher)
		if !o.Standing.IsReady && m.chains[o.Publisher] != nil {
			time.AfterFunc(startingFor, func() { m.ActivityChanged(o.Publisher) })
		}
	}
	if m.chains[o.Publisher] != nil {
		m.reconsider(o.Publisher)
	}
	return nil
}

// prepareToHelp asks a stuck owner for the rest of its log. The response causes an election.
func (l *link) prepareToHelp(publisher peer.ID, log *offeredLog) {
	l.m.mu.Lock()
	defer l.m.mu.Unlock()
	log.awaitsHelpPause = false
	if log.offer.Standing.IsStuck {
		log.isCurrent, log.number = false, 0
		l.renew(publisher)
	}
}

// hadRoom reports whether the other member had room for a publisher according to its last offer.
func (l *link) hadRoom(publisher peer.ID) bool {
	l.m.mu.Lock()
	defer l.m.mu.Unlock()
	return l.logs[publisher] != nil && l.logs[publisher].offer.Standing.HasRoom
}

// apply applies an update, and asks for the next one.
func (l *link) apply(ctx context.Context, u *update) {
	m, publisher := l.m, u.Publisher
	m.mu.Lock()
	log := l.logs[publisher]
	isAwaited := log != nil && log.number == u.Number && u.Number != 0
	var cursor store.StreamCursor
	var silence time.Duration
	if isAwaited {
		silence = log.silence()
		cursor, log.number, log.cursor = log.cursor, 0, store.StreamCursor{}
	}
	m.mu.Unlock()
	if !isAwaited {
		return
	}

	advances := u.Content.Advances(cursor)
	if advances && silence > 0 {
		m.cfg.Liveness.Inherit(publisher, silence) // the member may have got its role before this link was connected
	}
	isCurrent := !advances || u.Content.Progress != nil
	// After two owners have read concurrently, the one that follows can have all entries but an older head. The reader therefore accepts
	// another member's progress only together with new entries, after which it fetches the head again.
	if len(u.Content.Entries) == 0 && m.Duty(publisher) == placement.Read {
		u.Content.Progress = nil
	}
	if !isCurrent {
		m.notePartialUpdate(publisher)
	}
	var err error
	switch {
	case l.outgrowsStore(publisher, &u.Content):
		m.giveUpLog(publisher)
		err = store.ErrQuotaFull
	case advances || u.Content.Progress != nil && !u.Content.Progress.Equal(cursor.Progress):
		err = m.applyUpdate(ctx, publisher, cursor, &u.Content)
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil {
		l.renewLater(publisher)
		return
	}
	if c := m.chains[publisher]; c != nil && c.wantsItems && !cursor.WantsItems {
		l.renewLater(publisher) // the store has refused items for a moment
	}
	if isCurrent != log.isCurrent && !u.IsReminder {
		log.isCurrent = isCurrent
		m.reconsider(publisher)
	}
	if c := m.chains[publisher]; c != nil && advances {
		c.updated, c.partlyUpdated = time.Now(), time.Now()
		if isCurrent {
			c.partlyUpdated = time.Time{}
		}
	}
	l.renew(publisher)
}

// notePartialUpdate must be called before the store shows such an update; see IsReceivingLog.
func (m *Member) notePartialUpdate(publisher peer.ID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if c := m.chains[publisher]; c != nil {
		c.partlyUpdated = time.Now()
	}
}

// outgrowsStore reports whether an update would add advertisements to a log for which only the other member has room. Two full owners
// still exchange all of their entries, because neither could take over from the other.
func (l *link) outgrowsStore(publisher peer.ID, u *store.StreamUpdate) bool {
	isAdvertisement := func(e facts.Entry) bool { return e.Op == facts.Read }
	return l.m.ingester.IsLogFull(publisher) && !l.m.logs.Head(publisher).IsHolder &&
		slices.ContainsFunc(u.Entries, isAdvertisement) && l.hadRoom(publisher)
}

func (m *Member) applyUpdate(ctx context.Context, publisher peer.ID, cursor store.StreamCursor, u *store.StreamUpdate) error {
	st := m.cfg.Store
	if m.role(publisher) == 0 || !m.logs.Exists(publisher) {
		return store.ErrConflict
	}
	if err := st.Stream.Apply(ctx, publisher, cursor, u); err != nil {
		isExpected := slices.ContainsFunc([]error{store.ErrLogBusy, store.ErrConflict, store.ErrFailed, store.ErrClosed, context.Canceled},
			func(target error) bool { return errors.Is(err, target) })
		level := slog.LevelWarn
		if isExpected {
			level = slog.LevelDebug
		}
		m.cfg.Log.Log(ctx, level, "cannot apply the entries of another member; will retry", "publisher", publisher, "err", err)
		return err
	}
	st.SyncShortly()
	if u.Progress != nil && u.Progress.Newest.Defined() && cursor.Progress.Newest.Defined() && u.Progress.Newest != cursor.Progress.Newest {
		m.cfg.Liveness.ReachedByMember(publisher)
	}
	if m.Duty(publisher) != placement.Follow && len(u.Entries) > 0 {
		m.reconcile(publisher)
		m.ingester.DutyChanged(publisher) // the entries may have left or finished work
	}
	return nil
}

// Owner describes another owner of a publisher, all of whose entries this member has.
type Owner struct {
	Since      time.Time // when it became an owner
	IsRestored bool      // see Config.IsRestored
	IsStuck    bool      // see placement.Standing
}

// FollowedOwners returns the other owners of a publisher with which this member has caught up.
func (m *Member) FollowedOwners(publisher peer.ID) (owners []Owner) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, l := range m.links {
		if log := l.logs[publisher]; log != nil && log.isCurrent {
			o := log.offer
			owners = append(owners, Owner{Since: log.offered.Add(-o.OwnedFor), IsRestored: o.IsRestored, IsStuck: o.Standing.IsStuck})
		}
	}
	return owners
}
