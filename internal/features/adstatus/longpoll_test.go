package adstatus

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/network/fair"
)

var findable = Ad{State: Indexed, Indexed: true}

// changingSource is a Source whose statuses change while requests wait.
type changingSource struct {
	shelf
	mu     sync.Mutex
	calls  int
	err    error
	called chan struct{} // signaled by each call of Ads
}

func newChangingSource() *changingSource {
	return &changingSource{shelf: shelf{}, called: make(chan struct{}, 1)}
}

func (s *changingSource) Ads(ctx context.Context, ads []cid.Cid) ([]Ad, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls++
	select {
	case s.called <- struct{}{}:
	default:
	}
	if len(ads) > maxAds {
		return nil, fmt.Errorf("got %d advertisements in one call", len(ads))
	}
	if s.err != nil {
		return nil, s.err
	}
	return s.shelf.Ads(ctx, ads)
}

func (s *changingSource) set(ad string, status Ad) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.shelf[ad] = status
}

func numberedAd(n int) string {
	mh, _ := multihash.Sum(fmt.Append(nil, n), multihash.SHA2_256, -1)
	return cid.NewCidV1(cid.DagJSON, mh).String()
}

// recorder is a ResponseRecorder that accepts write deadlines, as the ResponseWriters of a server do.
type recorder struct{ *httptest.ResponseRecorder }

func (recorder) SetWriteDeadline(time.Time) error { return nil }

// request asks h about one advertisement with GET, or about several with POST.
func request(ctx context.Context, h http.Handler, query string, ads ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequestWithContext(ctx, http.MethodGet, adsPath+"/"+ads[0]+query, nil)
	if len(ads) > 1 {
		body := `{"Ads":["` + strings.Join(ads, `","`) + `"]}`
		r = httptest.NewRequestWithContext(ctx, http.MethodPost, adsPath+query, strings.NewReader(body))
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(recorder{w}, r)
	return w
}

func TestLongPollEndsWhenTheStatusIsFinal(t *testing.T) {
	const changeAfter, limit = 3 * time.Second, 30 * time.Second
	for name, tc := range map[string]struct {
		ads  []string // the ads to query; anAd changes its status during the test, and otherAd is indexed from the start
		to   Ad
		took time.Duration
		want string
	}{
		"already indexed":        {[]string{otherAd}, findable, 0, `"Indexed":true`},
		"indexed":                {[]string{anAd}, findable, changeAfter, `"Indexed":true`},
		"refused":                {[]string{anAd}, Ad{State: Skipped, Skipped: true}, changeAfter, `"State":"skipped"`},
		"pending":                {[]string{anAd}, Ad{State: Pending}, limit, `"State":"pending"`},
		"skipped while frozen":   {[]string{anAd}, Ad{State: Indexed, Frozen: true}, limit, `"Frozen":true`},
		"a batch waits for all":  {[]string{otherAd, anAd, anAd}, findable, changeAfter, anAd + `","Indexed":true`},
		"but not for a bad item": {[]string{"nonsense", anAd}, findable, changeAfter, `"Error":"cannot decode`},
		"a batch times out":      {[]string{anAd, otherAd}, Ad{State: Pending}, limit, otherAd + `","Indexed":true`},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				source := newChangingSource()
				source.set(otherAd, findable)
				defer time.AfterFunc(changeAfter, func() { source.set(anAd, tc.to) }).Stop()
				start := time.Now()
				w := request(t.Context(), NewHandler(source, nil), "?wait=30s", tc.ads...)
				if took := time.Since(start); took < tc.took || took > tc.took+pollInterval {
					t.Errorf("took %v, want %v", took, tc.took)
				}
				if w.Code != http.StatusOK || !strings.Contains(w.Body.String(), tc.want) {
					t.Errorf("got %d %s, want 200 with %s", w.Code, w.Body, tc.want)
				}
				if got := w.Header().Get("Cache-Control"); got != "no-store" {
					t.Errorf("Cache-Control is %q, want no-store", got)
				}
			})
		})
	}
}

