package fanout

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// watchOwner is the lookup that a watch belongs to. Its timeouts count from the start of the request.
type watchOwner interface {
	// timeoutForLargeAnswer returns the timeout of a backend that has announced a large answer.
	timeoutForLargeAnswer() time.Duration
	// extendedTimeout returns a longer timeout for a slow backend, and whether it currently applies. large is true if the backend has
	// announced a large answer.
	extendedTimeout(backend int, large bool) (time.Duration, bool)
	// reportTimeout is called after the backend's request has been cancelled.
	reportTimeout(backend int)
}

// watch is the context for one backend's request within a lookup. It is cancelled with errLate when the backend times
// out. Unlike a deadline, the timeout can be paused and extended.
//
// Most responses on a multiplexed connection arrive before the client checks its context, so the underlying context and
// its timer are created lazily, by the first call of ensureTimer.
type watch struct {
	context.Context // the context of the lookup
	owner           watchOwner
	backend         int
	asked           time.Time
	large           atomic.Bool // ExtendForLargeAnswer was called

	mu         sync.Mutex
	due        time.Time // the deadline; zero while the consumer handles a result
	late       bool
	cancelable context.Context // created by ensureTimer; nil until then
	cancel     context.CancelCauseFunc
	timer      *time.Timer
}

func (w *watch) Done() <-chan struct{} { return w.ensureTimer().Done() }
func (w *watch) Err() error            { return w.ensureTimer().Err() }

func (w *watch) Value(key any) any {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.cancelable != nil {
		return w.cancelable.Value(key)
	}
	return w.Context.Value(key)
}

func (w *watch) ensureTimer() context.Context {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.cancelable == nil {
		w.cancelable, w.cancel = context.WithCancelCause(w.Context)
		w.timer = time.AfterFunc(time.Until(w.due), w.onTimer)
	}
	return w.cancelable
}

// setDeadline sets the deadline, or pauses the timeout if the given time is zero. It returns false if the backend
// has already timed out.
func (w *watch) setDeadline(due time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.due = due
	if w.cancelable != nil && !due.IsZero() {
		w.timer.Reset(time.Until(due))
	}
	return !w.late
}

// ExtendForLargeAnswer implements selection.TimeoutExtender.
func (w *watch) ExtendForLargeAnswer() {
	w.large.Store(true)
	w.setDeadline(w.asked.Add(w.owner.timeoutForLargeAnswer()))
}

// onTimer is the timer's callback. It cancels the request if the deadline has passed, and otherwise resets the timer.
func (w *watch) onTimer() {
	extended, extend := w.owner.extendedTimeout(w.backend, w.large.Load())
	w.mu.Lock()
	left := time.Until(w.due)
	if extend {
		left = max(left, extended-time.Since(w.asked))
	}
	late := !w.due.IsZero() && left <= 0
	w.late = w.late || late
	if !w.due.IsZero() && !late {
		w.timer.Reset(left)
	}
	w.mu.Unlock()
	if !late {
		return
	}
	w.cancel(errLate)
	w.owner.reportTimeout(w.backend)
}

// end stops the timer and cancels the context, which aborts the backend's request.
func (w *watch) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.due = time.Time{}
	if w.cancelable != nil {
		w.timer.Stop()
		w.cancel(nil)
	}
}
