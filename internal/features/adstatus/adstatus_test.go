package adstatus

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/find"
)

const (
	anAd     = "baguqeera2ocl5mgh7zoitqrmfykahhhsgsgl7o53oluagt7ffqvaxxrazjiq"
	otherAd  = "baguqeeraqitmfjq2a5apa35ir5qur2wsk6xlmc664bvyuksmzsngci66mp2q"
	content  = "bafkreigh2akiscaildcqabsyg3dfr6chu3fgpregiymsck7e7aqa4s52zy"
	somebody = "12D3KooWDYAw5xDpSqkmFKbrUh84rsVmiCfAsh4u6i2aonDgjq6s"
)

var (
	early = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	late  = early.Add(time.Hour)
)

// shelf is a fake Source that maps the CID of each advertisement to a fixed status.
type shelf map[string]Ad

func (s shelf) Ads(_ context.Context, ads []cid.Cid) ([]Ad, error) {
	out := make([]Ad, len(ads))
	for n, c := range ads {
		a, ok := s[c.String()]
		if !ok {
			a.State = Unknown
		}
		a.Ad = c.String()
		out[n] = a
	}
	return out, nil
}

func (s shelf) Publisher(_ context.Context, id peer.ID) (json.RawMessage, error) {
	a, ok := s[id.String()]
	if !ok {
		return nil, nil
	}
	return json.Marshal(map[string]any{"Provider": id, "ScanHistory": []map[string]any{{"StartTime": a.Time}}})
}

// poolOf returns a Pool with one indexer for each source. A nil source is an unavailable indexer.
func poolOf(t *testing.T, shelves ...Source) *Pool {
	t.Helper()
	var all []Indexer
	for _, s := range shelves {
		h := http.Handler(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }))
		if s != nil {
			h = NewHandler(s, nil)
		}
		srv := httptest.NewServer(h)
		t.Cleanup(srv.Close)
		all = append(all, Indexer{Find: srv.URL})
	}
	return NewPool(func() []Indexer { return all }, nil)
}

func TestStatusIsIndexedIfAnyIndexerHasAd(t *testing.T) {
	indexed := Ad{State: Indexed, Indexed: true, IndexedTime: early, Verdict: "applied"}
	refused := Ad{State: Skipped, Skipped: true, SkippedTime: late, SkipReason: "malformed", Time: late}
	frozen := Ad{State: Indexed, Frozen: true, Time: late}
	waits := Ad{State: Pending, Time: late}
	for name, tc := range map[string]struct {
		of   []Source
		want Ad
	}{
		"one has it":                            {[]Source{shelf{anAd: refused}, shelf{anAd: indexed}, shelf{}}, indexed},
		"and another does not answer":           {[]Source{nil, shelf{anAd: indexed}}, indexed},
		"the first to have it counts":           {[]Source{shelf{anAd: {State: Indexed, Indexed: true, IndexedTime: late}}, shelf{anAd: indexed}}, indexed},
		"one still works on it":                 {[]Source{shelf{anAd: refused}, shelf{anAd: waits}}, waits},
		"refused by all that know it":           {[]Source{shelf{anAd: refused}, shelf{}}, refused},
		"refused, and one does not answer":      {[]Source{shelf{anAd: refused}, nil}, Ad{State: Unknown, Reason: "an indexer that may know more did not respond"}},
		"skipped while frozen is not refused":   {[]Source{shelf{anAd: refused}, shelf{anAd: frozen}}, frozen},
		"no indexer has heard of it":            {[]Source{shelf{}, shelf{}}, Ad{State: Unknown}},
		"another indexer has taken its content": {[]Source{shelf{anAd: {State: Unknown, Verdict: "marked-done"}}, shelf{anAd: indexed}}, indexed},
	} {
		all, err := poolOf(t, tc.of...).Ads(t.Context(), []cid.Cid{cid.MustParse(otherAd), cid.MustParse(anAd)})
		partial := false
		for _, s := range tc.of {
			partial = partial || s == nil
		}
		if (err != nil) != partial {
			t.Errorf("%s: error %v", name, err)
		}
		tc.want.Ad = anAd
		if diff := cmp.Diff(tc.want, all[1]); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

// TestStatusQueriesReferenceIndexersAtIngestPort checks that a Pool can get a status from an indexer's ingest port. That is the only port
// on which storetheindex serves the status API.
func TestStatusQueriesReferenceIndexersAtIngestPort(t *testing.T) {
	findPort := httptest.NewServer(http.NotFoundHandler())
	ingestPort := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/sync/status/ad/"+anAd {
			http.NotFound(w, r)
			return
		}
		_, _ = io.WriteString(w, `{"Ad":"`+anAd+`","Indexed":true,"State":"indexed","Frozen":false}`)
	}))
	t.Cleanup(findPort.Close)
	t.Cleanup(ingestPort.Close)
	for ingest, want := range map[string]bool{ingestPort.URL: true, "": false} {
		pool := NewPool(func() []Indexer { return []Indexer{{Find: findPort.URL, Ingest: ingest}} }, nil)
		all, err := pool.Ads(t.Context(), []cid.Cid{cid.MustParse(anAd)})
		if all[0].Indexed != want || (err == nil) != want {
			t.Errorf("ingest URL %q: %+v, %v", ingest, all[0], err)
		}
	}
}

