package ingest

// Scheduling
//
// Goals. An indexer ingests from many untrusted publishers with limited CPU, memory and connections. No publisher
// may starve another, however slow it is or however long its chain. New content should be indexed before a
// backlog, and a single publisher should be able to use the whole machine while the others are idle.
//
// Design. Work is scheduled at four levels:
//
//  1. Each publisher with outstanding work has one worker goroutine (worker.go). It merges announces into a single sync
//     request, and sleeps until that request or a retry is due.
//  2. The worker does its work in sessions (session.go). A session needs a slot, and slots are granted in order
//     of arrival, with a head start for announces. If others are waiting, the session starts no more of its backlog
//     after its time slice. Until their first valid head, publishers have separate slots and rate limits
//     (attempts.go), because anyone can forge their announces.
//  3. Within a session, the scanner walks the chain back from the head and adds the ads to the log. The feed
//     (feed.go) hands the additions to lanes (lane.go), which store them concurrently. The number of lanes adapts to
//     the size of the entries and to CPU contention; see session.laneLimit. New ads get express lanes (express.go).
//  4. A lane needs a CPU slot for CPU-bound work. The next free one goes to the session that has used the least CPU
//     time, so a publisher gains nothing from having more lanes.
//
// Fetched blocks are also charged to a shared memory budget, and publishers can be given a quota (allowance.go).
//
// Invariants:
//
//   - A publisher has at most one worker and one session at a time.
//   - An ad is in the log before a lane gets it. A session can therefore end at any time,
//     and a later session continues from the store.
//   - At most one lane works on an ad at a time. Ads may complete in any order; the store uses their positions
//     to produce the same result as applying them in chain order.
//   - A lane does not hold a CPU slot while it waits for the network.
//   - A session that blocks on a slow publisher loses its slot if others are waiting; see slot.supervise.

import (
	"container/heap"
	"container/list"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/signpost-index/signpost/internal/base/wait"
)

// slots is a fair semaphore with time slices. The ingester uses it to limit both the number of concurrent sessions and
// the number of goroutines that do CPU-bound work (Ingester.cpuSlots).
//
// The next slot goes to the waiter that has held slots for the least total time. Ties go to the waiter that asked
// first. If others are waiting, a slot must be released when its time slice ends. All operations take logarithmic time,
// because the queue can be long: after a restart, every publisher waits for a slot.
type slots struct {
	slice    time.Duration
	waiting  atomic.Int64        // number of waiters
	overtime *semaphore.Weighted // limits the sessions that keep running after losing their slot

	mu       sync.Mutex // guards the fields below, and all accounts
	free     int
	queue    accountHeap // the accounts that have waiters
	arrivals int64       // number of waiters enqueued so far
	// virtualTime is the baseline for the usage of new and idle accounts. It is the highest account.used that any
	// account had when it was granted a slot. New and idle accounts start slightly below it. If they started at zero,
	// they would get every slot until they had caught up.
	virtualTime time.Duration
}

// account tracks the total time for which one client, such as a session, has held slots. The zero value is ready for
// use.
type account struct {
	used    time.Duration // total time for which its slots were held
	waiters list.List     // of *slot, in order of arrival
	index   int           // position in slots.queue, if there are waiters
}

func (a *account) first() *slot { return a.waiters.Front().Value.(*slot) }

// accountHeap implements heap.Interface. Its first account gets the next slot.
type accountHeap []*account

func (h accountHeap) Len() int { return len(h) }

func (h accountHeap) Less(i, j int) bool {
	if h[i].used != h[j].used {
		return h[i].used < h[j].used
	}
	return h[i].first().arrival < h[j].first().arrival
}

func (h accountHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *accountHeap) Push(x any) {
	a := x.(*account)
	a.index = len(*h)
	*h = append(*h, a)
}

func (h *accountHeap) Pop() any {
	last := len(*h) - 1
	a := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return a
}

// slot is a request for one slot of the semaphore. The request is either waiting or granted.
type slot struct {
	s        *slots
	account  *account
	arrival  int64
	queued   *list.Element // its element in account.waiters; nil unless it is waiting
	since    time.Time
	ready    chan struct{} // closed when the slot is granted
	released atomic.Bool   // the slot has been released
}

// idleCredit is how far below slots.virtualTime a new or idle account starts. It limits the head start of that account
// over busy ones.
const idleCredit = 100 * time.Millisecond

// headStart is the number of places that slot.hurry gains. It is finite, so that announces cannot starve the other waiters.
const headStart = 8 * maxSessions

// overtimePerSlot limits the slow sessions that keep running after slot.supervise has released their slot. The limit is
// overtimePerSlot times the number of slots.
const overtimePerSlot = 4

// errTooManySlow ends a session that has exceeded its time slice, if too many other sessions are already running past
// theirs.
var errTooManySlow = errors.New("the publisher responds slowly, and the indexer is already waiting for too many slow publishers")

