package fastpath_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/network/fastpath"
	"github.com/signpost-index/signpost/internal/testutil/seedtest"
)

// lookupEcho echoes the request, or responds in the way that the path selects.
func lookupEcho(w http.ResponseWriter, r *http.Request) {
	_, way, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	text := strings.Repeat("0123456789", 10_000)
	switch way {
	case "long":
		_, _ = io.WriteString(w, text)
	case "pieces":
		w.Header().Set("Content-Type", "text/plain")
		for n := range 3 {
			fmt.Fprintln(w, n)
			_ = http.NewResponseController(w).Flush()
		}
	case "trailer":
		w.Header().Set("Trailer", "X-Partial")
		_, _ = io.WriteString(w, "a")
		w.Header().Set("X-Partial", "b")
		w.Header().Set(http.TrailerPrefix+"X-Late", "c")
	case "declared":
		w.Header().Set("Content-Length", "100000")
		_, _ = io.WriteString(w, text)
	case "short":
		w.Header().Set("Content-Length", "5")
		_, _ = io.WriteString(w, "abc")
	case "none":
		w.WriteHeader(http.StatusNoContent)
	case "late":
		w.WriteHeader(http.StatusNotFound)
		w.Header().Set("X-Late", "1")
		_, _ = io.WriteString(w, "<html>")
	case "missing":
		api.Error(w, http.StatusNotFound, "no results")
	case "last":
		w.Header().Set("Connection", "close")
	case "panic":
		panic(http.ErrAbortHandler)
	default:
		deadline, _ := r.Context().Deadline()
		api.JSON(w, http.StatusOK, map[string]any{"Method": r.Method, "URL": r.URL, "URI": r.RequestURI, "Host": r.Host, "Header": r.Header,
			"Proto": r.Proto, "Length": r.ContentLength, "Deadline": deadline, "From": strings.HasPrefix(r.RemoteAddr, "127.0.0.1:")})
	}
}

// lookups marks h as the handler of a lookup listener.
func lookups(h http.HandlerFunc) http.Handler { return fastpath.Handler{Handler: h} }

