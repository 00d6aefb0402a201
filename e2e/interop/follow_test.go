package interop

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/ipni/go-libipni/find/client"
	"github.com/ipni/go-libipni/maurl"
	"github.com/multiformats/go-multihash"
)

// reference is a storetheindex process that keeps its find port across restarts. It records the multihashes that were published to it.
type reference struct {
	*keeping
	asked []multihash.Multihash
}

// stablePort returns a free port below the range of ephemeral ports. No outgoing connection can take such a port while the daemon that uses
// it is restarting.
func stablePort(t *testing.T) string {
	t.Helper()
	for range 100 {
		port := strconv.Itoa(5000 + rand.IntN(5000))
		if ln, err := net.Listen("tcp", "127.0.0.1:"+port); err == nil {
			_ = ln.Close()
			return port
		}
	}
	t.Fatal("found no free port")
	return ""
}

func startReference(t *testing.T) *reference {
	t.Helper()
	k := &keeping{t: t, home: workDir(t)}
	const anyPort = "/ip4/127.0.0.1/tcp/0"
	args := []string{"init", "--no-bootstrap", "--listen-finder", "/ip4/127.0.0.1/tcp/" + stablePort(t),
		"--listen-admin", anyPort, "--listen-ingest", anyPort, "--listen-p2p", anyPort}
	if out, err := theirs(t, "storetheindex", k.home, args...).CombinedOutput(); err != nil {
		t.Fatalf("storetheindex init: %v\n%s", err, out)
	}
	configure(t, filepath.Join(k.home, "config"), "Indexer", map[string]any{"FreezeAtPercent": -1})
	k.start()
	return &reference{keeping: k}
}

// put publishes a context, and announces it only to storetheindex.
func (r *reference) put(c chain, contextID string) {
	r.t.Helper()
	mhs := multihashes("follow "+contextID, 5)
	r.asked = append(r.asked, mhs...)
	r.publish(c, true, mhs[0], func() cid.Cid { return c.put(contextID, mhs, overBitswap) })
}

// remove removes a context, and announces that only to storetheindex.
func (r *reference) remove(c chain, contextID string) {
	r.t.Helper()
	r.publish(c, false, multihashes("follow "+contextID, 1)[0], func() cid.Cid { return c.remove(contextID) })
}

// publish calls create to make an advertisement, and announces it to storetheindex. It waits until mh is found there or, if wantFound is
// false, until mh is no longer found.
func (r *reference) publish(c chain, wantFound bool, mh multihash.Multihash, create func() cid.Cid) {
	r.t.Helper()
	// Wait for the next second. indexstar ignores an update of a provider if its timestamp is in the same second as the previous
	// update.
	second := time.Now().Unix()
	eventually(r.t, "the next second", func(context.Context) error {
		if time.Now().Unix() == second {
			return errors.New("not yet")
		}
		return nil
	})
	ad := create()
	c.tell(r.ready, ad)
	waitIndexed(r.t, findClient(r.t, r.Find), c.id, ad)
	eventually(r.t, "storetheindex applies the advertisement", func(context.Context) error {
		if found := len(answers(r.t, findClient(r.t, r.Find), []multihash.Multihash{mh})) > 0; found != wantFound {
			return fmt.Errorf("found is %t", found)
		}
		return nil
	})
}

// awaitEqual waits until the index at a URL returns the same results as storetheindex.
func (r *reference) awaitEqual(what, findURL string) {
	r.t.Helper()
	want := answers(r.t, findClient(r.t, r.Find), r.asked)
	if len(want) == 0 {
		r.t.Fatalf("%s: storetheindex finds nothing", what)
	}
	eventually(r.t, what+" at "+findURL, func(ctx context.Context) error {
		resp, err := client.FindBatch(ctx, findClient(r.t, findURL), r.asked)
		if err == nil && !maps.Equal(answersOf(resp), want) {
			err = fmt.Errorf("got %v, want %v", answersOf(resp), want)
		}
		return err
	})
}

// serveAnew serves the chain at a new address, and returns a function that stops that server.
func (c *chain) serveAnew() (stop func()) {
	c.t.Helper()
	serve, err := c.GetPublisherHttpFunc()
	if err != nil {
		c.t.Fatal(err)
	}
	srv := httptest.NewServer(serve)
	c.t.Cleanup(srv.Close)
	u, err := url.Parse(srv.URL)
	if err != nil {
		c.t.Fatal(err)
	}
	if c.at.Addrs[0], err = maurl.FromURL(u); err != nil {
		c.t.Fatal(err)
	}
	return srv.Close
}

