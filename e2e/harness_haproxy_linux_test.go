package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
)

// startHAProxy runs HAProxy on the machine.
func (m *netMachine) startHAProxy(config string) *netDaemon {
	t := m.net.t
	t.Helper()
	haproxy, err := exec.LookPath("haproxy")
	if err != nil {
		haproxy, err = exec.LookPath("/usr/sbin/haproxy") // not in the PATH of ordinary users on Debian
	}
	if err != nil {
		t.Fatalf("HAProxy is missing; run make tools: %v", err)
	}
	file := filepath.Join(m.net.dir, "haproxy.cfg")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	return &netDaemon{netMachine: m, proc: m.spawn(haproxy, "-db", "-f", file)}
}
