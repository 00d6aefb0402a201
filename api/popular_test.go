package api_test

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/find/deny"
	"github.com/signpost-index/signpost/api/internal/fanout"
	"github.com/signpost-index/signpost/internal/content/selection"
	"github.com/signpost-index/signpost/internal/features/routing"
	"github.com/signpost-index/signpost/internal/testutil/slowtest"
)

var (
	popularKey, _ = multihash.Sum([]byte("popular"), multihash.SHA2_256, -1)
	cidRoute      = "/cid/" + cid.NewCidV1(cid.Raw, popularKey).String()
	routingRoute  = "/routing/v1/providers/" + cid.NewCidV1(cid.Raw, popularKey).String()

	overBitswap = []byte{0x80, 0x12}
	overHTTP    = []byte{0xa0, 0x12, 0x00}
	publicAddr  = multiaddr.StringCast("/dns/node.example.org/tcp/443/https")
	privateAddr = multiaddr.StringCast("/ip4/10.0.0.1/tcp/4001")
)

// overGraphsync returns Graphsync metadata that differs for each n.
func overGraphsync(n int) []byte {
	return []byte{0x90, 0x12, 0xa1, 0x61, 'n', 0x1a, 1, byte(n >> 16), byte(n >> 8), byte(n)}
}

func providerNumber(n int) *peer.AddrInfo {
	id, _ := multihash.Sum(fmt.Append(nil, n), multihash.SHA2_256, -1)
	return &peer.AddrInfo{ID: peer.ID(id), Addrs: []multiaddr.Multiaddr{publicAddr}}
}

// recordAt returns a record of provider p with metadata md, as if it came from the advertisement at the given height of p's chain.
func recordAt(p *peer.AddrInfo, height int, md []byte) find.ProviderResult {
	return find.ProviderResult{
		Provider:  p,
		ContextID: fmt.Append(nil, height),
		Metadata:  md,
		Position:  find.Position{Chain: [16]byte([]byte(p.ID)), Height: uint64(height)},
	}
}

// deals returns n Graphsync records of one provider.
func deals(p *peer.AddrInfo, n int) (records []find.ProviderResult) {
	for height := 1; height <= n; height++ {
		records = append(records, recordAt(p, height, overGraphsync(height)))
	}
	return records
}

// frugalStore is a Finder that applies a selection.Query itself, and returns only the selected records. It counts its lookups and the
// records that it returns.
type frugalStore struct {
	fixture
	lookups, returned atomic.Int64
	before            func() // if not nil, called at the start of each lookup
}

func storeOf(records ...find.ProviderResult) *frugalStore {
	return &frugalStore{fixture: fixture{results: records}}
}

func (s *frugalStore) Select(_ context.Context, _ multihash.Multihash, q selection.Query, yield func(find.ProviderResult) bool) (selection.Omitted, error) {
	s.lookups.Add(1)
	if s.before != nil {
		s.before()
	}
	chosen, omitted := selection.Choose(s.results, q)
	if q.AllOrNothing && omitted == selection.Truncated {
		return omitted, nil
	}
	s.returned.Add(int64(len(chosen)))
	for _, r := range chosen {
		if !yield(r) {
			break
		}
	}
	return omitted, nil
}

// overNetwork serves h and returns a client for it.
func overNetwork(t *testing.T, h http.Handler) *find.Client {
	t.Helper()
	client, err := find.NewClient("http://indexer.invalid", serveInMemory(t, h))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return client
}

func indexerOf(t *testing.T, f find.Finder) *find.Client {
	t.Helper()
	return overNetwork(t, find.NewHandler(f, find.Config{}))
}

// poolOf returns a fan-out Finder over finders. Its timeouts adapt to the latency of the finders, so a test that needs complete answers
// must use virtual time.
func poolOf(cacheFor time.Duration, finders ...find.Finder) *fanout.Finder {
	cfg := fanout.Config{CacheFor: cacheFor, Timeout: time.Minute}
	for n, f := range finders {
		cfg.Backends = append(cfg.Backends, fanout.Backend{Name: fmt.Sprint("indexer", n), Finder: f})
	}
	return fanout.New(cfg)
}

