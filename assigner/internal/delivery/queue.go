package delivery

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/wait"
)

const (
	// workers is the number of concurrent deliveries to one receiver.
	workers = 8
	// minBackoff and maxBackoff are the initial and the maximum retry delay after an error response.
	minBackoff = time.Second
	maxBackoff = 5 * time.Minute
	// noResponseDelay is how long a worker waits after the receiver failed to respond.
	noResponseDelay = time.Second
	// maxOutsideAttempts is the maximum number of attempts to deliver an announce to a receiver outside the pool, if
	// the receiver keeps responding with a temporary error.
	maxOutsideAttempts = 12
)

// queue is the delivery queue of one receiver. A publisher stays in the queue until the receiver has accepted the
// publisher's newest announce. Table.mu guards the queue.
type queue struct {
	t       *Table
	name    string
	outside bool // the receiver is not in the pool
	gossip  bool // the receiver is the gossip network; it gets only announces that arrived over HTTP
	send    func(ctx context.Context, an message.Announce) (owner bool, err error)
	results *prometheus.CounterVec // counts deliveries by result

	items        map[peer.ID]*item
	ready        []*item       // items to send now, in order
	woken        chan struct{} // signalled for each item that becomes ready, to wake an idle worker
	unresponsive bool          // the receiver did not respond to the last request

	// refusals tracks consecutive refusals, so that an indexer that refuses every announce causes one warning, not one
	// per publisher.
	refusals wait.Streak
}

// item is a publisher's entry in a queue. It is ready, being sent, or waiting for a retry.
type item struct {
	publisher peer.ID
	poll      bool                // send a poll request instead of an announce
	addr      multiaddr.Multiaddr // the address to poll; nil for the last known address
	sending   bool
	isNew     bool // a newer announce arrived during the current delivery
	refusals  int  // consecutive error responses
	logged    bool // a refusal was logged, so further ones are logged at debug level
	retry     *time.Timer
}

func (t *Table) newQueue(name string, results *prometheus.CounterVec, send func(context.Context, message.Announce) (bool, error)) *queue {
	return &queue{t: t, name: name, results: results, send: send, items: make(map[peer.ID]*item), woken: make(chan struct{}, workers)}
}

// openQueues creates the queues for receivers other than the pool's indexers.
func (t *Table) openQueues() {
	passed := func(way string) *prometheus.CounterVec {
		return t.cfg.Metrics.passed.MustCurryWith(prometheus.Labels{"way": way})
	}
	add := func(way, name string, send func(ctx context.Context, an message.Announce) error) {
		q := t.newQueue(name, passed(way), func(ctx context.Context, an message.Announce) (bool, error) {
			return false, pool.WithCause(send(ctx, an))
		})
		q.outside, q.gossip = true, way == "gossip"
		t.outside = append(t.outside, q)
	}
	if t.cfg.Republish {
		add("gossip", "gossip", t.cfg.Gossip.Republish)
	}
	for _, u := range t.cfg.ForwardURLs {
		add("url", redacted(u), func(ctx context.Context, an message.Announce) error { return t.cfg.Links.Forward(ctx, u, an) })
	}
	if t.cfg.Standby == nil {
		return
	}
	// A standby accepts announces while the primary is unresponsive. Once the primary returns, the standby stops
	// assigning publishers, so it must forward the undelivered announces to the primary.
	u := t.cfg.Standby.cfg.Primary
	t.primary = t.newQueue(redacted(u), passed("primary"), func(ctx context.Context, an message.Announce) (bool, error) {
		err := t.cfg.Links.Send(ctx, URL(u), an)
		if errors.Is(err, message.ErrNotAllowed) {
			err = nil // the refusal is final, so do not retry
		}
		return err == nil, pool.WithCause(err)
	})
}

// queueForPrimary queues the publisher's announce for the primary assigner, if this assigner is a standby. The announce
// is not sent if an owner accepts it first.
func (t *Table) queueForPrimary(publisher peer.ID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.primary != nil {
		t.primary.add(publisher, true)
	}
}

// Send queues the publisher's stored announce for an indexer that has just been given the publisher. It does nothing if
// no announce is stored.
func (t *Table) Send(ix Indexer, publisher peer.ID) { t.send(ix, publisher, true) }

// send queues the publisher's announce for an indexer. If isNew is false, the announce is a duplicate and is not queued
// again. But if its delivery is waiting for a retry, that retry happens immediately.
func (t *Table) send(ix Indexer, publisher peer.ID, isNew bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.by[publisher]
	if e == nil {
		return
	}
	if e.partition == &t.unassigned && t.makeRoom(&t.waiting, nil, e.size, time.Now()) {
		t.waiting.add(e)
	}
	t.queueOf(ix).add(publisher, isNew)
}

func (t *Table) sendOutside(publisher peer.ID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, q := range t.outside {
		q.add(publisher, true)
	}
}

func (t *Table) queueOf(ix Indexer) *queue {
	if t.queues[ix] == nil {
		t.queues[ix] = t.newQueue(ix.Name(), t.cfg.Metrics.forwarded, func(ctx context.Context, an message.Announce) (bool, error) {
			if an.Head.Defined() {
				return ix.Announce(ctx, an)
			}
			return false, t.sendPoll(ctx, ix, an.Publisher)
		})
	}
	return t.queues[ix]
}

// RunIndexer delivers announces to an indexer. The caller cancels ctx when the indexer leaves the pool.
func (t *Table) RunIndexer(ctx context.Context, ix Indexer) {
	t.mu.Lock()
	q := t.queueOf(ix)
	t.mu.Unlock()
	var wg sync.WaitGroup
	wg.Go(func() { t.pollOwned(ctx, ix) })
	wg.Go(func() { t.pollStuck(ctx, ix) })
	q.run(ctx)
	wg.Wait()
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.queues, ix)
}

