package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/e2e/internal/rig"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

// fixturesEnv is the environment variable that holds the directory with the binaries that TestWriteFixtures runs.
const fixturesEnv = "SIGNPOST_WRITE_FIXTURES"

// fixtureRelease is a release that writes fixtures.
type fixtureRelease struct {
	commit   string
	fixtures []string // keys of fixtureWriters
	// importInPool and relayInPool say whether an indexer of the pool starts with imported or relayed content.
	importInPool, relayInPool bool
}

// fixtureReleases lists the fixtures of each release. 50c7eec has no import, relay or serve. 3c4fbf1b is there for the files of serve.
var fixtureReleases = []fixtureRelease{
	{commit: "50c7eec", fixtures: []string{"killed", "frozen", "pool"}},
	{commit: "fbc68b3", fixtures: []string{"killed", "frozen", "pool", "imported", "relayed"}, importInPool: true},
	{commit: "3c4fbf1b", fixtures: []string{"serve", "serve-pool"}},
	{commit: "4d4eea2e", fixtures: []string{"killed", "frozen", "pool", "imported", "relayed"}, importInPool: true, relayInPool: true},
	{commit: "1093accc", fixtures: slices.Sorted(maps.Keys(fixtureWriters)), importInPool: true, relayInPool: true},
}

var fixtureWriters = map[string]func(*fixtureWriter){
	"killed":     (*fixtureWriter).writeKilled, // also writes "snapshot"
	"frozen":     (*fixtureWriter).writeFrozen,
	"pool":       (*fixtureWriter).writePool,
	"imported":   (*fixtureWriter).writeImported,
	"relayed":    (*fixtureWriter).writeRelayed,
	"serve":      (*fixtureWriter).writeServe,
	"serve-pool": (*fixtureWriter).writeServePool, // for 1093accc, also writes "serve-snapshot"
}

// commonPublishers are the publishers of all fixtures that sync chains from their start.
var commonPublishers = []string{
	"plain", "spanning", "rejected", "extended", "provider", "delegate", "fork", "gap", "first-gap", "backlog", "dead",
}

// TestWriteFixtures writes the files in fixturesDir. It needs a directory with storetheindex, and with the binary of each release in
// fixtureReleases, named after its commit:
//
//	mkdir /tmp/releases /tmp/source
//	git archive COMMIT | tar -x -C /tmp/source
//	go build -C /tmp/source -o /tmp/releases/COMMIT ./cmd/signpost
//	go build -C e2e/interop -o /tmp/releases/storetheindex github.com/ipni/storetheindex
//	SIGNPOST_WRITE_FIXTURES=/tmp/releases go test -C e2e -count 1 -run TestWriteFixtures/COMMIT
//
// A release must give the answers that scriptChains predicts before its data is saved. The chains are the same in every run, but the
// indexers' keys and timing are not. All fixtures must be written again if an existing chain changes.
func TestWriteFixtures(t *testing.T) {
	binaries := os.Getenv(fixturesEnv)
	if binaries == "" {
		t.Skip("it writes files of the repository, if " + fixturesEnv + " names a directory with released binaries")
	}
	built := harness.Binary
	t.Cleanup(func() { harness.Binary = built })
	writeFixtureChains(t)
	for n, release := range fixtureReleases {
		t.Run(release.commit, func(t *testing.T) {
			harness.Binary = filepath.Join(binaries, release.commit)
			// The data contains the addresses of daemons and publishers, so they follow the rules for oldHost.
			var port atomic.Int64
			port.Store(int64(11000 + 1000*n))
			nextAddr := func() string { return fmt.Sprintf("%s:%d", oldHost, port.Add(1)) }
			for _, name := range release.fixtures {
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					w := &fixtureWriter{t: t, release: release, binaries: binaries, chains: scriptChains(t)}
					w.described = describeChains(t, w.chains)
					w.site = &fixtureSite{t: t, dir: harness.WorkDir(t), layout: layoutIndexer, freeAddr: nextAddr}
					w.servers = make(map[string]*httptest.Server)
					if err := os.Mkdir(w.site.dataDir(""), 0o755); err != nil {
						t.Fatal(err)
					}
					fixtureWriters[name](w)
				})
			}
		})
	}
}