func frontendOf(f find.Finder) http.Handler {
	return api.Below("/routing/", routing.NewHandler(f, routing.Config{}), find.NewHandler(f, find.Config{Frontend: true}))
}

// reply is a decoded response of any lookup route.
type reply struct {
	status  int
	header  http.Header
	size    int
	records []replyRecord
}

type replyRecord struct {
	ContextID, Metadata []byte
	Provider            struct{ ID string }
	ID                  string // the provider's ID, in responses of the Delegated Routing API
	Protocols           []string
}

func (r replyRecord) provider() string { return r.ID + r.Provider.ID }

func (r reply) truncated() bool { return r.header.Get(find.HeaderLeftOut) != "" }

// lookUp sends a request to h. If the path of target is just "/cid", the request is a batch lookup. The request uses HTTP/1.0, so that
// the response is not streamed when indexers are slow.
func lookUp(t *testing.T, h http.Handler, target, accept string) reply {
	t.Helper()
	r := httptest.NewRequest(http.MethodGet, target, nil)
	if r.URL.Path == "/cid" {
		r = httptest.NewRequest(http.MethodPost, target, strings.NewReader(`{"Cids":["`+cidRoute[len("/cid/"):]+`"]}`))
	}
	r.ProtoMinor = 0
	r.Header.Set("Accept", accept)
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	got := reply{status: w.Code, header: w.Header(), size: w.Body.Len()}
	for decoder := json.NewDecoder(w.Body); w.Code == http.StatusOK && decoder.More(); {
		var v struct {
			replyRecord
			Providers        []replyRecord
			MultihashResults []struct{ ProviderResults []replyRecord }
		}
		if err := decoder.Decode(&v); err != nil {
			t.Errorf("%s: %v", target, err)
			break
		}
		if v.provider() != "" {
			got.records = append(got.records, v.replyRecord)
		}
		got.records = append(got.records, v.Providers...)
		for _, r := range v.MultihashResults {
			got.records = append(got.records, r.ProviderResults...)
		}
	}
	return got
}

func TestRoutingMovesFewRecordsAndRepeatsNoWork(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		records := deals(providerNumber(0), 5000)
		for n := 1; n <= 2000; n++ {
			records = append(records, recordAt(providerNumber(n), 1, overHTTP))
		}
		for accept, want := range map[string]int{api.MediaJSON: 100, api.MediaNDJSON: 256} {
			store := storeOf(records...)
			h := frontendOf(poolOf(time.Hour, indexerOf(t, store)))
			lookUp(t, h, routingRoute, accept)
			lookups := store.lookups.Load()
			if n := store.returned.Load() / lookups; n > 1000 {
				t.Errorf("%s: the indexer returned %d records, want at most 1000", accept, n)
			}
			first := make(map[string]bool)
			for range 40 {
				got := lookUp(t, h, routingRoute, accept)
				if len(got.records) != want || !got.truncated() || !strings.HasPrefix(got.header.Get("Cache-Control"), "public") {
					t.Fatalf("%s: got %d records and %v, want %d in a truncated, cacheable answer", accept, len(got.records), got.header, want)
				}
				first[got.records[0].provider()] = true
			}
			if n := store.lookups.Load() - lookups; n != 0 || len(first) < 3 {
				t.Errorf("%s: got %d further lookups and %d different first providers, want 0 and at least 3", accept, n, len(first))
			}
		}
	})
}

func TestEqualProvidersRotate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, providers := range []int{3, 300} {
			var records []find.ProviderResult
			for n := range providers {
				records = append(records, recordAt(providerNumber(n), 1, overHTTP))
			}
			h := frontendOf(poolOf(time.Hour, storeOf(records...)))
			for _, target := range []string{cidRoute, cidRoute + "?limit=1", "/cid?limit=1", routingRoute} {
				first := make(map[string]bool)
				for range 40 {
					first[lookUp(t, h, target, api.MediaJSON).records[0].provider()] = true
				}
				if len(first) < 2 {
					t.Errorf("%d providers, %s: the same provider is always first", providers, target)
				}
			}
		}
	})
}

