package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

// TestPublishNeedsOneAcceptedAnnounce checks that one accepted announce is enough, because a standby assigner may respond
// with 503. Until one is accepted, the publisher keeps serving and retries.
func TestPublishNeedsOneAcceptedAnnounce(t *testing.T) {
	if ranAside(t) {
		return
	}
	answers := func(status int) string {
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { http.Error(w, "it stands by", status) }))
		t.Cleanup(srv.Close)
		return srv.URL
	}
	var asked atomic.Int32
	starting := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if asked.Add(1) < 3 {
			http.Error(w, "it starts", http.StatusServiceUnavailable)
		}
	}))
	t.Cleanup(starting.Close)
	takes, standsBy, other := answers(http.StatusNoContent), answers(http.StatusServiceUnavailable), answers(http.StatusNotFound)
	dir := t.TempDir()
	content := filepath.Join(dir, "hello.txt")
	if err := os.WriteFile(content, []byte("hello"), 0o600); err != nil {
		t.Fatal(err)
	}
	args := func(to ...string) []string {
		args := []string{"signpost", "publish", "--data", filepath.Join(dir, "data"), "--listen", "127.0.0.1:0", "--find", "none", "--json"}
		for _, u := range to {
			args = append(args, "--announce", u)
		}
		return append(args, content)
	}
	for _, tc := range []struct {
		to   []string
		says [2]string
	}{
		{[]string{standsBy, takes}, [2]string{"announced" + takes, "it stands by"}},
		{[]string{starting.URL}, [2]string{"announced" + starting.URL, "it starts"}},
	} {
		pr, pw := io.Pipe()
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() {
			err := newApp(pw, io.Discard).RunContext(ctx, args(tc.to...))
			_ = pw.CloseWithError(io.EOF)
			ended <- err
		}()
		var told []string
		events := json.NewDecoder(pr)
		for all := ""; !strings.Contains(all, "waiting") || !strings.Contains(all, "announced"); all = strings.Join(told, "\n") {
			var e map[string]any
			if err := events.Decode(&e); err != nil {
				t.Fatalf("it ends after %q: %v", told, <-ended)
			}
			told = append(told, strings.ReplaceAll(fmt.Sprint(e["event"], e["to"], e["error"]), "<nil>", ""))
		}
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		if all := strings.Join(told, "\n"); !strings.Contains(all, tc.says[0]) || !strings.Contains(all, tc.says[1]) {
			t.Errorf("told %s", all)
		}
	}

	var out, errs bytes.Buffer
	if code := run(args(standsBy, other), &out, &errs); code != exitFailed || !strings.Contains(errs.String(), other+" does not accept announces; give the URL of an assigner") {
		t.Errorf("status %d: %s", code, errs.String())
	}
}
