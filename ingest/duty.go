package ingest

// In a pool, only one owner of a publisher reads its chain. The other members get the log's entries from that reader. They still poll the
// publisher's head, so that each knows whether it is alive, and an owner keeps each announce until the log has its advertisement.

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/replicas/placement"
	"github.com/signpost-index/signpost/store"
)

const (
	// forwardAfter is how long an announce waits for the reader's entries before the reader is told of it. It is normally not needed,
	// because the assigner sends an announce to all members.
	forwardAfter = time.Second
	// helpAfter is how long an announce waits for a reader that is stuck.
	helpAfter = 2 * time.Second
	// A reader is stuck once it has waited slowHead for the publisher's head. The network may drop only its own packets.
	slowHead = 2 * time.Second
)

// Peers connects an Ingester to the other members of its pool. Its methods must not block, or call the Ingester.
type Peers interface {
	// Duty returns what this indexer does about a publisher's chain. After a change, the caller must call Ingester.DutyChanged.
	Duty(publisher peer.ID) placement.Duty
	// IsReceivingLog reports whether further entries of another owner are about to arrive.
	IsReceivingLog(publisher peer.ID) bool
	// Forward tells the reader of a chain that the publisher may have a new head.
	Forward(info peer.AddrInfo, head cid.Cid)
	// ActivityChanged is called when the result of Ingester.Activity may have changed, apart from its time.
	ActivityChanged(publisher peer.ID)
}

// Activity is the part of a publisher's status on which the choice of its reader depends.
type Activity struct {
	// IsUnreachable and IsStuck are the same as in placement.Standing.
	IsUnreachable, IsStuck bool
	// Synced is when the latest successful sync to the publisher's head started. It is zero if there has been none.
	Synced time.Time
}

// Activity returns the state of the work on a publisher's chain.
func (i *Ingester) Activity(publisher peer.ID) (a Activity) {
	e, ok := i.status.Get(publisher)
	if !ok {
		return a
	}
	a.IsUnreachable, a.IsStuck = e.unreachable.Load(), e.stuck.Load()
	if synced := e.synced.Load(); synced != nil {
		a.Synced = *synced
	}
	return a
}

