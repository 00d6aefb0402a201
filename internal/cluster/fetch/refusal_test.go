package fetch

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/signpost-index/signpost/api"
)

func TestRefusalsOfEarlierReleasesAreRecognized(t *testing.T) {
	for _, test := range []struct {
		status int
		body   string
		want   Refusal
	}{
		{http.StatusServiceUnavailable, "shutting down", ShuttingDown},
		{http.StatusServiceUnavailable, "assigner shutting down", ShuttingDown},
		{http.StatusServiceUnavailable, "this machine is catching up with the other replicas", ""},
		{http.StatusBadGateway, "the proxy is shutting down", ""},
		{http.StatusGone, "the pool refuses the caller: another machine has taken its address, and its join token has been replaced", Displaced},
		{http.StatusGone, "the pool refuses the caller: it was removed", ""},
	} {
		member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { api.Error(w, test.status, test.body) }))
		defer member.Close()
		server, err := At(member.URL, member.Client(), "")
		if err != nil {
			t.Fatal(err)
		}
		_, err = server.Do(t.Context(), Ask{Path: "health", Limit: 1 << 10}, nil)
		if got := RefusalOf(err); got != test.want {
			t.Errorf("status %d with %q: got the refusal %q, want %q", test.status, test.body, got, test.want)
		}
	}
}