func TestRoutingAnswersFitInBoxosBuffer(t *testing.T) {
	t.Parallel()
	long := multiaddr.StringCast("/dns/" + strings.Repeat("a", 200) + ".example.org/tcp/443/https")
	var records []find.ProviderResult
	for n := range 100 {
		p := providerNumber(n)
		p.Addrs = slices.Repeat([]multiaddr.Multiaddr{long}, 60)
		records = append(records, recordAt(p, 1, overHTTP))
	}
	for _, accept := range []string{api.MediaJSON, api.MediaNDJSON} {
		got := lookUp(t, frontendOf(storeOf(records...)), routingRoute, accept)
		if got.size > 1<<20 || len(got.records) < 50 || !got.truncated() {
			t.Errorf("%s: got %d records in %d bytes, truncated %v; want a truncated 1 MiB", accept, len(got.records), got.size, got.truncated())
		}
	}
}

func TestConcurrentRequestsShareALookup(t *testing.T) {
	t.Parallel()
	// With a cache, all requests share one lookup. Without a cache, a request must not use a lookup that began before it arrived, so
	// the later requests share a second lookup.
	for cacheFor, want := range map[time.Duration]int64{time.Hour: 1, 0: 2} {
		synctest.Test(t, func(t *testing.T) {
			store := storeOf(deals(providerNumber(0), 500)...)
			store.before = func() { time.Sleep(100 * time.Millisecond) }
			h := frontendOf(poolOf(cacheFor, store))
			var requests sync.WaitGroup
			for range 32 {
				requests.Go(func() {
					if got := lookUp(t, h, cidRoute, api.MediaJSON); len(got.records) != 500 {
						t.Errorf("got %d records, want 500", len(got.records))
					}
				})
				time.Sleep(time.Millisecond)
			}
			requests.Wait()
			if got := store.lookups.Load(); got != want {
				t.Errorf("caching for %v: got %d lookups, want %d", cacheFor, got, want)
			}
		})
	}
}

func TestRemovalsReachLargeAnswers(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "deny.txt")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	list, err := deny.Open(deny.Config{File: file})
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		store := storeOf(slices.Concat(deals(providerNumber(0), 100), deals(providerNumber(1), 100))...)
		h := frontendOf(list.Finder(poolOf(fanout.DefaultCacheFor, store), true))
		expect := func(when string, want int) {
			t.Helper()
			if got := len(lookUp(t, h, cidRoute, api.MediaJSON).records); got != want {
				t.Errorf("%s: got %d records, want %d", when, got, want)
			}
		}
		expect("at first", 200)
		store.results = store.results[10:]
		time.Sleep(fanout.DefaultCacheFor + time.Nanosecond)
		expect("after a removal", 190)
		err := os.WriteFile(file, []byte("provider "+providerNumber(1).ID.String()+"\n"), 0o600)
		if err = errors.Join(err, list.Reload()); err != nil {
			t.Fatal(err)
		}
		expect("immediately after a change of the denylist", 90)
	})
}

// TestOutdatedRecordsDoNotSurviveTruncation uses a lagging replica that still has a Bitswap record. The other replica has changed that
// record to HTTP, but omits it from its response because of a limit or filter. The frontend must not return the outdated Bitswap record.
func TestOutdatedRecordsDoNotSurviveTruncation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := providerNumber(0)
		old := recordAt(p, 1, overBitswap)
		current := []find.ProviderResult{recordAt(p, 2, overHTTP)}
		current[0].ContextID = old.ContextID
		for height := 3; height < 1000; height++ {
			current = append(current, recordAt(p, height, overHTTP))
		}
		h := frontendOf(poolOf(0, indexerOf(t, storeOf(old)), indexerOf(t, storeOf(current...))))
		for _, target := range []string{cidRoute + "?limit=5", "/cid?limit=5", routingRoute, routingRoute + "?filter-protocols=transport-bitswap"} {
			got := lookUp(t, h, target, api.MediaJSON)
			outdated := slices.ContainsFunc(got.records, func(r replyRecord) bool {
				return slices.Equal(r.Metadata, overBitswap) || slices.Contains(r.Protocols, "transport-bitswap")
			})
			if got.status != http.StatusOK || outdated {
				t.Errorf("%s: got status %d and %+v, want 200 without Bitswap", target, got.status, got.records)
			}
		}
	})
}

