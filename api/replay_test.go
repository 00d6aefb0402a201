package api_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"reflect"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// exchange is a recorded request and response from testdata/transcripts.json.
type exchange struct {
	ID              int               `json:"id"`
	Peer            string            `json:"peer"`
	Method          string            `json:"method"`
	Path            string            `json:"path"`
	RequestHeaders  map[string]string `json:"request_headers"`
	RequestBody     string            `json:"request_body"`
	Status          int               `json:"status"`
	ResponseHeaders map[string]string `json:"response_headers"`
	ResponseBody    string            `json:"response_body"`
	Note            string            `json:"note"`
}

func (e exchange) String() string {
	return fmt.Sprintf("%d %s %s %s", e.ID, e.Peer, e.Method, e.Path)
}

// exchanges returns the recorded exchanges whose peer name starts with one of peers.
func exchanges(t *testing.T, peers ...string) []exchange {
	t.Helper()
	b, err := os.ReadFile("testdata/transcripts.json")
	if err != nil {
		t.Fatal(err)
	}
	var all, wanted []exchange
	if err := json.Unmarshal(b, &all); err != nil {
		t.Fatal(err)
	}
	for _, e := range all {
		if slices.ContainsFunc(peers, func(p string) bool { return strings.HasPrefix(e.Peer, p) }) {
			wanted = append(wanted, e)
		}
	}
	if len(wanted) == 0 {
		t.Fatalf("no exchange with %v", peers)
	}
	return wanted
}

// departure is an intentional difference from the recorded responses.
//
// The fields peer, request and path are path.Match patterns that select exchanges. They match the peer's name, "METHOD status", and the
// URL path with "/" replaced by ":". The part of the response that differs is named by field: "status", "body" or the name of a header.
// The value that we send is want, where "" means an absent header and "any" matches every value.
type departure struct {
	peer, request, path, field, want string
	why                              string
}

// replay sends the request of each recorded exchange to the handler that serve returns for that exchange, and compares the response with
// the recorded one. The test fails for each difference that departures does not list, and for each entry of departures that is unused.
func replay(t *testing.T, recorded []exchange, serve func(exchange) http.Handler, departures []departure) {
	used := make([]bool, len(departures))
	for _, e := range recorded {
		t.Run(strings.ReplaceAll(e.String(), "/", ":"), func(t *testing.T) {
			status, header, body := send(t, e, serve(e))
			differ := func(field, got, want string) {
				for i, d := range departures {
					if d.covers(t, e, field) && (d.want == got || d.want == "any") {
						used[i] = true
						return
					}
				}
				t.Errorf("%s\n got: %q\nwant: %q", field, got, want)
			}
			if status != e.Status {
				differ("status", fmt.Sprint(status), fmt.Sprint(e.Status))
			}
			if !sameBody(header.Get("Content-Type"), body, e.ResponseBody) {
				differ("body", body, e.ResponseBody)
			}
			for _, name := range headerNames(header, e.ResponseHeaders) {
				if got, want := header.Get(name), e.ResponseHeaders[name]; got != want {
					differ(name, got, want)
				}
			}
		})
	}
	for i, d := range departures {
		if !used[i] {
			t.Errorf("departure explains nothing: %+v", d)
		}
	}
}

// covers reports whether d applies to the given field of e.
func (d departure) covers(t *testing.T, e exchange, field string) bool {
	match := func(pattern, s string) bool {
		ok, err := path.Match(pattern, strings.ReplaceAll(s, "/", ":"))
		if err != nil {
			t.Fatal(err)
		}
		return ok
	}
	return d.field == field && match(d.peer, e.Peer) && match(d.path, e.Path) &&
		match(d.request, fmt.Sprint(e.Method, " ", e.Status))
}

// send sends e's request over a real connection.
func send(t *testing.T, e exchange, h http.Handler) (status int, header http.Header, body string) {
	t.Helper()
	srv := httptest.NewServer(h)
	defer srv.Close()
	var content io.Reader
	if e.RequestBody != "" {
		content = strings.NewReader(e.RequestBody)
	}
	req, err := http.NewRequest(e.Method, srv.URL+e.Path, content)
	if err != nil {
		t.Fatal(err)
	}
	for name, value := range e.RequestHeaders {
		req.Header.Set(name, value)
	}
	transport := &http.Transport{}
	defer transport.CloseIdleConnections()
	resp, err := transport.RoundTrip(req) // does not follow redirects
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, resp.Header, string(b)
}

// headerNames returns the header names of both sets, except those that depend on the body or vary between runs.
func headerNames(got http.Header, want map[string]string) []string {
	var names []string
	for name := range got {
		names = append(names, name)
	}
	for name := range want {
		names = append(names, name)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	return slices.DeleteFunc(names, func(name string) bool {
		return slices.Contains([]string{"Date", "Content-Length", "Transfer-Encoding"}, name)
	})
}

// sameBody reports whether two bodies are equal. JSON is compared by value, and everything else byte for byte.
func sameBody(contentType, got, want string) bool {
	if got == want || !strings.HasPrefix(contentType, "application/json") {
		return got == want
	}
	var g, w any
	return json.Unmarshal([]byte(got), &g) == nil && json.Unmarshal([]byte(want), &w) == nil && reflect.DeepEqual(g, w)
}

// answering starts a server that replies with the recorded response of e, and returns its URL.
func answering(t *testing.T, e exchange) string {
	t.Helper()
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if refusedNoKey(w, r) {
			return
		}
		for name, value := range e.ResponseHeaders {
			switch name {
			case "Content-Length", "Transfer-Encoding", "Connection":
			default:
				w.Header().Set(name, value)
			}
		}
		w.WriteHeader(e.Status)
		_, _ = io.WriteString(w, e.ResponseBody)
	}))
	t.Cleanup(srv.Close)
	return srv.URL
}
