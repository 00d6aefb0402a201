package e2e

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestLookupOfEndlessResponseUsesLittleMemory checks that an endless JSON or NDJSON response from a backend costs a frontend little memory.
func TestLookupOfEndlessResponseUsesLittleMemory(t *testing.T) {
	t.Parallel()
	metadata, provider := strings.Repeat("A", 1300), harness.NewChain(t, "without an end").ID
	for name, c := range map[string]struct{ media, first, between string }{
		"a stream": {"application/x-ndjson", "", "\n"},
		"one body": {"application/json", `{"MultihashResults":[{"Multihash":"%s","ProviderResults":[`, ","},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			mh := harness.Multihashes(name, 1)[0]
			backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if !strings.Contains(r.URL.Path, mh.B58String()) {
					http.NotFound(w, r)
					return
				}
				w.Header().Set("Content-Type", c.media)
				if c.first != "" {
					fmt.Fprintf(w, c.first, base64.StdEncoding.EncodeToString(mh))
				}
				for n := 0; r.Context().Err() == nil; n++ {
					if _, err := fmt.Fprintf(w, `{"ContextID":"%08d","Metadata":"%s","Provider":{"ID":"%s","Addrs":["/ip4/192.0.2.1/tcp/80"]}}%s`,
						n, metadata, provider, c.between); err != nil {
						return
					}
				}
			}))
			defer backend.Close()
			dir := harness.WorkDir(t)
			file := harness.WritePoolLines(t, dir, fmt.Sprintf("find=%s ingest=%s admin=%s", backend.URL, backend.URL, backend.URL))
			fe := harness.Spawn(t, dir, "frontend", "frontend", "--listen", harness.AnyPort, "--pool", file)
			harness.MustGet(t, fe.AwaitReady().HTTP+"/health", "")
			before := harness.PeakMemory(t, fe)
			for _, media := range []string{harness.AsJSON, harness.AsNDJSON} {
				a, err := harness.Get(fe.AwaitReady().HTTP+"/cid/"+harness.Raw(mh).String(), media)
				t.Logf("%s: %d, %d bytes, %v", media, a.Status, len(a.Body), err)
				if a.Status == http.StatusNotFound {
					t.Errorf("%s: got 404, although the backend has results", media)
				}
			}
			took := harness.PeakMemory(t, fe) - before
			t.Logf("%d MiB more than the %d before", took>>20, before>>20)
			if took > 128<<20 {
				t.Errorf("an endless answer took %d MiB", took>>20)
			}
		})
	}
}
