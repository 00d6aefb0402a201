package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/rig"
)

const (
	anyPort    = "127.0.0.1:0"
	poolFile   = "pool.txt"
	secretFile = "index-secret"
	rootsFile  = "roots.pem"
)

// system is a running set of daemons under test. The daemons have their default memory settings, and never freeze.
type system struct {
	dir     string // holds the logs; the daemons' files are in the subdirectory "data"
	daemons []*rig.Daemon

	// The base URLs for announces, for lookups and for /providers. The floor has only the first.
	announce, find, providers rig.BaseURLs

	// The remaining fields are set only for Signpost.
	assigner string     // the base URL of the separate assigner, if there is one
	admins   []adminAPI // one for each indexer
	members  []byte     // the contents of the pool file
}

// adminAPI is the base URL of an indexer's admin API, with a client that is authorized to call it.
type adminAPI struct {
	url    string
	client *http.Client
}

func (s *system) data(name string) string { return filepath.Join(s.dir, "data", name) }

func (s *system) isFloor() bool { return len(s.find) == 0 }

// roots returns the file with the certificate authority of HTTPS publishers.
func (s *system) roots() string { return filepath.Join(s.dir, rootsFile) }

func (s *system) start(name, binary string, args ...string) (*rig.Daemon, error) {
	cmd := rig.Command(s.data(name), binary, args...)
	cmd.Env = append(cmd.Env, "SSL_CERT_FILE="+s.roots())
	d, err := rig.StartDaemon(name, cmd, filepath.Join(s.dir, name+".log"))
	if err != nil {
		return nil, err
	}
	s.daemons = append(s.daemons, d)
	return d, nil
}

func (s *system) stop() {
	for _, d := range s.daemons {
		d.Kill()
	}
}

// readyLine is what a Signpost daemon prints when it has started.
type readyLine struct {
	Ready                           bool
	Find, Ingest, Admin, HTTP, Pool string
}

func (s *system) startSignpost(ctx context.Context, name, binary string, args ...string) (readyLine, error) {
	var ready readyLine
	d, err := s.start(name, binary, args...)
	if err != nil {
		return ready, err
	}
	err = rig.Poll(ctx, time.Minute, name+" to start", func() (bool, error) {
		output, err := os.ReadFile(filepath.Join(s.dir, name+".log"))
		if err != nil {
			return false, err
		}
		for line := range strings.Lines(string(output)) {
			if json.Unmarshal([]byte(line), &ready) == nil && ready.Ready {
				return true, nil
			}
		}
		return false, d.Alive()
	})
	return ready, err
}

// startIndexer starts a Signpost indexer and adds it to the pool file.
func (s *system) startIndexer(ctx context.Context, name, binary string, flags ...string) (readyLine, error) {
	args := []string{
		"indexer", "--data", s.data(name), "--index-secret", s.data(secretFile), "--allow-private", "--freeze-at", "-1",
		"--listen-find", anyPort, "--listen-ingest", anyPort, "--listen-admin", anyPort, "--listen-p2p", "none",
	}
	ready, err := s.startSignpost(ctx, name, binary, append(args, flags...)...)
	if err != nil {
		return ready, err
	}
	s.admins = append(s.admins, adminAPI{ready.Admin, rig.Client})
	s.members = fmt.Appendf(s.members, "find=%s ingest=%s admin=%s\n", ready.Find, ready.Ingest, ready.Admin)
	return ready, os.WriteFile(s.data(poolFile), s.members, 0o600)
}

// startStandalone starts one Signpost indexer, which receives announces directly.
func (s *system) startStandalone(ctx context.Context, binary string) error {
	ready, err := s.startIndexer(ctx, "indexer", binary)
	s.announce = rig.BaseURLs{ready.Ingest}
	s.find = rig.BaseURLs{ready.Find}
	s.providers = rig.BaseURLs{ready.Find}
	return err
}

// startPool starts Signpost indexers, and an assigner with a journal.
func (s *system) startPool(ctx context.Context, binary string, indexers, replicas int) error {
	for n := range indexers {
		if _, err := s.startIndexer(ctx, fmt.Sprint("indexer", n+1), binary, "--assigned-only"); err != nil {
			return err
		}
	}
	ready, err := s.startSignpost(ctx, "assigner", binary, "assigner", "--pool", s.data(poolFile), "--journal", s.data("journal"),
		"--replication", fmt.Sprint(replicas), "--listen", anyPort, "--listen-admin", anyPort, "--listen-p2p", "none")
	s.announce = rig.BaseURLs{ready.HTTP}
	s.assigner = ready.HTTP
	return err
}

