package indexer

import (
	"encoding/json"
	"net/http"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/meter"
	"github.com/signpost-index/signpost/internal/features/metering"
)

// TestMeteringNeedsNoToken checks that the per-provider multihash counts and the sync status are readable on the admin port
// without a token, as a browser behind a proxy would read them. The counts must reflect additions and removals.
func TestMeteringNeedsNoToken(t *testing.T) {
	t.Parallel()
	n := startNode(t, func(c *Config) { c.Access = admin.Access{Token: "a token of enough characters"} })
	var longest time.Duration // the duration of the slowest request
	counts := func() (m metering.Report) {
		t.Helper()
		defer func(start time.Time) { longest = max(longest, time.Since(start)) }(time.Now())
		status, header, body := n.call(http.MethodGet, n.admin+metering.Path, "")
		if err := json.Unmarshal([]byte(body), &m); err != nil || status != http.StatusOK || header.Get("Access-Control-Allow-Origin") != "*" || m.MeasuredAt.IsZero() {
			t.Fatalf("%d %v %s: %v", status, header, body, err)
		}
		return m
	}
	// The indexer caches the counts. Their lifetime is their computation time multiplied by meter.CacheFactor, which can be long on a
	// busy machine.
	await := func(what string, so func(metering.Report) bool) {
		t.Helper()
		for start := time.Now(); !so(counts()); <-time.After(5 * time.Millisecond) {
			if within := testWait + meter.CacheFactor*longest; time.Since(start) > within {
				t.Fatalf("not within %v: %s", within, what)
			}
		}
	}
	if m := counts(); m.Providers != nil || m.Totals.Active.Entries != 0 {
		t.Errorf("an empty index has %+v", m)
	}
	info := vectorPublisher(t)
	if err := n.announce(info); err != nil {
		t.Fatal(err)
	}
	n.waitIndexed(vectorHead)
	stats, err := n.ix.store.Counts()
	if err != nil {
		t.Fatal(err)
	}
	await("the counts are new", func(now metering.Report) bool { return now.Providers != nil })
	m := counts()
	var slots uint64
	for _, p := range m.Providers {
		slots += p.Slots
	}
	if a := m.Totals.Active; slots != stats.Postings || a.Slots != slots || a.Entries == 0 || a.ValueBytes == 0 {
		t.Errorf("%+v, want %d slots", m, stats.Postings)
	}
	if _, err := n.ix.store.RemoveProvider(info.ID); err != nil {
		t.Fatal(err)
	}
	await("the removed provider is gone", func(now metering.Report) bool { return len(now.Providers) < len(m.Providers) })

	for url, want := range map[string]int{
		metering.Path: http.StatusOK, "/sync/status": http.StatusOK, "/sync/status/" + info.ID.String(): http.StatusOK, "/sync/status/ad/" + vectorHead: http.StatusOK, "/status": http.StatusUnauthorized,
	} {
		for _, method := range []string{http.MethodGet, http.MethodHead} {
			if status, _, _ := n.call(method, n.admin+url, ""); status != want {
				t.Errorf("%s %s without a token: %d, want %d", method, url, status, want)
			}
		}
	}
	if status, _, _ := n.call(http.MethodPost, n.admin+metering.Path, ""); status != http.StatusMethodNotAllowed {
		t.Errorf("POST: %d", status)
	}
}
