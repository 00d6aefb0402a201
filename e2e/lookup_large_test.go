package e2e

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

const (
	largeAds  = 3_000
	largeLong = 14_000 // replaces largeAds in a soak run
	// The amounts by which a frontend's peak memory may grow for one NDJSON stream of all records, and for one JSON response.
	largeStreamMemory = 64 << 20
	largeJSONMemory   = 128 << 20
)

// TestLookupOfThousandsOfRecords looks up a multihash that has thousands of records. A frontend must return all of them as NDJSON and
// as JSON, using little memory. Through Delegated Routing, it must return only a hundred.
func TestLookupOfThousandsOfRecords(t *testing.T) {
	t.Parallel()
	ads := largeAds
	if harness.Soak() {
		ads = largeLong
	}
	dir := harness.WorkDir(t)
	secret := filepath.Join(dir, "secret")
	knows, other := harness.StartIndexer(t, dir, "knows", "--index-secret", secret), harness.StartIndexer(t, dir, "other",
		"--index-secret", secret)
	c, mh := popular(t, ads, 50)
	c.Announce(knows.Ingest)
	harness.UntilDone(t, knows.Ingest, c)
	fe := harness.Spawn(t, dir, "frontend", "frontend", "--listen", harness.AnyPort, "--pool", harness.WritePool(t, dir, knows, other),
		"--index-secret", secret)
	base := fe.AwaitReady().HTTP
	harness.Eventually(t, "health", func() error {
		if a := harness.MustGet(t, base+"/health", ""); a.Status != http.StatusOK {
			return fmt.Errorf("%d %s", a.Status, a.Body)
		}
		return nil
	})
	before := harness.PeakMemory(t, fe)

	first, all, n := stream(t, base+"/multihash/"+mh.B58String())
	t.Logf("stream: the first record after %v, all %d after %v; peak %d MiB, before %d MiB", first, n, all, harness.PeakMemory(t, fe)>>20,
		before>>20)
	if n != ads {
		t.Errorf("%d records, the first after %v, the last after %v", n, first, all)
	}
	if more := harness.PeakMemory(t, fe) - before; more > largeStreamMemory {
		t.Errorf("a stream takes %d MiB, want %d at most", more>>20, largeStreamMemory>>20)
	}
	began := time.Now()
	got, err := harness.FindJSON(base, harness.Raw(mh))
	t.Logf("JSON: %d records after %v; peak %d MiB", len(got), time.Since(began).Round(time.Millisecond), harness.PeakMemory(t, fe)>>20)
	if err != nil || len(got) != ads {
		t.Errorf("JSON: %d records of %d, %v", len(got), ads, err)
	}
	if more := harness.PeakMemory(t, fe) - before; more > largeJSONMemory {
		t.Errorf("JSON takes %d MiB, want %d at most", more>>20, largeJSONMemory>>20)
	}
	// Each record has different metadata, so Delegated Routing cannot merge any of them.
	a := harness.MustGet(t, base+"/routing/v1/providers/"+harness.Raw(mh).String(), harness.AsJSON)
	var routed struct{ Providers []harness.RoutingRecord }
	if err := json.Unmarshal(a.Body, &routed); err != nil || len(routed.Providers) != 100 || a.Header.Get(find.HeaderLeftOut) != find.LeftUncounted {
		t.Errorf("delegated routing: %d records, %q left out, %v", len(routed.Providers), a.Header.Get(find.HeaderLeftOut), err)
	}
}

// stream reads an NDJSON response. It returns the time to the first line, the time to the end, and the number of lines.
func stream(t *testing.T, url string) (first, all time.Duration, lines int) {
	t.Helper()
	req, err := http.NewRequest(http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Accept", harness.AsNDJSON)
	began := time.Now()
	resp, err := harness.Client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	r := bufio.NewReader(resp.Body)
	for {
		_, err := r.ReadSlice('\n')
		if err != nil {
			if err != io.EOF {
				t.Fatal(err)
			}
			return first, time.Since(began), lines
		}
		if lines++; lines == 1 {
			first = time.Since(began)
		}
	}
}