// startFrontend starts a Signpost frontend that has the index secret. With four indexers or fewer, the frontend's
// lookup filters are disabled, as doc/reference/filters.md advises.
func (s *system) startFrontend(ctx context.Context, binary string, flags []string) error {
	args := []string{"frontend", "--listen", anyPort, "--index-secret", s.data(secretFile)}
	if len(s.admins) <= 4 {
		args = append(args, "--filter-memory", "0")
	}
	if s.assigner == "" {
		args = append(args, "--pool", s.data(poolFile))
	} else {
		args = append(args, "--assigner", s.assigner)
	}
	ready, err := s.startSignpost(ctx, "frontend", binary, append(args, flags...)...)
	s.find = rig.BaseURLs{ready.HTTP}
	s.providers = rig.BaseURLs{ready.HTTP}
	return err
}

// startFloor starts the floor, for publishers with the given URL scheme.
func (s *system) startFloor(ctx context.Context, binary, scheme string) error {
	ports, err := freePorts(1)
	if err != nil {
		return err
	}
	listen := fmt.Sprint("127.0.0.1:", ports[0])
	s.announce = rig.BaseURLs{"http://" + listen}
	return s.startServer(ctx, s.announce[0], "floor", binary, "-listen", listen, "-log", s.data("floor.wal"), "-scheme", scheme)
}

// startReference starts storetheindex.
func (s *system) startReference(ctx context.Context, binary string) error {
	ports, err := freePorts(4)
	if err != nil {
		return err
	}
	multiaddr := func(n int) string { return fmt.Sprint("/ip4/127.0.0.1/tcp/", ports[n]) }
	hostPort := func(n int) string { return fmt.Sprint("127.0.0.1:", ports[n]) }
	s.find = rig.BaseURLs{"http://" + hostPort(0)}
	s.announce = rig.BaseURLs{"http://" + hostPort(1)}
	s.providers = s.find

	home := s.data("storetheindex")
	output, err := rig.Command(home, binary, "init", "--no-bootstrap", "--store", "pebble", "--listen-finder", multiaddr(0),
		"--listen-ingest", multiaddr(1), "--listen-admin", multiaddr(2), "--listen-p2p", multiaddr(3)).CombinedOutput()
	if err != nil {
		return fmt.Errorf("storetheindex init: %w\n%s", err, output)
	}
	if err := disableFreezing(filepath.Join(home, "config")); err != nil {
		return err
	}
	return s.startServer(ctx, s.announce[0], "storetheindex", binary, "daemon")
}

// startIndexstar starts the reference implementation's frontend. It leaves s.providers pointing at the indexer, because
// indexstar caches the provider list for 30 s.
func (s *system) startIndexstar(ctx context.Context, binary string) error {
	ports, err := freePorts(1)
	if err != nil {
		return err
	}
	backend := s.find[0]
	listen := fmt.Sprint("127.0.0.1:", ports[0])
	s.find = rig.BaseURLs{"http://" + listen}
	return s.startServer(ctx, s.find[0], "indexstar", binary,
		"--listen", listen, "--metrics", anyPort, "--backends", backend, "--providersBackends", backend)
}

// startServer starts a daemon and waits until it responds at url.
func (s *system) startServer(ctx context.Context, url, name, binary string, args ...string) error {
	d, err := s.start(name, binary, args...)
	if err != nil {
		return err
	}
	return rig.Poll(ctx, time.Minute, name+" to start", func() (bool, error) {
		_, _, err := rig.Get(ctx, url+"/health", "")
		return err == nil, d.Alive()
	})
}

func disableFreezing(configFile string) error {
	text, err := os.ReadFile(configFile)
	if err != nil {
		return err
	}
	var config map[string]any
	if err := json.Unmarshal(text, &config); err != nil {
		return err
	}
	indexer, ok := config["Indexer"].(map[string]any)
	if !ok {
		return fmt.Errorf("%s has no Indexer section", configFile)
	}
	indexer["FreezeAtPercent"] = -1
	text, err = json.Marshal(config)
	if err != nil {
		return err
	}
	return os.WriteFile(configFile, text, 0o600)
}

// freePorts returns n distinct ports that were free a moment ago. The reference implementation cannot be given port 0,
// because it does not report which port it chose.
func freePorts(n int) ([]int, error) {
	var ports []int
	for range n {
		ln, err := net.Listen("tcp", anyPort)
		if err != nil {
			return nil, err
		}
		defer ln.Close()
		ports = append(ports, ln.Addr().(*net.TCPAddr).Port)
	}
	return ports, nil
}

// cpuTimes holds the CPU time of each daemon of a system.
type cpuTimes []time.Duration

func (c cpuTimes) total() (sum time.Duration) {
	for _, used := range c {
		sum += used
	}
	return sum
}

// cpuSince returns the CPU time that each daemon has used since an earlier reading. If that reading is nil, it returns
// the CPU time since the daemon started.
func (s *system) cpuSince(before cpuTimes) (cpuTimes, error) {
	times := make(cpuTimes, len(s.daemons))
	for n, d := range s.daemons {
		used, err := d.CPU()
		if err != nil {
			return nil, err
		}
		if before != nil {
			used -= before[n]
		}
		times[n] = used
	}
	return times, nil
}