// writeFixtureChains saves the chains as the publishers serve them when they return.
func writeFixtureChains(t *testing.T) {
	chains, dir := scriptChains(t), t.TempDir()
	for name, c := range chains {
		c.setStage(stageReturned)
		c.Made = slices.DeleteFunc(c.Made, c.withholds)
		saveChain(t, filepath.Join(dir, name), c.Chain)
	}
	// Equal times make the archive the same in every run.
	err := filepath.WalkDir(dir, func(path string, _ os.DirEntry, err error) error {
		return errors.Join(err, os.Chtimes(path, time.Unix(1e9, 0), time.Unix(1e9, 0)))
	})
	if err != nil {
		t.Fatal(err)
	}
	saveFixture(t, "chains", dir, describeChains(t, chains))
}

// saveFixture writes the archive of dir and its description.
func saveFixture(t *testing.T, name, dir string, description any) {
	t.Helper()
	var archive bytes.Buffer
	if err := packTree(&archive, dir, nil); err != nil {
		t.Fatal(err)
	}
	text, err := json.MarshalIndent(description, "", " ")
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(fixturesDir, name)
	err = errors.Join(
		os.MkdirAll(filepath.Dir(path), 0o755),
		os.WriteFile(path+".tar.gz", archive.Bytes(), 0o644),
		os.WriteFile(path+".json", append(text, '\n'), 0o644),
	)
	if err != nil {
		t.Fatal(err)
	}
}

// fixtureWriter takes one machine or pool of a release through the stages.
type fixtureWriter struct {
	t         *testing.T
	release   fixtureRelease
	binaries  string
	site      *fixtureSite
	chains    map[string]*scriptedChain
	described *fixtureChains

	publishers []string                    // the publishers that the site has, or will get in a later stage
	servers    map[string]*httptest.Server // keyed by the publisher's name
	stage      stage
	frozenAt   stage // the last stage whose entries a frozen single machine has stored, or 0
}

// writeKilled writes a snapshot of an indexer, and its data after it was frozen, unfrozen and killed.
func (w *fixtureWriter) writeKilled() {
	m := w.startSingle()
	w.site.command(m, "store", "compact") // the data then has both tables and a write-ahead log
	f := w.record()
	backup := filepath.Join(w.site.dir, "backup")
	w.site.command(m, "snapshot", filepath.Join(backup, m.name), "--with-keys")
	f.Snapshot = true
	w.save("snapshot", backup, f)

	w.freezeSingle(m)
	w.site.command(m, "unfreeze")
	w.frozenAt = 0
	w.advance(stageLate)
	w.killAndSave("killed", w.record())
}

// writeFrozen writes an indexer that has skipped advertisements, and was stopped while it was frozen.
func (w *fixtureWriter) writeFrozen() {
	m := w.startSingle()
	w.freezeSingle(m)
	w.advance(stageLate)
	f := w.record()
	f.Frozen = true
	m.Stop()
	w.save("frozen", w.site.dataDir(""), f)
}

// writeServe writes a single machine of signpost serve that was killed.
func (w *fixtureWriter) writeServe() {
	w.site.layout = layoutServe
	w.startSingle()
	w.advance(stageFrozen)
	w.advance(stageLate)
	w.killAndSave("serve", w.record())
}

// startSingle starts one machine, and takes it to stageBroken.
func (w *fixtureWriter) startSingle() *fixtureMachine {
	w.use(commonPublishers...)
	m := w.site.add("m1")[0]
	w.site.start()
	w.advance(stageFirst)
	w.advance(stageBroken)
	return m
}

func (w *fixtureWriter) freezeSingle(m *fixtureMachine) {
	w.site.command(m, "freeze")
	w.frozenAt = w.stage
	w.advance(stageFrozen)
}

