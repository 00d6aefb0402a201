package e2e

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
	"strings"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/ingest/schema"
)

// workers is the number of concurrent lookups.
const workers = 16

const (
	asJSON   = "application/json"
	asNDJSON = "application/x-ndjson"
)

// answer is an HTTP response whose body has been read completely.
type answer struct {
	status int
	header http.Header // the response's headers and trailers
	body   []byte
}

// get sends a GET request.
func get(url, accept string) (answer, error) {
	req, err := http.NewRequest(http.MethodGet, url, nil)
	if err != nil {
		return answer{}, err
	}
	if accept != "" {
		req.Header.Set("Accept", accept)
	}
	return do(req)
}

func do(req *http.Request) (answer, error) {
	resp, err := client.Do(req)
	if err != nil {
		return answer{}, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return answer{}, fmt.Errorf("%s %s: %w", req.Method, req.URL, err)
	}
	h := resp.Header.Clone()
	for name, values := range resp.Trailer {
		h[name] = values
	}
	return answer{resp.StatusCode, h, body}, nil
}

// mustGet is like get, but fails the test on error. It must be called from the test's goroutine.
func mustGet(t testing.TB, url, accept string) answer {
	t.Helper()
	a, err := get(url, accept)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// raw returns the CID with the raw codec for a multihash.
func raw(mh multihash.Multihash) cid.Cid { return cid.NewCidV1(cid.Raw, mh) }

// holding is a lookup result (provider, context ID and metadata) encoded as a comparable string.
type holding string

func newHolding(provider peer.ID, contextID, metadata []byte) holding {
	return holding(fmt.Sprintf("%s %x %x", provider, contextID, metadata))
}

// findJSON looks up key with a JSON response. It returns the sorted results, or nil for a 404.
func findJSON(base string, key cid.Cid) ([]holding, error) {
	a, err := get(base+"/cid/"+key.String(), asJSON)
	if err != nil {
		return nil, err
	}
	if a.status == http.StatusNotFound {
		return nil, nil
	}
	if err := expectOK(a, asJSON); err != nil {
		return nil, err
	}
	var r find.Response
	if err := json.Unmarshal(a.body, &r); err != nil {
		return nil, err
	}
	if len(r.MultihashResults) != 1 || !bytes.Equal(r.MultihashResults[0].Multihash, key.Hash()) {
		return nil, fmt.Errorf("answer about another multihash: %s", a.body)
	}
	return holdings(r.MultihashResults[0].ProviderResults)
}

// findNDJSON is like findJSON with a streaming NDJSON response.
func findNDJSON(base string, key cid.Cid) ([]holding, error) {
	a, err := get(base+"/cid/"+key.String(), asNDJSON)
	if err != nil {
		return nil, err
	}
	if a.status == http.StatusNotFound {
		return nil, nil
	}
	if err := expectOK(a, asNDJSON); err != nil {
		return nil, err
	}
	var results []find.ProviderResult
	lines := bufio.NewScanner(bytes.NewReader(a.body)) // keep the default limit on line length, as deployed clients do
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
	return holdings(results)
}

// errUndecided means that a lookup was inconclusive, because an indexer that may have further results did not respond in time.
// The client should retry.
var errUndecided = errors.New("undecided")

func expectOK(a answer, contentType string) error {
	if a.status == http.StatusServiceUnavailable {
		return fmt.Errorf("%w: status %d: %s", errUndecided, a.status, a.body)
	}
	if a.status != http.StatusOK {
		return fmt.Errorf("status %d: %s", a.status, a.body)
	}
	if got, _, _ := strings.Cut(a.header.Get("Content-Type"), ";"); got != contentType {
		return fmt.Errorf("content type %q, want %s", got, contentType)
	}
	if p := a.header.Get(find.HeaderPartial); p != "" {
		return fmt.Errorf("%w: partial answer, missing %s", errUndecided, p)
	}
	return nil
}

func holdings(results []find.ProviderResult) ([]holding, error) {
	var out []holding
	for _, r := range results {
		if r.Provider == nil || len(r.Provider.Addrs) == 0 {
			return nil, errors.New("a result without provider or addresses")
		}
		out = append(out, newHolding(r.Provider.ID, r.ContextID, r.Metadata))
	}
	slices.Sort(out)
	return out, nil
}

// routingRecord is a provider in a delegated-routing answer.
type routingRecord struct {
	Schema    string
	ID        peer.ID
	Addrs     []string
	Protocols []string
}

// findRouting looks up key through the delegated routing API and returns the sorted provider IDs.
func findRouting(base string, key cid.Cid) ([]peer.ID, error) {
	a, err := get(base+"/routing/v1/providers/"+key.String(), asJSON)
	if err != nil {
		return nil, err
	}
	if err := expectOK(a, asJSON); err != nil {
		return nil, err
	}
	var r struct{ Providers []routingRecord }
	if err := json.Unmarshal(a.body, &r); err != nil {
		return nil, err
	}
	var ids []peer.ID
	for _, p := range r.Providers {
		if p.Schema != "peer" || len(p.Addrs) == 0 || len(p.Protocols) == 0 {
			return nil, fmt.Errorf("incomplete record: %s", a.body)
		}
		ids = append(ids, p.ID)
	}
	slices.Sort(ids)
	return slices.Compact(ids), nil
}

// index holds the expected lookup results, keyed by the bytes of the multihash. A multihash that must no longer be found has an
// entry with no holdings.
type index map[string][]holding

// with adds h to the expected results of mhs and returns x. If h is empty, it records that mhs must not be found.
func (x index) with(h holding, mhs []multihash.Multihash) index {
	for _, mh := range mhs {
		if h == "" {
			x[string(mh)] = nil
		} else {
			x[string(mh)] = append(x[string(mh)], h)
		}
	}
	return x
}

// drop removes h from the expected results of mhs.
func (x index) drop(h holding, mhs []multihash.Multihash) {
	for _, mh := range mhs {
		x[string(mh)] = slices.DeleteFunc(slices.Clone(x[string(mh)]), func(o holding) bool { return o == h })
	}
}

// singles is the maximum number of multihashes that index.check looks up one by one, rather than in batches.
const singles = 50

// some returns an arbitrary subset of x with at most n multihashes.
func (x index) some(n int) index {
	part := make(index)
	for mh, want := range x {
		if len(part) == n {
			break
		}
		part[mh] = want
	}
	return part
}

// check returns an error if the results at base differ from x. It looks up a sample of the multihashes individually. If x is
// larger than that sample, it also looks up all of them in batches.
func (x index) check(base string) error {
	if len(x) > singles {
		if err := x.checkBatches(base); err != nil {
			return err
		}
	}
	return x.some(singles).each(func(key cid.Cid, want []holding) error {
		got, err := findJSON(base, key)
		if err == nil && !slices.Equal(got, want) {
			err = fmt.Errorf("held by %q, want %q", got, want)
		}
		return err
	})
}

func (x index) checkBatches(base string) error {
	c, err := find.NewClient(base, client)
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
			return fmt.Errorf("%w: %d of %d in a batch, missing %q", errUndecided, len(b.Unknown), len(mhs), b.Missing)
		}
		found := make(map[string][]holding, len(mhs))
		for _, r := range b.Results {
			if found[string(r.Multihash)], err = holdings(r.ProviderResults); err != nil {
				return err
			}
		}
		for _, mh := range mhs {
			if got, want := found[string(mh)], sorted(x[string(mh)]); !slices.Equal(got, want) {
				return fmt.Errorf("%s in a batch: held by %q, want %q", raw(mh), got, want)
			}
		}
	}
	return nil
}

