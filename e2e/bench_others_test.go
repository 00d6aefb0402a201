package e2e

import (
	"os/exec"
	"testing"
)

// startReference starts the reference implementation's indexer with its usual settings.
func startReference(t testing.TB, program, home string) (find, ingest string, p *process) {
	t.Helper()
	find, ingest = freeAddr(t), freeAddr(t)
	prepare := func(cmd *exec.Cmd) {
		cmd.Path = program
		cmd.Env = append(cmd.Env, "STORETHEINDEX_PATH="+home, "HOME="+home)
	}
	init := exec.Command(program, "init", "--no-bootstrap", "--store", "pebble", "--listen-finder", tcpMultiaddr(find),
		"--listen-ingest", tcpMultiaddr(ingest), "--listen-admin", tcpMultiaddr(freeAddr(t)), "--listen-p2p", tcpMultiaddr(freeAddr(t)))
	prepare(init)
	if out, err := init.CombinedOutput(); err != nil {
		t.Fatalf("storetheindex init: %v\n%s", err, out)
	}
	p = &process{t: t, name: "storetheindex", args: []string{"daemon"}, stderr: home + ".log", prepare: prepare}
	p.launch()
	t.Cleanup(p.kill)
	eventually(t, "storetheindex serves", func() error {
		_, err := get("http://"+ingest+"/health", "")
		return err
	})
	return "http://" + find, "http://" + ingest, p
}
