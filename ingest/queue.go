package ingest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/internal/features/newcomers"
	"github.com/signpost-index/signpost/store"
)

// This file has the requests that give a publisher's worker something to do: announces and explicit syncs.

// Notify tells the ingester that a publisher, reachable at info.Addrs, may have a new head. It returns immediately,
// and coalesces calls for the same publisher into one sync. It returns ErrBusy, ErrClosed or the error from
// Config.Allow if it queues nothing.
func (i *Ingester) Notify(info peer.AddrInfo, head cid.Cid) error {
	return i.notify(info, head, time.Now())
}

func (i *Ingester) notify(info peer.AddrInfo, head cid.Cid, at time.Time) error {
	t := syncRequest{addrs: info.Addrs[:min(len(info.Addrs), maxAnnouncedAddrs)], asked: at}
	if head.Defined() {
		t.notices = []notice{{addrs: info.Addrs, head: head, at: at}}
	}
	return i.enqueue(info.ID, t)
}

// Announce is like Notify, but also makes the announce durable: if it returns nil, the announce survives a crash. The
// context limits the wait for the disk. Besides the errors of Notify, Announce can return an error from the context or
// the store. It reports store.ErrFull as ErrBusy.
func (i *Ingester) Announce(ctx context.Context, info peer.AddrInfo, head cid.Cid) error {
	if err := i.cfg.Allow(info.ID); err != nil {
		return err
	}
	if i.isUnverified(info.ID) {
		if err := i.makeRoomFor(info.ID, info.Addrs, true); err != nil {
			return err
		}
	}
	a := store.Announced{Publisher: info.ID, Head: head, Time: time.Now()}
	for _, m := range info.Addrs {
		if text := m.String(); len(text) <= store.MaxAnnouncedAddrBytes && len(a.Addrs) < maxAnnouncedAddrs {
			a.Addrs = append(a.Addrs, text)
		}
	}
	seq, err := i.cfg.Store.SetAnnounced(a)
	if errors.Is(err, store.ErrFull) && i.evictFor(newcomers.HostOf(info.Addrs)) {
		seq, err = i.cfg.Store.SetAnnounced(a)
	}
	if errors.Is(err, store.ErrFull) {
		return fmt.Errorf("%w: %w", ErrBusy, err)
	}
	if err != nil {
		return err
	}
	if err := i.Notify(info, head); err != nil {
		i.forgetAnnounce(info.ID, head)
		return err
	}
	i.cfg.Store.SyncSoon()
	return i.cfg.Store.WaitDurable(ctx, seq)
}

// SyncOptions are the options of an explicit sync, as accepted by POST /ingest/sync/{publisher}.
type SyncOptions struct {
	Addrs []multiaddr.Multiaddr
	// Depth limits the walk to this many ads from the head. Older ads are marked done. Zero or a negative value means
	// no limit.
	Depth int
	// StopAt, if it is defined, limits the sync to the ads that are newer than this one. StopAt and all older ads are
	// marked done. It has no effect if it is not in the chain, or if the indexer restarts before the sync reaches it.
	StopAt cid.Cid
	// Resync reprocesses ads that were already applied: the newest Depth ads, or all of them. Without a limit, the request
	// survives a restart.
	Resync bool
}

// Sync starts an explicit sync of publisher in the background. It returns ErrBusy if one is already in progress.
func (i *Ingester) Sync(publisher peer.ID, o SyncOptions) error {
	if len(o.Addrs) == 0 && len(i.cfg.Store.PublisherAddrs(publisher)) == 0 {
		return ErrUnknownPublisher
	}
	t := syncRequest{addrs: o.Addrs, depth: max(o.Depth, 0), explicit: true}
	t.limit.stop = o.StopAt
	if !o.Resync {
		return i.enqueue(publisher, t)
	}
	if i.hasExplicitSync(publisher) {
		return ErrBusy
	}
	if err := i.cfg.Allow(publisher); err != nil {
		return err
	}
	if t.depth > 0 || o.StopAt.Defined() {
		t.again = true // a Reset concerns the whole chain, so a limited resync is a walk that passes known ads
	} else if err := i.reader.Resync(publisher, true); err != nil {
		return err
	}
	return i.enqueue(publisher, t)
}

// hasExplicitSync reports whether an explicit sync of a publisher is queued or running.
func (i *Ingester) hasExplicitSync(publisher peer.ID) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	w := i.workers[publisher]
	return w != nil && w.explicit
}

// Syncing returns the publishers that have an explicit sync running or queued, or ads to reprocess.
func (i *Ingester) Syncing() []peer.ID {
	ids, err := i.cfg.Store.Revisits()
	if err != nil {
		i.log.Error("cannot read the pending reprocessing requests", "err", err)
	}
	i.mu.Lock()
	for id, w := range i.workers {
		if w.explicit {
			ids = append(ids, id)
		}
	}
	i.mu.Unlock()
	slices.Sort(ids)
	return slices.Compact(ids)
}

// Forget stops the publisher's sync and drops its queued announces, for example because the publisher was unassigned.
// After it returns, the sync makes no more writes. Stored data is kept.
func (i *Ingester) Forget(publisher peer.ID) {
	i.mu.Lock()
	w := i.workers[publisher]
	i.mu.Unlock()
	if w != nil {
		w.stop()
		<-w.ended
	}
	i.forgetReleased(publisher)
}

func (i *Ingester) enqueue(publisher peer.ID, t syncRequest) error {
	if err := i.cfg.Allow(publisher); err != nil {
		return err
	}
	unverified := i.isUnverified(publisher)
	if unverified {
		if err := i.makeRoomFor(publisher, t.addrs, len(t.notices) > 0); err != nil {
			return err
		}
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	w, err := i.workerOf(publisher, unverified)
	if err != nil {
		return err
	}
	if t.explicit {
		if w.explicit {
			return ErrBusy
		}
		w.explicit = true
	}
	i.reportFailed(publisher, w.put(t))
	if i.unverified[publisher] != nil {
		i.limits.roster.Add(publisher, newcomers.HostOf(w.next.addrs), time.Now())
	}
	return nil
}

// workerOf returns the publisher's worker, which it starts if necessary. The caller must hold mu.
func (i *Ingester) workerOf(publisher peer.ID, unverified bool) (*worker, error) {
	if i.ctx.Err() != nil {
		return nil, ErrClosed
	}
	w := i.workers[publisher]
	if w == nil {
		if len(i.workers) >= maxWaiting {
			return nil, ErrBusy
		}
		w = newWorker(i, publisher)
		i.workers[publisher] = w
		if unverified {
			i.unverified[publisher] = w
		}
		i.wg.Go(func() {
			defer close(w.ended)
			w.run()
		})
	}
	return w, nil
}

// reportFailed calls Config.Failed for each of the given announces, which were dropped or could not be synced.
func (i *Ingester) reportFailed(publisher peer.ID, notices []notice) {
	if i.cfg.Failed == nil {
		return
	}
	for _, n := range notices {
		i.cfg.Failed(peer.AddrInfo{ID: publisher, Addrs: n.addrs}, n.head)
	}
}