// writeImported writes an indexer that was imported from storetheindex, and has continued one of the chains.
func (w *fixtureWriter) writeImported() {
	m := w.site.add("m1")[0]
	w.importInto(m)
	w.site.start()
	w.advance(stageBroken)
	f := w.record()
	m.Stop()
	w.save("imported", w.site.dataDir(""), f)
}

// writeRelayed writes an indexer that was killed while it was the value store of storetheindex.
func (w *fixtureWriter) writeRelayed() {
	w.site.layout = layoutRelay
	w.site.add("m1")
	w.site.start()
	w.relay(w.site)
	w.stage = stageFirst
	w.killAndSave("relayed", w.record())
}

// writePool writes five indexers with two replicas. m3 and m4 take over when m1 and m2 are frozen, and m5 when only m3 is frozen, so the
// replicas divide a context in different ways. m4 and m5 then each miss changes while they are down. m2, m4 and the assigner end with
// SIGKILL, and the other indexers with SIGTERM.
func (w *fixtureWriter) writePool() {
	w.site.layout = layoutDaemons
	w.use(slices.Concat(commonPublishers, []string{"lagging", "crossed"})...)
	secret := []string{"--index-secret", w.site.dataDir("index-secret")}
	if err := os.WriteFile(secret[1], []byte("the index secret of the fixtures"), 0o600); err != nil {
		w.t.Fatal(err)
	}
	first := w.site.add("m1", "m2")
	if w.release.importInPool {
		w.importInto(first[0], secret...)
	}
	if w.release.relayInPool {
		relay := &fixtureSite{t: w.t, dir: w.site.dir, layout: layoutRelay, freeAddr: w.site.freeAddr}
		m := relay.add("m2")[0]
		m.Process = relay.spawn("relay", append(relay.machineArgs(m), secret...)...)
		m.AwaitReady()
		w.relay(relay)
		m.Stop()
	}
	w.site.start()
	w.advance(stageFirst, first...)
	w.advance(stageBroken, first...)

	second := w.replace(first, "m3", "m4")
	w.advance(stageFrozen, second...)
	m4, m5 := second[1], w.replace(second[:1], "m5")[0]
	w.advance(stageLate, m4, m5)
	f := w.record()

	w.advanceWithout(stageOneDown, m4, m5, &f)
	w.servers["lagging"].Close()
	m4.Kill()
	m5.Launch()
	m5.AwaitReady()
	w.setStage(stageSwapped)
	crossed := w.chains["crossed"]
	crossed.Announce(m5.ingest)
	f.Lookups["crossed/only-second"] = crossed.results(stageSwapped, stageSwapped)["crossed/only-second"]
	w.await("m5 differs from m4", batchResults{
		"crossed/only-second": f.Lookups["crossed/only-second"], "crossed/only-first": nil, "lagging/missed": nil,
	}, m5.find)
	harness.UntilIndexed(w.t, m5.ingest, crossed.Head)
	f.Stored[m5.name] = w.stored(m5, f.Lookups)
	w.killAndSave("pool", f, first[0], second[0], m5)
}

// writeServePool writes three machines of signpost serve. m1 is frozen, and m3 continues its replica. m3 is killed and misses the last
// changes, and the others are stopped.
func (w *fixtureWriter) writeServePool() {
	w.site.layout = layoutServe
	w.use(slices.Concat(commonPublishers, []string{"lagging"})...)
	m1 := w.site.add("m1")[0]
	w.site.start()
	m2 := w.site.add("m2")[0]
	w.site.start()
	w.advance(stageFirst, m1, m2)
	w.advance(stageBroken, m1, m2)
	m3 := w.replace([]*fixtureMachine{m1}, "m3")[0]
	w.advance(stageFrozen, m2, m3)
	w.advance(stageLate, m2, m3)
	f := w.record()
	if w.release.commit == "1093accc" {
		w.writePoolSnapshot(f)
	}
	w.advanceWithout(stageOneDown, m2, m3, &f)
	w.killAndSave("serve-pool", f, m1, m2)
}

