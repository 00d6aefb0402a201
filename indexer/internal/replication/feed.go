package replication

import (
	"bufio"
	"context"
	"encoding/gob"
	"errors"
	"hash/maphash"
	"net"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/network/httpath"
	"github.com/signpost-index/signpost/internal/replicas/placement"
	"github.com/signpost-index/signpost/store"
)

// feed is the connection on which another member follows this one. Member.mu guards its maps.
type feed struct {
	m        *Member
	follower store.FollowerID // it outlasts the restarts of that member, so that a backlog does not wait for a former process
	sendSoon chan struct{}

	offers map[peer.ID]bool // the publishers whose offer is to be sent
	wants  map[peer.ID]want // those that have not been answered
	// due lists the wants that are to be examined, oldest first, and isDue has the same. doubtful has those that wait for a reminder.
	due             []peer.ID
	isDue, doubtful map[peer.ID]bool
}

var followerSeed = maphash.MakeSeed()

// serveFeed sends offers and updates on an upgraded connection, until that fails or ctx ends.
func (m *Member) serveFeed(ctx context.Context, follower peer.ID, conn net.Conn, reader *bufio.Reader) error {
	f := &feed{
		m: m, follower: store.FollowerID(maphash.String(followerSeed, string(follower)) | 1), sendSoon: make(chan struct{}, 1),
		offers: make(map[peer.ID]bool), wants: make(map[peer.ID]want), isDue: make(map[peer.ID]bool), doubtful: make(map[peer.ID]bool),
	}
	m.mu.Lock()
	m.feeds[f] = true
	for publisher, c := range m.chains {
		if !c.offer.IsEnded {
			f.offers[publisher] = true
		}
	}
	if l := m.links[follower]; l != nil {
		wait.Wake(l.dialSoon)
	}
	m.mu.Unlock()
	defer func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.feeds, f)
	}()

	ctx, cancel := context.WithCancelCause(ctx)
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	var receiver sync.WaitGroup
	receiver.Go(func() { cancel(f.receive(newDecoder(reader))) })
	encoder := gob.NewEncoder(conn)
	cancel(f.send(ctx, func(message *ownerMessage) error {
		_ = conn.SetWriteDeadline(time.Now().Add(stallTimeout)) // the write reports a closed connection
		return encoder.Encode(message)
	}))
	receiver.Wait()
	return context.Cause(ctx)
}

// noteOffer schedules a publisher's offer. The caller must hold Member.mu.
func (f *feed) noteOffer(publisher peer.ID) {
	f.offers[publisher] = true
	wait.Wake(f.sendSoon)
}

// noteChange schedules the update of a log that may have grown. The caller must hold Member.mu.
func (f *feed) noteChange(publisher peer.ID) {
	if _, isWanted := f.wants[publisher]; !isWanted {
		return
	}
	if c := f.m.chains[publisher]; c != nil && c.offer.Standing.Duty != placement.Follow {
		f.schedule(publisher)
	} else {
		f.doubtful[publisher] = true
	}
}

// schedule makes the feed examine a want. The caller must hold Member.mu.
func (f *feed) schedule(publisher peer.ID) {
	if !f.isDue[publisher] {
		f.isDue[publisher], f.due = true, append(f.due, publisher)
		wait.Wake(f.sendSoon)
	}
}

func (f *feed) receive(messages *decoder) error {
	for {
		var message followerMessage
		if err := messages.decode(&message); err != nil {
			return err
		}
		if err := f.noteWants(message.Wants); err != nil {
			return err
		}
		for _, h := range message.Hints {
			info := peer.AddrInfo{ID: h.Publisher, Addrs: httpath.Parse(h.Addrs[:min(len(h.Addrs), maxAddrs)])}
			if f.m.Duty(h.Publisher) == placement.Read {
				_ = f.m.ingester.Notify(info, h.Head) // the follower repeats it while its log does not have the advertisement
			}
		}
	}
}

func (f *feed) noteWants(wants []want) error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	for _, w := range wants {
		if c := f.m.chains[w.Publisher]; c != nil && !c.offer.IsEnded {
			w.Cursor.Follower = f.follower
			f.wants[w.Publisher] = w
			f.schedule(w.Publisher)
		}
	}
	if len(f.wants) > maxPublishers {
		return errors.New("it wants too many logs")
	}
	return nil
}

