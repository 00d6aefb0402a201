package e2e

import (
	"encoding/json"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestHealthIgnoresOtherNetworkNamespaces runs two indexers with the same ports in separate network namespaces, like two containers on one
// host. "signpost health" must report only the indexer in its own namespace.
func TestHealthIgnoresOtherNetworkNamespaces(t *testing.T) {
	t.Parallel()
	harness.NeedNamespaces(t)
	p := harness.NewNetPool(t)
	flags := []string{"--listen-admin", "127.0.0.1:3002", "--freeze-at", "-1"}
	here := p.StartIndexer("here", flags...)
	p.StartIndexer("elsewhere", flags...)

	var daemons []struct{ PID int }
	out := here.Run(harness.Binary, "health", "--json", "--admin-token-file", p.Token)
	if err := json.Unmarshal([]byte(out), &daemons); err != nil || len(daemons) != 1 || daemons[0].PID != here.Proc.Daemon.PID() {
		t.Errorf("got %s, want only process %d", out, here.Proc.Daemon.PID())
	}
}
