package adstatus

import (
	"context"
	"encoding/json"
	"errors"
	"iter"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
)

// one is a Finder with a single provider, which has a single CID.
type one struct{ info find.ProviderInfo }

func (o one) Find(_ context.Context, mh multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	return func(yield func(find.ProviderResult, error) bool) {
		if string(mh) == string(cid.MustParse(content).Hash()) {
			yield(find.ProviderResult{Provider: &o.info.AddrInfo}, nil)
		}
	}
}

func (o one) Providers(context.Context) ([]find.ProviderInfo, error) {
	return []find.ProviderInfo{o.info}, nil
}

func (o one) Provider(_ context.Context, id peer.ID) (*find.ProviderInfo, error) {
	if id != o.info.AddrInfo.ID {
		return nil, find.ErrNotFound
	}
	return &o.info, nil
}

func (o one) Stats(context.Context) (find.Stats, error) { return find.Stats{}, nil }

// probing is a fake Source that extends shelf: it returns a fixed result for probes of a publisher, and can report past syncs.
type probing struct {
	shelf
	syncs json.RawMessage
	found Probed
	err   error
}

func (p probing) Publisher(ctx context.Context, id peer.ID) (json.RawMessage, error) {
	status, err := p.shelf.Publisher(ctx, id)
	if status != nil && p.syncs != nil {
		status = p.syncs
	}
	return status, err
}

func (p probing) Probe(context.Context, peer.ID) (Probed, error) { return p.found, p.err }

// TestPageShowsStatusForEachQueryKind checks the text of the provider page for queries by peer ID, advertisement and content.
func TestPageShowsStatusForEachQueryKind(t *testing.T) {
	id, err := peer.Decode(somebody)
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	info := find.ProviderInfo{
		AddrInfo:          peer.AddrInfo{ID: id, Addrs: []multiaddr.Multiaddr{multiaddr.StringCast("/dns/pub.example.com/tcp/443/https")}},
		LastAdvertisement: cid.MustParse(anAd), LastAdvertisementTime: now, Lag: 3,
		LastError: "fetch entries: 404 Not Found", LastErrorTime: now,
	}
	source := probing{shelf: shelf{
		anAd:     {State: Indexed, Indexed: true, IndexedTime: now, Stages: &Stages{Announced: now, Indexed: now.Add(42 * time.Millisecond)}},
		otherAd:  {State: Skipped, Skipped: true, SkippedTime: now, SkipReason: "wrong <b>signature</b>"},
		somebody: {Time: now},
	}}
	unknown := "bafkreifzjut3te7nhyekklss27nh3k72ysco7y32koao5eei66wof36n5e"
	lately := now.UTC().Truncate(indexPeriod).Format(time.RFC3339)
	before := now.UTC().Truncate(indexPeriod).Add(-indexPeriod).Format(time.RFC3339)
	source.syncs = json.RawMessage(`{"ScanHistory":[{"StartTime":"` + lately + `"}],"IndexTimes":[{"Start":"` + lately + `","Ads":3,"Last":0.42,"Longest":1.3},{"Start":"` + before + `","Ads":1,"Last":0.9,"Longest":0.9}],
		"Refused":[{"Ad":"` + otherAd + `","Time":"` + lately + `","Reason":"signed by A, which may not publish for provider B"}]}`)
	for _, tc := range []struct {
		method, key string
		found       Probed
		err         error
		status      int
		want        []string
	}{
		{"GET", somebody, Probed{}, nil, 200, []string{"The content of 3 advertisements cannot be fetched", "pub.example.com", anAd, "Last sync", "Not fetched", "The last error: fetch entries: 404 Not Found",
			"420 ms; at most 1.3 s in the last week", "<figcaption>max 1.3 s<", "provider&#39;s own key"}},
		{"GET", anAd, Probed{}, nil, 200, []string{"It was indexed", "42 ms after its announce"}},
		{"GET", otherAd, Probed{}, nil, 200, []string{"refused it", "wrong &lt;b&gt;signature"}},
		{"GET", content, Probed{}, nil, 200, []string{"Clients find it", `href="../?q=` + content}},
		{"GET", "ipfs:%2F%2F" + content, Probed{}, nil, 200, []string{"Clients find it"}},
		{"GET", unknown, Probed{}, nil, 404, []string{"No provider is known", "look up the provider"}},
		{"GET", "12D3KooWPjceQrSwdWXPyLLeABRXmuqt69Rg3sBYbU1Nft9HyQ6X", Probed{}, nil, 404, []string{"No indexer knows this peer"}},
		{"GET", "nonsense", Probed{}, nil, 400, []string{"nonsense"}},
		{"GET", strings.Repeat("b", 600), Probed{}, nil, 400, []string{"too long"}},
		{"GET", "", Probed{}, nil, 200, []string{"<form"}},
		{"POST", somebody, Probed{OK: true}, nil, 200, []string{"can fetch its chain"}},
		{"POST", somebody, Probed{Problem: "refused"}, nil, 200, []string{"refuses connections"}},
		{"POST", somebody, Probed{Problem: "new-kind"}, nil, 200, []string{"new kind"}},
		{"POST", somebody, Probed{}, ErrTooSoon, 200, []string{"within the last minute"}},
		{"POST", somebody, Probed{}, errors.New("10.0.0.1 said no"), 200, []string{"No indexer of the pool responded"}},
	} {
		source.found, source.err = tc.found, tc.err
		w := httptest.NewRecorder()
		NewPage(one{info}, source).ServeHTTP(w, httptest.NewRequest(tc.method, PagePath+tc.key, nil))
		if w.Code != tc.status {
			t.Errorf("%s %s: status %d, want %d", tc.method, tc.key, w.Code, tc.status)
		}
		for _, want := range tc.want {
			if !strings.Contains(w.Body.String(), want) {
				t.Errorf("%s %s: no %q in\n%s", tc.method, tc.key, want, w.Body)
			}
		}
		if strings.Contains(w.Body.String(), "10.0.0.1") {
			t.Errorf("%s %s: tells what a server in the pool's network said", tc.method, tc.key)
		}
	}
	w := httptest.NewRecorder()
	NewPage(one{info}, source).ServeHTTP(w, httptest.NewRequest(http.MethodGet, PagePath+"?q=+"+somebody, nil))
	if at := w.Header().Get("Location"); w.Code != http.StatusSeeOther || at != "./"+somebody {
		t.Errorf("what is typed leads to %d %s", w.Code, at)
	}
}

