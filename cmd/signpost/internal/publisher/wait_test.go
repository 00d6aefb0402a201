package publisher

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/features/adstatus"
)

// TestPublishWaitContinuesIfIndexIsFrozen checks that --wait keeps waiting if a frozen index has skipped the content, and explains
// why.
func TestPublishWaitContinuesIfIndexIsFrozen(t *testing.T) {
	before, head := cid.MustParse("baguqeeraoc5dg4emx6yqh4ni4nfp54ztxj64aiicfmwzvksyhkv3qbmnrvtq"), cid.MustParse("baguqeeratsm35tbc7ggbqj3hgt4s2lcyzmncs2wzlxalu7gjc7t5kv3l4mbq")
	id, err := peer.Decode("12D3KooWF2uBBKjGJA7LqUWjAcXcnwkAjXjBQDKFTafDkfgCUJDw")
	if err != nil {
		t.Fatal(err)
	}
	info := find.ProviderInfo{AddrInfo: peer.AddrInfo{ID: id}, LastAdvertisement: head}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /providers/{id}", func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(info) })
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(adstatus.Ad{Ad: head.String(), State: adstatus.Indexed, Frozen: true})
	})
	srv := httptest.NewServer(mux)
	defer srv.Close()
	watches, err := NewIndexWatches(srv.URL, srv.Client(), nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		frozen cid.Cid
		since  time.Time
		done   bool
	}{{done: true}, {before, time.Now(), false}, {head, time.Now(), true}} {
		info.FrozenAt, info.FrozenAtTime = tc.frozen, tc.since
		done, answers, err := watches[0].checkHead(t.Context(), id, head)
		if done != tc.done || !answers || (err == nil) != tc.done || err != nil && !strings.Contains(err.Error(), "ingests no new content") {
			t.Errorf("frozen at %v: done %t, answers %t, %v", tc.frozen, done, answers, err)
		}
	}
}

// TestPublishWaitSaysWhatItWaitsFor checks that --wait tells a backlog from the wait for a second replica. In a new pool, the second
// owner takes the chain over from the first, and then reports the head as indexed, but not as complete, for 15 seconds.
func TestPublishWaitSaysWhatItWaitsFor(t *testing.T) {
	head := cid.MustParse("baguqeeratsm35tbc7ggbqj3hgt4s2lcyzmncs2wzlxalu7gjc7t5kv3l4mbq")
	first, err := peer.Decode("12D3KooWF2uBBKjGJA7LqUWjAcXcnwkAjXjBQDKFTafDkfgCUJDw")
	if err != nil {
		t.Fatal(err)
	}
	second := first[:len(first)-1] + "x"
	indexed := func(indexer peer.ID, complete bool) adstatus.Ad {
		return adstatus.Ad{State: adstatus.Indexed, Indexed: true, Complete: complete, Recent: &adstatus.Recent{Indexer: indexer, Replicas: 2}}
	}
	serveJSON := func(v any) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(v) }
	}
	for _, tc := range []struct {
		name     string
		replicas []adstatus.Ad
		want     string
	}{
		{"one owner", []adstatus.Ad{indexed(first, true), {State: adstatus.Unknown}}, "too few replicas have confirmed it"},
		{"takeover", []adstatus.Ad{indexed(first, true), indexed(second, false)}, "too few replicas have confirmed it"},
		{"backlog", []adstatus.Ad{indexed(first, false), indexed(second, false)}, "1 ad left"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var indexers []adstatus.Indexer
			for _, status := range tc.replicas {
				indexer := httptest.NewServer(serveJSON(status))
				defer indexer.Close()
				indexers = append(indexers, adstatus.Indexer{Find: indexer.URL})
			}
			mux := http.NewServeMux()
			mux.Handle("GET /providers/{id}", serveJSON(find.ProviderInfo{AddrInfo: peer.AddrInfo{ID: first}, Lag: 1}))
			mux.Handle(adstatus.Path, adstatus.NewHandler(adstatus.NewPool(func() []adstatus.Indexer { return indexers }, nil), nil))
			frontend := httptest.NewServer(mux)
			defer frontend.Close()
			watches, err := NewIndexWatches(frontend.URL, frontend.Client(), nil)
			if err != nil {
				t.Fatal(err)
			}
			done, _, err := watches[0].checkHead(t.Context(), first, head)
			if done || err != nil || !strings.Contains(watches[0].Status, tc.want) {
				t.Errorf("got done %t, error %v and status %q; want to wait with %q", done, err, watches[0].Status, tc.want)
			}
		})
	}
}

