package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestCommandsAskForAForgottenDataFlag addresses the pool port of signpost serve in each form, but without its credentials.
func TestCommandsAskForAForgottenDataFlag(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	s := harness.StartServed(t, dir, "m")
	id := harness.FloodPeer(t, "anyone").String()
	for _, line := range []string{
		"policy show", "policy block " + id, "store check", "store status", "store remove-provider " + id, "ad resync " + id,
		"store remove-provider --whole-pool " + id, "freeze", "unfreeze", "status", "status --state excluded", "health",
		"snapshot " + filepath.Join(dir, "snapshot"), "pool list", "pool deny " + id, "pool upgrade",
	} {
		for _, scheme := range []string{"http://", "https://", ""} {
			r := harness.Command(t, append(strings.Fields(line), "--admin", scheme+s.Pool)...)
			if r.Code == 0 || !strings.Contains(r.Stderr, "--data") {
				t.Errorf("%s --admin %s%s: got exit code %d and %q, want an error that names --data", line, scheme, s.Pool, r.Code, r.Stderr)
			}
		}
	}
	for _, line := range []string{"status --watch", "status --state excluded", "pool rotate-token"} {
		if r := harness.Command(t, strings.Fields(line)...); r.Code == 0 || !strings.Contains(r.Stderr, "--data") {
			t.Errorf("%s: got exit code %d and %q, want an error that names --data", line, r.Code, r.Stderr)
		}
	}
}
