package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/signpost-index/signpost/assigner"
)

// pairedAssigner is one of two assigners of a pool. It keeps its addresses across restarts.
type pairedAssigner struct {
	*process
	readyLine
	disk string // the directory of its intents file
}

func startPairedAssigner(t *testing.T, dir, name, poolFile string, flags ...string) *pairedAssigner {
	t.Helper()
	a := &pairedAssigner{disk: filepath.Join(dir, name)}
	if err := os.Mkdir(a.disk, 0o700); err != nil {
		t.Fatal(err)
	}
	a.process = spawn(t, dir, name, append([]string{
		"assigner", "--listen", freeAddr(t), "--listen-admin", freeAddr(t), "--listen-p2p", "none", "--pool", poolFile,
		"--listen-metrics", anyPort, "--poll-interval", "200ms", "--intents", filepath.Join(a.disk, "intents.txt"),
	}, flags...)...)
	a.readyLine = a.ready()
	return a
}

// startPrimaryAndStandby starts a primary and its standby, and waits until both have read the indexers.
func startPrimaryAndStandby(t *testing.T, dir string, indexers []*indexer, flags ...string) (primary, standby *pairedAssigner) {
	t.Helper()
	file := writePool(t, dir, indexers...)
	primary = startPairedAssigner(t, dir, "primary", file, flags...)
	standby = startPairedAssigner(t, dir, "standby", file, append(flags, "--standby-for", primary.HTTP)...)
	primary.awaitMembers(indexers...)
	standby.awaitMembers(indexers...)
	return primary, standby
}

func (a *pairedAssigner) restart() {
	a.t.Helper()
	a.launch()
	a.ready()
}

// loseDisk kills the assigner and deletes its files.
func (a *pairedAssigner) loseDisk() {
	a.t.Helper()
	a.kill()
	if err := os.RemoveAll(a.disk); err != nil {
		a.t.Fatal(err)
	}
	if err := os.Mkdir(a.disk, 0o700); err != nil {
		a.t.Fatal(err)
	}
}

// run runs a subcommand of signpost pool, which must succeed.
func (a *pairedAssigner) run(subcommand string, args ...string) string {
	a.t.Helper()
	return commandOK(a.t, append([]string{"pool", subcommand, "--admin", a.Admin}, args...)...).stdout
}

// members returns the answer that frontends get.
func (a *pairedAssigner) members() (page assigner.PoolPage) {
	a.t.Helper()
	if err := json.Unmarshal(mustGet(a.t, a.HTTP+assigner.PoolPath, "").body, &page); err != nil {
		a.t.Fatal(err)
	}
	return page
}

func (a *pairedAssigner) intents() string {
	a.t.Helper()
	return string(mustGet(a.t, a.Admin+assigner.IntentsPath, "").body)
}

// awaitPeer waits until the assigner has discovered the other assigner.
func (a *pairedAssigner) awaitPeer(other *pairedAssigner) {
	a.t.Helper()
	eventually(a.t, a.name+" knows "+other.name, func() error {
		if answer := mustGet(a.t, a.HTTP+assigner.PoolPath, "").body; !strings.Contains(string(answer), other.HTTP) {
			return fmt.Errorf("it serves %s", answer)
		}
		return nil
	})
}

// awaitMembers waits until the assigner has read all these indexers.
func (a *pairedAssigner) awaitMembers(indexers ...*indexer) {
	a.t.Helper()
	eventually(a.t, a.name+" has read all members", func() error {
		page := a.members()
		for _, ix := range indexers {
			if !slices.ContainsFunc(page.Members, func(m assigner.Member) bool { return m.ID.String() == ix.ID }) {
				return fmt.Errorf("%s is not among %+v", ix.name, page.Members)
			}
		}
		return nil
	})
}

func (a *pairedAssigner) awaitPassive(want bool) {
	a.t.Helper()
	eventually(a.t, a.name+" has changed its role", func() error {
		if got := a.members().Passive; got != want {
			return fmt.Errorf("passive is %v, want %v", got, want)
		}
		return nil
	})
}

// awaitCondition waits until the assigner's health report has the code, or no longer has it.
func (a *pairedAssigner) awaitCondition(code string, want bool) {
	a.t.Helper()
	eventually(a.t, fmt.Sprintf("%s reports %s: %v", a.name, code, want), func() error {
		report := string(mustGet(a.t, a.Admin+"/signpost/v1/health", "").body)
		if strings.Contains(report, `"`+code+`"`) != want {
			return fmt.Errorf("the report is %s", report)
		}
		return nil
	})
}

