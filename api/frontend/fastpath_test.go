package frontend_test

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/frontend"
)

// TestListenerUsesFastPath checks that the frontend enables the fast path (package fastpath) on its listener. Without the fast path,
// lookups would still work but cost much more CPU time. The test detects it by the order of the response headers: the fast path sends
// Date first, and net/http does not.
func TestListenerUsesFastPath(t *testing.T) {
	t.Parallel()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	member := httptest.NewServer(http.NotFoundHandler())
	defer member.Close()
	f, err := frontend.Open(ctx, frontend.Config{Listener: ln, Members: []admin.PoolMember{{Find: member.URL}}})
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- f.Run(ctx) }()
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