// TestStatusNamesUnresponsiveIndexerNotFrontend queries a frontend that has an unavailable indexer. The client's error must name that
// indexer as missing, not the frontend.
func TestStatusNamesUnresponsiveIndexerNotFrontend(t *testing.T) {
	frontend := httptest.NewServer(NewHandler(poolOf(t, shelf{}, nil), nil))
	t.Cleanup(frontend.Close)
	source := NewClient(frontend.URL, nil)
	id, err := peer.Decode(somebody)
	if err != nil {
		t.Fatal(err)
	}
	_, adErr := source.Ads(t.Context(), []cid.Cid{cid.MustParse(anAd)})
	_, manyErr := source.Ads(t.Context(), []cid.Cid{cid.MustParse(anAd), cid.MustParse(otherAd)})
	_, publisherErr := source.Publisher(t.Context(), id)
	for _, err := range []error{adErr, manyErr, publisherErr} {
		var partial *find.PartialError
		if !errors.As(err, &partial) || len(partial.Missing) != 1 || partial.Missing[0] == frontend.URL {
			t.Errorf("at frontend %s: %v", frontend.URL, err)
		}
	}
}

func TestStatusOverHTTP(t *testing.T) {
	mine := shelf{anAd: {State: Indexed, Indexed: true, IndexedTime: early}, somebody: {Time: early}}
	newer := shelf{somebody: {Time: late}}
	for _, tc := range []struct {
		of                 []Source
		method, path, body string
		status             int
		want, partial      string
	}{
		{nil, "GET", "ad/" + anAd, "", 200, `{"Ad":"` + anAd + `","Indexed":true,"State":"indexed","IndexedTime":"2026-01-02T03:04:05Z","Frozen":false}`, ""},
		{nil, "GET", "ad/" + otherAd, "", 200, `{"Ad":"` + otherAd + `","Indexed":false,"State":"unknown","Frozen":false}`, ""},
		{nil, "GET", "ad/" + content, "", 400, "not of an advertisement", ""},
		{nil, "GET", "ad/nonsense", "", 400, "Cannot decode advertisement cid", ""},
		{nil, "GET", "ad/" + strings.Repeat("b", 300), "", 400, "Cannot decode advertisement cid", ""},
		{nil, "PUT", "ad/" + anAd, "", 405, "", ""},
		{nil, "OPTIONS", "ad", "", 200, "", ""},
		{nil, "POST", "ad", `{"Ads":["` + anAd + `","` + content + `"]}`, 200, `"Error":"this is the CID of content`, ""},
		{nil, "POST", "ad", `{"Ads":[]}`, 400, "1 to 128", ""},
		{nil, "POST", "ad", `{"Ads":["` + strings.Repeat(`a","`, 128) + `"]}`, 400, "1 to 128", ""},
		{nil, "GET", "nobody", "", 400, "Cannot decode peer id", ""},
		{nil, "GET", "12D3KooWPjceQrSwdWXPyLLeABRXmuqt69Rg3sBYbU1Nft9HyQ6X", "", 204, "", ""},
		{[]Source{mine, newer}, "GET", somebody, "", 200, "T04:04:05Z", ""},
		{[]Source{newer, mine, nil}, "GET", somebody, "", 200, "T04:04:05Z", "1 indexer"},
		{[]Source{shelf{}, nil}, "GET", "ad/" + anAd, "", 200, `"State":"unknown"`, "1 indexer"},
	} {
		source := Source(mine)
		if tc.of != nil {
			source = poolOf(t, tc.of...)
		}
		w := httptest.NewRecorder()
		NewHandler(source, nil).ServeHTTP(w, httptest.NewRequest(tc.method, Path+tc.path, strings.NewReader(tc.body)))
		partial := w.Header().Get(find.HeaderPartial)
		if w.Code != tc.status || !strings.Contains(w.Body.String(), tc.want) || (partial == "") != (tc.partial == "") || !strings.HasPrefix(partial, tc.partial) {
			t.Errorf("%s %s: %d %q, partial %q; want %d %q", tc.method, tc.path, w.Code, w.Body, partial, tc.status, tc.want)
		}
		if w.Header().Get("Access-Control-Allow-Origin") != "*" {
			t.Errorf("%s %s: browsers cannot read the answer", tc.method, tc.path)
		}
	}
}