// lateIndex is an adstatus.Source that reports every advertisement as indexed from a given time on.
type lateIndex struct {
	adstatus.Source
	from time.Time
}

func (ix lateIndex) Ads(_ context.Context, ads []cid.Cid) ([]adstatus.Ad, error) {
	if time.Now().Before(ix.from) {
		return []adstatus.Ad{{Ad: ads[0].String(), State: adstatus.Pending}}, nil
	}
	return []adstatus.Ad{{Ad: ads[0].String(), State: adstatus.Indexed, Indexed: true, Complete: true}}, nil
}

// handlerTransport passes requests to a handler without a network, which synctest requires.
type handlerTransport struct{ http.Handler }

func (h handlerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequestWithContext(r.Context(), r.Method, r.URL.String(), r.Body))
	return w.Result(), nil
}

// TestPublishWaitUsesLongPolls checks that --wait returns soon after the content is indexed, for every kind of index. It must send few
// requests if the index supports long polls, and must not busy-loop otherwise.
func TestPublishWaitUsesLongPolls(t *testing.T) {
	const indexedAfter = 10500 * time.Millisecond
	head := cid.MustParse("baguqeeratsm35tbc7ggbqj3hgt4s2lcyzmncs2wzlxalu7gjc7t5kv3l4mbq")
	id, err := peer.Decode("12D3KooWF2uBBKjGJA7LqUWjAcXcnwkAjXjBQDKFTafDkfgCUJDw")
	if err != nil {
		t.Fatal(err)
	}
	for kind, maxRequests := range map[string]int64{"long polls": 25, "ignores wait": 120, "no status": 120, "too many waiters": 120} {
		synctest.Test(t, func(t *testing.T) {
			index := lateIndex{from: time.Now().Add(indexedAfter)}
			status := adstatus.NewHandler(index, nil)
			var requests atomic.Int64
			server := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if requests.Add(1) > 1000 {
					time.Sleep(time.Second) // if the client is in a busy loop, advance the fake clock so that the test still ends
				}
				switch {
				case strings.HasPrefix(r.URL.Path, "/providers/"):
					info := find.ProviderInfo{AddrInfo: peer.AddrInfo{ID: id}}
					if !time.Now().Before(index.from) {
						info.LastAdvertisement = head
					}
					w.Header().Set("Content-Type", "application/json")
					_ = json.NewEncoder(w).Encode(info)
				case kind == "no status":
					http.NotFound(w, r)
				case kind == "too many waiters" && r.URL.Query().Has("wait"):
					w.WriteHeader(http.StatusTooManyRequests)
				case kind == "ignores wait":
					r.URL.RawQuery = ""
					status.ServeHTTP(w, r)
				default:
					status.ServeHTTP(w, r)
				}
			})
			hc := &http.Client{Transport: handlerTransport{server}}
			watches, err := NewIndexWatches("http://index", hc, NewReporter(io.Discard, io.Discard, false))
			if err != nil {
				t.Fatal(err)
			}
			err = watches[0].AwaitHead(t.Context(), id, head, func(context.Context) error { return nil })
			if late := time.Since(index.from); err != nil || late < 0 || late > watchInterval {
				t.Errorf("%s: got %v, %v after the head was indexed; want success within %v", kind, err, late, watchInterval)
			}
			if n := requests.Load(); n > maxRequests {
				t.Errorf("%s: got %d requests, want at most %d", kind, n, maxRequests)
			}
		})
	}
}

