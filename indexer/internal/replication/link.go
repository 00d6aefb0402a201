package replication

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/lost"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
	"github.com/signpost-index/signpost/store"
)

const (
	// The pause between attempts to connect grows from minRedial to maxRedial. It ends when the other member connects to this one.
	minRedial = 250 * time.Millisecond
	maxRedial = 4 * time.Second
	// retryPause is how long a follower waits after it has failed to apply an update.
	retryPause = 500 * time.Millisecond
	// startingFor is how long an owner that has just offered a log is expected to become ready.
	startingFor = time.Second
	// helpPause is how long an owner waits before it helps a stuck reader. That one's last entries follow its offer, and the helper would
	// otherwise fetch their items again.
	helpPause = 500 * time.Millisecond
)

// link is the connection on which this member follows another. Member.mu guards the fields that change.
type link struct {
	m                  *Member
	id                 peer.ID
	url                string
	stop               context.CancelFunc
	sendSoon, dialSoon chan struct{}

	// isKnown is true once the other member has listed its logs, or the attempt to connect has failed.
	isKnown bool
	// connection is nil unless the other member has listed its logs. It ends with the connection.
	connection context.Context
	route      string // the base URL of that connection; see detour.go
	logs       map[peer.ID]*offeredLog
	unsent     map[peer.ID]bool // the publishers that need a new want
	hints      map[peer.ID]hint
	lastNumber uint64
}

// offeredLog is a log of the member at the other end of a link.
type offeredLog struct {
	offer          offer
	since, offered time.Time // when the first and the latest offer arrived
	// number and cursor are those of the want that awaits its update. The number is 0 if there is none.
	number uint64
	cursor store.StreamCursor
	// stuckSince is when the offers started to have Standing.IsStuck.
	stuckSince time.Time
	// isCurrent is true if the last update has left nothing to get.
	isCurrent bool
}

// isStarting reports whether the owner has only just got its role, or has only just connected.
func (log *offeredLog) isStarting() bool { return time.Since(log.since) < startingFor }

// updateLinks connects to new members, and disconnects from former ones.
func (m *Member) updateLinks(ctx context.Context, wg *sync.WaitGroup) {
	members := m.cfg.Members()
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, l := range m.links {
		if members[id] != l.url {
			l.stop()
			delete(m.links, id)
			m.reconsiderAll()
		}
	}
	for id, url := range members {
		if m.links[id] != nil || id == m.cfg.Self || lost.IsURL(url) {
			continue
		}
		ctx, stop := context.WithCancel(ctx)
		l := &link{m: m, id: id, url: url, stop: stop, sendSoon: make(chan struct{}, 1), dialSoon: make(chan struct{}, 1)}
		m.links[id] = l
		wg.Go(func() { l.run(ctx) })
	}
}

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

// run keeps the link connected until ctx ends.
func (l *link) run(ctx context.Context) {
	var streak wait.Streak
	for failures := 1; ; failures++ {
		err := l.follow(ctx, l.url)
		wasConnected := l.disconnect()
		if detour := l.detour(failures); !wasConnected && detour != "" && ctx.Err() == nil {
			err = errors.Join(err, l.follow(ctx, detour))
			wasConnected = l.disconnect()
		}
		if wasConnected {
			failures = 1
			streak.End()
		}
		if ctx.Err() != nil {
			return
		}
		l.m.cfg.Log.Log(ctx, streak.Fail(slog.LevelInfo), "cannot follow the logs of another member", "member", l.id, "err", err)
		if !wait.For(ctx, minRedial) || !wait.Or(ctx, wait.Backoff(failures, minRedial, maxRedial), l.dialSoon) {
			return
		}
	}
}

// disconnect forgets what the other member has offered, and reports whether it had listed its logs.
func (l *link) disconnect() (wasConnected bool) {
	l.m.mu.Lock()
	defer l.m.mu.Unlock()
	if !l.isKnown {
		l.m.reconsiderAll()
	}
	for publisher := range l.logs {
		l.m.reconsider(publisher)
	}
	wasConnected = l.connection != nil
	l.isKnown, l.connection, l.logs, l.unsent, l.hints = true, nil, nil, nil, nil
	return wasConnected
}

var errSilent = errors.New("it does not respond")

// follow connects to a base URL, and applies the other member's updates until the connection fails.
func (l *link) follow(ctx context.Context, route string) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var helpers sync.WaitGroup
	defer helpers.Wait()
	defer cancel(nil)
	silence := time.AfterFunc(callTimeout, func() { cancel(errSilent) })
	defer silence.Stop()
	conn, err := l.dial(ctx, route)
	if err != nil {
		return errors.Join(context.Cause(ctx), err)
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })

	l.m.mu.Lock()
	l.logs, l.unsent, l.hints = make(map[peer.ID]*offeredLog), make(map[peer.ID]bool), make(map[peer.ID]hint)
	l.route = route
	l.m.mu.Unlock()
	helpers.Go(func() { cancel(l.send(ctx, gob.NewEncoder(conn))) })
	if route != l.url {
		helpers.Go(func() { cancel(l.awaitDirectRoute(ctx)) })
	}
	for messages := newDecoder(conn); ; {
		var message ownerMessage
		silence.Reset(silenceLimit)
		err := messages.decode(&message)
		silence.Stop()
		if err == nil {
			err = l.receive(ctx, &message)
		}
		if err != nil {
			cancel(err)
			return context.Cause(ctx)
		}
	}
}

