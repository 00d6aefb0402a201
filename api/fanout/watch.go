package fanout

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// watch is the context of one backend's part of a find. It ends with errLate when the backend has had
// its time. Most answers on a line come before the client looks at its context, so only the first look
// makes the real context and its timer.
type watch struct {
	context.Context // of the find
	g               *gathering
	backend         int
	asked           time.Time
	large           atomic.Bool // ExpectLarge was called

	mu     sync.Mutex
	due    time.Time // zero while the consumer has its turn
	late   bool
	real   context.Context // nil before the first look
	cancel context.CancelCauseFunc
	timer  *time.Timer
}

func (w *watch) Done() <-chan struct{} { return w.look().Done() }
func (w *watch) Err() error            { return w.look().Err() }

func (w *watch) Value(key any) any {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.real != nil {
		return w.real.Value(key)
	}
	return w.Context.Value(key)
}

func (w *watch) look() context.Context {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.real == nil {
		w.real, w.cancel = context.WithCancelCause(w.Context)
		w.timer = time.AfterFunc(time.Until(w.due), w.ring)
	}
	return w.real
}

// until gives the backend time until due, or stops the clock if due is zero. It is false if the
// backend was late already.
func (w *watch) until(due time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.due = due; w.real != nil && !due.IsZero() {
		w.timer.Reset(time.Until(due))
	}
	return !w.late
}

// largePatience is how long a backend may take to start a large answer.
const largePatience = 2 * time.Second

// ExpectLarge implements selection.Patient.
func (w *watch) ExpectLarge() {
	w.large.Store(true)
	w.until(w.asked.Add(min(max(w.g.wait, largePatience), w.g.f.timeout)))
}

// ring gives the backend up if its time is over. While no backend has answered, the first result may
// take a second, as the whole pool may be slow.
func (w *watch) ring() {
	w.mu.Lock()
	left := time.Until(w.due)
	if w.g.arrived.Load() == 0 {
		left = max(left, min(firstPatience, w.g.f.timeout)-time.Since(w.asked))
	}
	late := !w.due.IsZero() && left <= 0
	if w.late = w.late || late; !w.due.IsZero() && !late {
		w.timer.Reset(left)
	}
	w.mu.Unlock()
	if !late {
		return
	}
	w.cancel(errLate)
	if w.g.events != nil { // the backend may not return
		w.g.tell(event{backend: w.backend, ended: true, err: errLate})
	}
}

// end ends the context, and with it the backend's request.
func (w *watch) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.due = (time.Time{}); w.real != nil {
		w.timer.Stop()
		w.cancel(nil)
	}
}
