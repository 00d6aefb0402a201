package harness

import (
	"bytes"
	"context"
	"slices"
	"sync"

	"github.com/signpost-index/signpost/e2e/internal/rig"
)

// LineLog collects the lines of a stream and lets readers wait for the next.
type LineLog struct {
	mu    sync.Mutex
	lines [][]byte
	rest  []byte        // the start of the next line
	more  chan struct{} // closed and replaced whenever output arrives, to wake up readers
}

func newLineLog() *LineLog { return &LineLog{more: make(chan struct{})} }

// Write implements io.Writer.
func (l *LineLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	parts := bytes.Split(slices.Concat(l.rest, b), []byte("\n"))
	last := len(parts) - 1
	l.lines, l.rest = append(l.lines, parts[:last]...), parts[last]
	close(l.more)
	l.more = make(chan struct{})
	return len(b), nil
}

// wait blocks until the writer has printed line n, and returns it.
func (l *LineLog) wait(ctx context.Context, n int, writer *rig.Daemon) ([]byte, error) {
	for {
		ended := writer.Alive()
		l.mu.Lock()
		lines, more := l.lines, l.more
		l.mu.Unlock()
		if n < len(lines) {
			return lines[n], nil
		}
		if ended != nil {
			return nil, ended
		}
		select {
		case <-more:
		case <-writer.Exited():
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// All returns the lines so far, including an unfinished one.
func (l *LineLog) All() [][]byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	lines := slices.Clone(l.lines)
	if len(l.rest) > 0 {
		lines = append(lines, l.rest)
	}
	return lines
}
