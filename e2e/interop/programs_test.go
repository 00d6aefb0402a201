package interop

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/ipni/go-libipni/maurl"
	"github.com/ipni/index-provider/engine"
)

// built maps the name of each reference binary to a function that builds it on first use and returns its path. The file go.mod lists
// these binaries as tools.
var built = map[string]func() (string, error){
	"storetheindex": building("github.com/ipni/storetheindex"),
	"assigner":      building("github.com/ipni/storetheindex/assigner"),
	"indexstar":     building("github.com/ipni/indexstar"),
	"relayx":        building("github.com/ipni/relayx/cmd/relayx"),
}

func building(pkg string) func() (string, error) {
	return sync.OnceValues(func() (string, error) {
		file := filepath.Join(filepath.Dir(binary), path.Base(pkg))
		out, err := exec.Command("go", "build", "-ldflags", "-s -w", "-o", file, pkg).CombinedOutput()
		if err != nil {
			err = fmt.Errorf("%w\n%s", err, out)
		}
		return file, err
	})
}

// theirs returns a command that runs a binary of the reference implementation, with its configuration in the directory home.
func theirs(t *testing.T, tool, home string, args ...string) *exec.Cmd {
	t.Helper()
	file, err := built[tool]()
	if err != nil {
		t.Fatalf("build %s: %v", tool, err)
	}
	cmd := exec.Command(file, args...)
	cmd.Env = append(environment(home), "STORETHEINDEX_PATH="+home, "ASSIGNER_PATH="+home, "INDEXSTAR_PATH="+home,
		"GOLOG_LOG_FMT=json", "GOLOG_LOG_LEVEL=info")
	return cmd
}

var listening = regexp.MustCompile(`"msg":"([a-z]*) ?(?:http )?server listening","listen_addr":"([^"]+)"`)

// startTheirs runs a reference daemon until the test ends. It waits until the daemon has logged the given number of listeners, and
// returns their URLs, keyed by the listener names in the log.
func startTheirs(t *testing.T, listeners int, cmd *exec.Cmd) map[string]string {
	t.Helper()
	name := filepath.Base(cmd.Path)
	log, err := os.Create(filepath.Join(workDir(t), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		select {
		case <-ended:
		case <-time.After(patience):
			_ = cmd.Process.Kill()
			t.Errorf("%s does not end", name)
		}
		if t.Failed() {
			text, _ := os.ReadFile(log.Name())
			t.Logf("log of %s:\n%s", name, text[max(0, len(text)-10_000):])
		}
	})
	urls := make(map[string]string)
	eventually(t, name+" serves", func(context.Context) error {
		text, err := os.ReadFile(log.Name())
		if err != nil {
			return err
		}
		for _, m := range listening.FindAllSubmatch(text, -1) {
			urls[string(m[1])] = "http://" + string(m[2])
		}
		if len(urls) < listeners {
			return fmt.Errorf("%d listeners so far", len(urls))
		}
		return nil
	})
	return urls
}

// startStoretheindex starts the reference indexer, configured to get its publishers from an assigner and to freeze at a disk
// usage of freezeAt percent.
func startStoretheindex(t *testing.T, freezeAt float64) ready {
	t.Helper()
	home, anyPort := workDir(t), "/ip4/127.0.0.1/tcp/0"
	init := theirs(t, "storetheindex", home, "init", "--no-bootstrap", "--use-assigner", "--store", "memory",
		"--listen-admin", anyPort, "--listen-finder", anyPort, "--listen-ingest", anyPort, "--listen-p2p", anyPort)
	if out, err := init.CombinedOutput(); err != nil {
		t.Fatalf("storetheindex init: %v\n%s", err, out)
	}
	configure(t, filepath.Join(home, "config"), "Indexer", map[string]any{"FreezeAtPercent": freezeAt})
	urls := startTheirs(t, 3, theirs(t, "storetheindex", home, "daemon"))
	r := ready{Find: urls["find"], Ingest: urls["ingest"], Admin: urls["admin"]}
	var status struct{ ID string }
	getJSON(t, r.Admin+"/status", &status)
	r.ID = status.ID
	return r
}

// getJSON decodes the response to a GET request into v. A 204 response leaves v unchanged.
func getJSON(t *testing.T, url string, v any) {
	t.Helper()
	resp, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusNoContent {
		return
	}
	if err := json.NewDecoder(resp.Body).Decode(v); err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s, %v", url, resp.Status, err)
	}
}

