package harness

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
)

// AnyPort makes a daemon listen on a free port of the loopback interface.
const AnyPort = "127.0.0.1:0"

// Client is the HTTP client of the tests. It uses no proxy, and keeps enough idle connections for all concurrent workers.
var Client = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}, Timeout: Patience}

// Indexer is a signpost indexer process.
type Indexer struct {
	*Process
	ReadyLine
	Dir   string
	Extra []string
}

// StartIndexer starts an indexer on free ports, with flags appended to the default flags.
func StartIndexer(t testing.TB, dir, name string, flags ...string) *Indexer {
	t.Helper()
	ix := &Indexer{Dir: filepath.Join(dir, name), Extra: flags}
	if slices.Contains(flags, "--assigned-only") && !slices.Contains(flags, "--index-secret") {
		dataDir := ix.Dir
		if i := slices.Index(flags, "--data"); i >= 0 {
			dataDir = flags[i+1]
		}
		shareIndexSecret(t, dataDir)
	}
	ix.Process = Spawn(t, dir, name, ix.Flags(FreeAddr(t), FreeAddr(t), FreeAddr(t))...)
	ix.ReadyLine = ix.AwaitReady()
	return ix
}

// shareIndexSecret gives a new data directory the same index secret as all others. Indexers with different secrets cannot copy segments.
func shareIndexSecret(t testing.TB, dataDir string) {
	t.Helper()
	if _, err := os.Stat(dataDir); err == nil {
		return
	}
	secret := sha256.Sum256([]byte("the index secret of test pools"))
	if err := errors.Join(os.MkdirAll(dataDir, 0o700), os.WriteFile(filepath.Join(dataDir, "index-secret"), secret[:], 0o600)); err != nil {
		t.Fatal(err)
	}
}

// Flags returns the command line that runs the indexer on the given addresses.
func (ix *Indexer) Flags(find, ingest, admin string) []string {
	flags := []string{
		"indexer", "--listen-find", find, "--listen-ingest", ingest, "--listen-admin", admin,
		"--allow-private", "--listen-p2p", "none",
		"--store-memory", "128MiB", "--ingest-memory", "128MiB",
	}
	if !slices.Contains(ix.Extra, "--data") {
		flags = append(flags, "--data", ix.Dir)
	}
	return append(flags, ix.Extra...) // the last value of a limit or an address takes effect
}

// Restart starts an indexer that has exited, on the same ports as before.
func (ix *Indexer) Restart() {
	ix.T.Helper()
	before := ix.ReadyLine
	ix.Args = ix.Flags(HostPort(before.Find), HostPort(before.Ingest), HostPort(before.Admin))
	ix.Launch()
	ix.ReadyLine = ix.AwaitReady()
	if ix.ID != before.ID {
		ix.T.Errorf("%s: identity %s after a restart, was %s", ix.Name, ix.ID, before.ID)
	}
}

// API returns an admin client for the indexer.
func (ix *Indexer) API() *admin.Client {
	ix.T.Helper()
	c, err := admin.NewClient(ix.Admin, Client, "")
	if err != nil {
		ix.T.Fatal(err)
	}
	return c
}

// Assigned returns the assignments that the indexer reports.
func (ix *Indexer) Assigned() map[peer.ID]admin.Assignment {
	ix.T.Helper()
	list, err := ix.API().Assigned(ix.T.Context())
	if err != nil {
		ix.T.Fatal(err)
	}
	out := make(map[peer.ID]admin.Assignment)
	for _, a := range list {
		out[a.Publisher] = a
	}
	return out
}

// HostPort returns an address in the form host:port.
func HostPort(rawURL string) string {
	u, err := url.Parse(rawURL)
	if err != nil {
		return rawURL
	}
	return u.Host
}

// Pool is a complete pool: indexers, an assigner and a frontend.
type Pool struct {
	Dir      string
	File     string
	Indexers []*Indexer
	Assigner *Process
	Announce string // URL of the assigner
	Admin    string // URL of the assigner's admin API
	Frontend string // URL of the frontend
	Gossip   []string
	flags    []string // additional flags of the assigner
}

// StartPool starts a pool of n indexers, with flags appended to the assigner's default flags.
func StartPool(t testing.TB, dir string, n int, flags ...string) *Pool {
	t.Helper()
	p := &Pool{Dir: dir}
	for i := range n {
		p.Indexers = append(p.Indexers, StartIndexer(t, dir, fmt.Sprintf("indexer-%d", i+1), "--assigned-only"))
	}
	p.File = WritePool(t, dir, p.Indexers...)
	p.StartAssigner(t, FreeAddr(t), flags...)
	p.Frontend = StartFrontend(t, dir, p.File)
	return p
}

// StartAssigner starts an assigner of the pool.
func (p *Pool) StartAssigner(t testing.TB, listen string, flags ...string) {
	t.Helper()
	p.flags = flags
	args := append([]string{
		"assigner", "--listen", listen, "--pool", p.File, "--poll-interval", "200ms",
		"--identity", filepath.Join(p.Dir, "assigner.key"), "--listen-p2p", "none", "--listen-admin", AnyPort,
	}, OneReplicaUnless(flags)...)
	p.Assigner = Spawn(t, p.Dir, "assigner", args...)
	r := p.Assigner.AwaitReady()
	p.Announce, p.Admin, p.Gossip = r.HTTP, r.Admin, r.P2P
}

