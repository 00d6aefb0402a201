package e2e

import (
	"encoding/json"
	"testing"
)

// TestHealthIgnoresOtherNetworkNamespaces runs two indexers with the same ports in separate network namespaces, like two containers on one
// host. "signpost health" must report only the indexer in its own namespace.
func TestHealthIgnoresOtherNetworkNamespaces(t *testing.T) {
	t.Parallel()
	needNamespaces(t)
	p := newNetPool(t)
	flags := []string{"--listen-admin", "127.0.0.1:3002", "--freeze-at", "-1"}
	here := p.startIndexer("here", flags...)
	p.startIndexer("elsewhere", flags...)

	var daemons []struct{ PID int }
	out := here.run(signpost, "health", "--json", "--admin-token-file", p.token)
	if err := json.Unmarshal([]byte(out), &daemons); err != nil || len(daemons) != 1 || daemons[0].PID != here.proc.daemon.PID() {
		t.Errorf("got %s, want only process %d", out, here.proc.daemon.PID())
	}
}