func newSlots(n int, slice time.Duration) *slots {
	return &slots{slice: slice, free: n, overtime: semaphore.NewWeighted(int64(n) * overtimePerSlot)}
}

// acquire waits for a slot. The time for which the slot is held is charged to the given account.
func (s *slots) acquire(ctx context.Context, a *account) (*slot, error) {
	return s.request(a).await(ctx)
}

// request asks for a slot without waiting for it.
func (s *slots) request(a *account) *slot {
	t := &slot{s: s, account: a, ready: make(chan struct{})}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.setUsed(a, max(a.used, s.virtualTime-idleCredit))
	if s.free > 0 { // there are no waiters, because a released slot is passed on immediately
		s.grant(t)
	} else {
		s.enqueue(t)
	}
	return t
}

// await waits until the slot is granted, and returns it. If ctx is done first, it withdraws the request.
func (s *slot) await(ctx context.Context) (*slot, error) {
	select {
	case <-s.ready:
		return s, nil
	case <-ctx.Done():
		s.withdraw()
		return nil, ctx.Err()
	}
}

// withdraw removes a waiting request from the queue, or releases the slot if it has been granted.
func (s *slot) withdraw() {
	s.s.mu.Lock()
	granted := s.queued == nil
	if !granted {
		s.s.dequeue(s)
	}
	s.s.mu.Unlock()
	if granted {
		s.release()
	}
}

// hurry moves a waiting request ahead of the headStart requests that arrived before it.
func (s *slot) hurry() {
	s.s.mu.Lock()
	defer s.s.mu.Unlock()
	if s.queued != nil {
		s.arrival -= headStart
		heap.Fix(&s.s.queue, s.account.index)
	}
}

// setUsed sets the time that an account has used, and updates the account's place in the queue. The caller must hold
// mu.
func (s *slots) setUsed(a *account, used time.Duration) {
	a.used = used
	if a.waiters.Len() > 0 {
		heap.Fix(&s.queue, a.index)
	}
}

// enqueue adds a waiter. The caller must hold mu.
func (s *slots) enqueue(t *slot) {
	s.arrivals++
	t.arrival = s.arrivals
	t.queued = t.account.waiters.PushBack(t)
	if t.account.waiters.Len() == 1 {
		heap.Push(&s.queue, t.account)
	}
	s.waiting.Add(1)
}

// dequeue removes a waiter. The caller must hold mu.
func (s *slots) dequeue(t *slot) {
	a := t.account
	if a.waiters.Len() == 1 {
		heap.Remove(&s.queue, a.index)
	}
	a.waiters.Remove(t.queued)
	t.queued = nil
	if a.waiters.Len() > 0 {
		heap.Fix(&s.queue, a.index)
	}
	s.waiting.Add(-1)
}

// serve grants the free slots to waiters. The caller must hold mu.
func (s *slots) serve() {
	for s.free > 0 && len(s.queue) > 0 {
		t := s.queue[0].first()
		s.dequeue(t)
		s.grant(t)
	}
}

// grant gives a free slot to t. The caller must hold mu.
func (s *slots) grant(t *slot) {
	s.free--
	s.virtualTime = max(s.virtualTime, t.account.used)
	t.since = time.Now()
	close(t.ready)
}

// expired reports whether the slot's user must not start more work. That is the case if the slot has been released, or
// if its time slice has ended and others are waiting.
func (s *slot) expired() bool {
	return s.released.Load() || s.s.waiting.Load() > 0 && time.Since(s.since) >= s.s.slice
}

// release releases the slot. It is idempotent.
func (s *slot) release() {
	if s.released.Swap(true) {
		return
	}
	s.s.mu.Lock()
	defer s.s.mu.Unlock()
	s.s.setUsed(s.account, s.account.used+time.Since(s.since))
	s.s.free++
	s.s.serve()
}

// supervise keeps a session with a slow publisher from blocking other sessions. A single request to that publisher may
// take minutes.
//
// If the session overruns its time slice while others are waiting, supervise releases its slot, but lets the session
// finish its current ads. If too many sessions are already running without a slot, supervise calls interrupt
// instead.
//
// The caller must call cleanup when the session ends.
func (s *slot) supervise(ctx context.Context, interrupt context.CancelCauseFunc) (cleanup func()) {
	ctx, cancel := context.WithCancel(ctx)
	grace := s.s.slice / 5
	join := wait.Later(grace, func() {
		for !s.expired() {
			if !wait.For(ctx, grace) {
				return
			}
		}
		if !wait.For(ctx, grace) { // give the session time to end, which it does if its publisher is responsive
			return
		}
		if !s.s.overtime.TryAcquire(1) {
			interrupt(unreachableError{errTooManySlow})
			return
		}
		defer s.s.overtime.Release(1)
		s.release()
		<-ctx.Done()
	})
	return func() {
		cancel()
		join()
		s.release()
	}
}