// mustNotOmit fails if the assigner claims that a member list without the indexer is complete.
func (a *pairedAssigner) mustNotOmit(ix *indexer) {
	a.t.Helper()
	page := a.members()
	if !page.Incomplete && !slices.ContainsFunc(page.Members, func(m assigner.Member) bool { return m.Admin == ix.Admin }) {
		a.t.Fatalf("%s serves a list of %d members without %s, and does not call it incomplete", a.name, len(page.Members), ix.name)
	}
}

func TestIndexerAddedAtTheStandbyIsKnownToTheReturningPrimary(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	first, added := startIndexer(t, dir, "first", "--assigned-only"), startIndexer(t, dir, "added", "--assigned-only")
	primary, standby := startPrimaryAndStandby(t, dir, []*indexer{first})
	primary.run("rebalance", "off") // it has an intents file now
	primary.stop()
	standby.awaitPassive(false)

	standby.run("add", strings.Fields(poolLine(added))...)
	standby.awaitMembers(added)
	c := newChain(t, "on the added indexer")
	standby.run("assign", c.id.String(), added.ID)
	mhs := multihashes("content", 20)
	c.add("content", mhs)
	c.announce(standby.HTTP)
	untilDone(t, added.Ingest, c)
	standby.loseDisk()

	primary.restart()
	primary.mustNotOmit(added)
	frontend := spawn(t, dir, "frontend", "frontend", "--listen", anyPort, "--assigner", primary.HTTP).ready().HTTP
	want := make(index).with(newHolding(c.id, []byte("content"), bitswap), mhs)
	eventually(t, "the content is found", func() error { return want.check(frontend) })
}

func TestStandbyTakesOverWithCurrentMembers(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	var all []*indexer
	for _, name := range []string{"first", "second", "added"} {
		all = append(all, startIndexer(t, dir, name, "--assigned-only"))
	}
	primary, standby := startPrimaryAndStandby(t, dir, all[:2], "--replication", "2")
	primary.run("add", strings.Fields(poolLine(all[2]))...)
	primary.awaitMembers(all[2])
	c := newChain(t, "replicated")
	primary.run("assign", c.id.String(), all[0].ID, all[2].ID)
	c.add("content", multihashes("content", 20))
	c.announce(primary.HTTP)
	untilDone(t, all[0].Ingest, c)
	untilDone(t, all[2].Ingest, c)
	standby.awaitMembers(all...) // while it is passive

	primary.loseDisk()
	standby.awaitPassive(false)
	later := newChain(t, "later") // its assignment shows that the standby has planned
	standby.run("assign", later.id.String(), all[1].ID)
	later.add("content", multihashes("later", 20))
	later.announce(standby.HTTP)
	untilDone(t, all[1].Ingest, later)
	if _, needless := all[1].assigned()[c.id]; needless {
		t.Error("the standby made a third replica of a publisher that has two")
	}
}

func TestCommandsAtAPassiveAssignerSurviveTheLossOfBothDisks(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	a, b := startIndexer(t, dir, "a", "--assigned-only"), startIndexer(t, dir, "b", "--assigned-only")
	primary, standby := startPrimaryAndStandby(t, dir, []*indexer{a, b})
	primary.awaitPeer(standby) // until then, it reads the standby's commands only at its next poll
	p, q := floodPeer(t, "p").String(), floodPeer(t, "q").String()
	primary.run("replication", q, "2")
	standby.run("replication", q, "0") // immediately after, at the other assigner
	standby.run("replication", p, "2")
	standby.run("assign", p, a.ID)
	standby.run("drain", b.ID, "--reason", "old disk")
	standby.run("rebalance", "off")
	want := standby.intents()
	standby.loseDisk()
	if got := primary.intents(); got != want || strings.Contains(got, q) {
		t.Errorf("the primary has the intents\n%s\nwant, without %s,\n%s", got, q, want)
	}
	primary.loseDisk()
	primary.restart()
	primary.awaitMembers(a, b)
	if got := primary.intents(); got != want {
		t.Errorf("after the loss of both disks, the intents are\n%s\nwant\n%s", got, want)
	}
}

