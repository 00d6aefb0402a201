package e2e

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

const anyPort = "127.0.0.1:0"

// client is the HTTP client of the tests. It uses no proxy, and keeps enough idle connections for all concurrent workers.
var client = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}, Timeout: patience}

// indexer is a signpost indexer process.
type indexer struct {
	*process
	readyLine
	dir   string
	extra []string
}

// startIndexer starts an indexer on free ports, with flags appended to the default flags.
func startIndexer(t testing.TB, dir, name string, flags ...string) *indexer {
	t.Helper()
	ix := &indexer{dir: filepath.Join(dir, name), extra: flags}
	ix.process = spawn(t, dir, name, ix.flags(freeAddr(t), freeAddr(t), freeAddr(t))...)
	ix.readyLine = ix.ready()
	return ix
}

func (ix *indexer) flags(find, ingest, admin string) []string {
	return append([]string{
		"indexer", "--data", ix.dir, "--listen-find", find, "--listen-ingest", ingest, "--listen-admin", admin,
		"--allow-private", "--listen-p2p", "none",
		"--store-memory", "128MiB", "--ingest-memory", "128MiB",
	}, ix.extra...) // the last occurrence of a flag takes effect
}

// restart starts an indexer that has exited, on the same ports as before.
func (ix *indexer) restart() {
	ix.t.Helper()
	before := ix.readyLine
	ix.args = ix.flags(hostport(before.Find), hostport(before.Ingest), hostport(before.Admin))
	ix.launch()
	ix.readyLine = ix.ready()
	if ix.ID != before.ID {
		ix.t.Errorf("%s: identity %s after a restart, was %s", ix.name, ix.ID, before.ID)
	}
}

// api returns an admin client for the indexer.
func (ix *indexer) api() *admin.Client {
	ix.t.Helper()
	c, err := admin.NewClient(ix.Admin, client, "")
	if err != nil {
		ix.t.Fatal(err)
	}
	return c
}

// assigned returns the assignments that the indexer reports.
func (ix *indexer) assigned() map[peer.ID]admin.Assignment {
	ix.t.Helper()
	list, err := ix.api().Assigned(ix.t.Context())
	if err != nil {
		ix.t.Fatal(err)
	}
	out := make(map[peer.ID]admin.Assignment)
	for _, a := range list {
		out[a.Publisher] = a
	}
	return out
}

func hostport(rawURL string) string {
	u, err := url.Parse(rawURL)
	if err != nil {
		return rawURL
	}
	return u.Host
}

// pool is a complete pool: indexers, an assigner and a frontend.
type pool struct {
	dir      string
	file     string
	indexers []*indexer
	assigner *process
	announce string // URL of the assigner
	admin    string // URL of the assigner's admin API
	frontend string // URL of the frontend
	gossip   []string
	flags    []string // additional flags of the assigner
}

// startPool starts a pool of n indexers, with flags appended to the assigner's default flags.
func startPool(t testing.TB, dir string, n int, flags ...string) *pool {
	t.Helper()
	p := &pool{dir: dir}
	for i := range n {
		p.indexers = append(p.indexers, startIndexer(t, dir, fmt.Sprintf("indexer-%d", i+1), "--assigned-only"))
	}
	p.file = writePool(t, dir, p.indexers...)
	p.startAssigner(t, freeAddr(t), flags...)
	p.frontend = startFrontend(t, dir, p.file)
	return p
}

func (p *pool) startAssigner(t testing.TB, listen string, flags ...string) {
	t.Helper()
	p.flags = flags
	args := append([]string{
		"assigner", "--listen", listen, "--pool", p.file, "--poll-interval", "200ms",
		"--identity", filepath.Join(p.dir, "assigner.key"), "--listen-p2p", "none", "--listen-admin", anyPort,
	}, flags...)
	p.assigner = spawn(t, p.dir, "assigner", args...)
	r := p.assigner.ready()
	p.announce, p.admin, p.gossip = r.HTTP, r.Admin, r.P2P
}