func (q *queue) add(publisher peer.ID, isNew bool) {
	it := q.items[publisher]
	switch {
	case it == nil && isNew:
		it = &item{publisher: publisher}
		q.items[publisher] = it
		q.push(it)
	case it == nil:
	case it.sending:
		it.isNew = it.isNew || isNew
	case it.retry != nil:
		it.retry.Stop()
		if isNew {
			it.refusals = 0
		}
		q.push(it)
	}
}

func (q *queue) push(it *item) {
	it.retry, it.sending, it.isNew = nil, false, false
	q.ready = append(q.ready, it)
	wait.Wake(q.woken) // if the channel is full, every worker already has a wakeup pending
}

// prune removes the ready items whose announces have left the table. They would accumulate while the receiver is unresponsive.
func (q *queue) prune() {
	q.ready = slices.DeleteFunc(q.ready, func(it *item) bool {
		dropped := !it.poll && q.t.by[it.publisher] == nil
		if dropped {
			delete(q.items, it.publisher)
		}
		return dropped
	})
}

// next dequeues a publisher, and returns the queue item and the publisher's newest announce. If the item is a poll
// request, the announce has no head. If no item is ready, the returned item is nil.
func (q *queue) next() (it *item, an message.Announce, seq uint64) {
	q.t.mu.Lock()
	defer q.t.mu.Unlock()
	for len(q.ready) > 0 {
		it, q.ready = q.ready[0], q.ready[1:]
		e := q.t.by[it.publisher]
		it.poll = it.poll && e == nil
		it.sending = it.poll || e != nil && (e.Direct || !q.gossip) && (q != q.t.primary || e.partition != &q.t.delivered)
		switch {
		case it.poll:
			return it, message.Announce{Publisher: peer.AddrInfo{ID: it.publisher, Addrs: []multiaddr.Multiaddr{it.addr}}}, 0
		case it.sending:
			return it, e.Announce, e.seq
		}
		delete(q.items, it.publisher)
	}
	return nil, an, 0
}

// run delivers announces until ctx is canceled.
func (q *queue) run(ctx context.Context) {
	var wg sync.WaitGroup
	for range workers {
		wg.Go(func() { q.work(ctx) })
	}
	wg.Wait()
}

func (q *queue) work(ctx context.Context) {
	for q == q.t.primary && ctx.Err() == nil || q.t.cfg.Standby.Wait(ctx) {
		it, an, seq := q.next()
		if it == nil {
			select {
			case <-ctx.Done():
				return
			case <-q.woken:
			}
			continue
		}
		if !q.t.cfg.Allowed(it.publisher) {
			// The publisher was denied after this item was queued, so indexers would refuse it.
			isAnnounce := an.Head.Defined()
			if isAnnounce {
				q.t.denied.ContainsOrAdd(it.publisher, an)
			}
			q.finish(it, seq, isAnnounce, pool.ErrNotHere)
			continue
		}
		call, cancel := context.WithTimeout(ctx, q.t.cfg.CallTimeout)
		owner, err := q.send(call, an)
		cancel()
		if ctx.Err() != nil {
			return
		}
		if !q.finish(it, seq, owner, err) && !wait.For(ctx, noResponseDelay) {
			return
		}
	}
}

// finish records the result of a delivery, and requeues the publisher if necessary. It reports whether the receiver
// responded.
func (q *queue) finish(it *item, seq uint64, owner bool, err error) (responds bool) {
	q.t.mu.Lock()
	defer q.t.mu.Unlock()
	if owner {
		q.t.setDelivered(it.publisher, seq)
	}
	gone := errors.Is(err, pool.ErrNotHere)
	// The gossip network never counts as unresponsive. A failure to publish one announce says nothing about the next.
	responds = err == nil || gone || isErrorResponse(err) || q.gossip
	switch {
	case gone, it.poll:
	case err == nil:
		q.results.WithLabelValues("accepted").Inc()
		q.refusals.End()
		it.logged = false
	default:
		q.results.WithLabelValues("failed").Inc()
		log := q.t.log.With("publisher", it.publisher, "to", q.name, "err", err)
		switch {
		case responds && q.outside:
			log.Debug("receiver refused an announce")
		case responds && it.logged:
			log.Debug("indexer refused an announce")
		case responds:
			it.logged = true
			log.Log(context.Background(), q.refusals.Fail(slog.LevelWarn), "indexer refused an announce")
		case !q.unresponsive:
			log.Warn("cannot deliver announces: the receiver is not responding")
		}
	}
	q.unresponsive = !responds && (q.unresponsive || !it.poll)
	switch {
	case it.isNew || !responds && !it.poll:
		it.refusals = 0
		q.push(it)
	case err == nil || gone:
		delete(q.items, it.publisher)
	case q.outside && (it.refusals+1 == maxOutsideAttempts ||
		errors.Is(err, message.ErrNotAllowed) || errors.Is(err, message.ErrMalformed)):
		q.results.WithLabelValues("dropped").Inc()
		delete(q.items, it.publisher)
	default:
		it.refusals++
		it.sending = false
		it.retry = time.AfterFunc(wait.Backoff(it.refusals, minBackoff, maxBackoff), func() {
			q.t.mu.Lock()
			defer q.t.mu.Unlock()
			if it.retry != nil {
				q.push(it)
			}
		})
	}
	return responds
}
