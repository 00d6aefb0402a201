package find

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"iter"
	"strings"
	"testing"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
)

// endless is a Finder with an unlimited number of results for one multihash, and a single result for every other.
type endless struct {
	static
	of multihash.Multihash
}

func (e *endless) Find(_ context.Context, mh multihash.Multihash) iter.Seq2[ProviderResult, error] {
	return func(yield func(ProviderResult, error) bool) {
		md := append([]byte{0x81, 0x7d, 0xfc, 0x07}, make([]byte, 1020)...) // metadata with protocol code 16001 and a 1020-byte payload
		for n := 0; ; n++ {
			if !yield(result(fmt.Sprint(n), md, provider), nil) || string(mh) != string(e.of) {
				return
			}
		}
	}
}

// TestSizeLimitTruncatesAndMarksResponse checks that a non-streamed response is truncated at the size limit, and marked as truncated.
func TestSizeLimitTruncatesAndMarksResponse(t *testing.T) {
	if testing.Short() {
		t.Skip("much data, and one goroutine")
	}
	for _, frontend := range []bool{false, true} {
		srv := batchServer(t, &endless{of: testKey(1)}, frontend)
		resp, body := get(t, srv, "/multihash/"+testKey(1).B58String(), "")
		var answer Response
		if err := json.Unmarshal([]byte(body), &answer); err != nil {
			t.Fatal(err)
		}
		if n := len(answer.MultihashResults[0].ProviderResults); resp.StatusCode != 200 || n < 16_384 || len(body) > maxAnswerBytes {
			t.Errorf("frontend %v: %d, %d results in %d bytes", frontend, resp.StatusCode, n, len(body))
		}
		if resp.Header.Get(HeaderLeftOut) != LeftUncounted {
			t.Errorf("frontend %v: it does not say that it is not all: %v", frontend, resp.Header)
		}
		if resp, body := get(t, srv, "/?q="+testKey(1).B58String(), ""); resp.StatusCode != 200 || !strings.Contains(body, "There are more results than fit on a page") {
			t.Errorf("frontend %v: the page: %d %s", frontend, resp.StatusCode, body)
		}
		if resp, _ := get(t, srv, "/multihash/"+testKey(2).B58String(), ""); resp.Header.Get(HeaderLeftOut) != "" {
			t.Errorf("frontend %v: an answer that is whole says that it is not", frontend)
		}
	}
}

// TestSizeLimitMakesBatchKeyInconclusive checks that a key with too many results is reported as inconclusive, without affecting
// other keys.
func TestSizeLimitMakesBatchKeyInconclusive(t *testing.T) {
	srv := batchServer(t, &endless{of: testKey(1)}, false)
	keys := []string{base64.StdEncoding.EncodeToString(testKey(2)), base64.StdEncoding.EncodeToString(testKey(1))}
	resp, body := postBatch(t, srv.URL+"/multihash", `{"Multihashes":["`+strings.Join(keys, `","`)+`"]}`)
	if len(body) > 4<<10 || !strings.Contains(body, `"Unknown":["`+keys[1]+`"]`) || resp.Header.Get(HeaderPartial) != tooManyResults {
		t.Errorf("%v, %d bytes: %.1000s", resp.Header, len(body), body)
	}
}

// TestSizeLimitFitsLargestStoreResult checks that one response can hold the maximum number of records that a store returns, even if
// each has metadata of the maximum length.
func TestSizeLimitFitsLargestStoreResult(t *testing.T) {
	slowtest.Mark(t)
	s := &static{}
	for n := range 16_384 {
		s.results = append(s.results, result(fmt.Sprintf("%064d", n), make([]byte, 1024), provider))
	}
	srv := batchServer(t, s, true)
	resp, body := get(t, srv, "/multihash/"+testKey(1).B58String(), "")
	if n := strings.Count(body, `"Metadata"`); n != len(s.results) || resp.Header.Get(HeaderLeftOut) != "" {
		t.Errorf("%d of %d records, left out: %q", n, len(s.results), resp.Header.Get(HeaderLeftOut))
	}
}