// restartAssigner starts a killed assigner again on the same announce address.
func (p *pool) restartAssigner(t testing.TB) {
	t.Helper()
	p.startAssigner(t, hostport(p.announce), p.flags...)
}

func startFrontend(t testing.TB, dir, poolFile string) string {
	t.Helper()
	return spawn(t, dir, "frontend", "frontend", "--listen", anyPort, "--pool", poolFile).ready().HTTP
}

// writePool writes a pool file that lists the indexers, and returns its path.
func writePool(t testing.TB, dir string, indexers ...*indexer) string {
	t.Helper()
	var lines []string
	for _, ix := range indexers {
		lines = append(lines, poolLine(ix))
	}
	return writePoolLines(t, dir, lines...)
}

// poolLine returns the indexer's line in a pool file.
func poolLine(ix *indexer) string {
	return fmt.Sprintf("find=%s ingest=%s admin=%s", ix.Find, ix.Ingest, ix.Admin)
}

func writePoolLines(t testing.TB, dir string, lines ...string) string {
	t.Helper()
	file := filepath.Join(dir, "pool.txt")
	text := "# made by a test\n" + strings.Join(lines, "\n") + "\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// freePorts and freePortsEnd delimit a range below the ephemeral ports. The kernel never assigns these ports automatically, so a process
// that restarts finds its port still free.
const freePorts, freePortsEnd = 20_000, 32_000

var nextPort atomic.Int64 // starts at a random offset, because other tests may be running on this machine

func init() { nextPort.Store(rand.Int64N(freePortsEnd - freePorts)) }

// freeAddr returns an unused loopback address for a process that must restart on the same address. Each call returns a different port.
func freeAddr(t testing.TB) string {
	t.Helper()
	// Prevent forks while the listener is open. A child process of a concurrent test would inherit it and briefly keep the port in use.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	for range freePortsEnd - freePorts {
		port := freePorts + nextPort.Add(1)%(freePortsEnd-freePorts)
		if ln, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port)); err == nil {
			defer ln.Close()
			return ln.Addr().String()
		}
	}
	t.Fatal("no port is free")
	return ""
}

// publishArgs returns the arguments of a "signpost publish" process with a persistent data directory and listen address.
func publishArgs(dir, listen, announce, find string, more ...string) []string {
	return append([]string{
		"publish", "--data", dir, "--listen", listen, "--announce", announce, "--find", find, "--json",
	}, more...)
}

// roles returns the indexer's role for each of its publishers, such as owner, as it reports them to an assigner.
func (ix *indexer) roles() []admin.PublisherRole {
	ix.t.Helper()
	r, err := ix.api().Roles(ix.t.Context(), "")
	if err != nil {
		ix.t.Fatal(err)
	}
	return r.Publishers
}

// holder waits until the publisher is assigned to exactly one indexer, and returns that indexer.
func (p *pool) holder(t testing.TB, publisher peer.ID) *indexer {
	t.Helper()
	var found *indexer
	eventually(t, fmt.Sprintf("publisher %s assigned", publisher), func() error {
		found = nil
		for _, ix := range p.indexers {
			if _, ok := ix.assigned()[publisher]; ok {
				if found != nil {
					return fmt.Errorf("assigned to %s and %s", found.name, ix.name)
				}
				found = ix
			}
		}
		if found == nil {
			return fmt.Errorf("assigned to nobody")
		}
		return nil
	})
	return found
}

// hang suspends the process with SIGSTOP, and returns once it no longer responds.
func (ix *indexer) hang() {
	ix.t.Helper()
	ix.signal(syscall.SIGSTOP)
	soon := http.Client{Timeout: time.Second / 4}
	defer soon.CloseIdleConnections()
	eventually(ix.t, ix.name+" does not answer", func() error {
		resp, err := soon.Get(ix.Find + "/health")
		if err != nil {
			return nil
		}
		return errors.Join(errors.New("it answers"), resp.Body.Close())
	})
}

// indexedAt announces c to ix and waits until its head is indexed.
func indexedAt(t testing.TB, ix *indexer, c *chain) {
	t.Helper()
	c.announce(ix.Ingest)
	untilDone(t, ix.Ingest, c)
}