func (w *fixtureWriter) writePoolSnapshot(f fixture) {
	backup := filepath.Join(w.site.dir, "backup")
	w.site.command(w.site.machines[0], "pool", "snapshot", backup, "--with-keys")
	for _, m := range w.site.machines {
		if err := os.Rename(filepath.Join(backup, m.AwaitReady().ID), filepath.Join(backup, m.name)); err != nil {
			w.t.Fatal(err)
		}
	}
	f.Snapshot = true
	w.save("serve-snapshot", backup, f)
}

// use starts the named publishers.
func (w *fixtureWriter) use(names ...string) {
	for _, name := range names {
		c := w.chains[name]
		ln, err := net.Listen("tcp", w.site.freeAddr())
		if err != nil {
			w.t.Fatal(err)
		}
		srv := &httptest.Server{Listener: ln, Config: &http.Server{Handler: ipnihttp.NewHandler(scriptedSource{c.Mem, c})}}
		srv.Start()
		w.t.Cleanup(srv.Close)
		c.Addr = harness.AddrOf(w.t, srv.URL)
		w.servers[name] = srv
	}
	w.publishers = append(w.publishers, names...)
}

// setStage makes all publishers serve a stage, and returns those for which it changes something that they still have to announce.
func (w *fixtureWriter) setStage(s stage) (changed []*scriptedChain) {
	w.stage = s
	for _, name := range w.publishers {
		byStoretheindex := s == stageFirst && (strings.HasPrefix(name, "imported") || name == "relayed")
		if w.chains[name].setStage(s) && !byStoretheindex {
			changed = append(changed, w.chains[name])
		}
	}
	return changed
}

// advance announces a stage, and waits until the site gives its answers. It also waits until each of the given owners has the new content.
func (w *fixtureWriter) advance(s stage, owners ...*fixtureMachine) {
	w.t.Helper()
	changed := w.setStage(s)
	for _, c := range changed {
		c.Announce(w.site.announce)
	}
	w.await(fmt.Sprint("the answers of stage ", s), w.expected(), w.site.find)
	if w.site.layout == layoutDaemons {
		for _, m := range owners {
			w.await(fmt.Sprint("the content of stage ", s, " at ", m.name), w.newContent(changed), m.find)
		}
	}
	if len(owners) > 0 {
		w.settle()
	}
	if s == stageBroken {
		for _, name := range w.publishers {
			if c := w.chains[name]; c.dead && c.stage <= s {
				w.servers[name].Close()
			}
		}
	}
}

// newContent returns the results of the batches that the given publishers add in the current stage.
func (w *fixtureWriter) newContent(chains []*scriptedChain) batchResults {
	all, added := w.expected(), make(batchResults)
	for _, c := range chains {
		for _, ad := range c.ads {
			for _, batch := range ad.batches {
				if ad.stage == w.stage && len(all[batch]) > 0 {
					added[batch] = all[batch]
				}
			}
		}
	}
	return added
}

// advanceWithout kills one owner, lets only the other ingest a stage, and updates the answers in f.
func (w *fixtureWriter) advanceWithout(s stage, up, down *fixtureMachine, f *fixture) {
	w.t.Helper()
	down.Kill()
	changed := w.setStage(s)
	for _, c := range changed {
		c.Announce(up.ingest)
		// Wait until the last advertisement that it can apply is durable.
		for _, ad := range slices.Backward(c.ads) {
			if ad.readFrom == s {
				harness.UntilIndexed(w.t, up.ingest, ad.link)
				break
			}
		}
		record := f.Providers[c.name]
		record.LastAdvertisement = ""
		f.Providers[c.name] = record
	}
	before := f.Lookups
	f.Lookups = w.expected()
	for _, batch := range slices.Sorted(maps.Keys(before)) {
		if !slices.Equal(before[batch], f.Lookups[batch]) {
			f.Stale = append(f.Stale, batch)
		}
	}
	if w.site.layout == layoutDaemons {
		for _, c := range changed {
			w.await("the changes at "+up.name, c.results(s, s), up.find)
		}
		f.Stored[up.name] = w.stored(up, f.Lookups)
	}
	w.settle()
}

