package api_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/features/routing"
)

// ending is a fixture whose answers end with an error.
type ending struct {
	*fixture
	err error
}

func (f ending) Find(ctx context.Context, mh multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	return func(yield func(find.ProviderResult, error) bool) {
		for r := range f.fixture.Find(ctx, mh) {
			if !yield(r, nil) {
				return
			}
		}
		if f.err != nil {
			yield(find.ProviderResult{}, f.err)
		}
	}
}

// TestHTTP10GetsOutcomeInHeaders checks that HTTP/1.0 clients get the outcome of a stream in the status and headers. HTTP/1.0 has no
// trailers, and cannot distinguish a truncated response from a complete one.
func TestHTTP10GetsOutcomeInHeaders(t *testing.T) {
	key := cid.NewCidV1(cid.Raw, sha(t, "truth")).String()
	for _, end := range []struct {
		name            string
		err             error
		status          int
		partial, denied string
	}{
		{"whole", nil, 200, "", ""},
		{"partial", &find.PartialError{Missing: []string{"b", "c"}}, 200, "b, c", ""},
		{"denied", &find.DeniedError{Kind: find.DenyMultihash, Reason: "order 7"}, 410, "", "multihash"},
		{"broken", errors.New("the disk is on fire"), 500, "", ""},
	} {
		t.Run(end.name, func(t *testing.T) {
			f := ending{routed(t), end.err}
			mux := http.NewServeMux()
			mux.Handle("/routing/", routing.NewHandler(f, routing.Config{}))
			mux.Handle("/", find.NewHandler(f, find.Config{Frontend: true}))
			srv := httptest.NewServer(mux)
			defer srv.Close()
			for _, path := range []string{"/cid/", "/routing/v1/providers/"} {
				resp, body := get10(t, srv, path+key, api.MediaNDJSON)
				h := resp.Header
				if resp.StatusCode != end.status || h.Get(find.HeaderPartial) != end.partial || h.Get(find.HeaderDenied) != end.denied || h.Get("Trailer") != "" {
					t.Errorf("%s: %d %v", path, resp.StatusCode, h)
				}
				if found := h.Get("Content-Type") == api.MediaNDJSON && strings.Count(body, "\n") > 1; found != (end.status == 200) {
					t.Errorf("%s: %s %s", path, h.Get("Content-Type"), body)
				}
			}
		})
	}
}

// get10 sends a GET request over HTTP/1.0.
func get10(t *testing.T, srv *httptest.Server, path, accept string) (*http.Response, string) {
	t.Helper()
	conn, err := net.Dial("tcp", srv.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprintf(conn, "GET %s HTTP/1.0\r\nAccept: %s\r\n\r\n", path, accept)
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp, string(body)
}
