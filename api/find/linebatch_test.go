package find

import (
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/api/internal/pending"
)

func TestMultiplexedRequestsAreHeldOnlyWhileServerIsBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		l := newLine(client, func() {})
		defer l.end()
		go l.read()
		send := func(n int) {
			for range n {
				go pending.Send[ProviderResult](l.start(mhA, time.Time{}))
			}
		}
		expect := func(want int, after time.Duration) {
			t.Helper()
			start := time.Now()
			size, err := server.Read(make([]byte, 4096))
			if got := size / (findHeader + len(mhA)); got != want || time.Since(start) != after {
				t.Fatalf("got %d requests after %v (%v), want %d after %v", got, time.Since(start), err, want, after)
			}
			synctest.Wait()
		}
		for range busyRequests {
			send(1)
			expect(1, 0)
		}
		send(5)
		if _, err := server.Write(appendAnswerHeader(nil, 1, kindByHTTP)); err != nil {
			t.Fatal(err)
		}
		expect(5, 0)
		send(4)
		expect(4, maxHold)
	})
}

func TestBurstOfLookupsWaitsForTheMultiplexedConnection(t *testing.T) {
	var byHTTP atomic.Int32
	h := NewHandler(&echo{}, Config{LineToken: "secret"})
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == linePath {
			<-time.After(100 * time.Millisecond)
		} else {
			byHTTP.Add(1)
		}
		h.ServeHTTP(w, r)
	}))
	defer srv.Close()
	c, err := NewClient(srv.URL, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.UseLine("secret")
	var lookups sync.WaitGroup
	for range 10 * maxBypassed {
		lookups.Go(func() {
			if results, err := collectFind(c.Find(t.Context(), mhA)); err != nil || len(results) != 1 {
				t.Errorf("got %d results, %v; want 1", len(results), err)
			}
		})
	}
	lookups.Wait()
	if got := byHTTP.Load(); got > maxBypassed {
		t.Errorf("%d lookups used HTTP, want at most %d", got, maxBypassed)
	}
}