func TestPublishWaitBehindProxy(t *testing.T) {
	const indexedAfter = 10 * time.Minute
	head := cid.MustParse("baguqeeratsm35tbc7ggbqj3hgt4s2lcyzmncs2wzlxalu7gjc7t5kv3l4mbq")
	id, err := peer.Decode("12D3KooWF2uBBKjGJA7LqUWjAcXcnwkAjXjBQDKFTafDkfgCUJDw")
	if err != nil {
		t.Fatal(err)
	}
	for _, kind := range []string{"caches", "strips the query", "cuts", "hangs", "refuses POST and long polls"} {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				index := lateIndex{from: time.Now().Add(indexedAfter)}
				origin := http.NewServeMux()
				origin.Handle("/", adstatus.NewHandler(index, nil))
				origin.HandleFunc("/providers/", func(w http.ResponseWriter, _ *http.Request) {
					w.Header().Set("Content-Type", "application/json")
					_ = json.NewEncoder(w).Encode(find.ProviderInfo{AddrInfo: peer.AddrInfo{ID: id}})
				})
				cache := make(map[string]*httptest.ResponseRecorder)
				requests := 0
				proxy := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					requests++
					waits := r.URL.Query().Has("wait")
					switch {
					case kind == "caches" && r.Method == http.MethodGet:
						if cache[r.URL.Path] == nil {
							cache[r.URL.Path] = httptest.NewRecorder()
							origin.ServeHTTP(cache[r.URL.Path], r)
						}
						w.Header().Set("Content-Type", "application/json")
						_, _ = w.Write(cache[r.URL.Path].Body.Bytes())
					case kind == "cuts" && waits:
						time.Sleep(time.Second)
						w.WriteHeader(http.StatusGatewayTimeout)
					case kind == "hangs" && waits:
						<-r.Context().Done()
						w.WriteHeader(http.StatusGatewayTimeout)
					case kind == "refuses POST and long polls" && (waits || r.Method == http.MethodPost):
						w.WriteHeader(http.StatusForbidden)
					default:
						r.URL.RawQuery = ""
						origin.ServeHTTP(w, r)
					}
				})
				hc := &http.Client{Transport: handlerTransport{proxy}}
				watches, err := NewIndexWatches("http://index", hc, NewReporter(io.Discard, io.Discard, false))
				if err != nil {
					t.Fatal(err)
				}
				ctx, cancel := context.WithTimeout(t.Context(), 2*indexedAfter)
				defer cancel()
				err = watches[0].AwaitHead(ctx, id, head, func(context.Context) error { return nil })
				if late := time.Since(index.from); err != nil || late < 0 || late > longPollFor || requests > 1500 {
					t.Errorf("got %v, %v late, after %d requests; want success within %v and 1500 requests", err, late, requests, longPollFor)
				}
			})
		})
	}
}

func TestPublishWaitKeepsItsStatusIfTheLimitInterruptsAProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hc := &http.Client{Transport: handlerTransport{http.NotFoundHandler()}}
		watches, err := NewIndexWatches("http://index", hc, NewReporter(io.Discard, io.Discard, false))
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*firstProbeDelay)
		defer cancel()
		var want string
		head := cid.MustParse("baguqeeratsm35tbc7ggbqj3hgt4s2lcyzmncs2wzlxalu7gjc7t5kv3l4mbq")
		err = watches[0].AwaitHead(ctx, "provider", head, func(ctx context.Context) error {
			want = watches[0].Status
			<-ctx.Done()
			return ctx.Err()
		})
		if got := watches[0].Status; err == nil || got != want {
			t.Errorf("got %v and the status %q, want a timeout and %q", err, got, want)
		}
	})
}
