package find

import "time"

// A write to a multiplexed connection costs both sides more than a lookup does. While the server has enough to do, the client therefore
// holds new requests back, and then sends them together. At low rates, it sends each request immediately.
const (
	// busyRequests is the number of unanswered requests from which the server has enough to do.
	busyRequests = 3
	// maxHold limits how long a request is held back, because the server may be distant or wait for its disk.
	maxHold = 4 * time.Millisecond
)

// isBusy reports whether the server has enough to do. The caller must hold l.mu.
func (l *line) isBusy() bool { return len(l.waiting)-l.unsent >= busyRequests }

// hold postpones the write of the queued requests if the server is busy, and reports whether it has.
func (l *line) hold() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.isBusy() {
		return false
	}
	l.holding = true
	if l.holdTimer == nil {
		l.holdTimer = time.AfterFunc(maxHold, l.flush)
	} else {
		l.holdTimer.Reset(maxHold)
	}
	return true
}

// endHold ends a hold early if the server needs more requests. It does not block. The caller must hold l.mu.
func (l *line) endHold() {
	if l.holding && !l.isBusy() {
		l.holding = false
		l.holdTimer.Reset(0)
	}
}

// flush writes the queued requests.
func (l *line) flush() {
	l.mu.Lock()
	l.holding, l.unsent = false, 0
	l.mu.Unlock()
	l.out.flush()
}
