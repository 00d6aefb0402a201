package assigner

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/testutil/droptest"
)

func TestConnectionsToAFormerMemberAreClosed(t *testing.T) {
	t.Parallel()
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusServiceUnavailable)
	}))
	defer srv.Close()
	former := droptest.NewProxy(t, srv.Listener.Addr().String())
	memberAt := func(url string) []admin.PoolMember { return []admin.PoolMember{{Find: url, Ingest: url, Admin: url}} }
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	a, err := Open(Config{Listener: ln, Members: memberAt(former.URL()), Replication: 1, PollInterval: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- a.Run(ctx) }()
	defer func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()
	waitUntil := func(what string, ok func() bool) {
		t.Helper()
		limit := time.After(20 * time.Second)
		for tick := time.Tick(10 * time.Millisecond); !ok(); {
			select {
			case <-tick:
			case <-limit:
				t.Fatalf("timed out waiting until %s", what)
			}
		}
	}
	waitUntil("the member was polled", func() bool { return a.pool.Registry.Members(time.Now())[0].Error != "" && former.Open() > 0 })

	if err := a.SetPool(memberAt(srv.URL)); err != nil {
		t.Fatal(err)
	}
	waitUntil("the former member has no connections", func() bool { return former.Open() == 0 })
}