// sorted returns a sorted copy of held without duplicates, for comparison with a response.
func sorted(held []holding) []holding {
	held = slices.Clone(held)
	slices.Sort(held)
	return slices.Compact(held)
}

// each calls ask concurrently for every multihash in x, passing its CID and its sorted expected results.
func (x index) each(ask func(key cid.Cid, want []holding) error) error {
	g := new(errgroup.Group)
	g.SetLimit(workers)
	for mh, want := range x {
		g.Go(func() error {
			key := raw(multihash.Multihash(mh))
			if err := ask(key, sorted(want)); err != nil {
				return fmt.Errorf("%s: %w", key, err)
			}
			return nil
		})
	}
	return g.Wait()
}

// mustFind fails the test unless lookups at the URL base return exactly the results in x. It does not retry.
func (x index) mustFind(t testing.TB, base, when string) {
	t.Helper()
	if err := x.check(base); err != nil {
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

func getAdStatus(ingest string, ad cid.Cid) (s adStatus, err error) {
	a, err := get(ingest+"/sync/status/ad/"+ad.String(), "")
	if err != nil {
		return s, err
	}
	if a.status != http.StatusOK {
		return s, fmt.Errorf("status of ad %s: %d %s", ad, a.status, a.body)
	}
	if err := json.Unmarshal(a.body, &s); err != nil {
		return s, err
	}
	if s.Ad != ad.String() {
		return s, fmt.Errorf("status of ad %s names %s", ad, s.Ad)
	}
	return s, nil
}

// indexing is the timeout for indexing an ad. If a fetch times out, as it can on a busy machine, the indexer retries the ad after
// a minute.
const indexing = 3 * patience

// untilIndexed waits until the indexer reports that the ad is durably indexed.
func untilIndexed(t testing.TB, ingest string, ad cid.Cid) {
	t.Helper()
	within(t, indexing, "ad "+ad.String()+" indexed", func() error {
		s, err := getAdStatus(ingest, ad)
		if err == nil && !s.Indexed {
			err = fmt.Errorf("status %+v", s)
		}
		return err
	})
}

// untilDone waits until every ad of the chain is durably indexed or has another final outcome. It checks each ad, because the
// head may not be the last to finish if the chain contains invalid ads.
func untilDone(t testing.TB, ingest string, c *chain) {
	t.Helper()
	for link := c.head; link.Defined(); {
		block, err := c.mem.Block(t.Context(), link)
		if err != nil {
			t.Fatal(err)
		}
		ad, err := schema.DecodeAdvertisement(link, block)
		if err != nil {
			t.Fatal(err)
		}
		within(t, indexing, "ad "+link.String()+" done", func() error {
			s, err := getAdStatus(ingest, link)
			if err == nil && !s.Indexed && s.Verdict != "rejected" && s.Verdict != "skipped-frozen" && s.Verdict != "marked-done" {
				err = fmt.Errorf("status %+v", s)
			}
			return err
		})
		link = ad.PreviousID
	}
}

// untilJudged waits until an ad has an outcome, or until the indexer gives a reason why it is still pending.
func untilJudged(t testing.TB, ingest string, ad cid.Cid) {
	t.Helper()
	eventually(t, "ad "+ad.String()+" judged", func() error {
		s, err := getAdStatus(ingest, ad)
		if err == nil && s.Verdict == "pending" && s.Reason == "" {
			err = fmt.Errorf("status %+v", s)
		}
		return err
	})
}

// providerInfo returns the response to GET /providers/{id}, or nil if the provider is unknown.
func providerInfo(t testing.TB, base string, id peer.ID) *find.ProviderInfo {
	t.Helper()
	c, err := find.NewClient(base, client)
	if err != nil {
		t.Fatal(err)
	}
	info, err := c.Provider(t.Context(), id)
	if err != nil && !errors.Is(err, find.ErrNotFound) {
		t.Fatal(err)
	}
	return info
}

func unbase64(t testing.TB, s string) []byte {
	t.Helper()
	b, err := base64.StdEncoding.DecodeString(s)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// syncEnded returns nil if a sync of the publisher has finished, successfully or not, and none is in progress.
func syncEnded(ix *indexer, publisher peer.ID) error {
	a, err := get(ix.Ingest+"/sync/status/"+publisher.String(), "")
	if err != nil {
		return err
	}
	var s struct{ Scan, ScanHistory json.RawMessage }
	if a.status != http.StatusOK {
		return fmt.Errorf("sync status: %d %s", a.status, a.body)
	}
	if err := json.Unmarshal(a.body, &s); err != nil {
		return err
	}
	if s.Scan != nil || s.ScanHistory == nil {
		return fmt.Errorf("sync status %s", a.body)
	}
	return nil
}

// awaitAds sends one long-polling request for the status of the ads, and returns their states separated by spaces. It uses the batch API if
// there is more than one ad.
func awaitAds(base, wait string, ads ...cid.Cid) (string, error) {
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
	a, err := do(req)
	if err != nil {
		return "", err
	}
	var got struct {
		State    string
		Statuses []struct{ State string }
	}
	if err := json.Unmarshal(a.body, &got); err != nil || a.header.Get("Cache-Control") != "no-store" {
		return "", fmt.Errorf("got %d %v %s, want JSON with no-store", a.status, a.header, a.body)
	}
	for _, status := range got.Statuses {
		got.State += " " + status.State
	}
	return strings.TrimSpace(got.State), nil
}

func metricIs(base, name string, want int) error {
	a, err := get(base+"/metrics", "")
	if err == nil && !strings.Contains(string(a.body), fmt.Sprintf("\n%s %d\n", name, want)) {
		err = errors.New("it is not so")
	}
	return err
}

// miss looks up mh, which no indexer has, and returns an error if the response does not have the given status and partial-result header.
// The last argument is a substring that the header must contain. If that argument is empty, the header must be absent.
func miss(base string, mh multihash.Multihash, status int, missing string) error {
	a, err := get(base+"/multihash/"+mh.B58String(), asJSON)
	if err == nil && (a.status != status || !strings.Contains(a.header.Get(find.HeaderPartial), missing) || missing == "" && a.header.Get(find.HeaderPartial) != "") {
		err = fmt.Errorf("%d, missing %q; want %d, missing %q", a.status, a.header.Get(find.HeaderPartial), status, missing)
	}
	return err
}

// questions returns the path and Accept header of every kind of lookup for mh.
func questions(mh multihash.Multihash) [][2]string {
	key := raw(mh).String()
	return [][2]string{
		{"/cid/" + key, asJSON},
		{"/cid/" + key, asNDJSON},
		{"/multihash/" + mh.B58String(), asJSON},
		{"/routing/v1/providers/" + key, asJSON},
		{"/routing/v1/providers/" + key, asNDJSON},
	}
}

// askAll sends every kind of lookup for mhs and checks each response with judge. The lookups run concurrently, because each may
// have to wait for an unavailable indexer.
func askAll(t *testing.T, base string, mhs []multihash.Multihash, judge func(path string, a answer) error) {
	t.Helper()
	g := new(errgroup.Group)
	for _, mh := range mhs {
		for _, q := range questions(mh) {
			g.Go(func() error {
				a, err := get(base+q[0], q[1])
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

// knownIsPartial checks lookups for content on an available indexer while another indexer is unavailable. Every kind of lookup
// must return results, name the missing indexer, and forbid caching.
func knownIsPartial(t *testing.T, base string, mhs []multihash.Multihash, missing string) {
	t.Helper()
	askAll(t, base, mhs, func(_ string, a answer) error {
		switch {
		case a.status != http.StatusOK || len(a.body) == 0:
			return fmt.Errorf("status %d, want 200: %s", a.status, a.body)
		case !strings.Contains(a.header.Get(find.HeaderPartial), missing):
			return fmt.Errorf("%s is %q, want %s in it", find.HeaderPartial, a.header.Get(find.HeaderPartial), missing)
		case a.header.Get("Cache-Control") != "no-store":
			return fmt.Errorf("Cache-Control %q, want no-store", a.header.Get("Cache-Control"))
		}
		return nil
	})
}