func TestTwoActiveAssignersAreReportedAndShareTheirCommands(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	ix := startIndexer(t, dir, "indexer", "--assigned-only")
	file := writePool(t, dir, ix)
	primary := startPairedAssigner(t, dir, "primary", file)
	var cut atomic.Bool
	link := switchedProxy(t, primary.HTTP, func() bool { return !cut.Load() })
	standby := startPairedAssigner(t, dir, "standby", file, "--standby-for", link)
	o := &observed{t: t, dir: dir, daemons: map[string]string{"primary": primary.Metrics}}
	o.untilHealthy()
	f := o.after(func() { cut.Store(true) }, map[string]string{"primary": "assigners-both-active"})
	p, q := floodPeer(t, "p").String(), floodPeer(t, "q").String()
	primary.run("replication", p, "2")
	standby.run("replication", q, "3")
	for _, a := range []*pairedAssigner{primary, standby} {
		a.awaitCondition("assigners-both-active", true)
		if got := a.intents(); !strings.Contains(got, p) || !strings.Contains(got, q) {
			t.Errorf("%s has the intents %s, want both commands", a.name, got)
		}
	}
	cut.Store(false)
	primary.awaitCondition("assigners-both-active", false)
	standby.awaitCondition("assigners-both-active", false)
	f.fires(t, dir, map[string][]string{"SignpostAssignersBothActive": {"primary"}})
}

func TestAlertsWhenAnIndexerCannotStoreThePoolMap(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	ix := startIndexer(t, dir, "indexer", "--assigned-only")
	a := startPairedAssigner(t, dir, "assigner", writePool(t, dir, ix))
	a.awaitMembers(ix)
	o := &observed{t: t, dir: dir, daemons: map[string]string{"assigner": a.Metrics}}
	o.untilHealthy()
	obstacle := filepath.Join(ix.dir, ".poolmap.json.new") // the file that the indexer writes and renames
	f := o.after(func() {
		eventually(t, "a directory blocks the write", func() error { return os.MkdirAll(filepath.Join(obstacle, "entry"), 0o700) })
		a.run("rebalance", "off") // any change causes a write
	}, map[string]string{"assigner": "pool-map-failed"})
	if err := os.RemoveAll(obstacle); err != nil {
		t.Fatal(err)
	}
	a.awaitCondition("pool-map-failed", false)
	f.fires(t, dir, map[string][]string{"SignpostPoolMapFailed": {"assigner"}})
}

func TestResumedPrimaryDoesNotServeItsOldMembers(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	first, added := startIndexer(t, dir, "first", "--assigned-only"), startIndexer(t, dir, "added", "--assigned-only")
	primary, standby := startPrimaryAndStandby(t, dir, []*indexer{first})
	primary.awaitPeer(standby)
	primary.signal(syscall.SIGSTOP)
	standby.awaitPassive(false)
	standby.run("add", strings.Fields(poolLine(added))...)
	standby.awaitMembers(added)
	primary.signal(syscall.SIGCONT)
	primary.mustNotOmit(added)
	primary.awaitMembers(added)
}

// The primary has no way to find the added indexer, because its only link to the pool's state is the dead one.
func TestStandbyKeepsAnAddedIndexerThatThePrimaryCannotFind(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	first, added := startIndexer(t, dir, "first", "--assigned-only"), startIndexer(t, dir, "added", "--assigned-only")
	primary, standby := startPrimaryAndStandby(t, dir, []*indexer{first})
	primary.run("add", strings.Fields(poolLine(added))...)
	standby.awaitMembers(added)
	first.kill()
	primary.loseDisk()
	primary.restart()
	primary.mustNotOmit(added)
	standby.awaitPassive(false) // although the primary responds
	if page := standby.members(); page.Incomplete || len(page.Members) != 2 {
		t.Errorf("the standby has %d members, incomplete: %v; want both indexers", len(page.Members), page.Incomplete)
	}

	if err := os.RemoveAll(first.dir); err != nil {
		t.Fatal(err)
	}
	first.launch() // at the same address, with an empty disk
	primary.awaitMembers(added)
	standby.awaitPassive(true)
}

// switchedProxy returns the URL of a proxy that responds with 502 while up returns false.
func switchedProxy(t *testing.T, target string, up func() bool) string {
	u, err := url.Parse(target)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(u)
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !up() {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(srv.Close)
	return srv.URL
}
