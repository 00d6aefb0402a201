package bench

import (
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// startReference starts the reference implementation's indexer with its usual settings.
func startReference(t testing.TB, program, home string) (find, ingest string, p *harness.Process) {
	t.Helper()
	find, ingest = harness.FreeAddr(t), harness.FreeAddr(t)
	prepare := func(cmd *exec.Cmd) {
		cmd.Path = program
		cmd.Env = append(cmd.Env, "STORETHEINDEX_PATH="+home, "HOME="+home)
	}
	init := exec.Command(program, "init", "--no-bootstrap", "--store", "pebble", "--listen-finder", tcpMultiaddr(find),
		"--listen-ingest", tcpMultiaddr(ingest), "--listen-admin", tcpMultiaddr(harness.FreeAddr(t)), "--listen-p2p", tcpMultiaddr(harness.FreeAddr(t)))
	prepare(init)
	if out, err := init.CombinedOutput(); err != nil {
		t.Fatalf("storetheindex init: %v\n%s", err, out)
	}
	p = &harness.Process{T: t, Name: "storetheindex", Args: []string{"daemon"}, Stderr: home + ".log", Prepare: prepare}
	p.Launch()
	t.Cleanup(p.Kill)
	harness.Eventually(t, "storetheindex serves", func() error {
		_, err := harness.Get("http://"+ingest+"/health", "")
		return err
	})
	return "http://" + find, "http://" + ingest, p
}

// buildReference builds a program that e2e/interop/go.mod lists as a tool, and returns its path.
func buildReference(pkg string) (string, error) {
	file := filepath.Join(filepath.Dir(harness.Binary), filepath.Base(pkg))
	cmd := exec.Command("go", "build", "-ldflags", "-s -w", "-o", file, pkg)
	cmd.Dir = "../interop"
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%w\n%s", err, out)
	}
	return file, err
}

func tcpMultiaddr(addr string) string {
	host, port, _ := net.SplitHostPort(addr)
	return "/ip4/" + host + "/tcp/" + port
}
