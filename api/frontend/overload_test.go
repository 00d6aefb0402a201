package frontend_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"iter"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"testing"
	"time"

	"github.com/multiformats/go-multihash"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/frontend"
	"github.com/signpost-index/signpost/internal/content/selection"
)

// busyIndex is an empty index whose lookups use the CPU and never block, like those of an index in the page cache.
type busyIndex struct{ find.Finder }

func (busyIndex) Find(context.Context, multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	for start := time.Now(); time.Since(start) < 100*time.Microsecond; {
	}
	return func(func(find.ProviderResult, error) bool) {}
}

func TestMachineThatAnswersAloneRefusesTheExcess(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2)) // the limits depend on it
	const conns = 3000
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	member := httptest.NewServer(http.NotFoundHandler())
	defer member.Close()
	f, err := frontend.Open(t.Context(), frontend.Config{
		Listener: ln, Members: []admin.PoolMember{{Find: member.URL}},
		Local: &frontend.LocalIndexer{Finder: busyIndex{}, URL: func() string { return member.URL }},
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithTimeout(t.Context(), 30*time.Second)
	defer stop()
	serving, stopServing := context.WithCancel(t.Context())
	var server, clients errgroup.Group
	server.Go(func() error { return f.Run(serving) })
	defer server.Wait()
	defer stopServing()

	start := make(chan struct{})
	for range conns {
		conn, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		context.AfterFunc(ctx, func() { _ = conn.Close() })
		clients.Go(func() error {
			select {
			case <-start:
			case <-ctx.Done():
			}
			defer stop()
			if err := lookUpUntilRefused(conn); ctx.Err() == nil {
				return err
			}
			return nil
		})
	}
	close(start)
	if err := clients.Wait(); err != nil {
		t.Error(err)
	}
	if ctx.Err() == context.DeadlineExceeded {
		t.Errorf("got no refusal with %d concurrent lookups, want some", conns)
	}
}

// lookUpUntilRefused repeats a miss on conn, and returns nil once it is refused because of an overload.
func lookUpUntilRefused(conn net.Conn) error {
	const request = "GET /cid/bafkreihdwdcefgh4dqkjv67uzcmw7ojee6xedzdetojuzjevtenxquvyku HTTP/1.1\r\nHost: a\r\n\r\n"
	in := bufio.NewReader(conn)
	for {
		if _, err := io.WriteString(conn, request); err != nil {
			return err
		}
		resp, err := http.ReadResponse(in, nil)
		if err != nil {
			return err
		}
		body, err := io.ReadAll(resp.Body)
		switch {
		case err != nil:
			return err
		case resp.StatusCode == http.StatusServiceUnavailable && resp.Header.Get(find.HeaderPartial) == selection.Overloaded:
			return nil
		case resp.StatusCode != http.StatusNotFound:
			return fmt.Errorf("got %d %q, want a miss or a refusal", resp.StatusCode, body)
		}
	}
}
