package fair

import (
	"container/list"
	"context"
	"errors"
	"math"
	"sync"
)

// Unbounded is the argument of NewQueue for any number of waiters.
const Unbounded = math.MaxInt

// ErrFull means that too many operations are waiting, and that no other client has more of them.
var ErrFull = errors.New("too many requests are waiting")

// Queue is a semaphore whose waiting clients take turns. The operations of one client are admitted in order of arrival.
type Queue struct {
	maxWaiting int

	mu      sync.Mutex
	free    int // the number of operations that may start; 0 while any are waiting
	waiting usage
	turns   list.List // the accounts of waiting; the first one is admitted next
}

// waiter is an operation that waits in a Queue.
type waiter struct {
	outcome chan error // receives the result of Enter when the waiter is removed
	account *account
	element *list.Element // in account.items; nil after the waiter is removed
}

// NewQueue returns a Queue that admits the given number of concurrent operations, and lets up to maxWaiting others wait.
func NewQueue(running, maxWaiting int) *Queue { return &Queue{free: running, maxWaiting: maxWaiting} }

// TryEnter admits an operation if it need not wait, and reports whether it did. If so, the caller must call Leave.
func (q *Queue) TryEnter() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.free == 0 {
		return false
	}
	q.free--
	return true
}

// Enter waits until an operation of the client of ctx may run. If it returns nil, the caller must call Leave. Otherwise the error is
// that of ctx, or ErrFull. An operation that is already waiting gets ErrFull if another client needs its place.
func (q *Queue) Enter(ctx context.Context) error {
	w, err := q.join(ctx)
	if w == nil {
		return err
	}
	select {
	case err := <-w.outcome:
		return err
	case <-ctx.Done():
	}
	q.mu.Lock()
	if w.element != nil {
		q.remove(w, ctx.Err())
	}
	q.mu.Unlock()
	return <-w.outcome
}

// join returns a new waiter, or nil if the operation is admitted or refused immediately.
func (q *Queue) join(ctx context.Context) (*waiter, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.free > 0 {
		q.free--
		return nil, nil
	}
	client := Client(ctx)
	if q.waiting.total >= q.maxWaiting {
		loser := q.waiting.loser(client, 1)
		if loser == nil {
			return nil, ErrFull
		}
		q.remove(loser.items.Back().Value.(*waiter), ErrFull)
	}
	a := q.waiting.add(client, 1)
	if a.turn == nil {
		a.turn = q.turns.PushBack(a)
	}
	w := &waiter{outcome: make(chan error, 1), account: a}
	w.element = a.items.PushBack(w)
	return w, nil
}

// Leave ends an operation, and admits one of the client whose turn it is.
func (q *Queue) Leave() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.turns.Len() == 0 {
		q.free++
		return
	}
	next := q.turns.Front().Value.(*account)
	q.turns.MoveToBack(next.turn)
	q.remove(next.items.Front().Value.(*waiter), nil)
}

// remove ends the wait of w with the given outcome.
func (q *Queue) remove(w *waiter, outcome error) {
	a := w.account
	a.items.Remove(w.element)
	w.element = nil
	q.waiting.remove(a, 1)
	if a.used == 0 {
		q.turns.Remove(a.turn)
	}
	w.outcome <- outcome
}