// DutyChanged starts or stops the work on a publisher's chain, according to Peers.Duty.
func (i *Ingester) DutyChanged(publisher peer.ID) {
	if i.duty(publisher) != placement.Follow {
		i.syncSoon(publisher)
		return
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if w := i.workers[publisher]; w != nil && w.interrupt != nil {
		w.interrupt(errNotReading)
	}
}

// syncSoon requests a sync if there is an address for it.
func (i *Ingester) syncSoon(publisher peer.ID) {
	i.mu.Lock()
	isAnnounced := i.workers[publisher] != nil
	i.mu.Unlock()
	if !isAnnounced && len(i.cfg.Store.PublisherAddrs(publisher)) == 0 {
		return
	}
	if err := i.enqueue(publisher, syncRequest{}); err != nil {
		i.log.Debug("sync not started; the next announce starts it", "publisher", publisher, "err", err)
	}
}

// errNotReading ends a session whose work another owner has taken over.
var errNotReading = errors.New("another indexer reads the chain")

// duty is like Peers.Duty. A store that refills its own items reads in any case, because no other can do that for it.
func (i *Ingester) duty(publisher peer.ID) placement.Duty {
	if i.cfg.Peers == nil {
		return placement.Read
	}
	duty := i.cfg.Peers.Duty(publisher)
	if duty == placement.Follow && i.reader.Logs.Head(publisher).Refill {
		return placement.Help
	}
	return duty
}

// duty is like the method of Ingester. An owner carries out an operator's sync itself if that has limits.
func (w *worker) duty() placement.Duty {
	w.i.mu.Lock()
	hasLimits := w.hasNext && (w.next.depth > 0 || w.next.limit != depthLimit{})
	w.i.mu.Unlock()
	if hasLimits && w.i.cfg.Peers != nil && w.ownsLog() {
		return placement.Read
	}
	return w.i.duty(w.publisher)
}

func (w *worker) ownsLog() bool {
	role, _ := w.i.cfg.Store.Assignment(w.publisher)
	return role.Role == store.RoleOwner && !w.i.reader.Logs.Head(w.publisher).IsLeaving
}

// leaveToReader handles the announces that this indexer does not read itself. It reports whether a session is unnecessary for now.
func (w *worker) leaveToReader(duty placement.Duty) bool {
	// The request that DutyChanged makes may have been merged with announces, which need no session.
	if duty == placement.Help && !w.left && !w.i.reader.Work(w.publisher).IsDone() {
		w.left, w.diskWorkDue = true, time.Now()
	}
	if duty == placement.Read {
		return false
	}
	if duty == placement.Follow {
		w.left = false
		w.endSkim()
		w.setStuck(false)
	}
	t, ok := w.takeRequest()
	if !ok {
		return duty == placement.Follow
	}
	if len(t.notices) == 0 || t.explicit || w.isUnreachable() {
		w.requeue(t, time.Now())
		return false
	}
	w.dropSettled(&t)
	if len(t.notices) == 0 {
		w.requestDone(t)
		return true
	}
	age := time.Since(t.notices[0].at)
	if duty == placement.Help && age >= helpAfter {
		w.requeue(t, time.Now())
		return false
	}
	if age >= forwardAfter {
		w.i.cfg.Peers.Forward(peer.AddrInfo{ID: w.publisher, Addrs: t.addrs}, t.notices[len(t.notices)-1].head)
		if !w.ownsLog() {
			w.requestDone(t) // a holder cannot tell when the advertisement has been read
			return true
		}
	}
	w.requeue(t, time.Now().Add(max(forwardAfter, lagDelay(age))))
	return true
}

// isUnreachable reports whether the last attempt to reach the publisher has failed. Only a head request of its own shows a member that the
// publisher has returned, and ends the hiding of its content.
func (w *worker) isUnreachable() bool {
	isFailing := w.i.cfg.IsFailing
	return w.i.status.Of(w.publisher).unreachable.Load() || isFailing != nil && isFailing(w.publisher)
}

// dropSettled deletes the announces whose advertisements the reader has read, and those that it will have given up.
func (w *worker) dropSettled(t *syncRequest) {
	t.notices = slices.DeleteFunc(t.notices, func(n notice) bool {
		isSettled := w.hasRead(n.head) || time.Since(n.at) >= w.i.headLagTimeout
		if isSettled {
			w.i.forgetAnnounce(w.publisher, n.head)
		}
		return isSettled
	})
}

// hasRead reports whether the reader is known to have read an advertisement.
func (w *worker) hasRead(ad cid.Cid) bool {
	if w.i.reader.Reading(w.publisher).Newest == ad {
		return true
	}
	known, err := w.i.cfg.Store.InChain(w.publisher, ad)
	return known && err == nil
}

// setStuck sets the value of Activity.IsStuck.
func (w *worker) setStuck(isStuck bool) {
	if peers := w.i.cfg.Peers; peers != nil && w.i.status.Of(w.publisher).stuck.Swap(isStuck) != isStuck {
		peers.ActivityChanged(w.publisher)
	}
}

// watchHead makes the other owners help if the session gets no response for slowHead. The caller must pass the outcome to the result.
func (s *session) watchHead() (fetched func(error)) {
	if s.i.cfg.Peers == nil || s.follows || s.hasServed() {
		return func(error) {}
	}
	join := wait.Later(slowHead, func() { s.w.setStuck(true) })
	return func(err error) {
		if join() && err == nil {
			s.w.setStuck(false)
		}
	}
}

// noteActivity updates the result of Ingester.Activity after a session. A publisher that has used up its quota needs no help.
func (w *worker) noteActivity(out outcome, duty placement.Duty) {
	if w.i.cfg.Peers == nil {
		return
	}
	isWaiting := out.left && (!out.interrupted || out.err != nil) || !w.failed.IsZero()
	w.setStuck(duty != placement.Follow && isWaiting && time.Now().After(w.pausedUntil))
	w.i.cfg.Peers.ActivityChanged(w.publisher)
}

// pollForReader is the main loop of a session at a member that does not read. It only fetches the head.
func (s *session) pollForReader(ctx context.Context) error {
	t, ok := s.w.takeRequest()
	if !ok {
		return nil
	}
	notices := t.notices
	t.notices = nil
	err := s.runSyncRequest(ctx, t)
	if len(notices) > 0 {
		t.notices, t.explicit = notices, false
		s.w.requeue(t, slices.MaxFunc([]time.Time{s.w.retryAt, time.Now().Add(forwardAfter)}, time.Time.Compare))
	}
	return err
}