func (l *link) dial(ctx context.Context, route string) (io.ReadWriteCloser, error) {
	req, err := l.m.newRequest(ctx, http.MethodGet, route+streamPath+"?from="+l.m.cfg.Self.String(), nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", streamProtocol)
	resp, err := l.m.cfg.HTTP.Do(req)
	if err != nil {
		return nil, err
	}
	conn, ok := resp.Body.(io.ReadWriteCloser)
	if resp.StatusCode != http.StatusSwitchingProtocols || !ok {
		return nil, refusal(resp)
	}
	return conn, nil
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
	l.lastNumber++
	log.number, log.cursor = l.lastNumber, cursor
	c := m.chains[publisher]
	takesProgress := c == nil || c.offer.Standing.Duty != placement.Read
	return want{Publisher: publisher, Number: log.number, Cursor: cursor, IsUrgent: !log.isCurrent, TakesProgress: takesProgress}, true
}

// cursor returns what this member has of a log, and which items it wants from the stream. It declines the segments that were written while
// it took no items, unless the assigner has ordered them. Those normally have their replicas elsewhere.
func (m *Member) cursor(publisher peer.ID, role store.Role) store.StreamCursor {
	hasRoom := role == store.RoleOwner && m.cfg.Store.Takes(publisher)
	segments := m.logs.Segments(publisher)
	var declined []segment.ID
	m.mu.Lock()
	c := m.chains[publisher]
	wantsItems := hasRoom && c != nil && !c.isJoining
	if c != nil && wantsItems != c.wantsItems {
		c.wantsItems, c.declined = wantsItems, nil
		for _, s := range segments {
			if s.Have == 0 && s.Live.Last > 0 {
				c.declined = append(c.declined, s.ID)
			}
		}
	}
	if wantsItems {
		c.declined = slices.DeleteFunc(c.declined, func(id segment.ID) bool {
			return slices.ContainsFunc(m.orders[publisher].Copies, func(order roleops.Copy) bool { return order.Segment == id })
		})
		declined = slices.Clone(c.declined)
	}
	m.mu.Unlock()

	cursor := m.cfg.Store.Stream.Cursor(publisher, wantsItems)
	for _, id := range declined {
		if cursor.WantsItems {
			cursor.Declined[id] = true
		}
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
		l.isKnown, l.connection = true, ctx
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
		if o.Standing.IsStuck && !log.offer.Standing.IsStuck {
			log.stuckSince = time.Now()
			time.AfterFunc(helpPause, func() { m.ActivityChanged(o.Publisher) })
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
	if isAwaited {
		cursor, log.number, log.cursor = log.cursor, 0, store.StreamCursor{}
	}
	m.mu.Unlock()
	if !isAwaited {
		return
	}

	advances := u.Content.Advances(cursor)
	hasProgress := u.Content.Progress != nil && !u.Content.Progress.Equal(cursor.Progress)
	var err error
	if advances || hasProgress && m.Duty(publisher) != placement.Read {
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
	if isCurrent := !advances || u.Content.Progress != nil; isCurrent != log.isCurrent && !u.IsReminder {
		log.isCurrent = isCurrent
		m.reconsider(publisher)
	}
	if c := m.chains[publisher]; c != nil && advances {
		c.updated = time.Now()
	}
	l.renew(publisher)
}

func (m *Member) applyUpdate(ctx context.Context, publisher peer.ID, cursor store.StreamCursor, u *store.StreamUpdate) error {
	st := m.cfg.Store
	if m.role(publisher) == 0 || !m.logs.Exists(publisher) {
		return store.ErrConflict
	}
	if err := st.Stream.Apply(ctx, publisher, cursor, u); err != nil {
		isExpected := slices.ContainsFunc([]error{store.ErrLogBusy, store.ErrConflict, store.ErrFailed, store.ErrClosed, context.Canceled},
			func(target error) bool { return errors.Is(err, target) })
		if !isExpected {
			m.cfg.Log.Warn("cannot apply the entries of another member; will retry", "publisher", publisher, "err", err)
		}
		return err
	}
	st.SyncShortly()
	if u.Progress != nil && u.Progress.Newest.Defined() && cursor.Progress.Newest.Defined() && u.Progress.Newest != cursor.Progress.Newest {
		m.cfg.Liveness.Reached(publisher, nil)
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
