package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// netToken is the admin token of all daemons of a netPool.
const netToken = "0123456789abcdef0123456789abcdef"

// netPool starts the daemons of a pool in a network, each on a machine of its own.
type netPool struct {
	*testNetwork
	outside       *netMachine // the machine of clients and operators
	secret, token string      // paths of the files with the index secret and the admin token
}

type netDaemon struct {
	*netMachine
	proc  *process
	ready readyLine
}

func newNetPool(t *testing.T) *netPool {
	t.Helper()
	n := newNetwork(t)
	p := &netPool{testNetwork: n, outside: n.addMachine("outside")}
	p.secret = filepath.Join(n.dir, "secret")
	p.token = filepath.Join(n.dir, "token")
	if err := os.WriteFile(p.token, []byte(netToken), 0o600); err != nil {
		t.Fatal(err)
	}
	return p
}

func (m *netMachine) startDaemon(args []string, flags ...string) *netDaemon {
	m.net.t.Helper()
	proc := m.spawn(signpost, append(args, flags...)...)
	return &netDaemon{m, proc, proc.ready()}
}

func (p *netPool) startIndexer(name string, flags ...string) *netDaemon {
	p.t.Helper()
	m := p.addMachine(name)
	ix := &indexer{dir: filepath.Join(p.dir, name), extra: []string{"--index-secret", p.secret, "--admin-token-file", p.token}}
	return m.startDaemon(ix.flags(m.hostPort(netFindPort), m.hostPort(netIngestPort), m.hostPort(netAdminPort)), flags...)
}

func (p *netPool) startFrontend(name string, flags ...string) *netDaemon {
	p.t.Helper()
	m := p.addMachine(name)
	args := []string{"frontend", "--listen", m.hostPort(netFindPort), "--listen-metrics", m.hostPort(netMetricsPort)}
	return m.startDaemon(args, flags...)
}

func (p *netPool) startAssigner(name, poolFile string, flags ...string) *netDaemon {
	p.t.Helper()
	m := p.addMachine(name)
	return m.startDaemon([]string{
		"assigner", "--listen", m.hostPort(netIngestPort), "--pool", poolFile, "--identity", filepath.Join(p.dir, name+".key"),
		"--listen-p2p", "none", "--listen-admin", m.hostPort(netAdminPort), "--admin-token-file", p.token,
	}, flags...)
}

func (p *netPool) writePool(indexers ...*netDaemon) string {
	var lines []string
	for _, ix := range indexers {
		lines = append(lines, fmt.Sprintf("find=%s ingest=%s admin=%s token-file=%s",
			ix.url(netFindPort), ix.url(netIngestPort), ix.url(netAdminPort), p.token))
	}
	return writePoolLines(p.t, p.dir, lines...)
}

// restart starts a killed daemon again.
func (d *netDaemon) restart() {
	d.net.t.Helper()
	d.proc.launch()
	d.ready = d.proc.ready()
}
