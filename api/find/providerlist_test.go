package find

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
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

func TestProviderListCodecMatchesEncodingJSON(t *testing.T) {
	infos := numberedProviders(12)
	infos[1].AddrInfo.Addrs = nil
	infos[3].LastError = `"]}<`
	infos[4].LastError = infos[3].LastError
	infos[5].Publisher = nil
	infos[6].ExtendedProviders = &ExtendedProviders{Providers: []peer.AddrInfo{infos[0].AddrInfo}}
	infos[7].Replica = &ReplicaProgress{Replicas: 2}
	for _, n := range []int{8, 9} {
		infos[n].AddrInfo.Addrs = []multiaddr.Multiaddr{multiaddr.StringCast(`/dns/a]}"b/tcp/1`)}
	}
	want, err := json.Marshal(infos)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := marshalProviders(infos); err != nil || !bytes.Equal(got, want) {
		t.Errorf("got %s, %v\nwant %s", got, err, want)
	}

	indented, _ := json.MarshalIndent(infos, "", " ")
	withoutID := bytes.Replace(want, []byte(infos[2].AddrInfo.ID.String()), nil, 1)
	for _, list := range [][]byte{want, indented, withoutID, []byte("null"), []byte("[]"), []byte("[null]")} {
		var want []ProviderInfo
		wantErr := json.Unmarshal(list, &want)
		var records []json.RawMessage
		if err := json.Unmarshal(list, &records); err != nil {
			t.Fatal(err)
		}
		got, err := unmarshalProviders(records)
		if (err == nil) != (wantErr == nil) || err == nil && !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %v, %v\nwant %v, %v", list, got, err, want, wantErr)
		}
	}
}
