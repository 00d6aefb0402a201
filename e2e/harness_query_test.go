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

// workers is how many questions are asked at once.
const workers = 16

const (
	asJSON   = "application/json"
	asNDJSON = "application/x-ndjson"
)

// answer is an HTTP answer, read to its end.
type answer struct {
	status int
	header http.Header // trailers included
	body   []byte
}

// get asks for a URL.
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

// mustGet is get for the test's goroutine.
func mustGet(t testing.TB, url, accept string) answer {
	t.Helper()
	a, err := get(url, accept)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// raw is a multihash as a CID.
func raw(mh multihash.Multihash) cid.Cid { return cid.NewCidV1(cid.Raw, mh) }

// holding is one way to get a multihash, as comparable text.
type holding string

func newHolding(provider peer.ID, contextID, metadata []byte) holding {
	return holding(fmt.Sprintf("%s %x %x", provider, contextID, metadata))
}

// findJSON asks with JSON who holds key: sorted, nil after 404.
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

// findNDJSON asks for a stream: sorted, nil after 404.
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
	lines := bufio.NewScanner(bytes.NewReader(a.body)) // its limit is the field's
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

// errUndecided: an indexer that may hold more did not answer in time. The client has
// to ask again.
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

// findRouting asks by delegated routing which peers provide key: sorted.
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

// index is what should be found: who holds each multihash (as string bytes).
// A multihash that nobody holds any more is there with no holding.
type index map[string][]holding

// with is x with mhs held as well, or with no holding known not to be.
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

// drop notes that mhs are not held in this way any more.
func (x index) drop(h holding, mhs []multihash.Multihash) {
	for _, mh := range mhs {
		x[string(mh)] = slices.DeleteFunc(slices.Clone(x[string(mh)]), func(o holding) bool { return o == h })
	}
}

// singles is how many multihashes of a larger index are asked for one by one.
const singles = 50

// some is a part of x, of so many multihashes at most.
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

// check asks base for every multihash and reports what is not as expected: some one by
// one, all in batches if there are more.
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

// sorted are holdings as an answer has them.
func sorted(held []holding) []holding {
	held = slices.Clone(held)
	slices.Sort(held)
	return slices.Compact(held)
}

// each calls ask for every multihash, several at once, with a sorted list of
// holdings.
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

// mustFind fails the test unless base returns exactly x at the first attempt.
func (x index) mustFind(t testing.TB, base, when string) {
	t.Helper()
	if err := x.check(base); err != nil {
		t.Fatalf("%s: %v", when, err)
	}
}

// adStatus is what an indexer says about an ad.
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

// indexing is how long an ad may take. An indexer that got no answer in time, as on a
// busy machine, asks for the ad again after a minute.
const indexing = 3 * patience

// untilIndexed waits until the indexer says that the ad is indexed, durably.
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

// untilDone waits until every ad of the chain has its verdict, those that count
// as indexed durably. With bad ads among them the head may not be the last.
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

// untilJudged waits until an ad has a verdict, or a reason why it has none.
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

// providerInfo is GET /providers/{id}; nil if unknown.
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

// syncEnded reports nil once a sync of the publisher has ended, well or not,
// and none is under way.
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

// awaitAds sends one long poll, in the batch form if there are several advertisements, and returns their states.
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

// miss asks for what nobody has, and reports nil if the answer is as it should be.
func miss(base string, mh multihash.Multihash, status int, missing string) error {
	a, err := get(base+"/multihash/"+mh.B58String(), asJSON)
	if err == nil && (a.status != status || !strings.Contains(a.header.Get(find.HeaderPartial), missing) || missing == "" && a.header.Get(find.HeaderPartial) != "") {
		err = fmt.Errorf("%d, missing %q; want %d, missing %q", a.status, a.header.Get(find.HeaderPartial), status, missing)
	}
	return err
}

// questions are all ways to ask about mh.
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

// askAll asks all questions at once, as each may wait for the one that is
// missing, and has each answer judged.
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

// knownIsPartial: what the other indexer knows is answered, in every way, with
// the name of the one that is missing, and is not to be cached.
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
