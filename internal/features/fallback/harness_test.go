package fallback

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/features/adstatus"
	"github.com/signpost-index/signpost/internal/features/routing"
)

const (
	otherURL     = "http://other.invalid"
	fromOther    = "fallback" // the value of headerSource
	headerSource = "X-Signpost-Source"
)

func hash(name any) multihash.Multihash {
	mh, _ := multihash.Sum(fmt.Append(nil, name), multihash.SHA2_256, -1)
	return mh
}

func cidOf(name any) string { return cid.NewCidV1(cid.Raw, hash(name)).String() }

func provider(name string) peer.ID { return peer.ID(hash(name)) }

// record returns a Bitswap record with a public and a private address.
func record(providerName string) find.ProviderResult {
	addrs := []multiaddr.Multiaddr{multiaddr.StringCast("/dns4/provider.invalid/tcp/1"), multiaddr.StringCast("/ip4/10.0.0.1/tcp/1")}
	return find.ProviderResult{Metadata: []byte{0x80, 0x12}, Provider: &peer.AddrInfo{ID: provider(providerName), Addrs: addrs}}
}

// index is an in-memory index behind the real HTTP handlers.
type index struct {
	http.Handler
	fallback *Fallback
	mu       sync.Mutex // guards records, which probes read at any time
	records  map[string][]find.ProviderResult
	missErr  error        // the error of a local lookup without results
	merge    bool         // applies to the next call of fallBackTo
	sent     atomic.Int64 // requests to the other index, excluding probes
}

func newIndex(t *testing.T, cfg Config) *index {
	cfg.Logger = slog.New(slog.DiscardHandler)
	if cfg.Allows == nil {
		cfg.Allows = func(peer.ID) bool { return true }
	}
	ix := &index{fallback: New(cfg), records: make(map[string][]find.ProviderResult)}
	t.Cleanup(ix.fallback.Close)
	f := ix.fallback.Finder(cfg.Denylist.Finder(ix, true))
	lookups := api.Below(adstatus.PagePath, adstatus.NewPage(f, noStatus{}), find.NewHandler(f, find.Config{Frontend: true}))
	ix.Handler = ix.fallback.Handler(api.Below("/routing/", routing.NewHandler(f, routing.Config{}), lookups))
	return ix
}

// newPair returns an index that has the key "ours", and its fallback, which also has the key "theirs".
func newPair(t *testing.T, cfg Config) (ix, other *index) {
	ix, other = newIndex(t, cfg), newIndex(t, Config{})
	ix.add("ours", record("local"))
	other.add("ours", record("remote"))
	other.add("theirs", record("remote"))
	ix.fallBackTo(t, other.ServeHTTP)
	return ix, other
}

func (ix *index) add(name any, r find.ProviderResult) {
	ix.mu.Lock()
	defer ix.mu.Unlock()
	ix.records[string(hash(name))] = append(ix.records[string(hash(name))], r)
}

func (ix *index) Find(_ context.Context, mh multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	return func(yield func(find.ProviderResult, error) bool) {
		ix.mu.Lock()
		records := ix.records[string(mh)]
		ix.mu.Unlock()
		for _, r := range records {
			if !yield(r, nil) {
				return
			}
		}
		if len(records) == 0 && ix.missErr != nil {
			yield(find.ProviderResult{}, ix.missErr)
		}
	}
}

func (ix *index) Provider(_ context.Context, id peer.ID) (*find.ProviderInfo, error) {
	for _, records := range ix.records {
		if records[0].Provider.ID == id {
			return &find.ProviderInfo{AddrInfo: *records[0].Provider}, nil
		}
	}
	return nil, find.ErrNotFound
}

func (ix *index) Providers(context.Context) ([]find.ProviderInfo, error) { return nil, nil }
func (ix *index) Stats(context.Context) (find.Stats, error)              { return find.Stats{}, nil }

// noStatus knows no publisher and no advertisement.
type noStatus struct{ adstatus.Prober }

func (noStatus) Publisher(context.Context, peer.ID) (json.RawMessage, error) { return nil, nil }

