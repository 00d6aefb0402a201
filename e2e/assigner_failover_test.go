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
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// pairedAssigner is one of two assigners of a pool. It keeps its addresses across restarts.
type pairedAssigner struct {
	*harness.Process
	harness.ReadyLine
	disk string // the directory of its intents file, which records the operator's commands
}

func startPairedAssigner(t *testing.T, dir, name, poolFile string, flags ...string) *pairedAssigner {
	t.Helper()
	a := &pairedAssigner{disk: filepath.Join(dir, name)}
	if err := os.Mkdir(a.disk, 0o700); err != nil {
		t.Fatal(err)
	}
	a.Process = harness.Spawn(t, dir, name, append([]string{
		"assigner", "--listen", harness.FreeAddr(t), "--listen-admin", harness.FreeAddr(t), "--listen-p2p", "none", "--pool", poolFile,
		"--listen-metrics", harness.AnyPort, "--poll-interval", "200ms", "--intents", filepath.Join(a.disk, "intents.txt"),
	}, harness.OneReplicaUnless(flags)...)...)
	a.ReadyLine = a.AwaitReady()
	return a
}

// startPrimaryAndStandby starts a primary assigner and its standby, and waits until both have polled the indexers.
func startPrimaryAndStandby(t *testing.T, dir string, indexers []*harness.Indexer, flags ...string) (primary, standby *pairedAssigner) {
	t.Helper()
	file := harness.WritePool(t, dir, indexers...)
	primary = startPairedAssigner(t, dir, "primary", file, flags...)
	standby = startPairedAssigner(t, dir, "standby", file, append(flags, "--standby-for", primary.HTTP)...)
	primary.awaitMembers(indexers...)
	standby.awaitMembers(indexers...)
	return primary, standby
}

// run runs a subcommand of signpost pool, which must succeed.
func (a *pairedAssigner) run(subcommand string, args ...string) string {
	a.T.Helper()
	return harness.CommandOK(a.T, append([]string{"pool", subcommand, "--admin", a.Admin}, args...)...).Stdout
}

// members returns the member list that the assigner serves to frontends.
func (a *pairedAssigner) members() (page assigner.PoolPage) {
	a.T.Helper()
	if err := json.Unmarshal(harness.MustGet(a.T, a.HTTP+assigner.PoolPath, "").Body, &page); err != nil {
		a.T.Fatal(err)
	}
	return page
}

func (a *pairedAssigner) intents() string {
	a.T.Helper()
	return string(harness.MustGet(a.T, a.Admin+assigner.IntentsPath, "").Body)
}

// awaitPeer waits until the assigner has discovered the other assigner.
func (a *pairedAssigner) awaitPeer(other *pairedAssigner) {
	a.T.Helper()
	harness.Eventually(a.T, a.Name+" knows "+other.Name, func() error {
		if answer := harness.MustGet(a.T, a.HTTP+assigner.PoolPath, "").Body; !strings.Contains(string(answer), other.HTTP) {
			return fmt.Errorf("it serves %s", answer)
		}
		return nil
	})
}

// awaitMembers waits until the assigner lists all the given indexers as members of the pool.
func (a *pairedAssigner) awaitMembers(indexers ...*harness.Indexer) {
	a.T.Helper()
	harness.Eventually(a.T, a.Name+" has read all members", func() error {
		page := a.members()
		for _, ix := range indexers {
			if !slices.ContainsFunc(page.Members, func(m assigner.Member) bool { return m.ID.String() == ix.ID }) {
				return fmt.Errorf("%s is not among %+v", ix.Name, page.Members)
			}
		}
		return nil
	})
}

func (a *pairedAssigner) awaitPassive(want bool) {
	a.T.Helper()
	harness.Eventually(a.T, a.Name+" has changed its role", func() error {
		if got := a.members().Passive; got != want {
			return fmt.Errorf("passive is %v, want %v", got, want)
		}
		return nil
	})
}

