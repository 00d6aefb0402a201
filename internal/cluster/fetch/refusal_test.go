package fetch

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/signpost-index/signpost/api"
)

func TestRefusalsDoNotDependOnTheText(t *testing.T) {
	for _, want := range []Refusal{ShuttingDown, Displaced, ""} {
		member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			want.Set(w)
			api.Error(w, http.StatusServiceUnavailable, "shutting down")
		}))
		defer member.Close()
		server, err := At(member.URL, member.Client(), "")
		if err != nil {
			t.Fatal(err)
		}
		_, err = server.Do(t.Context(), Ask{Path: "health", Limit: 1 << 10}, nil)
		if got := RefusalOf(err); got != want || StatusOf(err) != http.StatusServiceUnavailable {
			t.Errorf("got the refusal %q in %v, want %q with status 503", got, err, want)
		}
	}
}
