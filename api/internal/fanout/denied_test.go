package fanout

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/multiformats/go-multihash"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
)

// TestDenialByOneBackendAppliesToPool checks how denials are merged. If one backend denies a key, the whole pool denies it,
// regardless of the other backends' results, failures and timing. The reason comes from the denying backend whose name sorts
// first. A denial of individual results applies only to that backend's results.
func TestDenialByOneBackendAppliesToPool(t *testing.T) {
	for _, c := range []struct {
		name     string
		backends []string // the scripts of the backends a, b and c, as comma-separated actor steps
		want     string   // expected outcome, formatted as "results | final error"
	}{
		{"key", []string{"P/a/x", "deny multihash one"}, "multihash one"},
		{"key, at once", []string{"wait 50ms,P/a/x", "deny multihash one"}, "multihash one"},
		{"key, last", []string{"P/a/x", "wait 50ms,deny double-hash one"}, "double-hash one"},
		{"key, nothing known", []string{"", "deny multihash one"}, "multihash one"},
		{"key, somebody missing", []string{"fail", "deny multihash one", "hang"}, "multihash one"},
		{"key, by several", []string{"wait 50ms,deny multihash one", "deny multihash two", "deny double-hash three"}, "multihash one"},
		{"key and results", []string{"deny provider one", "wait 50ms,deny multihash two", "P/a/x"}, "multihash two"},
		{"results, others known", []string{"deny provider one", "P/a/x"}, "P/a/x |"},
		{"results, nothing else known", []string{"deny provider one", ""}, "provider one"},
		{"results, by several", []string{"wait 50ms,deny provider one", "deny context two"}, "provider one"},
		{"results, others known, somebody missing", []string{"deny provider one", "P/a/x", "fail"}, "P/a/x | no answer from c"},
		{"results, nothing else known, somebody missing", []string{"deny provider one", "fail"}, "no answer from b"},
	} {
		for _, reversed := range []bool{false, true} {
			t.Run(fmt.Sprint(c.name, reversed), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					var backends []Backend
					for n, steps := range c.backends {
						a := &actor{}
						if steps != "" {
							a.steps = strings.Split(steps, ",")
						}
						backends = append(backends, Backend{Name: string(rune('a' + n)), Finder: a})
					}
					if reversed {
						slices.Reverse(backends)
					}
					f := New(Config{Backends: backends})
					got := deniedFind(t, f)
					if got != c.want && !(strings.HasSuffix(got, c.want) && !strings.Contains(c.want, "|")) {
						t.Errorf("got %q, want %q", got, c.want)
					}
					b, err := find.FindBatch(t.Context(), f, []multihash.Multihash{mh})
					if err != nil {
						t.Fatal(err)
					}
					if got := batchEnd(b); got != c.want {
						t.Errorf("batch: got %q, want %q", got, c.want)
					}
					synctest.Wait()
				})
			})
		}
	}
}

// deniedFind performs a lookup, and formats its results and its final error.
func deniedFind(t *testing.T, f *Finder) string {
	var results []find.ProviderResult
	var last error
	for r, err := range f.Find(t.Context(), mh) {
		if last != nil {
			t.Error("something comes after an error")
		}
		if last = err; err == nil {
			results = append(results, r)
		}
	}
	return ending(results, last)
}

// batchEnd formats a batch of one key in the same way as deniedFind.
func batchEnd(b find.Batch) string {
	switch {
	case len(b.Denied) > 0 && len(b.Results)+len(b.Unknown) > 0:
		return "denied, and answered"
	case len(b.Denied) > 0:
		return ending(nil, b.Denied[0].Err)
	}
	var results []find.ProviderResult
	for _, r := range b.Results {
		results = r.ProviderResults
	}
	if len(b.Missing) > 0 {
		return ending(results, &find.PartialError{Missing: b.Missing})
	}
	return ending(results, nil)
}

func ending(results []find.ProviderResult, err error) string {
	text := ""
	for _, r := range results {
		text += formatResult(r) + " "
	}
	if len(results) > 0 {
		text += "|"
	}
	if denied := (*find.DeniedError)(nil); errors.As(err, &denied) {
		return strings.TrimSpace(fmt.Sprintf("%s %s %s", text, denied.Kind, denied.Reason))
	}
	if err != nil {
		text += " " + err.Error()
	}
	return strings.TrimSpace(text)
}

// TestDenialCountsAsResponse checks that a denial counts as a successful response, for single, batch and peer lookups. A backend that
// denies everything causes no partial responses, failure counts or log messages. It stays ready, and its circuit breaker stays
// closed.
func TestDenialCountsAsResponse(t *testing.T) {
	asked := 0
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		asked++
		(&find.DeniedError{Kind: find.DenyMultihash, Reason: "no"}).Answer(w)
	}))
	defer srv.Close()
	client, err := find.NewClient(srv.URL, api.NewHTTPClient())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	reg := prometheus.NewRegistry()
	f := New(Config{Backends: []Backend{{"a", client, nil}}, Registerer: reg})
	f.pace.update(time.Second) // raises the timeout, so that lookups wait for the backend even on a busy machine
	for range 2 * tripMinRequests {
		if got := deniedFind(t, f); got != "multihash no" {
			t.Fatalf("got %q", got)
		}
		b, err := find.FindBatch(t.Context(), f, []multihash.Multihash{mh})
		if err != nil || batchEnd(b) != "multihash no" {
			t.Fatalf("batch: %+v, %v", b, err)
		}
		var denied *find.DeniedError
		if _, err := f.Provider(t.Context(), peerNamed("P")); !errors.As(err, &denied) {
			t.Fatalf("peer: %v", err)
		}
	}
	if asked < 3*2*tripMinRequests {
		t.Errorf("asked %d times", asked)
	}
	if ready, text := f.Ready(); !ready {
		t.Error(text)
	}
	if n, err := testutil.GatherAndCount(reg, "signpost_fanout_backend_failures_total"); err != nil || n != 0 {
		t.Errorf("%d series of failures, %v", n, err)
	}
	if open := testutil.ToFloat64(f.metrics.open.WithLabelValues("a")); open != 0 {
		t.Errorf("open: %v", open)
	}
}

// TestDenialHasNormalTimeout checks that a slow backend that would deny the key is reported as missing, like any
// other slow backend.
func TestDenialHasNormalTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := New(Config{Backends: []Backend{{"a", &actor{steps: []string{"P/a/x"}}, nil}, {"b", &actor{steps: []string{"wait 1m", "deny multihash late"}}, nil}}})
		start := time.Now()
		if got := deniedFind(t, f); got != "P/a/x | no answer from b" || time.Since(start) > initialTimeout {
			t.Errorf("%q after %s", got, time.Since(start))
		}
		synctest.Wait()
	})
}
