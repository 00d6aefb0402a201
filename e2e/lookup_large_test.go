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
	if soak() {
		ads = largeLong
	}
	dir := workDir(t)
	secret := filepath.Join(dir, "secret")
	knows, other := startIndexer(t, dir, "knows", "--index-secret", secret), startIndexer(t, dir, "other", "--index-secret", secret)
	c, mh := popular(t, ads, 50)
	c.announce(knows.Ingest)
	untilDone(t, knows.Ingest, c)
	fe := spawn(t, dir, "frontend", "frontend", "--listen", anyPort, "--pool", writePool(t, dir, knows, other), "--index-secret", secret)
	base := fe.ready().HTTP
	eventually(t, "health", func() error {
		if a := mustGet(t, base+"/health", ""); a.status != http.StatusOK {
			return fmt.Errorf("%d %s", a.status, a.body)
		}
		return nil
	})
	before := peakMemory(t, fe)

	first, all, n := stream(t, base+"/multihash/"+mh.B58String())
	t.Logf("stream: the first record after %v, all %d after %v; peak %d MiB, before %d MiB", first, n, all, peakMemory(t, fe)>>20, before>>20)
	if n != ads {
		t.Errorf("%d records, the first after %v, the last after %v", n, first, all)
	}
	if more := peakMemory(t, fe) - before; more > largeStreamMemory {
		t.Errorf("a stream takes %d MiB, want %d at most", more>>20, largeStreamMemory>>20)
	}
	began := time.Now()
	got, err := findJSON(base, raw(mh))
	t.Logf("JSON: %d records after %v; peak %d MiB", len(got), time.Since(began).Round(time.Millisecond), peakMemory(t, fe)>>20)
	if err != nil || len(got) != ads {
		t.Errorf("JSON: %d records of %d, %v", len(got), ads, err)
	}
	if more := peakMemory(t, fe) - before; more > largeJSONMemory {
		t.Errorf("JSON takes %d MiB, want %d at most", more>>20, largeJSONMemory>>20)
	}
	// Each record has different metadata, so Delegated Routing cannot merge any of them.
	a := mustGet(t, base+"/routing/v1/providers/"+raw(mh).String(), asJSON)
	var routed struct{ Providers []routingRecord }
	if err := json.Unmarshal(a.body, &routed); err != nil || len(routed.Providers) != 100 || a.header.Get(find.HeaderLeftOut) != find.LeftUncounted {
		t.Errorf("delegated routing: %d records, %q left out, %v", len(routed.Providers), a.header.Get(find.HeaderLeftOut), err)
	}
}

// stream reads an NDJSON response. It returns the time to the first line, the time to the end, and the number of lines.
func stream(t *testing.T, url string) (first, all time.Duration, lines int) {
	t.Helper()
	req, err := http.NewRequest(http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Accept", asNDJSON)
	began := time.Now()
	resp, err := client.Do(req)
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
