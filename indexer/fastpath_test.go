package indexer_test

import (
	"bufio"
	"context"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/indexer"
)

// TestFindListenerUsesFastPath checks that the find listener serves requests through package fastpath. Without it, lookups would still work
// but cost much more CPU time. The test detects the fast path by the order of the response headers: fastpath sends Date first, and net/http
// does not.
func TestFindListenerUsesFastPath(t *testing.T) {
	t.Parallel()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ix, err := indexer.Open(indexer.Config{DataDir: t.TempDir(), Key: newKey(), Find: ln})
	if err != nil {
		t.Fatal(err)
	}
	defer ix.Close()
	ended := make(chan error, 1)
	go func() { ended <- ix.Run(ctx) }()
	defer func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()

	conn, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, "GET /cid/x HTTP/1.1\r\nHost: a\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	in := bufio.NewReader(conn)
	status, _ := in.ReadString('\n')
	header, err := in.ReadString('\n')
	if err != nil || !strings.HasPrefix(header, "Date: ") {
		t.Errorf("response starts with %q and %q (error %v), want a Date header first", status, header, err)
	}
}