// startServers serves lookupEcho with and without the fast path, and returns both addresses.
func startServers(t testing.TB) (fast, plain string) {
	t.Helper()
	listen := func() net.Listener {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		return ln
	}
	ours, theirs := listen(), listen()
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- api.Serve(ctx, ours, lookups(lookupEcho), nil) }()
	srv := &http.Server{Handler: http.HandlerFunc(lookupEcho), ReadHeaderTimeout: time.Minute}
	go func() { _ = srv.Serve(theirs) }()
	t.Cleanup(func() {
		_ = srv.Close()
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return ours.Addr().String(), theirs.Addr().String()
}

// talk sends raw, which may contain pipelined requests, and returns the responses as a client sees them.
func talk(t testing.TB, addr, raw string) (said []string) {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
	if _, err := io.WriteString(conn, raw); err != nil {
		t.Fatal(err)
	}
	_ = conn.(*net.TCPConn).CloseWrite()
	for in := bufio.NewReader(conn); ; {
		resp, err := http.ReadResponse(in, nil)
		if err != nil {
			return said
		}
		body, err := io.ReadAll(resp.Body)
		resp.Header.Del("Date")
		resp.Header.Del("Content-Length") // net/http sends longer answers in chunks
		said = append(said, fmt.Sprint(resp.Status, resp.Header, string(body), err != nil, resp.Trailer, resp.Close))
	}
}

// TestLookupsAreServedAsNetHTTPDoes checks that a client sees the same responses from the fast path as from net/http.
func TestLookupsAreServedAsNetHTTPDoes(t *testing.T) {
	fast, plain := startServers(t)
	const end = " HTTP/1.1\r\nHost: a.example:80\r\nAccept: */*\r\n\r\n"
	var requests []string
	for _, way := range []string{"x", "long", "pieces", "trailer", "declared", "short", "none", "late",
		"missing", "last", "panic", "x?a=%2F&b", "x?", "a/b"} {
		requests = append(requests, "GET /cid/"+way+end)
	}
	requests = append(requests,
		requests[0]+requests[1]+requests[0], requests[0]+"POST /cid/x"+end, "GET /health"+end+requests[0], "HEAD /cid/x"+end,
		"GET /cid/x HTTP/1.0\r\n\r\n", "GET /cid/x HTTP/1.1\r\n\r\n", "GET /cid/../x"+end, "GET /cid//x"+end, "GET http://a/cid/x"+end,
		"GET /cid/x HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n"+requests[0],
		"GET /cid/x HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\nabc"+requests[0],
		// These non-ASCII host names must not be mistaken for ASCII, although the low byte of each code point is a letter or digit.
		"GET /cid/x HTTP/1.1\r\nHost: \u0161.example\r\n\r\n", "GET /cid/x HTTP/1.1\r\nHost: \u4e30\r\n\r\n",
	)
	for _, raw := range requests {
		if diff := cmp.Diff(talk(t, plain, raw), talk(t, fast, raw)); diff != "" {
			t.Errorf("%.300q: net/http, then ours:\n%.2000s", raw, diff)
		}
	}
	seed := seedtest.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	parts := []string{" ", "\r\n", "\n", "\r", ":", "/", "//", ".", "%", "?", "#", "\x00", "\x80", "\t",
		"Host: b\r\n", "host:\r\n", "X-A: 1\r\n", "x-a:2 \r\n", "X A: 1\r\n", "Connection: Keep-Alive\r\n",
		"Connection: upgrade\r\n", "Expect: 100-continue\r\n", "Transfer-Encoding: chunked\r\n", "\r\n ", "GET ", "é", "[", "@", "_", "~"}
	for range 400 {
		raw := "GET /cid/x HTTP/1.1\r\nHost: a.example\r\nUser-Agent: test/1 (x; y)\r\n\r\n"
		for range 1 + rng.IntN(2) {
			at := rng.IntN(len(raw) + 1)
			raw = raw[:at] + parts[rng.IntN(len(parts))] + raw[min(len(raw), at+rng.IntN(3)):]
		}
		if diff := cmp.Diff(talk(t, plain, raw), talk(t, fast, raw)); diff != "" {
			t.Fatalf("SIGNPOST_SEED=%d: %q: net/http, then ours:\n%s", seed, raw, diff)
		}
	}
}

// TestServeCancelsLookupOnDisconnect checks that a disconnect cancels the request's context, even if the handler writes nothing.
func TestServeCancelsLookupOnDisconnect(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	begun, left, ended := make(chan bool), make(chan bool), make(chan error, 1)
	go func() {
		ended <- api.Serve(ctx, ln, lookups(func(_ http.ResponseWriter, r *http.Request) {
			begun <- true
			<-r.Context().Done()
			left <- true
		}), nil)
	}()
	conn, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	fmt.Fprint(conn, "GET /cid/x HTTP/1.1\r\nHost: a\r\n\r\n")
	<-begun
	_ = conn.Close()
	select {
	case <-left:
	case <-time.After(10 * time.Second):
		t.Error("the lookup goes on")
	}
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// failsOnce is a listener whose first Accept fails, as if the process had run out of file descriptors.
type failsOnce struct {
	net.Listener
	failed atomic.Bool
}

func (l *failsOnce) Accept() (net.Conn, error) {
	if l.failed.CompareAndSwap(false, true) {
		return nil, &net.OpError{Op: "accept", Err: os.NewSyscallError("accept", syscall.EMFILE)}
	}
	return l.Listener.Accept()
}

// TestServeContinuesAfterTemporaryError checks that Serve keeps accepting connections after a temporary error.
func TestServeContinuesAfterTemporaryError(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- api.Serve(ctx, &failsOnce{Listener: ln}, lookups(lookupEcho), nil) }()
	if got := talk(t, ln.Addr().String(), "GET /cid/last HTTP/1.1\r\nHost: a\r\n\r\n"); len(got) != 1 {
		t.Errorf("answers: %q", got)
	}
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// TestServeUsesFastPathOnlyForLookupListeners checks that net/http serves all requests to a handler that is not wrapped in
// fastpath.Handler, even those with the path of a lookup.
func TestServeUsesFastPathOnlyForLookupListeners(t *testing.T) {
	report := func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, "net/http=", r.Context().Value(http.ServerContextKey) != nil)
	}
	for want, h := range map[string]http.Handler{"net/http=true": http.HandlerFunc(report), "net/http=false": lookups(report)} {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- api.Serve(ctx, ln, h, nil) }()
		got := talk(t, ln.Addr().String(), "GET /cid/x HTTP/1.1\r\nHost: a\r\n\r\n")
		if len(got) != 1 || !strings.Contains(got[0], want) {
			t.Errorf("handler of type %T: got %q, want %s", h, got, want)
		}
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
}