// assigned maps each publisher of an indexer to the indexer that it was handed off from, if any.
func assigned(t *testing.T, ix ready) map[string]string {
	t.Helper()
	var all []struct{ Publisher, Continued string }
	getJSON(t, ix.Admin+"/ingest/assigned", &all)
	of := make(map[string]string)
	for _, a := range all {
		of[a.Publisher] = a.Continued
	}
	return of
}

// poolFile writes the file that names the members of a pool.
func poolFile(t *testing.T, members ...string) string {
	t.Helper()
	file := filepath.Join(workDir(t), "pool.txt")
	if err := os.WriteFile(file, []byte(strings.Join(members, "\n")+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func (r ready) member() string {
	return fmt.Sprintf("find=%s ingest=%s admin=%s", r.Find, r.Ingest, r.Admin)
}

// TestStoretheindexIsDrainedInOurPool drains a storetheindex to a Signpost indexer. The drain must end when the target has all content,
// and only the target may sync the chain afterwards. It takes 20 seconds, during which the assigner checks the progress of both indexers.
func TestStoretheindexIsDrainedInOurPool(t *testing.T) {
	t.Parallel()
	old := startStoretheindex(t, -1) // ignore the disk usage of the machine that runs the tests
	_, new := startIndexer(t, "none", "--assigned-only")
	file := poolFile(t, old.member(), new.member()+" standby") // the new indexer is a standby, so the old one gets the publisher
	_, a := startDaemon(t, "assigner", "--listen", "127.0.0.1:0", "--listen-p2p", "none", "--listen-admin", "127.0.0.1:0",
		"--pool", file, "--poll-interval", "200ms", "--replication", "1")
	pub := startAnnouncing(t, a.HTTP)
	first := content{"first", multihashes("drained first", 30), overBitswap}
	waitIndexed(t, findClient(t, old.Find), pub.id, pub.put(first.contextID, first.mhs, first.md))

	drain := func(from, to ready, next content) {
		t.Helper()
		tell(t, "pool", "drain", from.ID, "--admin", a.Admin, "--reason", "test")
		eventually(t, "the drain ends", func(context.Context) error {
			var tasks struct {
				Tasks []struct{ Kind, State string }
			}
			getJSON(t, a.Admin+"/signpost/v1/pool/tasks", &tasks)
			if len(tasks.Tasks) != 1 || tasks.Tasks[0].State != "done" {
				return fmt.Errorf("%+v", tasks)
			}
			return nil
		})
		if got := assigned(t, from); len(got) != 0 {
			t.Errorf("the drained indexer still has %v", got)
		}
		checkContents(t, findClient(t, to.Find), pub.id, first)
		waitIndexed(t, findClient(t, to.Find), pub.id, pub.put(next.contextID, next.mhs, next.md))
		checkContents(t, findClient(t, to.Find), pub.id, next)
		checkContents(t, findClient(t, from.Find), pub.id, next.gone())
	}
	drain(old, new, content{"second", multihashes("drained second", 30), overBitswap})
	if out := tell(t, "pool", "remove", old.ID, "--dry-run", "--admin", a.Admin); strings.Contains(string(out), "down") {
		t.Errorf("removal says %s", out)
	}
}

// TestStoretheindexRetriesFailedSync checks that the assigner makes a storetheindex retry a failed sync. On its own,
// storetheindex would wait for the publisher's next announce.
func TestStoretheindexRetriesFailedSync(t *testing.T) {
	t.Parallel()
	ix := startStoretheindex(t, -1)
	_, a := startDaemon(t, "assigner", "--listen", "127.0.0.1:0", "--listen-p2p", "none", "--listen-admin", "none",
		"--pool", poolFile(t, ix.member()), "--poll-interval", "200ms")
	pub, at := startSilent(t)
	want := content{"late", multihashes("tried again", 30), overBitswap}
	head := pub.put(want.contextID, want.mhs, want.md)
	chain, err := maurl.ToURL(at.Addrs[0])
	if err != nil {
		t.Fatal(err)
	}
	var well atomic.Bool
	proxy := httputil.NewSingleHostReverseProxy(chain)
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if name := path.Base(r.URL.Path); !well.Load() && name != "head" && name != head.String() {
			panic(http.ErrAbortHandler) // abort requests for entries
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(srv.Close)
	front, err := url.Parse(srv.URL)
	if err != nil {
		t.Fatal(err)
	}
	if at.Addrs[0], err = maurl.FromURL(front); err != nil {
		t.Fatal(err)
	}
	if err := sendHTTP(t.Context(), a.HTTP, head, at, false); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the entries cannot be fetched", func(context.Context) error {
		var providers []struct{ LastError string }
		getJSON(t, ix.Find+"/providers", &providers)
		if len(providers) == 0 || providers[0].LastError == "" {
			return fmt.Errorf("%+v", providers)
		}
		return nil
	})
	well.Store(true)
	eventually(t, "they are found", func(ctx context.Context) error {
		found, err := findClient(t, ix.Find).Find(ctx, want.mhs[0])
		if err == nil && len(found.MultihashResults) == 0 {
			err = errors.New("not found")
		}
		return err
	})
	checkContents(t, findClient(t, ix.Find), pub.id, want)
}

// TestReferenceAssignerDrivesOurIndexers checks that the reference assigner can assign publishers to Signpost indexers, forward
// announces to them, and hand off a publisher when an indexer freezes.
func TestReferenceAssignerDrivesOurIndexers(t *testing.T) {
	t.Parallel()
	var indexers []ready
	var members []map[string]any
	for range 2 {
		_, ix := startIndexer(t, "none", "--assigned-only")
		indexers = append(indexers, ix)
		members = append(members, map[string]any{"AdminURL": ix.Admin, "FindURL": ix.Find, "IngestURL": ix.Ingest})
	}
	home := workDir(t)
	if out, err := theirs(t, "assigner", home, "init", "--no-bootstrap").CombinedOutput(); err != nil {
		t.Fatalf("assigner init: %v\n%s", err, out)
	}
	configure(t, filepath.Join(home, "config"), "Assignment", map[string]any{"IndexerPool": members, "PollInterval": "200ms"})
	urls := startTheirs(t, 1, theirs(t, "assigner", home, "daemon", "--listen-http", "/ip4/127.0.0.1/tcp/0", "--listen-p2p", "none"))

	pub := startAnnouncing(t, urls["http"])
	first := content{"first", multihashes("their assigner first", 30), overBitswap}
	head := pub.put(first.contextID, first.mhs, first.md)
	owner := -1
	eventually(t, "an indexer has the publisher", func(context.Context) error {
		owner = slices.IndexFunc(indexers, func(ix ready) bool { return len(assigned(t, ix)) > 0 })
		if owner < 0 {
			return errors.New("none has")
		}
		return nil
	})
	from, to := indexers[owner], indexers[1-owner]
	waitIndexed(t, findClient(t, from.Find), pub.id, head)
	checkContents(t, findClient(t, from.Find), pub.id, first)

	tell(t, "freeze", "--admin", from.Admin)
	eventually(t, "the other one goes on", func(context.Context) error {
		if got := assigned(t, to)[pub.id.String()]; got != from.ID {
			return fmt.Errorf("it continues %q", got)
		}
		return nil
	})
	second := content{"second", multihashes("their assigner second", 30), overBitswap}
	waitIndexed(t, findClient(t, to.Find), pub.id, pub.put(second.contextID, second.mhs, second.md))
	checkContents(t, findClient(t, to.Find), pub.id, second, first.gone())
}

// configure sets values in one section of a reference configuration file.
func configure(t *testing.T, file, section string, values map[string]any) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var all map[string]any
	if err := json.Unmarshal(text, &all); err != nil {
		t.Fatal(err)
	}
	of, _ := all[section].(map[string]any)
	for key, value := range values {
		of[key] = value
	}
	if text, err = json.Marshal(all); err == nil {
		err = os.WriteFile(file, text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestIndexstarAsksOurIndexers checks that indexstar finds the content of each Signpost indexer, and nothing else.
func TestIndexstarAsksOurIndexers(t *testing.T) {
	t.Parallel()
	pool := startPool(t, false)
	args := []string{"--listen", "127.0.0.1:0", "--metrics", "127.0.0.1:0"}
	for _, ix := range pool.indexers {
		args = append(args, "--backends", ix.Find, "--providersBackends", ix.Find)
	}
	c := findClient(t, startTheirs(t, 2, theirs(t, "indexstar", workDir(t), args...))["finder"])
	for i := range pool.indexers { // one publisher each
		pub := startAnnouncing(t, pool.assigner.HTTP)
		want := content{"starred", multihashes(fmt.Sprint("starred ", i), 20), overBitswap}
		waitIndexed(t, pool.frontendFind, pub.id, pub.put(want.contextID, want.mhs, want.md))
		checkContents(t, c, pub.id, want, content{mhs: multihashes("nobody has this", 1)})
	}
}

// TestMigrationLosesNothing migrates a pool of storetheindex daemons as doc/manual/migrate.md describes. It adds an empty
// Signpost indexer and a Signpost assigner, and then drains and removes the old daemons. One of them is frozen and has already
// handed off its publisher. No publisher announces during the migration.
func TestMigrationLosesNothing(t *testing.T) {
	t.Parallel()
	frozen, other := startStoretheindex(t, 99.9), startStoretheindex(t, 99.9)
	assign := func(ix ready, pub *publisher) {
		post(t, http.MethodPost, ix.Admin+"/ingest/assign/"+pub.id.String(), nil)
	}
	publish := func(ix ready, pub *publisher, c content) {
		waitIndexed(t, findClient(t, ix.Find), pub.id, pub.put(c.contextID, c.mhs, c.md))
	}
	moved, stayed := newPublisher(t), newPublisher(t)
	assign(frozen, moved)
	assign(other, stayed)
	// The publisher announces to both indexers from the start, so that it need not restart at a new address after the handoff.
	// storetheindex would not retry entries that it had requested from the old address.
	moved.openAnnouncing(frozen.Ingest, engine.WithDirectAnnounce(frozen.Ingest, other.Ingest))
	stayed.openAnnouncing(other.Ingest)
	t.Cleanup(moved.shutdown)
	t.Cleanup(stayed.shutdown)
	first, second := content{"first", multihashes("migrated first", 30), overBitswap}, content{"second", multihashes("migrated second", 30), overBitswap}
	third := content{"third", multihashes("migrated third", 30), overBitswap}
	publish(frozen, moved, first)
	publish(other, stayed, third)
	post(t, http.MethodPut, frozen.Admin+"/freeze", nil)
	post(t, http.MethodPost, other.Admin+"/ingest/handoff/"+moved.id.String(), map[string]string{"FrozenID": frozen.ID, "FrozenURL": frozen.Find})
	publish(other, moved, second)

	_, new := startIndexer(t, "none", "--assigned-only")
	file := poolFile(t, frozen.member(), other.member(), new.member())
	_, a := startDaemon(t, "assigner", "--listen", "127.0.0.1:0", "--listen-p2p", "none", "--listen-admin", "127.0.0.1:0",
		"--pool", file, "--poll-interval", "200ms", "--replication", "1")
	_, f := startDaemon(t, "frontend", "--listen", "127.0.0.1:0", "--assigner", a.HTTP)
	all := func() {
		t.Helper()
		checkContents(t, findClient(t, f.HTTP), moved.id, first, second)
		checkContents(t, findClient(t, f.HTTP), stayed.id, third)
	}
	remove := a.Admin + "/signpost/v1/pool/members?indexer="
	eventually(t, "the assigner reads the pool", func(context.Context) error {
		for _, ix := range []ready{frozen, other} {
			if status, text := ask(t, http.MethodDelete, remove+ix.ID+"&dry-run=true", nil); status != http.StatusConflict {
				return fmt.Errorf("removal of the only indexer with content: %d %s", status, text)
			}
		}
		return nil
	})
	for _, ix := range []ready{frozen, other} {
		tell(t, "pool", "drain", ix.ID, "--admin", a.Admin, "--reason", "migration")
		eventually(t, "the drained indexer can be removed", func(context.Context) error {
			if status, text := ask(t, http.MethodDelete, remove+ix.ID, nil); status != http.StatusOK {
				return fmt.Errorf("%d %s", status, text)
			}
			return nil
		})
		all()
	}
	checkContents(t, findClient(t, new.Find), moved.id, first, second)
	checkContents(t, findClient(t, new.Find), stayed.id, third)
}

// post sends a request with the given method, and fails the test unless the response has status 200.
func post(t *testing.T, method, url string, body any) {
	t.Helper()
	if status, text := ask(t, method, url, body); status != http.StatusOK {
		t.Fatalf("%s %s: %d %s", method, url, status, text)
	}
}

// ask sends a request, with body encoded as JSON unless it is nil.
func ask(t *testing.T, method, url string, body any) (status int, text []byte) {
	t.Helper()
	var b bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&b).Encode(body); err != nil {
			t.Fatal(err)
		}
	}
	req, err := http.NewRequestWithContext(t.Context(), method, url, &b)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if text, err = io.ReadAll(resp.Body); err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, text
}
