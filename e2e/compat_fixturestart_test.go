package e2e

import (
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// fixtureFlags are the flags of each machine of a fixture. Expiry is off, because the publishers have been silent since the fixture was
// written.
var fixtureFlags = []string{
	"--allow-private", "--any-publisher", "--store-memory", "64MiB", "--ingest-memory", "64MiB", "--listen-p2p", "none",
	"--deactivate-after", "0", "--remove-after", "0",
}

// fixtureSite runs the daemons of a fixture with harness.Binary. The machines' directories are in dir/data, and the logs are in dir.
type fixtureSite struct {
	t        *testing.T
	dir      string
	layout   fixtureLayout
	freeAddr func() string
	machines []*fixtureMachine

	assigner, frontend *harness.Process // only in layoutDaemons
	// The base URLs for clients. All are set by start.
	find, announce, status string
}

// fixtureMachine is an indexer, or a machine of signpost serve.
type fixtureMachine struct {
	*harness.Process
	name, data string
	// The URLs of its listeners. A machine of signpost serve uses find for lookups and announces, and admin as its pool port.
	find, ingest, admin, relay string
}

func (s *fixtureSite) dataDir(name string) string { return filepath.Join(s.dir, "data", name) }

// add chooses the addresses of further machines, without starting them.
func (s *fixtureSite) add(names ...string) []*fixtureMachine {
	for _, name := range names {
		m := &fixtureMachine{name: name, data: s.dataDir(name)}
		m.find, m.ingest, m.admin = "http://"+s.freeAddr(), "http://"+s.freeAddr(), "http://"+s.freeAddr()
		if s.layout == layoutServe {
			m.ingest = m.find
		}
		if s.layout == layoutRelay {
			m.relay = "http://" + s.freeAddr() + "/ipni/v0/relay"
		}
		s.machines = append(s.machines, m)
	}
	return s.machines[len(s.machines)-len(names):]
}

// start starts the machines that have not run yet, and starts or restarts a separate assigner and frontend. It starts all daemons before
// it waits for any, as doc/manual/upgrade.md requires when the protocol has changed.
func (s *fixtureSite) start() {
	s.t.Helper()
	var started []*harness.Process
	for _, m := range s.machines {
		if m.Process == nil {
			m.Process = s.spawn(m.name, s.machineArgs(m)...)
			started = append(started, m.Process)
		}
	}
	first := s.machines[0]
	s.find, s.announce, s.status = first.find, first.ingest, first.ingest
	if s.layout == layoutDaemons {
		s.spawnAssignerAndFrontend()
		started = append(started, s.assigner, s.frontend)
	}
	for _, p := range started {
		p.AwaitReady()
	}
}

func (s *fixtureSite) machineArgs(m *fixtureMachine) []string {
	args := slices.Concat([]string{"--data", m.data}, fixtureFlags)
	if s.layout == layoutServe {
		args = append(args, "--listen", harness.HostPort(m.find), "--listen-pool", harness.HostPort(m.admin))
		if first := s.machines[0]; m != first {
			args = append(args, "--join", harness.HostPort(first.admin), "--token-file", filepath.Join(first.data, "join-token"))
		}
		return slices.Insert(args, 0, "serve")
	}
	args = append(args, "--listen-find", harness.HostPort(m.find), "--listen-ingest", harness.HostPort(m.ingest),
		"--listen-admin", harness.HostPort(m.admin))
	switch s.layout {
	case layoutRelay:
		args = append(args, "--listen-relay", harness.HostPort(m.relay))
	case layoutDaemons:
		args = append(args, "--assigned-only", "--index-secret", s.dataDir("index-secret"))
	}
	return slices.Insert(args, 0, "indexer")
}

func (s *fixtureSite) spawnAssignerAndFrontend() {
	if s.assigner != nil {
		s.frontend.Stop()
		s.assigner.Stop()
	}
	var lines []string
	for _, m := range s.machines {
		lines = append(lines, fmt.Sprintf("find=%s ingest=%s admin=%s", m.find, m.ingest, m.admin))
	}
	assigner, frontend := s.freeAddr(), s.freeAddr()
	s.assigner = s.spawn("assigner", slices.Concat([]string{
		"assigner", "--listen", assigner, "--listen-admin", s.freeAddr(), "--listen-p2p", "none",
		"--pool", harness.WritePoolLines(s.t, s.dir, lines...), "--replication", "2", "--rebalance-moves", "0", "--poll-interval", "500ms",
	}, poolFiles(s.dataDir("")))...)
	// The frontends of older releases exit if the assigner does not listen yet.
	harness.Eventually(s.t, "the assigner listens", func() error {
		_, err := harness.Get("http://"+assigner+"/health", "")
		return err
	})
	s.frontend = s.spawn("frontend", "frontend", "--listen", frontend, "--assigner", "http://"+assigner,
		"--index-secret", s.dataDir("index-secret"))
	s.find, s.announce, s.status = "http://"+frontend, "http://"+assigner, "http://"+frontend
}

// spawn starts a daemon that is killed when the test ends, because an orderly shutdown would wait for the other replicas.
func (s *fixtureSite) spawn(name string, args ...string) *harness.Process {
	p := harness.Spawn(s.t, s.dir, name, args...)
	s.t.Cleanup(func() {
		if p.Running() {
			p.Kill()
		}
	})
	return p
}

// command runs a command that addresses the indexer of a machine.
func (s *fixtureSite) command(m *fixtureMachine, args ...string) {
	s.t.Helper()
	if s.layout == layoutServe {
		harness.CommandOK(s.t, append(args, "--data", m.data)...)
		return
	}
	harness.CommandOK(s.t, append(args, "--admin", m.admin)...)
}

// finder returns the function with which the site's clients look up a multihash.
func (s *fixtureSite) finder(chains *fixtureChains) func(multihash.Multihash) ([]string, error) {
	if s.layout == layoutRelay {
		return chains.relayFinder(s.machines[0].relay)
	}
	return chains.finder(s.find)
}

// relayChange sends the PUT or DELETE request with which storetheindex changes a context in its value store.
func (s *fixtureSite) relayChange(method string, provider peer.ID, context string, body io.Reader) {
	s.t.Helper()
	url := fmt.Sprintf("%s/ingest/%s/%s", s.machines[0].relay, provider, base64.URLEncoding.EncodeToString([]byte(context)))
	req, err := http.NewRequestWithContext(s.t.Context(), method, url, body)
	if err != nil {
		s.t.Fatal(err)
	}
	req.Header.Set("Content-Type", harness.AsJSON)
	a, err := harness.Do(req)
	if err != nil || a.Status != http.StatusAccepted {
		s.t.Fatalf("%s %s: got %d %s, %v; want 202", method, url, a.Status, a.Body, err)
	}
}