// TestDeniedRecordsNeverCauseAMiss uses a denylist that covers every record that fits in an indexer's response. An older record is
// allowed, but does not fit. The frontend must respond with 503 instead of "not found".
func TestDeniedRecordsNeverCauseAMiss(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		records := deals(providerNumber(0), selection.MaxLimit+1)
		var lines strings.Builder
		for _, r := range records[1:] {
			fmt.Fprintln(&lines, "context", providerNumber(0).ID, base64.StdEncoding.EncodeToString(r.ContextID))
		}
		h := frontendOf(denied(t, poolOf(0, storeOf(records...)), true, lines.String()))
		for _, target := range []string{cidRoute, "/cid", routingRoute} {
			if got := lookUp(t, h, target, api.MediaJSON); got.status != http.StatusServiceUnavailable {
				t.Errorf("%s: got status %d, want 503", target, got.status)
			}
		}
	})
}

// stalled is a Finder that pauses in the middle of a lookup. It yields its first results, waits on the channel resume, and then yields the
// remaining results and err.
type stalled struct {
	fixture
	resume chan struct{}
	later  []find.ProviderResult
	err    error
}

func (s *stalled) Find(context.Context, multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	return func(yield func(find.ProviderResult, error) bool) {
		for n, r := range slices.Concat(s.results, s.later) {
			if n == len(s.results) {
				<-s.resume
			}
			if !yield(r, nil) {
				return
			}
		}
		if s.err != nil {
			yield(find.ProviderResult{}, s.err)
		}
	}
}

func TestNDJSONIsStreamedWhileAnIndexerIsSlow(t *testing.T) {
	t.Parallel()
	quick, slow := providerNumber(0), providerNumber(1)
	for _, c := range []struct {
		name, target   string
		err            error
		lines          int
		trailer, value string
		cutOff         bool
	}{
		{"complete", cidRoute, nil, 4, find.HeaderLeftOut, "", false},
		{"complete routing", routingRoute, nil, 4, find.HeaderLeftOut, "", false},
		{"limited", cidRoute + "?limit=2", nil, 2, find.HeaderLeftOut, find.LeftUncounted, false},
		{"partial", routingRoute, &find.PartialError{Missing: []string{"c"}}, 4, find.HeaderPartial, "c", false},
		{"denied", routingRoute, &find.DeniedError{Kind: find.DenyMultihash, Reason: "order 7"}, 1, find.HeaderDenied, "multihash order 7", false},
		{"failed", cidRoute, errors.New("the disk is on fire"), 1, find.HeaderPartial, "", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			f := &stalled{fixture{results: deals(quick, 3)}, make(chan struct{}), deals(slow, 1), c.err}
			srv := httptest.NewUnstartedServer(frontendOf(f))
			srv.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelInfo)
			srv.Start()
			defer srv.Close()
			req, _ := http.NewRequest(http.MethodGet, srv.URL+c.target, nil)
			req.Header.Set("Accept", api.MediaNDJSON)
			resp, err := srv.Client().Do(req)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			body := bufio.NewReader(resp.Body)
			first, _ := body.ReadString('\n')
			close(f.resume)
			rest, err := io.ReadAll(body)
			lines := slices.Collect(strings.Lines(first + string(rest)))
			if len(lines) != c.lines || (err != nil) != c.cutOff || len(lines) > 1 && !strings.Contains(lines[1], slow.ID.String()) {
				t.Errorf("got %q and error %v, want %d lines with the slow provider second", lines, err, c.lines)
			}
			if got := resp.Trailer.Get(c.trailer); got != c.value || resp.Header.Get("Cache-Control") != "no-store" {
				t.Errorf("got header %v and trailer %q, want no-store and %q", resp.Header, got, c.value)
			}
		})
	}
}