// followingSite is a standalone indexer or a pool that follows another index. The daemon that does the following can be restarted.
type followingSite struct {
	args    []string
	process *process
	daemon  ready
	find    string
}

func (s *followingSite) start(t *testing.T) {
	t.Helper()
	s.process, s.daemon = startDaemon(t, s.args...)
	if s.args[0] == "indexer" {
		s.find = s.daemon.Find
	}
}

// awaitOutput runs a command against the site's admin port repeatedly, until its output contains want.
func (s *followingSite) awaitOutput(t *testing.T, want string, args ...string) {
	t.Helper()
	eventually(t, fmt.Sprintf("%v prints %q", args, want), func(ctx context.Context) error {
		cmd := exec.CommandContext(ctx, binary, append(args, "--admin", s.daemon.Admin)...)
		cmd.Env = environment(t.TempDir())
		if out, _ := cmd.CombinedOutput(); !strings.Contains(string(out), want) {
			return fmt.Errorf("got %s", out)
		}
		return nil
	})
}

func TestFollowTheReference(t *testing.T) {
	t.Parallel()
	for _, followed := range []string{"storetheindex", "indexstar"} {
		t.Run(followed, func(t *testing.T) {
			t.Parallel()
			followTheReference(t, followed)
		})
	}
}

func followTheReference(t *testing.T, followed string) {
	ref := startReference(t)
	one, two := startChain(t), startChain(t)
	stopServing := one.serveAnew()
	ref.put(one, "before") // publish first: if indexstar starts without any providers, it never refreshes /providers
	index, stopIndex, startIndex := ref.Find, ref.stop, ref.start
	if followed == "indexstar" {
		listen := "127.0.0.1:" + stablePort(t)
		star := &keeping{t: t}
		startIndex = func() {
			star.cmd = theirs(t, "indexstar", workDir(t), "--listen", listen, "--metrics", "127.0.0.1:0",
				"--backends", ref.Find, "--providersBackends", ref.Find)
			star.cmd.Env = append(star.cmd.Env, "SERVER_PCACHE_REFRESH_INTERVAL=200ms")
			startTheirs(t, 2, star.cmd)
		}
		index = "http://" + listen
		stopIndex = star.stop
		startIndex()
	}

	follow := []string{"--follow", index, "--follow-interval", "1s", "--allow-private",
		"--listen-admin", "127.0.0.1:0", "--listen-p2p", "none"}
	standalone := &followingSite{args: slices.Concat([]string{
		"indexer", "--data", filepath.Join(workDir(t), "data"), "--freeze-at", "-1",
		"--listen-find", "127.0.0.1:0", "--listen-ingest", "127.0.0.1:0",
	}, follow)}
	_, first := startIndexer(t, "none", "--assigned-only")
	_, second := startIndexer(t, "none", "--assigned-only")
	file := poolFile(t, first.member(), second.member())
	_, frontend := startDaemon(t, "frontend", "--listen", "127.0.0.1:0", "--pool", file)
	pool := &followingSite{
		args: slices.Concat([]string{"assigner", "--listen", "127.0.0.1:0", "--pool", file, "--poll-interval", "200ms"},
			[]string{"--replication", "1"}, follow),
		find: frontend.HTTP,
	}
	sites := []*followingSite{standalone, pool}
	awaitEqual := func(what string) {
		t.Helper()
		for _, s := range sites {
			ref.awaitEqual(what, s.find)
		}
	}
	for _, s := range sites {
		s.start(t)
	}
	awaitEqual("the initial sync")

	ref.put(two, "new publisher")
	ref.remove(one, "before")
	awaitEqual("a new publisher and a removal")

	stopIndex()
	for _, s := range sites {
		s.awaitOutput(t, "follow-failing", "health")
	}
	stopServing()
	one.serveAnew()
	startIndex()
	if followed == "indexstar" {
		ref.stop() // restart storetheindex, so that it does not use a cached copy of the publisher's old address
		ref.start()
	}
	ref.put(one, "moved")
	awaitEqual("a restart of the followed index, and a publisher that has moved")

	for _, s := range sites {
		s.process.stop(t)
	}
	ref.put(two, "while stopped")
	ref.remove(two, "new publisher")
	for _, s := range sites {
		s.start(t)
	}
	awaitEqual("a restart of the follower")

	counts := "following " + index + ": 2 caught up, 0 behind, 0 unreachable"
	standalone.awaitOutput(t, counts, "status")
	pool.awaitOutput(t, counts, "pool", "list")
	eventually(t, "the pool page shows the followed index", func(context.Context) error {
		if _, page := ask(t, http.MethodGet, pool.daemon.Admin+"/", nil); !strings.Contains(string(page), "followed "+index) {
			return fmt.Errorf("got %s", page)
		}
		return nil
	})
	if _, page := ask(t, http.MethodGet, pool.daemon.HTTP+"/", nil); strings.Contains(string(page), "Followed indexes") {
		t.Error("the public pool page shows the followed index")
	}
	want := fmt.Sprintf(`signpost_follow_publishers{index=%q,state="caught_up"} 2`, index)
	if _, metrics := ask(t, http.MethodGet, standalone.daemon.Admin+"/metrics", nil); !strings.Contains(string(metrics), want) {
		t.Errorf("the metrics lack %s", want)
	}
}