// replace freezes machines, and starts their successors.
func (w *fixtureWriter) replace(frozen []*fixtureMachine, names ...string) []*fixtureMachine {
	successors := w.site.add(names...)
	for _, m := range frozen {
		w.site.command(m, "freeze")
	}
	w.site.start()
	w.settle()
	return successors
}

// settle gives a pool time for its handoffs, copies and reports. The releases have no common way to say that these are finished.
func (w *fixtureWriter) settle() { time.Sleep(8 * time.Second) }

// expected returns the results that the site must have in the current stage.
func (w *fixtureWriter) expected() batchResults {
	stored := w.stage
	if w.frozenAt != 0 {
		stored = w.frozenAt
	}
	want := make(batchResults)
	for _, name := range w.publishers {
		for batch, results := range w.chains[name].results(w.stage, stored) {
			if name == "relayed" && len(results) > 0 { // only storetheindex has the addresses
				results = []string{strings.TrimSuffix(results[0], " "+harness.ProviderAddr)}
			}
			want[batch] = results
		}
	}
	return want
}

func (w *fixtureWriter) await(what string, want batchResults, base string) {
	w.t.Helper()
	harness.Eventually(w.t, what, func() error { return want.check(w.described.finder(base)) })
}

// record returns the site's answers, once they have stopped changing.
func (w *fixtureWriter) record() fixture {
	w.t.Helper()
	quiet := 3 * time.Second
	if len(w.site.machines) > 1 {
		quiet = 20 * time.Second // a pool delays some reports by 15 seconds
	}
	var last fixture
	var changed time.Time
	harness.Within(w.t, harness.Indexing, "the answers stop changing", func() error {
		f, err := w.readAnswers()
		if err != nil || !reflect.DeepEqual(f, last) {
			last, changed = f, time.Now()
		}
		if time.Since(changed) < quiet {
			return errors.Join(errors.New("they have just changed"), err)
		}
		time.Sleep(time.Second)
		return nil
	})
	if w.site.layout == layoutDaemons {
		last.Stored = make(map[string]string)
		for _, m := range w.site.machines {
			last.Stored[m.name] = w.stored(m, last.Lookups)
		}
	}
	return last
}

func (w *fixtureWriter) readAnswers() (fixture, error) {
	f := fixture{Layout: w.site.layout, Publishers: w.publishers, Lookups: w.expected(), Outcomes: make(map[string]string)}
	for _, m := range w.site.machines {
		f.Machines = append(f.Machines, m.name)
	}
	err := f.Lookups.check(w.site.finder(w.described))
	if err != nil || f.Layout == layoutRelay {
		return f, err
	}
	for _, name := range w.publishers {
		for _, ad := range w.chains[name].ads {
			outcome, err := w.described.outcome(w.site.status, ad.name)
			if err != nil {
				return f, err
			}
			if outcome != "" {
				f.Outcomes[ad.name] = outcome
			}
		}
	}
	f.Providers, err = w.described.providers(w.site.find)
	// 50c7eec misreports the progress of some providers, which later releases correct when they open its data. After a fork, it names
	// the end of the abandoned branch. In a pool, it can report the progress of a frozen indexer although another one has taken over.
	if w.release.commit == "50c7eec" {
		for name, record := range f.Providers {
			if name == "fork" || f.Layout == layoutDaemons {
				record.LastAdvertisement, record.FrozenAt = "", ""
			}
			f.Providers[name] = record
		}
	}
	return f, err
}

