package fanout

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// watch is the context for one backend's request within a lookup. It is cancelled with errLate when the backend times
// out. Unlike a deadline, the timeout can be paused and extended.
//
// Most responses on a multiplexed connection arrive before the client checks its context, so the underlying context and
// its timer are created lazily, by the first call of ensureTimer.
type watch struct {
	context.Context // the context of the lookup
	g               *gathering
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

// largeAnswerTimeout is how long a backend may take to start a large answer.
const largeAnswerTimeout = 2 * time.Second

// ExtendForLargeAnswer implements selection.TimeoutExtender.
func (w *watch) ExtendForLargeAnswer() {
	w.large.Store(true)
	w.setDeadline(w.asked.Add(min(max(w.g.wait, largeAnswerTimeout), w.g.f.timeout)))
}

// onTimer is the timer's callback. It cancels the request if the deadline has passed, and otherwise resets the timer.
// While gathering.needsLongTimeout returns true, the timeout is extended to at least a second.
func (w *watch) onTimer() {
	extend := w.g.needsLongTimeout(w.backend)
	w.mu.Lock()
	left := time.Until(w.due)
	if extend {
		left = max(left, min(initialTimeout, w.g.f.timeout)-time.Since(w.asked))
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
	if w.g.events != nil { // report the timeout here, because the backend may never return
		w.g.sendEvent(event{backend: w.backend, ended: true, err: errLate})
	}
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