// awaitCondition waits until the assigner's health report contains the code or, if want is false, until the code is absent.
func (a *pairedAssigner) awaitCondition(code string, want bool) {
	a.T.Helper()
	harness.Eventually(a.T, fmt.Sprintf("%s reports %s: %v", a.Name, code, want), func() error {
		report := string(harness.MustGet(a.T, a.Admin+"/signpost/v1/health", "").Body)
		if strings.Contains(report, `"`+code+`"`) != want {
			return fmt.Errorf("the report is %s", report)
		}
		return nil
	})
}

// mustNotOmit fails the test if the assigner's member list lacks ix and is not marked as incomplete.
func (a *pairedAssigner) mustNotOmit(ix *harness.Indexer) {
	a.T.Helper()
	page := a.members()
	if !page.Incomplete && !slices.ContainsFunc(page.Members, func(m assigner.Member) bool { return m.Admin == ix.Admin }) {
		a.T.Fatalf("%s serves a list of %d members without %s, and does not call it incomplete", a.Name, len(page.Members), ix.Name)
	}
}

func TestTwoActiveAssignersAreReportedAndShareTheirCommands(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	ix := harness.StartIndexer(t, dir, "indexer", "--assigned-only")
	file := harness.WritePool(t, dir, ix)
	primary := startPairedAssigner(t, dir, "primary", file)
	var cut atomic.Bool
	link := switchedProxy(t, primary.HTTP, func() bool { return !cut.Load() })
	standby := startPairedAssigner(t, dir, "standby", file, "--standby-for", link)
	o := &observed{t: t, dir: dir, daemons: map[string]string{"primary": primary.Metrics}}
	o.untilHealthy()
	f := o.after(func() { cut.Store(true) }, map[string]string{"primary": "assigners-both-active"})
	p, q := harness.FloodPeer(t, "p").String(), harness.FloodPeer(t, "q").String()
	primary.run("replication", p, "2")
	standby.run("replication", q, "3")
	for _, a := range []*pairedAssigner{primary, standby} {
		a.awaitCondition("assigners-both-active", true)
		if got := a.intents(); !strings.Contains(got, p) || !strings.Contains(got, q) {
			t.Errorf("%s has the intents %s, want both commands", a.Name, got)
		}
	}
	cut.Store(false)
	primary.awaitCondition("assigners-both-active", false)
	standby.awaitCondition("assigners-both-active", false)
	f.fires(t, dir, map[string][]string{"SignpostAssignersBothActive": {"primary"}})
}

func TestAlertsWhenAnIndexerCannotStoreThePoolMap(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	ix := harness.StartIndexer(t, dir, "indexer", "--assigned-only")
	a := startPairedAssigner(t, dir, "assigner", harness.WritePool(t, dir, ix))
	a.awaitMembers(ix)
	o := &observed{t: t, dir: dir, daemons: map[string]string{"assigner": a.Metrics}}
	o.untilHealthy()
	obstacle := filepath.Join(ix.Dir, ".poolmap.json.new") // the temporary file through which the indexer saves the pool map
	f := o.after(func() {
		harness.Eventually(t, "a directory blocks the write", func() error { return os.MkdirAll(filepath.Join(obstacle, "entry"), 0o700) })
		a.run("rebalance", "off") // any change to the pool's settings makes the indexer save the pool map
	}, map[string]string{"assigner": "pool-map-failed"})
	if err := os.RemoveAll(obstacle); err != nil {
		t.Fatal(err)
	}
	a.awaitCondition("pool-map-failed", false)
	f.fires(t, dir, map[string][]string{"SignpostPoolMapFailed": {"assigner"}})
}

func TestResumedPrimaryDoesNotServeItsOldMembers(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	first, added := harness.StartIndexer(t, dir, "first", "--assigned-only"), harness.StartIndexer(t, dir, "added", "--assigned-only")
	primary, standby := startPrimaryAndStandby(t, dir, []*harness.Indexer{first})
	primary.awaitPeer(standby)
	primary.Signal(syscall.SIGSTOP)
	standby.awaitPassive(false)
	standby.run("add", strings.Fields(harness.PoolLine(added))...)
	standby.awaitMembers(added)
	primary.Signal(syscall.SIGCONT)
	primary.mustNotOmit(added)
	primary.awaitMembers(added)
}

// switchedProxy starts a proxy for target and returns its URL. The proxy responds with 502 whenever the function up returns false.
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