func TestWaitParameter(t *testing.T) {
	for query, want := range map[string]any{
		"wait=30s": 30 * time.Second, "wait=30": 30 * time.Second, "wait=1.5": 1500 * time.Millisecond, "wait=0.5m": 30 * time.Second,
		"wait=%2020S": 20 * time.Second, "wait=1ms": time.Millisecond, "wait=0": time.Duration(0), "other=%zz": time.Duration(0),
		"wait=1&wait=1": time.Second, "wait=5m": maxWait, "wait=30000": maxWait,
		"wait": "not a duration", "wait=true": "not a duration", "wait=1,5": "not a duration", "wait=1+5": "not a duration",
		"wait=99999999999999999999": "not a duration", "wait=-1": "negative", "wait=1&wait=2": "more than once",
		"wait=30s;x": "semicolon", "wait=30%": "escape",
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			w := request(t.Context(), NewHandler(shelf{}, nil), "?"+query, anAd)
			switch want := want.(type) {
			case time.Duration:
				if took := time.Since(start); w.Code != http.StatusOK || took != want {
					t.Errorf("%s: got %d after %v, want 200 after %v", query, w.Code, took, want)
				}
			case string:
				if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), want) {
					t.Errorf("%s: got %d %s, want 400 with %q", query, w.Code, w.Body, want)
				}
			}
		})
	}
}

// TestWaitersAreBounded starts the maximum number of concurrent long polls. It checks that the load on the source is bounded, that ordinary
// requests are unaffected, that every long poll gets its response, and that disconnected clients free their slots.
func TestWaitersAreBounded(t *testing.T) {
	for name, size := range map[string]int{"single": 1, "batch": maxAds} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				source := newChangingSource()
				h := NewHandler(source, nil)
				count := min(maxWaiters, maxWatchedAds/size)
				var waiters sync.WaitGroup
				fill := func(ctx context.Context) {
					for n := range count {
						var ads []string
						for i := range size {
							ads = append(ads, numberedAd(n*size+i))
						}
						waiters.Go(func() {
							w := request(ctx, h, "?wait=50s", ads...)
							if ctx.Err() == nil && strings.Count(w.Body.String(), `"Indexed":true`) != size {
								t.Errorf("waiter %d: got %d %.200s, want all indexed", n, w.Code, w.Body)
							}
						})
					}
					synctest.Wait()
				}

				ctx, disconnect := context.WithCancel(t.Context())
				fill(ctx)
				time.Sleep(2 * time.Second)
				synctest.Wait()
				if source.calls > 21 {
					t.Errorf("%d waiters caused %d calls in 2 s, want at most 10 per second", count, source.calls)
				}
				if w := request(t.Context(), h, "?wait=1s", anAd); w.Code != http.StatusTooManyRequests || w.Header().Get("Retry-After") == "" {
					t.Errorf("one waiter too many: got %d %v, want 429 with Retry-After", w.Code, w.Header())
				}
				if w := request(t.Context(), h, "", anAd); w.Code != http.StatusOK {
					t.Errorf("an ordinary request: got %d, want 200", w.Code)
				}
				disconnect()
				waiters.Wait()

				fill(t.Context())
				for n := range count * size {
					source.set(numberedAd(n), findable)
				}
				start := time.Now()
				waiters.Wait()
				if took := time.Since(start); took > 4*time.Second {
					t.Errorf("the last waiter returned after %v, want at most 4 s", took)
				}
			})
		})
	}
}

