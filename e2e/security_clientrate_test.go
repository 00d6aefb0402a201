package e2e

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/schema"
)

// TestRateLimitRejectsExcessiveClient checks that a frontend and an indexer reject a client that exceeds its rate limit, and tell
// it when to retry. Other clients must be served, even behind the same trusted proxy, and a batch must count once per key.
func TestRateLimitRejectsExcessiveClient(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	ix := harness.StartIndexer(t, dir, "indexer", clientRateFlags...)
	fe := harness.Spawn(t, dir, "frontend", append([]string{"frontend", "--listen", harness.AnyPort,
		"--pool", harness.WritePool(t, dir, harness.StartIndexer(t, dir, "behind"))}, clientRateFlags...)...).AwaitReady()
	checkClientRate(t, fe.HTTP, fe.Metrics)
	checkClientRate(t, ix.Find, ix.Metrics)
}

var clientRateFlags = []string{"--client-rate", "0.01", "--trusted-proxies", "::1,127.0.0.0/8", "--listen-metrics", harness.AnyPort}

// checkClientRate checks a daemon that runs with clientRateFlags.
func checkClientRate(t *testing.T, base, metrics string) {
	key := schema.NoEntries.String()
	ask := func(base, client string, keys int) harness.Answer {
		t.Helper()
		req, err := http.NewRequest(http.MethodGet, base+"/cid/"+key, nil)
		if keys > 1 {
			body := `{"Cids":["` + strings.Repeat(key+`","`, keys-1) + key + `"]}`
			req, err = http.NewRequest(http.MethodPost, base+"/cid", strings.NewReader(body))
		}
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("X-Forwarded-For", "203.0.113.9, "+client)
		a, err := harness.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	for n := range 10 {
		if a := ask(base, "192.0.2.1", 1); a.Status == http.StatusTooManyRequests {
			t.Fatalf("lookup %d of 10: %s", n+1, a.Body)
		}
	}
	a := ask(base, "192.0.2.1", 1)
	wait, err := strconv.Atoi(a.Header.Get("Retry-After"))
	if a.Status != http.StatusTooManyRequests || err != nil || wait < 1 || wait > 100 || !strings.Contains(string(a.Body), "192.0.2.1") {
		t.Errorf("the eleventh: %d, %v, %s", a.Status, a.Header, a.Body)
	}
	if a := ask(base, "192.0.2.2", 8); a.Status == http.StatusTooManyRequests {
		t.Errorf("a batch of 8 of another client: %s", a.Body)
	}
	if a := ask(base, "192.0.2.2", 8); a.Status != http.StatusTooManyRequests {
		t.Errorf("a second batch of 8: %d", a.Status)
	}
	if a := ask(base, "192.0.2.3", 1000); a.Status == http.StatusTooManyRequests {
		t.Errorf("a batch of 1000 of one who had asked nothing: %s", a.Body)
	}
	harness.Eventually(t, "health", func() error {
		if a := harness.MustGet(t, base+"/health", ""); a.Status != http.StatusOK {
			return fmt.Errorf("%d %s", a.Status, a.Body)
		}
		return nil
	})
	if n := harness.Metric(t, harness.MustGet(t, metrics+"/metrics", "").Body, "signpost_client_refused_total"); n != 2 {
		t.Errorf("%s has counted %v refusals, want 2", base, n)
	}
}
