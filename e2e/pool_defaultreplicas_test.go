package e2e

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestDefaultReplicasOfASeparateAssigner publishes, restarts the assigner without --replication and without its files, and publishes again.
func TestDefaultReplicasOfASeparateAssigner(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name           string
		firstFlags     []string
		indexers, want int
	}{
		{"a new pool gets two", nil, 3, 2},
		{"a pool with one replica keeps it", []string{"--replication", "1"}, 2, 1},
		{"a pool with two replicas keeps them", []string{"--replication", "2"}, 2, 2},
		{"a single indexer needs no second", nil, 1, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			dir := harness.WorkDir(t)
			var indexers []*harness.Indexer
			for n := range c.indexers {
				indexers = append(indexers, harness.StartIndexer(t, dir, fmt.Sprint("indexer-", n), "--assigned-only"))
			}
			file := harness.WritePool(t, dir, indexers...)
			for run, flags := range [][]string{c.firstFlags, nil} {
				name := fmt.Sprint("assigner-", run)
				a := harness.Spawn(t, dir, name, append([]string{"assigner", "--listen", harness.AnyPort, "--listen-admin", harness.AnyPort,
					"--listen-p2p", "none", "--pool", file, "--poll-interval", "200ms", "--intents", filepath.Join(dir, name)}, flags...)...)
				ready := a.AwaitReady()
				b := harness.NewLedger(t, name)
				b.Publish(2)
				b.Announce(ready.HTTP)
				harness.Eventually(t, "the publisher has its replicas", func() error {
					got := 0
					for _, ix := range indexers {
						if b.Want.Check(ix.Find) == nil {
							got++
						}
					}
					intents, err := harness.Get(ready.Admin+"/signpost/v1/intents", harness.AsJSON)
					setting := fmt.Sprintf(`"replication":"%d"`, c.want)
					if err != nil || intents.Status != http.StatusOK || got != c.want || !strings.Contains(string(intents.Body), setting) {
						return fmt.Errorf("got %d replicas, %s and error %v, want %d", got, intents.Body, err, c.want)
					}
					return nil
				})
				a.Stop()
			}
		})
	}
}