func TestLargeAnswersCountAgainstTheClientRate(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		target  string
		records int
		want    int
	}{
		{cidRoute, 3, http.StatusOK},
		{cidRoute, 3000, http.StatusTooManyRequests},
		{"/cid", 3000, http.StatusTooManyRequests},
	} {
		h := api.LimitClients(frontendOf(storeOf(deals(providerNumber(0), c.records)...)), api.LimitConfig{Rate: 0.01})
		first, second := lookUp(t, h, c.target, api.MediaJSON), lookUp(t, h, c.target, api.MediaJSON)
		if len(first.records) != c.records || second.status != c.want {
			t.Errorf("%s: got %d records and then status %d, want %d and %d", c.target, len(first.records), second.status, c.records, c.want)
		}
	}
}

func TestInvalidLookupParametersAreRejected(t *testing.T) {
	t.Parallel()
	h := frontendOf(storeOf(deals(providerNumber(0), 3)...))
	for query, want := range map[string]int{
		"limit=0": 400, "limit=-1": 400, "limit=ten": 400, "limit=": 400, "limit=1&limit=2": 400, "provider=nobody": 400, "provider=": 400,
		"limit=99999999999999999999999": 200, "cascade=ipfs-dht": 200, "provider=" + providerNumber(1).ID.String(): 404,
	} {
		for _, route := range []string{cidRoute, "/cid"} {
			if got := lookUp(t, h, route+"?"+query, api.MediaJSON).status; got != want {
				t.Errorf("%s?%s: got status %d, want %d", route, query, got, want)
			}
		}
	}
}

// A CDN that ignores the query string would give a narrowed answer to all clients.
func TestNarrowedAnswersAreNotCacheable(t *testing.T) {
	t.Parallel()
	stored := storeOf(deals(providerNumber(0), 3)...)
	for name, h := range map[string]http.Handler{"alone": frontendOf(stored), "pool": frontendOf(poolOf(0, indexerOf(t, stored)))} {
		for target, want := range map[string]bool{
			cidRoute:                       true,
			cidRoute + "?cascade=ipfs-dht": true,
			cidRoute + "?limit=1":          false,
			cidRoute + "?fallback=false":   false,
			cidRoute + "?provider=" + providerNumber(1).ID.String():           false,
			routingRoute + "?filter-protocols=transport-graphsync-filecoinv1": true,
			routingRoute + "?filter-protocols=transport-bitswap":              false,
			routingRoute + "?fallback=false":                                  false,
		} {
			for _, accept := range []string{api.MediaJSON, api.MediaNDJSON} {
				if got := lookUp(t, h, target, accept).header.Get("Cache-Control"); strings.HasPrefix(got, "public") != want {
					t.Errorf("%s, %s as %s: got %q, want cacheable: %t", name, target, accept, got, want)
				}
			}
		}
	}
}

// filteringClient imitates a Finder that a third party might write. It embeds a Client, and overrides Find to hide all results.
type filteringClient struct{ *find.Client }

func (filteringClient) Find(context.Context, multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	return func(func(find.ProviderResult, error) bool) {}
}

func TestOverriddenFindIsNotBypassed(t *testing.T) {
	t.Parallel()
	f := filteringClient{indexerOf(t, storeOf(deals(providerNumber(0), 1)...))}
	if got := lookUp(t, frontendOf(f), cidRoute, api.MediaJSON).status; got != http.StatusNotFound {
		t.Errorf("got status %d, want 404", got)
	}
}

func TestSearchPageCountsRecordsPerProvider(t *testing.T) {
	t.Parallel()
	for records, want := range map[int]string{1200: "1,200", 20000: "16,383 or more"} {
		h := frontendOf(storeOf(append(deals(providerNumber(0), records), recordAt(providerNumber(1), 1, overHTTP))...))
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/?q="+popularKey.B58String(), nil))
		var got []string
		for _, cell := range strings.Split(w.Body.String(), `<td class="records">`)[1:] {
			got = append(got, cell[:strings.Index(cell, "<")])
		}
		if !slices.Equal(got, []string{"1", want}) {
			t.Errorf("got rows with %q records, want 1 for the HTTP provider and then %s", got, want)
		}
	}
}
