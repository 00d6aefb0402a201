package loglimit

import (
	"fmt"
	"io"
	"sync"
	"time"
)

const (
	// maxBuffered is the number of bytes that may wait for the reader of the log.
	maxBuffered = 1 << 20
	// writePatience is how long the reader may be behind before Write stops waiting for it.
	writePatience = 50 * time.Millisecond
	// flushPatience limits the duration of Flush.
	flushPatience = 2 * time.Second
)

// Writer keeps a stalled reader of the log from blocking a daemon. It normally writes a line before it returns, so that a crash loses
// none. While the reader is behind, it buffers lines, and finally drops them. It is safe for concurrent use.
type Writer struct {
	out io.Writer

	mu       sync.Mutex
	buffered []byte
	dropped  int           // lines that did not fit into buffered
	drained  chan struct{} // closed when everything is written; nil unless drain is running
	since    time.Time     // when drain started
}

// NewWriter returns a Writer for out.
func NewWriter(out io.Writer) *Writer { return &Writer{out: out} }

// Write takes one line. It never fails.
func (w *Writer) Write(line []byte) (int, error) {
	w.mu.Lock()
	if len(w.buffered) < maxBuffered {
		w.buffered = append(w.buffered, line...)
	} else {
		w.dropped++
	}
	if w.drained == nil {
		w.drained, w.since = make(chan struct{}), time.Now()
		go w.drain()
	}
	patience := writePatience - time.Since(w.since)
	w.mu.Unlock()
	w.awaitDrained(patience)
	return len(line), nil
}

// Flush waits until all lines are written, but only for a few seconds.
func (w *Writer) Flush() { w.awaitDrained(flushPatience) }

func (w *Writer) awaitDrained(limit time.Duration) {
	w.mu.Lock()
	drained := w.drained
	w.mu.Unlock()
	if drained == nil || limit <= 0 {
		return
	}
	select {
	case <-drained:
	case <-time.After(limit):
	}
}

func (w *Writer) drain() {
	for lines := w.take(); len(lines) > 0; lines = w.take() {
		_, _ = w.out.Write(lines) // there is no place to report the error
	}
}

// take empties the buffer, and returns its content. If there is none, drain must return.
func (w *Writer) take() []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	lines := w.buffered
	if w.dropped > 0 {
		lines = fmt.Appendf(lines, "time=%s level=WARN msg=%q omitted=%d\n",
			time.Now().Format(time.RFC3339), "lines were dropped, because the reader of the log had stalled", w.dropped)
	}
	w.buffered, w.dropped = nil, 0
	if len(lines) == 0 {
		close(w.drained)
		w.drained = nil
	}
	return lines
}
