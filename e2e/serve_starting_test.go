package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestWaitingMachineAnswers checks that clients and commands learn that a machine is waiting for the others of a new pool.
func TestWaitingMachineAnswers(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	token, public, firstPool, secondPool := filepath.Join(dir, "token"), harness.FreeAddr(t), harness.FreeAddr(t), harness.FreeAddr(t)
	harness.CommandOK(t, "pool", "new-token", token)
	first := &harness.Served{Dir: filepath.Join(dir, "first")}
	config := filepath.Join(dir, "first.yaml")
	if err := os.WriteFile(config, []byte("serve:\n  data: "+first.Dir+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	serve := func(name string, flags ...string) *harness.Process {
		shared := []string{"serve", "--join", firstPool + "," + secondPool, "--token-file", token, "--away-for", "0"}
		return harness.Spawn(t, dir, name, append(shared, flags...)...)
	}
	first.Process = serve("first", "--config", config, "--listen", public, "--listen-pool", firstPool)
	const waiting = "waiting to join"
	for _, path := range []string{"/health", "/multihash/" + harness.Multihashes("absent", 1)[0].B58String()} {
		harness.Eventually(t, "the public port answers", func() error {
			a, err := harness.Get("http://"+public+path, harness.AsJSON)
			if err == nil && (a.Status != http.StatusServiceUnavailable || !strings.Contains(string(a.Body), waiting)) {
				err = fmt.Errorf("%s has status %d and %q, want 503 and %q", path, a.Status, a.Body, waiting)
			}
			return err
		})
	}
	first.Expect(t, "health", 3, waiting)
	first.Expect(t, "pool list", 1, waiting)

	second := serve("second", "--data", filepath.Join(dir, "second"), "--listen", harness.AnyPort, "--listen-pool", secondPool)
	first.AwaitReady()
	if a, err := harness.Get("http://"+public+"/health", harness.AsJSON); err != nil || strings.Contains(string(a.Body), "is starting") {
		t.Errorf("after the ready line, /health got %+v, %v, want the response of the frontend", a, err)
	}
	second.AwaitReady()
}