// patient is a Prober whose Probe method fails if the context's deadline is less than probeTimeout away.
type patient struct{ probing }

func (p patient) Probe(ctx context.Context, _ peer.ID) (Probed, error) {
	if at, ok := ctx.Deadline(); ok && time.Until(at) < probeTimeout {
		return Probed{}, context.DeadlineExceeded
	}
	return Probed{Problem: "timeout"}, nil
}

// TestPageWaitsForProbeTimeout checks that the page waits long enough for a probe that runs until its timeout.
func TestPageWaitsForProbeTimeout(t *testing.T) {
	w := httptest.NewRecorder()
	NewPage(one{}, patient{}).ServeHTTP(w, httptest.NewRequest(http.MethodPost, PagePath+somebody, nil))
	if !strings.Contains(w.Body.String(), "open its port in the firewall") {
		t.Errorf("no remedy in\n%s", w.Body)
	}
	if probeTimeout+2*queryTimeout >= api.WriteTimeout {
		t.Error("the server gives up before the page is written")
	}
}

// TestPageOpensWhileIndexerHangs checks that the page shows the available results within a second, and names the missing indexer.
// A follow-up request from the browser then waits for that indexer.
func TestPageOpensWhileIndexerHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := NewPool(func() []Indexer { return []Indexer{{Find: "http://hung:3000"}, {Find: "http://well:3000"}} }, &http.Client{
			Transport: roundTripper(func(r *http.Request) (*http.Response, error) {
				w := httptest.NewRecorder()
				if r.URL.Host == "hung:3000" {
					<-r.Context().Done()
					return nil, r.Context().Err()
				}
				if !strings.HasPrefix(r.URL.Path, Path) {
					http.NotFound(w, r)
					return w.Result(), nil
				}
				w.Body.WriteString(`{"ScanHistory":[{"StartTime":"2026-01-02T03:04:05Z"}]}`)
				return w.Result(), nil
			}),
		})
		for query, longest := range map[string]time.Duration{"": time.Second, "?" + waitQuery: 2 * queryTimeout} {
			w, start := httptest.NewRecorder(), time.Now()
			NewPage(one{}, pool).ServeHTTP(w, httptest.NewRequest(http.MethodGet, PagePath+somebody+query, nil))
			if took := time.Since(start); took > longest {
				t.Errorf("%q took %v", query, took)
			}
			first := query == ""
			if !strings.Contains(w.Body.String(), "Last sync") || strings.Contains(w.Body.String(), "Waiting for an indexer") != first || (w.Header().Get("Refresh") != "") != first ||
				strings.Contains(w.Body.String(), "did not respond.") == first || strings.Contains(w.Body.String(), "hung:3000") {
				t.Errorf("%q: %v %s", query, w.Header(), w.Body)
			}
		}
		time.Sleep(2 * queryTimeout) // requests to the hung indexer run until their deadline
	})
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// TestPageHasRemedyForEachProblem checks that the page has a remedy for every problem that a probe can report.
func TestPageHasRemedyForEachProblem(t *testing.T) {
	code, err := os.ReadFile("../../../ingest/ipnisync/ipnihttp/problem.go")
	if err != nil {
		t.Fatal(err)
	}
	found := regexp.MustCompile(`Problem = "([a-z-]+)"`).FindAllSubmatch(code, -1)
	if len(found) != len(remedies) {
		t.Errorf("%d problems and %d remedies", len(found), len(remedies))
	}
	for _, m := range found {
		if remedies[string(m[1])] == "" {
			t.Errorf("no remedy for %s", m[1])
		}
	}
}

