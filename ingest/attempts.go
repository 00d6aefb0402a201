package ingest

import (
	"container/list"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/internal/features/newcomers"
	"github.com/signpost-index/signpost/internal/network/hostlimit"
)

// An attacker can announce any number of publishers with a victim's address, so all unverified publishers share these limits.
const (
	// triesASecond limits the sync attempts per second for all unverified publishers together. hostTriesAMinute limits
	// their attempts per minute at any one host.
	triesASecond     = 10
	hostTriesAMinute = hostlimit.PerMinute
)

// tryLimits rate-limits the sync attempts for unverified publishers, and decides which of them is next. Announced publishers go before
// retries, and otherwise newcomers.Rank decides. A waiting publisher uses no CPU time. It is safe for concurrent use.
type tryLimits struct {
	all    *rate.Limiter
	hosts  *hostlimit.Limiter
	roster newcomers.Roster

	mu     sync.Mutex
	queues map[string]*attemptQueue // by attemptQueue.key; none is empty
	timer  *time.Timer              // calls dispatch when the limits may allow a waiting attempt
}

// attemptQueue holds the waiting attempts at the same hosts.
type attemptQueue struct {
	key       string
	hosts     []string
	announced list.List // of *attempt, the newest first
	retries   list.List // of *attempt, the oldest first
}

// attempt is a request for permission to contact an unverified publisher.
type attempt struct {
	publisher peer.ID
	announced bool          // it is not a retry
	granted   chan struct{} // closed when the attempt may start

	queue   *attemptQueue // nil unless the attempt is waiting
	element *list.Element
}

func newTryLimits(all, perHost rate.Limit) *tryLimits {
	return &tryLimits{all: rate.NewLimiter(all, triesASecond), hosts: hostlimit.New(perHost), queues: make(map[string]*attemptQueue)}
}

// request queues an attempt at the given hosts. The caller must call withdraw when it stops waiting.
func (l *tryLimits) request(publisher peer.ID, hosts []string, announced bool) *attempt {
	key := strings.Join(hosts, " ")
	l.mu.Lock()
	defer l.mu.Unlock()
	q := l.queues[key]
	if q == nil {
		q = &attemptQueue{key: key, hosts: hosts}
		l.queues[key] = q
	}
	a := &attempt{publisher: publisher, announced: announced, granted: make(chan struct{}), queue: q}
	if announced {
		a.element = q.announced.PushFront(a)
	} else {
		a.element = q.retries.PushBack(a)
	}
	if q.next() == a {
		l.dispatch()
	}
	return a
}

// withdraw removes an attempt from its queue. It reports false if the attempt has been granted.
func (l *tryLimits) withdraw(a *attempt) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if a.queue == nil {
		return false
	}
	l.dequeue(a)
	return true
}

func (l *tryLimits) dequeue(a *attempt) {
	q := a.queue
	if a.announced {
		q.announced.Remove(a.element)
	} else {
		q.retries.Remove(a.element)
	}
	a.queue = nil
	if q.announced.Len()+q.retries.Len() == 0 {
		delete(l.queues, q.key)
	}
}

func (q *attemptQueue) next() *attempt {
	if q.announced.Len() > 0 {
		return q.announced.Front().Value.(*attempt)
	}
	return q.retries.Front().Value.(*attempt)
}

// tokensNeeded returns how many tokens each limiter must have. A retry must leave one in reserve for newly announced publishers.
func (a *attempt) tokensNeeded() float64 {
	if a.announced {
		return 1
	}
	return 2
}

// dispatch grants the attempts that the limits allow, and sets the timer for the others. The caller holds mu.
func (l *tryLimits) dispatch() {
	if l.timer != nil {
		l.timer.Stop()
	}
	for len(l.queues) > 0 {
		now := time.Now()
		a, delay := l.choose(now)
		if a == nil {
			l.timer = time.AfterFunc(delay, func() {
				l.mu.Lock()
				defer l.mu.Unlock()
				l.dispatch()
			})
			return
		}
		l.all.AllowN(now, 1)
		l.hosts.Take(a.queue.hosts, now)
		l.roster.Started(a.publisher)
		l.dequeue(a)
		close(a.granted)
	}
}

// choose returns the best attempt that the limits allow. If there is none, it returns the time after which there may be one.
func (l *tryLimits) choose(now time.Time) (best *attempt, delay time.Duration) {
	if delay := hostlimit.TimeUntil(l.all, 1, now); delay > 0 {
		return nil, delay
	}
	var bestRank newcomers.Rank
	delay = time.Minute
	for _, q := range l.queues {
		a := q.next()
		if best != nil && best.announced && !a.announced {
			continue
		}
		rank := l.roster.Rank(a.publisher)
		if best != nil && best.announced == a.announced && rank.Compare(bestRank) >= 0 {
			continue
		}
		if wait := max(hostlimit.TimeUntil(l.all, a.tokensNeeded(), now), l.hosts.Delay(q.hosts, a.tokensNeeded(), now)); wait > 0 {
			delay = min(delay, wait)
			continue
		}
		best, bestRank = a, rank
	}
	return best, delay
}

// refund is called when a publisher has served a valid head. It returns the attempt's token to the global rate limiter,
// and resets the limiter of the publisher's host. Only failed attempts count against the limits.
func (l *tryLimits) refund(ctx context.Context, addr multiaddr.Multiaddr) {
	hosts := l.hosts.Resolve(ctx, []multiaddr.Multiaddr{addr})
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all.AllowN(time.Now(), -1)
	l.hosts.Reset(hosts)
	l.dispatch()
}

// admit waits until the rate limits allow an attempt for an unverified publisher. It returns false if the worker is woken or stopped
// first, or if an announce has changed the addresses in the meantime.
func (w *worker) admit() bool {
	limits := w.i.limits
	addrs := w.waitingAddrs()
	// Resolve the hosts again if a later announce has changed the addresses.
	if w.hosts == nil || !slices.EqualFunc(w.hostsOf, addrs, multiaddr.Multiaddr.Equal) {
		w.hosts, w.hostsOf = limits.hosts.Resolve(w.ctx, addrs), addrs
	}
	a := limits.request(w.publisher, w.hosts, w.hasNewRequest())
	select {
	case <-a.granted:
	case <-w.wake:
	case <-w.ctx.Done():
	}
	if limits.withdraw(a) {
		return false
	}
	w.hosts = nil
	isNew := func(addr multiaddr.Multiaddr) bool { return !multiaddr.Contains(addrs, addr) }
	return !slices.ContainsFunc(w.waitingAddrs(), isNew)
}
