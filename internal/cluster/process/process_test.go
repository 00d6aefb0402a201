package process

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
)

func TestTrackerNoticesRestartsBehindOneProxy(t *testing.T) {
	var inner atomic.Value
	restartInner := func() { inner.Store(Handler(http.NotFoundHandler())) }
	restartInner()
	mux := http.NewServeMux()
	mux.Handle("/", Handler(http.NotFoundHandler()))
	mux.HandleFunc("/inner/", func(w http.ResponseWriter, r *http.Request) { inner.Load().(http.Handler).ServeHTTP(w, r) })
	proxy := httptest.NewServer(mux)
	defer proxy.Close()

	client := proxy.Client()
	tracker := Track(client)
	urls := []string{proxy.URL, proxy.URL + "/inner"}
	servers := tracker.Set(urls)
	changed := make(chan struct{}, 1)
	for _, s := range servers {
		s.Notify(changed)
	}
	ids := func() (outer, inner string) {
		t.Helper()
		for _, base := range urls {
			resp, err := client.Get(base + "/providers")
			if err != nil {
				t.Fatal(err)
			}
			_ = resp.Body.Close()
		}
		return servers[urls[0]].ID(), servers[urls[1]].ID()
	}

	outerBefore, innerBefore := ids()
	if outerBefore == "" || innerBefore == "" || outerBefore == innerBefore || len(changed) > 0 {
		t.Fatalf("got IDs %q and %q and %d notifications, want two different IDs and none", outerBefore, innerBefore, len(changed))
	}
	tracker.Set(urls)
	restartInner()
	outerAfter, innerAfter := ids()
	if outerAfter != outerBefore || innerAfter == innerBefore || len(changed) != 1 {
		t.Errorf("after a restart of the second server, IDs changed from %q and %q to %q and %q, with %d notifications",
			outerBefore, innerBefore, outerAfter, innerAfter, len(changed))
	}
}