// TestPageShowsOverduePollAsImminent checks that the time of the next poll is shown as "in a moment" if that time has already passed.
func TestPageShowsOverduePollAsImminent(t *testing.T) {
	if got := formatDueTime(time.Now().Add(-3 * time.Second)); got != "in a moment" {
		t.Errorf("the next visit is %s", got)
	}
	if got := formatDueTime(time.Now().Add(time.Hour + time.Minute)); !strings.HasPrefix(got, "1 hour from now (") {
		t.Errorf("the next visit is %s", got)
	}
}

// failing is a Finder whose provider lookups fail.
type failing struct{ one }

func (failing) Provider(context.Context, peer.ID) (*find.ProviderInfo, error) {
	return nil, find.ErrUnavailable
}

// meeting is both a Finder and a Source. Its Provider and Publisher methods each block until the other has been called, so they succeed
// only if they are called concurrently.
type meeting struct {
	one
	shelf
	asked, told chan struct{}
}

func (m meeting) Provider(ctx context.Context, _ peer.ID) (*find.ProviderInfo, error) {
	close(m.asked)
	select {
	case <-m.told:
		return nil, find.ErrNotFound
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (m meeting) Publisher(context.Context, peer.ID) (json.RawMessage, error) {
	<-m.asked
	close(m.told)
	return nil, nil
}

// TestPageQueriesBothSourcesConcurrently checks that the Finder and the Source are queried concurrently, because each may wait for an
// unresponsive indexer.
func TestPageQueriesBothSourcesConcurrently(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	m := meeting{asked: make(chan struct{}), told: make(chan struct{})}
	if r, status := Explain(ctx, m, m, somebody); status != http.StatusNotFound {
		t.Errorf("%d %+v", status, r)
	}
}

// TestPageDoesNotReportFailedLookupAsUnknownProvider checks that a failed lookup is not reported as an unknown provider.
func TestPageDoesNotReportFailedLookupAsUnknownProvider(t *testing.T) {
	if r, status := Explain(t.Context(), failing{}, shelf{}, somebody); status != http.StatusServiceUnavailable || r.Partial == "" {
		t.Errorf("%d %+v", status, r)
	}
}