func TestOneClientCannotHoldAllLongPolls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := NewHandler(newChangingSource(), nil)
		greedy := fair.WithClient(t.Context(), netip.MustParseAddr("192.0.2.1"))
		ended := make(chan int, maxWaiters)
		for range maxWaiters {
			go func() { ended <- request(greedy, h, "?wait=50s", anAd).Code }()
		}
		synctest.Wait()
		start := time.Now()
		if w := request(t.Context(), h, "?wait=1s", anAd); w.Code != http.StatusOK || time.Since(start) != time.Second {
			t.Errorf("the other client got %d after %v, want 200 after its wait", w.Code, time.Since(start))
		}
		if len(ended) != 1 {
			t.Errorf("%d long polls of the first client have ended, want 1", len(ended))
		}
		for range maxWaiters {
			if status := <-ended; status != http.StatusOK {
				t.Errorf("the first client got %d, want 200", status)
			}
		}
	})
}

// inMemoryPool returns a Pool whose indexers are the handlers. It uses no network, so it works with synctest.
func inMemoryPool(handlers ...http.Handler) *Pool {
	var indexers []Indexer
	byHost := make(map[string]http.Handler)
	for n, h := range handlers {
		host := fmt.Sprint("indexer", n)
		byHost[host] = h
		indexers = append(indexers, Indexer{Find: "http://" + host})
	}
	client := &http.Client{Transport: roundTripper(func(r *http.Request) (*http.Response, error) {
		w := httptest.NewRecorder()
		byHost[r.URL.Host].ServeHTTP(w, httptest.NewRequestWithContext(r.Context(), r.Method, r.URL.String(), r.Body))
		return w.Result(), nil
	})}
	return NewPool(func() []Indexer { return indexers }, client)
}

func TestClientsTakeTurnsForStatusQueries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		indexer := NewHandler(shelf{}, nil)
		h := NewHandler(inMemoryPool(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(100 * time.Millisecond)
			indexer.ServeHTTP(w, r)
		})), nil)
		greedy := fair.WithClient(t.Context(), netip.MustParseAddr("192.0.2.1"))
		var requests sync.WaitGroup
		for range 20 * maxPoolQueries {
			requests.Go(func() { request(greedy, h, "", anAd) })
		}
		synctest.Wait()
		start := time.Now()
		if w := request(t.Context(), h, "", anAd); w.Code != http.StatusOK || time.Since(start) > 500*time.Millisecond {
			t.Errorf("the other client got %d after %v, want 200 without waiting for all earlier queries", w.Code, time.Since(start))
		}
		requests.Wait()
	})
}

func TestWaitersDoNotDelayOrdinaryRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		indexer := NewHandler(shelf{}, nil)
		h := NewHandler(inMemoryPool(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(time.Second)
			indexer.ServeHTTP(w, r)
		})), nil)
		var requests sync.WaitGroup
		for n := range 10 * maxPoolQueries {
			requests.Go(func() { request(t.Context(), h, "?wait=10s", numberedAd(n)) })
		}
		synctest.Wait()
		for range maxPoolQueries - 1 {
			requests.Go(func() {
				start := time.Now()
				request(t.Context(), h, "", anAd)
				if took := time.Since(start); took != time.Second {
					t.Errorf("an ordinary request took %v, want the 1 s of the indexer", took)
				}
			})
		}
		requests.Wait()
	})
}

func TestLongPollWaitsForTheReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second := newChangingSource(), newChangingSource()
		first.set(anAd, Ad{State: Indexed, Indexed: true, Recent: &Recent{Indexer: mustPeer(t, somebody), Replicas: 2}})
		second.set(anAd, Ad{State: Pending})
		h := NewHandler(inMemoryPool(NewHandler(first, nil), NewHandler(second, nil)), nil)
		if w := request(t.Context(), h, "?wait=5s", anAd); !strings.Contains(w.Body.String(), `"Replicating":true`) {
			t.Errorf("with one of two replicas: got %s, want Replicating", w.Body)
		}
		other := mustPeer(t, "12D3KooWPjceQrSwdWXPyLLeABRXmuqt69Rg3sBYbU1Nft9HyQ6X")
		time.AfterFunc(time.Second, func() {
			second.set(anAd, Ad{State: Indexed, Indexed: true, Recent: &Recent{Indexer: other, Replicas: 2}})
		})
		if w := request(t.Context(), h, "?wait=5s", anAd); !strings.Contains(w.Body.String(), `"Indexed":true`) {
			t.Errorf("with both replicas: got %s, want Indexed", w.Body)
		}
	})
}

