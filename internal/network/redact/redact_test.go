package redact

import (
	"fmt"
	"net"
	"os"
	"testing"
)

func TestIndexers(t *testing.T) {
	got := Indexers([]string{"http://indexer", "lost indexer 12D3", "10.0.0.1", "https://[fd00::1]:3002/signpost/find"})
	if want := "3 indexers, lost indexer 12D3"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestReadError(t *testing.T) {
	internal := &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 3000}
	err := fmt.Errorf("body: %w", &net.OpError{Op: "read", Net: "tcp", Source: internal, Addr: internal, Err: os.ErrDeadlineExceeded})
	if got, want := ReadError(err), "body: i/o timeout"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