// OneReplicaUnless returns the flags of an assigner with --replication 1, unless they have that flag. Most tests need to know the one
// indexer that has a publisher.
func OneReplicaUnless(flags []string) []string {
	if slices.ContainsFunc(flags, func(flag string) bool { return strings.HasPrefix(flag, "--replication") }) {
		return flags
	}
	return append([]string{"--replication", "1"}, flags...)
}

// RestartAssigner starts a killed assigner again on the same announce address.
func (p *Pool) RestartAssigner(t testing.TB) {
	t.Helper()
	p.StartAssigner(t, HostPort(p.Announce), p.flags...)
}

// StartFrontend starts a frontend of the pool.
func StartFrontend(t testing.TB, dir, poolFile string) string {
	t.Helper()
	return Spawn(t, dir, "frontend", "frontend", "--listen", AnyPort, "--pool", poolFile).AwaitReady().HTTP
}

// WritePool writes a pool file that lists the indexers, and returns its path.
func WritePool(t testing.TB, dir string, indexers ...*Indexer) string {
	t.Helper()
	var lines []string
	for _, ix := range indexers {
		lines = append(lines, PoolLine(ix))
	}
	return WritePoolLines(t, dir, lines...)
}

// PoolLine returns the indexer's line in a pool file.
func PoolLine(ix *Indexer) string {
	return fmt.Sprintf("find=%s ingest=%s admin=%s", ix.Find, ix.Ingest, ix.Admin)
}

// WritePoolLines writes a pool file with the given lines, and returns its path.
func WritePoolLines(t testing.TB, dir string, lines ...string) string {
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

// FreeAddr returns an unused loopback address for a process that must restart on the same address. Each call returns a different port.
func FreeAddr(t testing.TB) string {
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

// PublishArgs returns the arguments of a "signpost publish" process with a persistent data directory and listen address.
func PublishArgs(dir, listen, announce, find string, more ...string) []string {
	return append([]string{
		"publish", "--data", dir, "--listen", listen, "--announce", announce, "--find", find, "--json",
	}, more...)
}

// Roles returns the indexer's role for each of its publishers, such as owner, as it reports them to an assigner.
func (ix *Indexer) Roles() []admin.PublisherRole {
	ix.T.Helper()
	r, err := ix.API().Roles(ix.T.Context(), "")
	if err != nil {
		ix.T.Fatal(err)
	}
	return r.Publishers
}

// Holder waits until the publisher is assigned to exactly one indexer, and returns that indexer.
func (p *Pool) Holder(t testing.TB, publisher peer.ID) *Indexer {
	t.Helper()
	var found *Indexer
	Eventually(t, fmt.Sprintf("publisher %s assigned", publisher), func() error {
		found = nil
		for _, ix := range p.Indexers {
			if _, ok := ix.Assigned()[publisher]; ok {
				if found != nil {
					return fmt.Errorf("assigned to %s and %s", found.Name, ix.Name)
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

// Hang suspends the process with SIGSTOP, and returns once it no longer responds.
func (ix *Indexer) Hang() {
	ix.T.Helper()
	ix.Signal(syscall.SIGSTOP)
	soon := http.Client{Timeout: time.Second / 4}
	defer soon.CloseIdleConnections()
	Eventually(ix.T, ix.Name+" does not answer", func() error {
		resp, err := soon.Get(ix.Find + "/health")
		if err != nil {
			return nil
		}
		return errors.Join(errors.New("it answers"), resp.Body.Close())
	})
}

// IndexedAt announces c to ix and waits until its head is indexed.
func IndexedAt(t testing.TB, ix *Indexer, c *Chain) {
	t.Helper()
	c.Announce(ix.Ingest)
	UntilDone(t, ix.Ingest, c)
}

// CheckHealthy returns an error unless a daemon's /health returns 200.
func CheckHealthy(base string) error {
	a, err := Get(base+"/health", "")
	if err == nil && a.Status != http.StatusOK {
		err = fmt.Errorf("status %d: %s", a.Status, a.Body)
	}
	return err
}

// CheckSurvival returns an error unless the assigner says that the pool would survive the loss of any one indexer.
func (p *Pool) CheckSurvival(t *testing.T) error {
	report, err := health.Ask(t.Context(), Client, p.Admin, "")
	if err == nil && !strings.HasPrefix(report.Survival, "the pool would survive") {
		err = errors.New(report.Survival)
	}
	return err
}

// TwoCopies waits until two replicas of each publisher have caught up.
func (p *Pool) TwoCopies(t *testing.T, ledgers []*Ledger) {
	t.Helper()
	for _, b := range ledgers {
		Eventually(t, "two copies", func() error {
			n := 0
			for _, ix := range p.Indexers {
				if b.caughtUp([]*Indexer{ix}) == nil {
					n++
				}
			}
			if n != 2 {
				return fmt.Errorf("%d indexers have caught up with %s", n, b.ID)
			}
			return nil
		})
	}
}