// send writes messages until ctx ends. Offers precede updates, so a follower learns that the reader is working before it sees the work.
func (f *feed) send(ctx context.Context, write func(*ownerMessage) error) error {
	ticks := time.Tick(heartbeat)
	isListed := false
	for ctx.Err() == nil {
		var err error
		if offers := f.takeOffers(); len(offers) > 0 {
			err = write(&ownerMessage{Offers: offers})
		} else if !isListed && f.m.hasElected.Load() {
			isListed, err = true, write(&ownerMessage{Listed: f.m.cfg.Self})
		} else if w, ok := f.takeDue(); ok {
			err = f.answer(w, write)
		} else {
			select {
			case <-ctx.Done():
			case <-f.sendSoon:
			case <-ticks:
				err = f.remind(write)
			}
		}
		select {
		case <-ticks:
			err = errors.Join(err, f.remind(write))
		default:
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

func (f *feed) takeOffers() (offers []offer) {
	m := f.m
	m.mu.Lock()
	for _, publisher := range takeKeys(f.offers, perMessage) {
		o := offer{Publisher: publisher, IsEnded: true}
		if c := m.chains[publisher]; c != nil {
			o = c.offer
		}
		if o.IsEnded {
			delete(f.wants, publisher)
		}
		offers = append(offers, o)
	}
	m.mu.Unlock()
	for i := range offers {
		role, _ := m.cfg.Store.Assignment(offers[i].Publisher)
		offers[i].OwnedFor, offers[i].Silence = time.Since(role.Time), m.cfg.Liveness.Silence(offers[i].Publisher)
	}
	return offers
}

// takeDue returns the want that has waited longest to be examined.
func (f *feed) takeDue() (want, bool) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	for len(f.due) > 0 {
		publisher := f.due[0]
		f.due = f.due[1:]
		delete(f.isDue, publisher)
		if w, ok := f.wants[publisher]; ok {
			return w, true
		}
	}
	return want{}, false
}

// answer sends the update for a want, if there is any.
func (f *feed) answer(w want, write func(*ownerMessage) error) error {
	content, err := f.m.cfg.Store.Stream.Beyond(w.Publisher, w.Cursor)
	if err != nil {
		f.m.cfg.Log.Debug("cannot read a log for another member; will retry", "publisher", w.Publisher, "err", err)
		time.AfterFunc(retryPause, func() {
			f.m.mu.Lock()
			defer f.m.mu.Unlock()
			f.schedule(w.Publisher)
		})
		return nil
	}
	// Only the reader's progress can change without an entry. A follower that reads too keeps its own.
	hasProgress := content.Progress != nil && !content.Progress.Equal(w.Cursor.Progress) && w.TakesProgress
	if !w.IsUrgent && !content.Advances(w.Cursor) && !(hasProgress && f.m.Duty(w.Publisher) == placement.Read) {
		return nil
	}
	f.answered(w)
	return write(&ownerMessage{Update: &update{Publisher: w.Publisher, Number: w.Number, Content: content}})
}

func (f *feed) answered(w want) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if f.wants[w.Publisher].Number == w.Number {
		delete(f.wants, w.Publisher)
	}
}

// remind sends a heartbeat, and a reminder for each log that has grown beyond its want by the entries of another writer.
func (f *feed) remind(write func(*ownerMessage) error) error {
	var wants []want
	f.m.mu.Lock()
	for _, publisher := range takeKeys(f.doubtful, maxPublishers) {
		if w, ok := f.wants[publisher]; ok {
			wants = append(wants, w)
		}
	}
	f.m.mu.Unlock()
	for _, w := range wants {
		if !f.isAhead(w) {
			continue
		}
		f.answered(w)
		if err := write(&ownerMessage{Update: &update{Publisher: w.Publisher, Number: w.Number, IsReminder: true}}); err != nil {
			return err
		}
	}
	return write(new(ownerMessage))
}

// isAhead reports whether the log has entries beyond a want's cursor, or has voided any.
func (f *feed) isAhead(w want) bool {
	for id, n := range f.m.logs.Lengths(w.Publisher) {
		if n > w.Cursor.Applied[id] && id.Born > w.Cursor.Forgotten {
			return true
		}
	}
	return f.m.logs.Head(w.Publisher).Voided() > w.Cursor.Forgotten
}