// stored lists those of the batches that an indexer returns.
func (w *fixtureWriter) stored(m *fixtureMachine, batches batchResults) string {
	var found []string
	for _, batch := range slices.Sorted(maps.Keys(batches)) {
		results, err := w.described.finder(m.find)(batchMultihashes(batch)[0])
		if err != nil {
			w.t.Fatalf("%s at %s: %v", batch, m.name, err)
		}
		if len(results) > 0 {
			found = append(found, batch)
		}
	}
	return strings.Join(found, " ")
}

// killAndSave kills all daemons and saves their data. The machines in stopped get SIGTERM instead, after the others have exited.
func (w *fixtureWriter) killAndSave(name string, f fixture, stopped ...*fixtureMachine) {
	daemons := []*harness.Process{w.site.assigner, w.site.frontend}
	for _, m := range w.site.machines {
		if !slices.Contains(stopped, m) {
			daemons = append(daemons, m.Process)
		}
	}
	for _, p := range daemons {
		if p != nil && p.Running() {
			p.Kill()
		}
	}
	for _, m := range stopped {
		m.Signal(syscall.SIGTERM)
	}
	for _, m := range stopped {
		m.Succeeds()
	}
	w.save(name, w.site.dataDir(""), f)
}

func (w *fixtureWriter) save(name, dir string, f fixture) {
	saveFixture(w.t, filepath.Join(w.release.commit, name), dir, f)
}

// relay stores the chain of the publisher "relayed" through the relay API of a site, with the requests that storetheindex would send.
func (w *fixtureWriter) relay(site *fixtureSite) {
	w.use("relayed")
	c := w.chains["relayed"]
	for _, ad := range c.ads {
		if ad.removal {
			site.relayChange(http.MethodDelete, c.ID, ad.context, nil)
			continue
		}
		body, err := json.Marshal(map[string]any{"entries": batchMultihashes(ad.batches[0]), "metadata": ad.metadata})
		if err != nil {
			w.t.Fatal(err)
		}
		site.relayChange(http.MethodPut, c.ID, ad.context, bytes.NewReader(body))
	}
}

// importInto lets storetheindex ingest the first stage of the imported publishers, and imports its directory into that of m.
func (w *fixtureWriter) importInto(m *fixtureMachine, flags ...string) {
	t := w.t
	home := filepath.Join(w.site.dir, "storetheindex")
	command := func(args ...string) *exec.Cmd {
		cmd := exec.Command(filepath.Join(w.binaries, "storetheindex"), args...)
		cmd.Env = append(os.Environ(), "STORETHEINDEX_PATH="+home)
		return cmd
	}
	find, ingest := w.site.freeAddr(), w.site.freeAddr()
	listen := func(addr string) string { return "/ip4/" + strings.Replace(addr, ":", "/tcp/", 1) }
	out, err := command("init", "--no-bootstrap", "--listen-finder", listen(find), "--listen-ingest", listen(ingest),
		"--listen-admin", listen(w.site.freeAddr()), "--listen-p2p", listen(w.site.freeAddr())).CombinedOutput()
	if err != nil {
		t.Fatalf("storetheindex init: %v\n%s", err, out)
	}
	daemon, err := rig.StartDaemon("storetheindex", command("daemon"), filepath.Join(w.site.dir, "storetheindex.log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(daemon.Kill)
	harness.Eventually(t, "storetheindex is ready", func() error {
		return errors.Join(harness.CheckHealthy("http://"+find), harness.CheckHealthy("http://"+ingest))
	})

	names := []string{"imported", "imported-dead"}
	w.use(names...)
	for _, name := range names {
		c := w.chains[name]
		c.setStage(stageFirst)
		c.Announce("http://" + ingest)
		w.await("storetheindex has "+name, c.results(stageFirst, stageFirst), "http://"+find)
	}
	w.servers["imported-dead"].Close()
	if err := errors.Join(daemon.Signal(syscall.SIGTERM), daemon.Wait()); err != nil {
		t.Fatalf("stop storetheindex: %v", err)
	}
	harness.CommandOK(t, append([]string{"import", home, "--data", m.data, "--store-memory", "64MiB"}, flags...)...)
}
