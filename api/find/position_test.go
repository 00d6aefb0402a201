package find

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"
)

func placedResults() []ProviderResult {
	results := []ProviderResult{result("a", bitswap, provider), result("a", gateway, extended1), result("b", bitswap, provider)}
	results[0].Position = Position{[16]byte{1, 2, 3}, 1 << 40, false}
	results[1].Position = Position{[16]byte{15: 9}, 1, true}
	return results
}

// TestPositionsComeOverTheWire checks that a record's position in its chain is sent in every response format and on multiplexed
// connections, but only to clients that request it.
func TestPositionsComeOverTheWire(t *testing.T) {
	want := placedResults()
	f := &static{results: want}
	byHTTP := answers(t, NewHandler(f, Config{}).ServeHTTP)
	onlyJSON := answers(t, func(w http.ResponseWriter, r *http.Request) {
		r.Header.Set("Accept", "application/json")
		NewHandler(f, Config{Frontend: true}).ServeHTTP(w, r)
	})
	for name, c := range map[string]Finder{"NDJSON": byHTTP, "JSON": onlyJSON, "line": lineTo(t, f, prometheus.NewRegistry())} {
		got, err := collectFind(c.Find(t.Context(), mhA))
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(Merge(placedResults()), Merge(got), compare); diff != "" {
			t.Errorf("%s (-want +got)\n%s", name, diff)
		}
	}
	for _, frontend := range []bool{true, false} {
		for _, accept := range []string{"application/json", "application/x-ndjson"} {
			req := httptest.NewRequest(http.MethodGet, "/multihash/"+mhA.B58String(), nil)
			req.Header.Set("Accept", accept)
			w := httptest.NewRecorder()
			NewHandler(f, Config{Frontend: frontend}).ServeHTTP(w, req)
			if w.Code != http.StatusOK || strings.Contains(w.Body.String(), "Position") {
				t.Errorf("%s, frontend %v: %d %s", accept, frontend, w.Code, w.Body)
			}
		}
	}
	if diff := cmp.Diff(want, f.results, compare); diff != "" {
		t.Errorf("the finder's own results have changed\n%s", diff)
	}
}

// TestStreamOmitsOutdatedRecords checks that an NDJSON answer has only the newest version of a record.
func TestStreamOmitsOutdatedRecords(t *testing.T) {
	var results []ProviderResult
	for _, h := range []uint64{3, 2, 5, 4, 5} {
		r := result("a", fmt.Appendf(nil, "at %d", h), provider)
		r.Position = Position{[16]byte{1}, h, false}
		results = append(results, r)
	}
	got, err := collectFind(answers(t, NewHandler(&static{results: results}, Config{Frontend: true}).ServeHTTP).Find(t.Context(), mhA))
	if err != nil {
		t.Fatal(err)
	}
	var texts []string
	for _, r := range got {
		texts = append(texts, string(r.Metadata))
	}
	if strings.Join(texts, ", ") != "at 5" {
		t.Errorf("got %q", texts)
	}
}

// TestPositionsAreIgnoredIfMalformed checks that an invalid position is ignored in JSON, but is an error in the binary encoding.
func TestPositionsAreIgnoredIfMalformed(t *testing.T) {
	for _, text := range []string{`null`, `[]`, `7`, `{"Chain":"AAAA","Height":5}`, `{"Height":5}`, `{"Chain":"AQAAAAAAAAAAAAAAAAAAAA==","Height":0}`,
		`{"Chain":"AAAAAAAAAAAAAAAAAAAAAA==","Height":5}`, `{"Chain":"AQAAAAAAAAAAAAAAAAAAAA==","Height":-1}`, `{"Chain":7,"Height":5}`,
		`{"Chain":"AQAAAAAAAAAAAAAAAAAAAA==","Height":4611686018427387904}`, `{"Chain":"AQAAAAAAAAAAAAAAAAAAAA==","Height":18446744073709551615}`} {
		var r ProviderResult
		if err := r.UnmarshalJSON([]byte(`{"Provider":{"ID":"` + provider.ID.String() + `","Addrs":[]},"Position":` + text + `}`)); err != nil || r.Position != (Position{}) {
			t.Errorf("%s: %+v, %v", text, r.Position, err)
		}
	}
	// The binary encoding shifts the height left by one bit. A position whose height would overflow is sent as unknown.
	if b := appendBinaryPosition(nil, Position{[16]byte{1}, 1 << 63, false}); len(b) != 1 || b[0] != 0 {
		t.Errorf("sent %v", b)
	}
	for _, b := range [][]byte{{}, {1}, {2, 1, 2}, append([]byte{2}, make([]byte, 16)...), {0xff}} {
		r := &lineReader{b: b}
		if p := r.position(); !r.invalid {
			t.Errorf("%v: %+v", b, p)
		}
	}
}
