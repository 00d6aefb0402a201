package harness

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// NetToken is the admin token of all daemons of a NetPool.
const NetToken = "0123456789abcdef0123456789abcdef"

// NetPool starts the daemons of a pool in a network, each on a machine of its own.
type NetPool struct {
	*TestNetwork
	Outside       *NetMachine // the machine of clients and operators
	Secret, Token string      // paths of the files with the index secret and the admin token
}

// NetDaemon is a daemon on a NetMachine.
type NetDaemon struct {
	*NetMachine
	Proc  *Process
	Ready ReadyLine
}

// NewNetPool returns a pool without daemons, on a new network.
func NewNetPool(t *testing.T) *NetPool {
	t.Helper()
	n := NewNetwork(t)
	p := &NetPool{TestNetwork: n, Outside: n.AddMachine("outside")}
	p.Secret = filepath.Join(n.Dir, "secret")
	p.Token = filepath.Join(n.Dir, "token")
	if err := os.WriteFile(p.Token, []byte(NetToken), 0o600); err != nil {
		t.Fatal(err)
	}
	return p
}

// StartDaemon starts a daemon on the machine, and waits until it is ready.
func (m *NetMachine) StartDaemon(args []string, flags ...string) *NetDaemon {
	m.Net.T.Helper()
	proc := m.Spawn(Binary, append(args, flags...)...)
	return &NetDaemon{m, proc, proc.AwaitReady()}
}

// StartIndexer starts an indexer on a new machine.
func (p *NetPool) StartIndexer(name string, flags ...string) *NetDaemon {
	p.T.Helper()
	m := p.AddMachine(name)
	ix := &Indexer{Dir: filepath.Join(p.Dir, name), Extra: []string{"--index-secret", p.Secret, "--admin-token-file", p.Token}}
	return m.StartDaemon(ix.Flags(m.HostPort(NetFindPort), m.HostPort(NetIngestPort), m.HostPort(NetAdminPort)), flags...)
}

// StartFrontend starts a frontend of the pool.
func (p *NetPool) StartFrontend(name string, flags ...string) *NetDaemon {
	p.T.Helper()
	m := p.AddMachine(name)
	args := []string{"frontend", "--listen", m.HostPort(NetFindPort), "--listen-metrics", m.HostPort(NetMetricsPort)}
	return m.StartDaemon(append(args, "--admin-token-file", p.Token), flags...)
}

// StartAssigner starts an assigner of the pool.
func (p *NetPool) StartAssigner(name, poolFile string, flags ...string) *NetDaemon {
	p.T.Helper()
	m := p.AddMachine(name)
	return m.StartDaemon([]string{
		"assigner", "--listen", m.HostPort(NetIngestPort), "--pool", poolFile, "--identity", filepath.Join(p.Dir, name+".key"),
		"--listen-p2p", "none", "--listen-admin", m.HostPort(NetAdminPort), "--admin-token-file", p.Token,
	}, OneReplicaUnless(flags)...)
}

// WritePool writes a pool file that lists the indexers, and returns its path.
func (p *NetPool) WritePool(indexers ...*NetDaemon) string {
	var lines []string
	for _, ix := range indexers {
		lines = append(lines, fmt.Sprintf("find=%s ingest=%s admin=%s token-file=%s",
			ix.URL(NetFindPort), ix.URL(NetIngestPort), ix.URL(NetAdminPort), p.Token))
	}
	return WritePoolLines(p.T, p.Dir, lines...)
}

// Restart starts a killed daemon again.
func (d *NetDaemon) Restart() {
	d.Net.T.Helper()
	d.Proc.Launch()
	d.Ready = d.Proc.AwaitReady()
}
