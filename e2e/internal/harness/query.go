package harness

import (
	"bufio"
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/ingest/schema"
)

// Workers is the number of concurrent lookups.
const Workers = 16

const (
	AsJSON   = "application/json"
	AsNDJSON = "application/x-ndjson"
)

// Answer is an HTTP response whose body has been read completely.
type Answer struct {
	Status int
	Header http.Header // the response's headers and trailers
	Body   []byte
}

// Get sends a GET request.
func Get(url, accept string) (Answer, error) {
	req, err := http.NewRequest(http.MethodGet, url, nil)
	if err != nil {
		return Answer{}, err
	}
	if accept != "" {
		req.Header.Set("Accept", accept)
	}
	return Do(req)
}

// Do sends a request, and reads the whole response.
func Do(req *http.Request) (Answer, error) {
	resp, err := Client.Do(req)
	if err != nil {
		return Answer{}, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return Answer{}, fmt.Errorf("%s %s: %w", req.Method, req.URL, err)
	}
	h := resp.Header.Clone()
	for name, values := range resp.Trailer {
		h[name] = values
	}
	return Answer{resp.StatusCode, h, body}, nil
}

// MustGet is like Get, but fails the test on error. It must be called from the test's goroutine.
func MustGet(t testing.TB, url, accept string) Answer {
	t.Helper()
	a, err := Get(url, accept)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// Raw returns the CID with the raw codec for a multihash.
func Raw(mh multihash.Multihash) cid.Cid { return cid.NewCidV1(cid.Raw, mh) }

// Holding is a lookup result (provider, context ID and metadata) encoded as a comparable string.
type Holding string

// NewHolding returns the Holding of a record.
func NewHolding(provider peer.ID, contextID, metadata []byte) Holding {
	return Holding(fmt.Sprintf("%s %x %x", provider, contextID, metadata))
}

// FindJSON looks up key with a JSON response. It returns the sorted results, or nil for a 404.
func FindJSON(base string, key cid.Cid) ([]Holding, error) {
	a, err := Get(base+"/cid/"+key.String(), AsJSON)
	if err != nil {
		return nil, err
	}
	if a.Status == http.StatusNotFound {
		return nil, nil
	}
	if err := ExpectOK(a, AsJSON); err != nil {
		return nil, err
	}
	var r find.Response
	if err := json.Unmarshal(a.Body, &r); err != nil {
		return nil, err
	}
	if len(r.MultihashResults) != 1 || !bytes.Equal(r.MultihashResults[0].Multihash, key.Hash()) {
		return nil, fmt.Errorf("answer about another multihash: %s", a.Body)
	}
	return Holdings(r.MultihashResults[0].ProviderResults)
}

// FindNDJSON is like FindJSON with a streaming NDJSON response.
func FindNDJSON(base string, key cid.Cid) ([]Holding, error) {
	a, err := Get(base+"/cid/"+key.String(), AsNDJSON)
	if err != nil {
		return nil, err
	}
	if a.Status == http.StatusNotFound {
		return nil, nil
	}
	if err := ExpectOK(a, AsNDJSON); err != nil {
		return nil, err
	}
	var results []find.ProviderResult
	lines := bufio.NewScanner(bytes.NewReader(a.Body)) // keep the default limit on line length, as deployed clients do
	for lines.Scan() {
		var r find.ProviderResult
		if err := json.Unmarshal(lines.Bytes(), &r); err != nil {
			return nil, fmt.Errorf("line %q: %w", lines.Bytes(), err)
		}
		results = append(results, r)
	}
	if err := lines.Err(); err != nil {
		return nil, err
	}
	return Holdings(results)
}

// ErrUndecided means that a lookup was inconclusive, because an indexer that may have further results did not respond in time.
// The client should retry.
var ErrUndecided = errors.New("undecided")

// ExpectOK returns an error unless the response has status 200 and the given content type.
func ExpectOK(a Answer, contentType string) error {
	if a.Status == http.StatusServiceUnavailable {
		return fmt.Errorf("%w: status %d: %s", ErrUndecided, a.Status, a.Body)
	}
	if a.Status != http.StatusOK {
		return fmt.Errorf("status %d: %s", a.Status, a.Body)
	}
	if got, _, _ := strings.Cut(a.Header.Get("Content-Type"), ";"); got != contentType {
		return fmt.Errorf("content type %q, want %s", got, contentType)
	}
	if p := a.Header.Get(find.HeaderPartial); p != "" {
		return fmt.Errorf("%w: partial answer, missing %s", ErrUndecided, p)
	}
	return nil
}

// Holdings converts the results of a lookup.
func Holdings(results []find.ProviderResult) ([]Holding, error) {
	var out []Holding
	for _, r := range results {
		if r.Provider == nil || len(r.Provider.Addrs) == 0 {
			return nil, errors.New("a result without provider or addresses")
		}
		out = append(out, NewHolding(r.Provider.ID, r.ContextID, r.Metadata))
	}
	slices.Sort(out)
	return out, nil
}

// RoutingRecord is a provider in a delegated-routing answer.
type RoutingRecord struct {
	Schema    string
	ID        peer.ID
	Addrs     []string
	Protocols []string
}

// FindRouting looks up key through the delegated routing API and returns the sorted provider IDs.
func FindRouting(base string, key cid.Cid) ([]peer.ID, error) {
	a, err := Get(base+"/routing/v1/providers/"+key.String(), AsJSON)
	if err != nil {
		return nil, err
	}
	if err := ExpectOK(a, AsJSON); err != nil {
		return nil, err
	}
	var r struct{ Providers []RoutingRecord }
	if err := json.Unmarshal(a.Body, &r); err != nil {
		return nil, err
	}
	var ids []peer.ID
	for _, p := range r.Providers {
		if p.Schema != "peer" || len(p.Addrs) == 0 || len(p.Protocols) == 0 {
			return nil, fmt.Errorf("incomplete record: %s", a.Body)
		}
		ids = append(ids, p.ID)
	}
	slices.Sort(ids)
	return slices.Compact(ids), nil
}

// Index holds the expected lookup results, keyed by the bytes of the multihash. A multihash that must no longer be found has an
// entry with no holdings.
type Index map[string][]Holding

// With adds h to the expected results of mhs and returns x. If h is empty, it records that mhs must not be found.
func (x Index) With(h Holding, mhs []multihash.Multihash) Index {
	for _, mh := range mhs {
		if h == "" {
			x[string(mh)] = nil
		} else {
			x[string(mh)] = append(x[string(mh)], h)
		}
	}
	return x
}

// Drop removes h from the expected results of mhs.
func (x Index) Drop(h Holding, mhs []multihash.Multihash) {
	for _, mh := range mhs {
		x[string(mh)] = slices.DeleteFunc(slices.Clone(x[string(mh)]), func(o Holding) bool { return o == h })
	}
}

// singles is the maximum number of multihashes that index.check looks up one by one, rather than in batches.
const singles = 50

// Some returns an arbitrary subset of x with at most n multihashes.
func (x Index) Some(n int) Index {
	part := make(Index)
	for mh, want := range x {
		if len(part) == n {
			break
		}
		part[mh] = want
	}
	return part
}

// Check returns an error if the results at base differ from x. It looks up a sample of the multihashes individually. If x is
// larger than that sample, it also looks up all of them in batches.
func (x Index) Check(base string) error {
	if len(x) > singles {
		if err := x.CheckBatches(base); err != nil {
			return err
		}
	}
	return x.Some(singles).Each(func(key cid.Cid, want []Holding) error {
		got, err := FindJSON(base, key)
		if err == nil && !slices.Equal(got, want) {
			err = fmt.Errorf("held by %q, want %q", got, want)
		}
		return err
	})
}

// CheckBatches is like Check, but uses batch lookups.
func (x Index) CheckBatches(base string) error {
	c, err := find.NewClient(base, Client)
	if err != nil {
		return err
	}
	for keys := range slices.Chunk(slices.Collect(maps.Keys(x)), find.MaxBatch) {
		mhs := make([]multihash.Multihash, len(keys))
		for n, key := range keys {
			mhs[n] = multihash.Multihash(key)
		}
		b, err := c.FindBatch(context.Background(), mhs)
		if err != nil {
			return err
		}
		if len(b.Missing)+len(b.Unknown) > 0 {
			return fmt.Errorf("%w: %d of %d in a batch, missing %q", ErrUndecided, len(b.Unknown), len(mhs), b.Missing)
		}
		found := make(map[string][]Holding, len(mhs))
		for _, r := range b.Results {
			if found[string(r.Multihash)], err = Holdings(r.ProviderResults); err != nil {
				return err
			}
		}
		for _, mh := range mhs {
			if got, want := found[string(mh)], sorted(x[string(mh)]); !slices.Equal(got, want) {
				return fmt.Errorf("%s in a batch: held by %q, want %q", Raw(mh), got, want)
			}
		}
	}
	return nil
}

// sorted returns a sorted copy of held without duplicates, for comparison with a response.
func sorted(held []Holding) []Holding {
	held = slices.Clone(held)
	slices.Sort(held)
	return slices.Compact(held)
}

// Each calls ask concurrently for every multihash in x, passing its CID and its sorted expected results.
func (x Index) Each(ask func(key cid.Cid, want []Holding) error) error {
	g := new(errgroup.Group)
	g.SetLimit(Workers)
	for mh, want := range x {
		g.Go(func() error {
			key := Raw(multihash.Multihash(mh))
			if err := ask(key, sorted(want)); err != nil {
				return fmt.Errorf("%s: %w", key, err)
			}
			return nil
		})
	}
	return g.Wait()
}

// MustFind fails the test unless lookups at the URL base return exactly the results in x. It does not retry.
func (x Index) MustFind(t testing.TB, base, when string) {
	t.Helper()
	if err := x.Check(base); err != nil {
		t.Fatalf("%s: %v", when, err)
	}
}

// adStatus is the status that an indexer reports for an ad.
type adStatus struct {
	Ad      string
	Indexed bool
	Verdict string
	Reason  string
}

// GetAdStatus asks what has become of an advertisement.
func GetAdStatus(ingest string, ad cid.Cid) (s adStatus, err error) {
	a, err := Get(ingest+"/sync/status/ad/"+ad.String(), "")
	if err != nil {
		return s, err
	}
	if a.Status != http.StatusOK {
		return s, fmt.Errorf("status of ad %s: %d %s", ad, a.Status, a.Body)
	}
	if err := json.Unmarshal(a.Body, &s); err != nil {
		return s, err
	}
	if s.Ad != ad.String() {
		return s, fmt.Errorf("status of ad %s names %s", ad, s.Ad)
	}
	return s, nil
}

// Indexing is the timeout for indexing an ad. If a fetch times out, as it can on a busy machine, the indexer retries the ad after
// a minute.
const Indexing = 3 * Patience

// UntilIndexed waits until the indexer reports that the ad is durably indexed.
func UntilIndexed(t testing.TB, ingest string, ad cid.Cid) {
	t.Helper()
	Within(t, Indexing, "ad "+ad.String()+" indexed", func() error {
		s, err := GetAdStatus(ingest, ad)
		if err == nil && !s.Indexed {
			err = fmt.Errorf("status %+v", s)
		}
		return err
	})
}

// UntilDone waits until every ad of the chain is durably indexed or has another final outcome. It checks each ad, because the
// head may not be the last to finish if the chain contains invalid ads.
func UntilDone(t testing.TB, ingest string, c *Chain) {
	t.Helper()
	for link := c.Head; link.Defined(); {
		block, err := c.Mem.Block(t.Context(), link)
		if err != nil {
			t.Fatal(err)
		}
		ad, err := schema.DecodeAdvertisement(link, block)
		if err != nil {
			t.Fatal(err)
		}
		Within(t, Indexing, "ad "+link.String()+" done", func() error {
			s, err := GetAdStatus(ingest, link)
			if err == nil && !s.Indexed && s.Verdict != "rejected" && s.Verdict != "skipped-frozen" && s.Verdict != "marked-done" {
				err = fmt.Errorf("status %+v", s)
			}
			return err
		})
		link = ad.PreviousID
	}
}

// UntilJudged waits until an ad has an outcome, or until the indexer gives a reason why it is still pending.
func UntilJudged(t testing.TB, ingest string, ad cid.Cid) {
	t.Helper()
	Eventually(t, "ad "+ad.String()+" judged", func() error {
		s, err := GetAdStatus(ingest, ad)
		if err == nil && s.Verdict == "pending" && s.Reason == "" {
			err = fmt.Errorf("status %+v", s)
		}
		return err
	})
}

// ProviderInfo returns the response to GET /providers/{id}, or nil if the provider is unknown.
func ProviderInfo(t testing.TB, base string, id peer.ID) *find.ProviderInfo {
	t.Helper()
	c, err := find.NewClient(base, Client)
	if err != nil {
		t.Fatal(err)
	}
	info, err := c.Provider(t.Context(), id)
	if err != nil && !errors.Is(err, find.ErrNotFound) {
		t.Fatal(err)
	}
	return info
}

// Unbase64 decodes base64 text.
func Unbase64(t testing.TB, s string) []byte {
	t.Helper()
	b, err := base64.StdEncoding.DecodeString(s)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// SyncEnded returns nil if a sync of the publisher has finished, successfully or not, and none is in progress.
func SyncEnded(ix *Indexer, publisher peer.ID) error {
	a, err := Get(ix.Ingest+"/sync/status/"+publisher.String(), "")
	if err != nil {
		return err
	}
	var s struct{ Scan, ScanHistory json.RawMessage }
	if a.Status != http.StatusOK {
		return fmt.Errorf("sync status: %d %s", a.Status, a.Body)
	}
	if err := json.Unmarshal(a.Body, &s); err != nil {
		return err
	}
	if s.Scan != nil || s.ScanHistory == nil {
		return fmt.Errorf("sync status %s", a.Body)
	}
	return nil
}

// AwaitAds sends one long-polling request for the status of the ads, and returns their states separated by spaces. It uses the batch API if
// there is more than one ad.
func AwaitAds(base, wait string, ads ...cid.Cid) (string, error) {
	req, err := http.NewRequest(http.MethodGet, base+"/sync/status/ad/"+ads[0].String()+"?wait="+wait, nil)
	if len(ads) > 1 {
		var texts []string
		for _, ad := range ads {
			texts = append(texts, ad.String())
		}
		body := `{"Ads":["` + strings.Join(texts, `","`) + `"]}`
		req, err = http.NewRequest(http.MethodPost, base+"/sync/status/ad?wait="+wait, strings.NewReader(body))
	}
	if err != nil {
		return "", err
	}
	a, err := Do(req)
	if err != nil {
		return "", err
	}
	var got struct {
		State    string
		Statuses []struct{ State string }
	}
	if err := json.Unmarshal(a.Body, &got); err != nil || a.Header.Get("Cache-Control") != "no-store" {
		return "", fmt.Errorf("got %d %v %s, want JSON with no-store", a.Status, a.Header, a.Body)
	}
	for _, status := range got.Statuses {
		got.State += " " + status.State
	}
	return strings.TrimSpace(got.State), nil
}

// MetricIs returns an error unless a daemon's metric has the given value.
func MetricIs(base, name string, want int) error {
	a, err := Get(base+"/metrics", "")
	if err == nil && !strings.Contains(string(a.Body), fmt.Sprintf("\n%s %d\n", name, want)) {
		err = errors.New("it is not so")
	}
	return err
}

// Miss looks up mh, which no indexer has, and returns an error if the response does not have the given status and partial-result header.
// The last argument is a substring that the header must contain. If that argument is empty, the header must be absent.
func Miss(base string, mh multihash.Multihash, status int, missing string) error {
	a, err := Get(base+"/multihash/"+mh.B58String(), AsJSON)
	if err == nil && (a.Status != status || !strings.Contains(a.Header.Get(find.HeaderPartial), missing) || missing == "" && a.Header.Get(find.HeaderPartial) != "") {
		err = fmt.Errorf("%d, missing %q; want %d, missing %q", a.Status, a.Header.Get(find.HeaderPartial), status, missing)
	}
	return err
}

// Questions returns the path and Accept header of every kind of lookup for mh.
func Questions(mh multihash.Multihash) [][2]string {
	key := Raw(mh).String()
	return [][2]string{
		{"/cid/" + key, AsJSON},
		{"/cid/" + key, AsNDJSON},
		{"/multihash/" + mh.B58String(), AsJSON},
		{"/routing/v1/providers/" + key, AsJSON},
		{"/routing/v1/providers/" + key, AsNDJSON},
	}
}

// askAll sends every kind of lookup for mhs and checks each response with judge. The lookups run concurrently, because each may
// have to wait for an unavailable indexer.
func askAll(t *testing.T, base string, mhs []multihash.Multihash, judge func(path string, a Answer) error) {
	t.Helper()
	g := new(errgroup.Group)
	for _, mh := range mhs {
		for _, q := range Questions(mh) {
			g.Go(func() error {
				a, err := Get(base+q[0], q[1])
				if err == nil {
					err = judge(q[0], a)
				}
				if err != nil {
					return fmt.Errorf("%s as %s: %w", q[0], q[1], err)
				}
				return nil
			})
		}
	}
	if err := g.Wait(); err != nil {
		t.Error(err)
	}
}

// KnownIsPartial checks lookups for content on an available indexer while another indexer is unavailable. Every kind of lookup
// must return results, name the missing indexer, and forbid caching.
func KnownIsPartial(t *testing.T, base string, mhs []multihash.Multihash, missing string) {
	t.Helper()
	askAll(t, base, mhs, func(_ string, a Answer) error {
		switch {
		case a.Status != http.StatusOK || len(a.Body) == 0:
			return fmt.Errorf("status %d, want 200: %s", a.Status, a.Body)
		case !strings.Contains(a.Header.Get(find.HeaderPartial), missing):
			return fmt.Errorf("%s is %q, want %s in it", find.HeaderPartial, a.Header.Get(find.HeaderPartial), missing)
		case a.Header.Get("Cache-Control") != "no-store":
			return fmt.Errorf("Cache-Control %q, want no-store", a.Header.Get("Cache-Control"))
		}
		return nil
	})
}

// Metric returns the sum of the series whose lines start with name.
func Metric(t *testing.T, page []byte, name string) (sum float64) {
	t.Helper()
	for lines := bufio.NewScanner(bytes.NewReader(page)); lines.Scan(); {
		line, ok := strings.CutPrefix(lines.Text(), name)
		if !ok {
			continue
		}
		v, err := strconv.ParseFloat(line[strings.LastIndexByte(line, ' ')+1:], 64)
		if err != nil {
			t.Fatalf("metric %s: %v", lines.Text(), err)
		}
		sum += v
	}
	return sum
}

// benchPoll is the minimum interval at which UntilDurable polls the indexer. In a long run, the interval grows to the elapsed time
// divided by benchLooks.
const (
	benchPoll  = 5 * time.Millisecond
	benchLooks = 200
)

// UntilDurable waits until all advertisements up to the head of c are durable. It has no overall timeout, and fails only if ingest stops
// making progress. To keep the load on the indexer low, it asks for the overall progress only after the oldest ad and the head are both
// indexed, or when it is time to check for a stall.
func UntilDurable(t *testing.T, ix *Indexer, c *Chain, oldest cid.Cid) {
	t.Helper()
	start := time.Now()
	timer := time.NewTimer(0)
	defer timer.Stop()
	var last admin.Progress
	moved := start
	for ends := []cid.Cid{oldest, c.Head}; ; {
		for len(ends) > 0 && isIndexed(t, ix, ends[0]) {
			ends = ends[1:]
		}
		if len(ends) == 0 || time.Since(moved) > Patience {
			p, err := ix.API().Progress(t.Context(), c.ID)
			if err != nil && !errors.Is(err, admin.ErrNotFound) {
				t.Fatal(err)
			}
			if p.Durable == c.Head.String() {
				return
			}
			if p.Durable != last.Durable || p.Above != last.Above || p.Pending != last.Pending {
				last, moved = p, time.Now()
			}
			if time.Since(moved) > Patience {
				t.Fatalf("nothing goes on: %+v; see %s", p, ix.Stderr)
			}
		}
		timer.Reset(max(benchPoll, time.Since(start)/benchLooks))
		<-timer.C
	}
}

func isIndexed(t *testing.T, ix *Indexer, ad cid.Cid) bool {
	t.Helper()
	st, err := GetAdStatus(ix.Ingest, ad)
	if err != nil {
		t.Fatal(err)
	}
	return st.Indexed
}