// migrationStep returns the shell commands in a numbered step of doc/manual/migrate.md. The argument local replaces the manual's example
// paths and URLs with those of the test.
func migrationStep(t *testing.T, step int, local *strings.Replacer) (commands []string) {
	t.Helper()
	page, err := os.ReadFile("../../doc/manual/migrate.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), fmt.Sprintf("\n## %d. ", step))
	section, _, _ = strings.Cut(section, "\n## ")
	for _, block := range strings.Split(section, "```sh\n")[1:] {
		block, _, _ = strings.Cut(block, "\n```")
		commands = append(commands, strings.Split(local.Replace(block), "\n")...)
	}
	if len(commands) == 0 {
		t.Fatalf("step %d of doc/manual/migrate.md has no commands", step)
	}
	return commands
}

// TestMigrationKeepsNewIndexerCurrent runs steps 1 to 4 of doc/manual/migrate.md while all announces go to storetheindex. The new indexer
// must keep returning the same results as storetheindex. The test adds to the manual's commands only the flags that it needs, such as free
// ports and a short follow interval.
func TestMigrationKeepsNewIndexerCurrent(t *testing.T) {
	t.Parallel()
	ref := startReference(t)
	one, two := startChain(t), startChain(t)
	ref.put(one, "imported")
	ref.put(one, "withdrawn")
	ref.stop()

	data := filepath.Join(workDir(t), "data")
	words := []string{"/var/lib/storetheindex", ref.home, "/var/lib/signpost-indexer", data, "http://OLD:3000", ref.Find}
	command := func(step, n int, more ...string) []string {
		return append(strings.Fields(migrationStep(t, step, strings.NewReplacer(words...))[n])[1:], more...)
	}
	tell(t, command(1, 0)...)
	ref.start()
	_, ix := startDaemon(t, command(2, 0, "--allow-private", "--follow-interval", "1s", "--freeze-at", "-1",
		"--listen-find", "127.0.0.1:0", "--listen-ingest", "127.0.0.1:0", "--listen-admin", "127.0.0.1:0", "--listen-p2p", "none")...)
	words = append(words, "http://NEW:3000", ix.Find, "http://127.0.0.1:3002", ix.Admin)
	ref.awaitEqual("the import", ix.Find)

	ref.put(two, "after the import")
	ref.remove(one, "withdrawn")
	ref.awaitEqual("changes that were announced only to storetheindex", ix.Find)
	eventually(t, "no publisher is behind", func(context.Context) error {
		if out := tell(t, command(2, 1)...); !strings.Contains(string(out), "2 caught up, 0 behind") {
			return fmt.Errorf("got %s", out)
		}
		return nil
	})
	t.Logf("%s", tell(t, command(3, 0, "--allow-private")...))
	compareAndMoveLookups(t, ref.Find, ix.Find, ref.asked)

	// Comparing with an empty index must report a difference (exit code 1). Without --allow-private, "signpost compare" must not contact
	// the publishers on loopback to sample their content, so it must be inconclusive (exit code 3).
	_, empty := startIndexer(t, "none")
	for want, args := range map[int][]string{1: {"--allow-private"}, 3: nil} {
		cmd := exec.Command(binary, append([]string{"compare", ref.Find, empty.Find}, args...)...)
		cmd.Env = environment(t.TempDir())
		if out, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != want {
			t.Errorf("compare %v with an empty index: got exit code %d, want %d\n%s", args, cmd.ProcessState.ExitCode(), want, out)
		}
	}
}