func mustPeer(t *testing.T, text string) peer.ID {
	t.Helper()
	id, err := peer.Decode(text)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// TestLongPollAtStoretheindex checks a long poll in a pool of which one indexer has no status API, like storetheindex v0.12.
func TestLongPollAtStoretheindex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hasAll := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var request struct{ Ads []string }
			_ = json.NewDecoder(r.Body).Decode(&request) // the response is then empty
			var statuses []Ad
			for _, ad := range request.Ads {
				statuses = append(statuses, Ad{Ad: ad, Indexed: true, State: Indexed})
			}
			_ = json.NewEncoder(w).Encode(map[string][]Ad{"Statuses": statuses})
		})
		refused := 0
		noStatus := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			refused++
			http.NotFound(w, r)
		})
		h := NewHandler(inMemoryPool(hasAll, noStatus), nil)
		w := request(t.Context(), h, "?wait=30s", numberedAd(1), numberedAd(2), numberedAd(3))
		if strings.Count(w.Body.String(), `"Indexed":true`) != 3 || w.Header().Get(find.HeaderPartial) != "1 indexer" {
			t.Errorf("got %v %s, want three indexed, and indexer1 missing", w.Header(), w.Body)
		}
		if refused > 2 {
			t.Errorf("the indexer without a status API got %d requests, want at most 2", refused)
		}
	})
}

func TestLongPollReportsAFailedSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := newChangingSource()
		source.err = errors.New("the store is broken")
		start := time.Now()
		w := request(t.Context(), NewHandler(source, nil), "?wait=30s", anAd)
		if w.Code != http.StatusInternalServerError || time.Since(start) > 0 {
			t.Errorf("got %d after %v, want 500 immediately", w.Code, time.Since(start))
		}
	})
}

func TestLongPollOutlastsTheServerTimeouts(t *testing.T) {
	t.Parallel()
	srv := httptest.NewUnstartedServer(NewHandler(shelf{}, nil))
	srv.Config.WriteTimeout = 500 * time.Millisecond
	srv.Start()
	defer srv.Close()
	resp, err := srv.Client().Get(srv.URL + adsPath + "/" + anAd + "?wait=1s")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); err != nil || !strings.Contains(string(body), `"State":"unknown"`) {
		t.Errorf("got %s, %v, want the state unknown", body, err)
	}
}

func TestLongPollIsAnsweredAtShutdown(t *testing.T) {
	t.Parallel()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	source := newChangingSource()
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { _ = api.Serve(ctx, ln, NewHandler(source, nil), nil) })
	running.Go(func() {
		<-source.called
		stop()
	})
	resp, err := http.Get("http://" + ln.Addr().String() + adsPath + "/" + anAd + "?wait=50s")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); err != nil || !strings.Contains(string(body), `"State":"unknown"`) {
		t.Errorf("got %s, %v, want the state unknown", body, err)
	}
}

// TestLongPollThatIsCutIsNotAnEmptySuccess checks that a cancelled long poll still responds with the current status. A proxy that
// closes its side of the connection cancels the request, but may still read the response.
func TestLongPollThatIsCutIsNotAnEmptySuccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		w := request(ctx, NewHandler(newChangingSource(), nil), "?wait=30s", anAd)
		if w.Code != http.StatusOK || !strings.Contains(w.Body.String(), `"Indexed":false`) {
			t.Errorf("got %d %q, want 200 with the current status", w.Code, w.Body)
		}
	})
}
