package control

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/pool"
)

func TestStandaloneIndexerIsRemovableOnlyIfItIsEmptyStoppedOrNotSignpost(t *testing.T) {
	respond := func(status int, body string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { http.Error(w, body, status) }
	}
	for name, tc := range map[string]struct {
		handler   http.HandlerFunc // nil: the indexer has stopped
		removable bool
	}{
		"empty":           {respond(http.StatusOK, `{"Records":0}`), true},
		"stopped":         {nil, true},
		"not Signpost":    {respond(http.StatusNotFound, "404 page not found"), true},
		"with content":    {respond(http.StatusOK, `{"Records":1}`), false},
		"store error":     {respond(http.StatusInternalServerError, "read failed"), false},
		"overloaded":      {respond(http.StatusServiceUnavailable, "busy"), false},
		"wrong token":     {respond(http.StatusUnauthorized, "no"), false},
		"connection lost": {func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			srv := httptest.NewServer(tc.handler)
			defer srv.Close()
			if tc.handler == nil {
				srv.Close()
			}
			member := admin.PoolMember{Find: srv.URL, Ingest: srv.URL, Admin: srv.URL}
			client, err := pool.Connect(member, srv.Client(), "")
			if err != nil {
				t.Fatal(err)
			}
			err = checkStandaloneRemovable(pool.Seen{PoolMember: member, Client: client})
			if (err == nil) != tc.removable {
				t.Errorf("got error %v, want removable: %v", err, tc.removable)
			}
		})
	}
}
