package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

const balancerPage = "../doc/manual/balancer.md"

// manualHAProxyConfig returns the manual's configuration, without the servers.
func manualHAProxyConfig(t testing.TB) string {
	page, err := os.ReadFile(balancerPage)
	if err != nil {
		t.Fatal(err)
	}
	_, block, _ := strings.Cut(string(page), "```haproxy\n")
	config, _, ok := strings.Cut(block, "    server ")
	if !ok {
		t.Fatalf("%s has no configuration for HAProxy", balancerPage)
	}
	return config
}

// startHAProxy runs HAProxy on the machine.
func startHAProxy(m *harness.NetMachine, config string) *harness.NetDaemon {
	haproxy, args := prepareHAProxy(m.Net.T, m.Net.Dir, config)
	return &harness.NetDaemon{NetMachine: m, Proc: m.Spawn(haproxy, args...)}
}

// prepareHAProxy writes the configuration to dir, and returns the command that runs it.
func prepareHAProxy(t testing.TB, dir, config string) (haproxy string, args []string) {
	t.Helper()
	haproxy, err := exec.LookPath("haproxy")
	if err != nil {
		haproxy, err = exec.LookPath("/usr/sbin/haproxy") // not in the PATH of ordinary users on Debian
	}
	if err != nil {
		t.Fatalf("HAProxy is missing; run make tools: %v", err)
	}
	file := filepath.Join(dir, "haproxy.cfg")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	return haproxy, []string{"-db", "-f", file}
}
