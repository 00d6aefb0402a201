package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/signpost-index/signpost/ingest/schema"
)

// TestAFrontendWithoutTheSecretMultiplexesUntilItIsLimited checks that a multiplexed connection does not evade
// --client-rate, even if the limit is set while the connection is open.
func TestAFrontendWithoutTheSecretMultiplexesUntilItIsLimited(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	settings := filepath.Join(dir, "settings.yaml")
	setRate := func(rate string) {
		if err := os.WriteFile(settings, []byte("indexer:\n  client-rate: "+rate+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	setRate("0")
	ix := startIndexer(t, dir, "indexer", "--listen-metrics", anyPort, "--config", settings)
	fe := spawn(t, dir, "frontend", "frontend", "--listen", anyPort, "--pool", writePool(t, dir, ix)).ready()
	lookUp := func() int { return mustGet(t, fe.HTTP+"/cid/"+schema.NoEntries.String(), asJSON).status }
	counter := func(name string) float64 { return metric(t, mustGet(t, ix.Metrics+"/metrics", "").body, name) }

	eventually(t, "a lookup uses the multiplexed connection", func() error {
		status := lookUp()
		if n := counter(`signpost_find_request_seconds_count{endpoint="line"}`); n == 0 || status != http.StatusNotFound {
			return fmt.Errorf("got status %d and %v multiplexed lookups", status, n)
		}
		return nil
	})

	setRate("0.01")
	ix.signal(syscall.SIGHUP)
	eventually(t, "the indexer limits the frontend's lookups", func() error {
		if status := lookUp(); status != http.StatusServiceUnavailable {
			return fmt.Errorf("got status %d, want 503", status)
		}
		if counter("signpost_client_refused_total") == 0 {
			return errors.New("the indexer has refused nothing")
		}
		return nil
	})
}
