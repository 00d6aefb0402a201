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
	disk string // the directory of its intents file, which records the operator's commands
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

// startPrimaryAndStandby starts a primary assigner and its standby, and waits until both have polled the indexers.
func startPrimaryAndStandby(t *testing.T, dir string, indexers []*indexer, flags ...string) (primary, standby *pairedAssigner) {
	t.Helper()
	file := writePool(t, dir, indexers...)
	primary = startPairedAssigner(t, dir, "primary", file, flags...)
	standby = startPairedAssigner(t, dir, "standby", file, append(flags, "--standby-for", primary.HTTP)...)
	primary.awaitMembers(indexers...)
	standby.awaitMembers(indexers...)
	return primary, standby
}

// run runs a subcommand of signpost pool, which must succeed.
func (a *pairedAssigner) run(subcommand string, args ...string) string {
	a.t.Helper()
	return commandOK(a.t, append([]string{"pool", subcommand, "--admin", a.Admin}, args...)...).stdout
}

// members returns the member list that the assigner serves to frontends.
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

// awaitMembers waits until the assigner lists all the given indexers as members of the pool.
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

// awaitCondition waits until the assigner's health report contains the code or, if want is false, until the code is absent.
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

// mustNotOmit fails the test if the assigner's member list lacks ix and is not marked as incomplete.
func (a *pairedAssigner) mustNotOmit(ix *indexer) {
	a.t.Helper()
	page := a.members()
	if !page.Incomplete && !slices.ContainsFunc(page.Members, func(m assigner.Member) bool { return m.Admin == ix.Admin }) {
		a.t.Fatalf("%s serves a list of %d members without %s, and does not call it incomplete", a.name, len(page.Members), ix.name)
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
	obstacle := filepath.Join(ix.dir, ".poolmap.json.new") // the temporary file through which the indexer saves the pool map
	f := o.after(func() {
		eventually(t, "a directory blocks the write", func() error { return os.MkdirAll(filepath.Join(obstacle, "entry"), 0o700) })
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
