package fetch

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/api"
)

var errSilent = errors.New("silent")

// TestRequestsAndResponses checks the method, URL, headers and body of requests, and the decoding of responses.
func TestRequestsAndResponses(t *testing.T) {
	var got string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		got = strings.Join([]string{r.Method, r.URL.String(), r.Header.Get("Authorization"), r.Header.Get("Content-Type"), r.Header.Get("X-Test"), string(body)}, "|")
		if r.URL.Path == "/base/nothing" {
			w.WriteHeader(http.StatusNoContent)
			return
		}
		_, _ = io.WriteString(w, `{"N": 7}`)
	}))
	defer server.Close()
	s, err := At(strings.TrimPrefix(server.URL, "http://")+"/base", nil, "secret")
	if err != nil {
		t.Fatal(err)
	}
	var answer struct{ N int }
	if _, err := s.Do(t.Context(), Ask{Path: "a/b", Header: http.Header{"X-Test": {"x"}}, Limit: 100}, &answer); err != nil || answer.N != 7 || got != "GET|/base/a/b|Bearer secret||x|" {
		t.Errorf("a question: %v, %+v, %s", err, answer, got)
	}
	var raw []byte
	ask := Ask{Method: http.MethodPut, Path: "c", Query: map[string][]string{"q": {"1 2"}}, Body: []int{1}, Limit: 8}
	if _, err := s.Do(t.Context(), ask, &raw); err != nil || string(raw) != `{"N": 7}` || got != "PUT|/base/c?q=1+2|Bearer secret|application/json||[1]" {
		t.Errorf("JSON: %v, %s, %s", err, raw, got)
	}
	ask.Body = Text("a line")
	if _, err := s.Do(t.Context(), ask, nil); err != nil || got != "PUT|/base/c?q=1+2|Bearer secret|||a line" {
		t.Errorf("text: %v, %s", err, got)
	}
	if _, err := s.Do(t.Context(), Ask{Path: "nothing", Limit: 1}, &answer); err != nil || answer.N != 7 {
		t.Errorf("an empty answer: %v, %+v", err, answer)
	}
}

// TestErrorsNameTheFailure checks the errors for rejected requests, and for responses that are too long, malformed or missing.
func TestErrorsNameTheFailure(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/gone" {
			api.Error(w, http.StatusGone, "it was here")
			return
		}
		_, _ = io.WriteString(w, "no JSON")
	}))
	s, err := At(server.URL, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	s.Silent = errSilent
	var answer int
	ask := func(path string, limit int64) error {
		_, err := s.Do(t.Context(), Ask{Path: path, Limit: limit}, &answer)
		return err
	}
	if err := ask("gone", 100); StatusOf(err) != http.StatusGone || errors.Is(err, errSilent) || !strings.Contains(err.Error(), "it was here") {
		t.Errorf("refused: %v", err)
	}
	if err := ask("", 3); !errors.Is(err, api.ErrTooLarge) || !errors.Is(err, errSilent) || !strings.Contains(err.Error(), "over 3 bytes") {
		t.Errorf("too long: %v", err)
	}
	if err := ask("", 100); err == nil || errors.Is(err, errSilent) || StatusOf(err) != 0 {
		t.Errorf("unreadable: %v", err)
	}
	s.Refused = func(*http.Response) error { return io.EOF }
	if err := ask("gone", 100); !errors.Is(err, io.EOF) {
		t.Errorf("an error of its own: %v", err)
	}
	server.Close()
	if err := ask("", 100); !errors.Is(err, errSilent) || StatusOf(err) != 0 {
		t.Errorf("no answer: %v", err)
	}
}
