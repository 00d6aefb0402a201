package harness

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/api/find"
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
// must return results, have the given text in the partial-result header, and forbid caching.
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
