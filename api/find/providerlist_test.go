package find

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"
)

// numberedProviders returns n records of one publisher.
func numberedProviders(n int) []ProviderInfo {
	infos := make([]ProviderInfo, n)
	for i := range infos {
		id, _ := multihash.Sum(fmt.Append(nil, i), multihash.SHA2_256, -1)
		infos[i].AddrInfo = peer.AddrInfo{ID: peer.ID(id), Addrs: []multiaddr.Multiaddr{multiaddr.StringCast("/dns/a.example/tcp/1")}}
		infos[i].Publisher = new(infos[0].AddrInfo)
	}
	return infos
}

// slowLister takes some time to list its providers.
type slowLister struct {
	static
	delay time.Duration
	calls atomic.Int32
}

const listTime = 100 * time.Millisecond

func (l *slowLister) Providers(ctx context.Context) ([]ProviderInfo, error) {
	l.calls.Add(1)
	time.Sleep(l.delay)
	return l.static.Providers(ctx)
}

func TestOnlyLongProviderListsAreShared(t *testing.T) {
	const requests = 5
	for name, test := range map[string]struct {
		cfg       Config
		providers int
		want      int32
	}{
		"short":             {Config{Frontend: true}, 100, requests},
		"long":              {Config{Frontend: true}, 1500, 1},
		"standalone":        {Config{Standalone: true}, 1500, 1},
		"indexer of a pool": {Config{}, 1500, requests},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := &slowLister{static: static{infos: numberedProviders(test.providers)}, delay: listTime}
			h := NewHandler(f, test.cfg)
			get := func() []byte {
				w := httptest.NewRecorder()
				h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/providers", nil))
				return w.Body.Bytes()
			}
			before := get()
			f.infos[0].Lag = 1
			f.calls.Store(0)
			time.Sleep(listRestFactor * listTime)
			var clients sync.WaitGroup
			for range requests {
				clients.Go(func() {
					if bytes.Equal(get(), before) {
						t.Errorf("%s: got the outdated list", name)
					}
				})
			}
			clients.Wait()
			if got := f.calls.Load(); got != test.want {
				t.Errorf("%s: %d requests caused %d computations, want %d", name, requests, got, test.want)
			}
		})
	}
}

func TestProviderListThatTimesOutIsNotRetriedForEachRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &slowLister{static: static{err: &PartialError{Missing: []string{"busy"}}}, delay: 5 * time.Second}
		h := NewHandler(f, Config{Frontend: true})
		expect := func(status int) {
			t.Helper()
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/providers", nil))
			if w.Code != status {
				t.Errorf("got status %d, want %d", w.Code, status)
			}
		}
		for range 3 {
			expect(http.StatusServiceUnavailable)
		}
		if got := f.calls.Load(); got != 1 {
			t.Errorf("got %d computations, want 1", got)
		}
		f.err = nil
		time.Sleep(maxFailedListAge)
		expect(http.StatusOK)
	})
}
