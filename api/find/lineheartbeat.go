package find

import "time"

// A firewall or NAT can drop a connection without notifying either end. The client therefore monitors each multiplexed
// connection:
//
//  1. After a tick without an answer, it sends a heartbeat. A heartbeat is a lookup of an empty multihash, which
//     servers of every release answer.
//  2. After silentTicks consecutive ticks without an answer, it opens another connection, and sends new lookups there
//     once it is ready.
//  3. It closes the old connection when no more lookups are pending on it.
//
// A slow server is indistinguishable from a dead connection, so step 3 ensures that late answers are still received.
// The monitor counts ticks instead of comparing times. That way lookups need not read the clock, and a pause of this
// process is not mistaken for an unresponsive server.
const (
	monitorTick = 500 * time.Millisecond
	silentTicks = 3
	// drainTimeout is how long lookups may keep waiting on a connection that has been replaced. After that they are
	// retried over HTTP.
	drainTimeout = 30 * time.Second
	// heartbeatTimeout is how long a server waits for the next message from a client that sends heartbeats. The server
	// then closes the connection.
	heartbeatTimeout = 15 * time.Second
	// heartbeatID is the request ID of heartbeats. No lookup uses it.
	heartbeatID = 0
)

// monitor sends heartbeats until the connection ends, and calls onSilence on each tick while the server is
// unresponsive. It closes the connection in two cases: the connection has been replaced and its pending lookups have
// ended, or no lookup has used it for the duration lineIdle.
func (l *line) monitor(onSilence func(*line)) {
	ticker := time.NewTicker(monitorTick)
	defer ticker.Stop()
	var unused, draining time.Duration
	var lastID uint32
	for {
		select {
		case <-l.done:
			return
		case <-ticker.C:
		}
		l.mu.Lock()
		l.quietTicks++
		if l.heard {
			l.quietTicks = 0
		}
		l.heard = false
		quietTicks, retired, waiting, id := l.quietTicks, l.retired, len(l.waiting), l.next
		l.mu.Unlock()

		unused += monitorTick
		if id != lastID || waiting > 0 {
			unused = 0
		}
		lastID = id
		switch {
		case retired:
			draining += monitorTick
			if waiting == 0 || draining >= drainTimeout {
				l.end()
			}
		case unused >= lineIdle:
			l.end()
		case quietTicks == 1:
			go l.out.send(make([]byte, findHeader)) // a write can block, which must not stop the monitor
		case quietTicks >= silentTicks:
			onSilence(l)
		}
	}
}

// isSilent reports whether the server has sent nothing for at least silentTicks ticks of the monitor.
func (l *line) isSilent() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.heard && l.quietTicks >= silentTicks
}

// retire tells the monitor to close the connection once its pending lookups have ended.
func (l *line) retire() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.retired = true
}
