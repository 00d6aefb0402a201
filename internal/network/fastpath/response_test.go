package fastpath

import (
	"io"
	"net"
	"net/http"
	"testing"
)

// TestIdleConnectionsKeepNoLongAnswers checks that a connection releases its buffer after a large response, because there may be
// thousands of idle connections.
func TestIdleConnectionsKeepNoLongAnswers(t *testing.T) {
	ours, theirs := net.Pipe()
	defer ours.Close()
	go func() { _, _ = io.Copy(io.Discard, theirs) }()
	w := ResponseWriter{conn: ours, header: make(http.Header)}
	w.reset()
	if _, err := w.Write(make([]byte, 1<<20)); err != nil || !w.end() {
		t.Fatal(err)
	}
	if cap(w.out) > 2*maxBufferedBody {
		t.Errorf("%d bytes are kept", cap(w.out))
	}
}