func (noStatus) Ads(_ context.Context, ads []cid.Cid) ([]adstatus.Ad, error) {
	return slices.Repeat([]adstatus.Ad{{State: adstatus.Unknown}}, len(ads)), nil
}

// inMemory is an http.RoundTripper that calls a handler.
type inMemory http.HandlerFunc

func (serve inMemory) RoundTrip(r *http.Request) (*http.Response, error) {
	received := httptest.NewRequestWithContext(r.Context(), r.Method, r.URL.String(), r.Body)
	received.Header = r.Header.Clone()
	w := httptest.NewRecorder()
	serve(w, received)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	resp := w.Result()
	resp.Request = r
	return resp, nil
}

func (ix *index) fallBackTo(t *testing.T, other http.HandlerFunc) {
	t.Helper()
	ix.fallback.Close()
	ix.fallback.newClient = func() *http.Client {
		return &http.Client{Transport: inMemory(func(w http.ResponseWriter, r *http.Request) {
			if !isProbe(r) {
				ix.sent.Add(1)
			}
			other(w, r)
		})}
	}
	if err := ix.fallback.SetTarget(Target{URL: strings.Replace(otherURL, "//", "//user:secret@", 1), Merge: ix.merge}); err != nil {
		t.Fatal(err)
	}
}

func isProbe(r *http.Request) bool { return asksForJSON(r) || r.URL.Query().Has("x-seed") }

// asksFor reports whether r is a lookup of the named key, in any spelling.
func asksFor(r *http.Request, name any) bool {
	last := path.Base(r.URL.Path)
	c, err := cid.Decode(last)
	return last == hash(name).B58String() || err == nil && slices.Equal(c.Hash(), hash(name))
}

func asksForJSON(r *http.Request) bool {
	return strings.Contains(r.URL.Path, "/multihash/") && !strings.Contains(r.Header.Get("Accept"), api.MediaNDJSON)
}

func delayed(d time.Duration, next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-time.After(d):
			next.ServeHTTP(w, r)
		case <-r.Context().Done():
		}
	}
}

func (ix *index) do(method, target string, body io.Reader) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, target, body)
	r.Header.Set("Cookie", "private")
	r.Header.Set("X-Forwarded-For", "private")
	w := httptest.NewRecorder()
	ix.ServeHTTP(w, r)
	return w
}

// get sends a GET request with one header.
func (ix *index) get(target, header, value string) *httptest.ResponseRecorder {
	r, w := httptest.NewRequest(http.MethodGet, target, nil), httptest.NewRecorder()
	r.Header.Set(header, value)
	ix.ServeHTTP(w, r)
	return w
}

// expect sends a GET request, and checks the status and the source of the response.
func (ix *index) expect(t *testing.T, target string, status int, source string) *httptest.ResponseRecorder {
	t.Helper()
	w := ix.do(http.MethodGet, target, nil)
	if got := w.Header().Get(headerSource); w.Code != status || got != source {
		t.Errorf("GET %s: got %d from %q, want %d from %q: %.200s", target, w.Code, got, status, source, w.Body)
	}
	return w
}

func (ix *index) expectSent(t *testing.T, want int64) {
	t.Helper()
	if got := ix.sent.Load(); got != want {
		t.Errorf("got %d requests to the other index, want %d", got, want)
	}
}

type batchResponse struct {
	MultihashResults  []find.MultihashResult
	Unknown, Fallback []string
	Denied            []struct{ Key string }
}

// batch looks up keys in one request, which must return status 200.
func (ix *index) batch(t *testing.T, names ...any) (b batchResponse) {
	t.Helper()
	var cids []string
	for _, name := range names {
		cids = append(cids, cidOf(name))
	}
	w := ix.do(http.MethodPost, "/cid", strings.NewReader(`{"Cids":["`+strings.Join(cids, `","`)+`"]}`))
	if err := json.Unmarshal(w.Body.Bytes(), &b); err != nil {
		t.Fatalf("the batch returned %d %s", w.Code, w.Body)
	}
	return b
}

func (ix *index) warning() string { return ix.fallback.Check().Look(time.Now()) }
