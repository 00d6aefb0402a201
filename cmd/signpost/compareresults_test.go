package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/testutil/slowtest"
)

// fixedResults is an index with fixed results, keyed by multihash. It lists no providers.
type fixedResults struct {
	shelf
	results map[string][]find.ProviderResult
}

func (r fixedResults) Find(_ context.Context, mh multihash.Multihash) iter.Seq2[find.ProviderResult, error] {
	return func(yield func(find.ProviderResult, error) bool) {
		for _, result := range r.results[string(mh)] {
			if !yield(result, nil) {
				return
			}
		}
	}
}

func serveResults(t *testing.T, results map[string][]find.ProviderResult) string {
	t.Helper()
	srv := httptest.NewServer(find.NewHandler(fixedResults{results: results}, find.Config{}))
	t.Cleanup(srv.Close)
	return srv.URL
}

// writeManifest returns n multihashes and a file that lists them.
func writeManifest(t *testing.T, n int) (keys []string, file string) {
	t.Helper()
	var lines strings.Builder
	for i := range n {
		mh, err := multihash.Sum(fmt.Append(nil, i), multihash.SHA2_256, -1)
		if err != nil {
			t.Fatal(err)
		}
		keys = append(keys, string(mh))
		fmt.Fprintln(&lines, mh.B58String())
	}
	file = filepath.Join(t.TempDir(), "cids.txt")
	if err := os.WriteFile(file, []byte(lines.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	return keys, file
}

func providerResult(contextID, metadata string, addrs ...string) find.ProviderResult {
	r := find.ProviderResult{ContextID: []byte(contextID), Metadata: []byte(metadata), Provider: &peer.AddrInfo{ID: "\x00\x08provider"}}
	for _, addr := range addrs {
		r.Provider.Addrs = append(r.Provider.Addrs, multiaddr.StringCast(addr))
	}
	return r
}

// runCommand runs the program in this process.
func runCommand(args ...string) (code int, stdout, stderr string) {
	var out, errs bytes.Buffer
	code = run(append([]string{"signpost"}, args...), &out, &errs)
	return code, out.String(), errs.String()
}

func TestCompareChecksEveryPartOfAResult(t *testing.T) {
	const addrA, addrB = "/dns4/a.example/tcp/1", "/dns4/b.example/tcp/2"
	keys, manifest := writeManifest(t, 2)
	one := providerResult("one", "bitswap", addrA, addrB)
	two := providerResult("two", "http", addrA, addrB)
	reference := serveResults(t, map[string][]find.ProviderResult{keys[0]: {one, two}})
	for name, tc := range map[string]struct {
		results    []find.ProviderResult
		difference string
	}{
		"another order":   {[]find.ProviderResult{providerResult("two", "http", addrB, addrA), one}, ""},
		"fewer addresses": {[]find.ProviderResult{one, providerResult("two", "http", addrA)}, "addresses"},
		"other metadata":  {[]find.ProviderResult{one, providerResult("two", "graphsync", addrA, addrB)}, "metadata"},
		"swapped metadata": {
			[]find.ProviderResult{providerResult("one", "http", addrA, addrB), providerResult("two", "bitswap", addrA, addrB)}, "metadata",
		},
		"another context":   {[]find.ProviderResult{one, providerResult("three", "http", addrA, addrB)}, "contexts"},
		"fewer results":     {[]find.ProviderResult{one}, "contexts"},
		"a repeated result": {[]find.ProviderResult{one, two, two}, "contexts"},
		"no results":        {nil, "missing"},
	} {
		t.Run(name, func(t *testing.T) {
			other := serveResults(t, map[string][]find.ProviderResult{keys[0]: tc.results})
			code, out, errs := runCommand("compare", reference, other, "--manifest", manifest)
			wantCode := 0
			wantText := "1 of 2 multihashes"
			if tc.difference != "" {
				wantCode = 1
				wantText = multihash.Multihash(keys[0]).B58String() + ": " + tc.difference
			}
			if code != wantCode || !strings.Contains(out, wantText) {
				t.Errorf("exit code %d, want %d and %q:\n%s%s", code, wantCode, wantText, out, errs)
			}
		})
	}
}

func TestCompareIsInconclusiveIfNothingIsFound(t *testing.T) {
	_, manifest := writeManifest(t, 3)
	code, out, errs := runCommand("compare", serveResults(t, nil), serveResults(t, nil), "--manifest", manifest, "--json")
	if code != 3 || !strings.Contains(errs, "no index found") || !strings.Contains(out, `"Equal":false`) {
		t.Errorf("exit code %d, want 3 and the cause:\n%s%s", code, out, errs)
	}
}

func TestCompareReadsTheWholeManifestUnlessAskedToSample(t *testing.T) {
	keys, manifest := writeManifest(t, 2500)
	complete := make(map[string][]find.ProviderResult)
	lacksOne := make(map[string][]find.ProviderResult)
	for _, key := range keys {
		complete[key] = []find.ProviderResult{providerResult("one", "bitswap")}
		lacksOne[key] = complete[key]
	}
	delete(lacksOne, keys[len(keys)-1])
	args := []string{"compare", serveResults(t, complete), serveResults(t, lacksOne), "--manifest", manifest, "--json"}

	var got struct {
		Asked, Found int
		FoundBy      []int
	}
	code, out, errs := runCommand(args...)
	if err := json.Unmarshal([]byte(out), &got); err != nil {
		t.Fatal(err, errs)
	}
	if code != 1 || fmt.Sprint(got) != "{2500 2500 [2500 2499]}" {
		t.Errorf("exit code %d and %+v, want 1 and one of 2500 multihashes missing at the second index", code, got)
	}
	_, out, errs = runCommand(append(args, "--sample", "10")...)
	if err := json.Unmarshal([]byte(out), &got); err != nil || got.Asked != 10 {
		t.Errorf("with --sample 10: %+v, %v: %s", got, err, errs)
	}
}

// TestCompareHandlesAnswersThatOverflowABatch checks that compare succeeds if the results of two multihashes are together too large for one
// batch response.
func TestCompareHandlesAnswersThatOverflowABatch(t *testing.T) {
	slowtest.Mark(t)
	keys, manifest := writeManifest(t, 2)
	var many []find.ProviderResult
	for n := range 900 {
		many = append(many, providerResult(fmt.Sprint(n), strings.Repeat("m", 15_000)))
	}
	results := make(map[string][]find.ProviderResult)
	for _, key := range keys {
		results[key] = many
	}
	index := serveResults(t, results)
	if code, out, errs := runCommand("compare", index, index, "--manifest", manifest); code != 0 {
		t.Errorf("exit code %d, want 0:\n%s%s", code, out, errs)
	}
}
