package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/multiformats/go-multihash"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// restartWord is the command-line argument that makes this test binary act as an operator's restart script. The script asks the running
// test to restart an indexer. The next two arguments are the URL of the test's restarter and the indexer's peer ID.
const restartWord = "e2e-restart"

func askForRestart(args []string) int {
	if len(args) != 2 || os.Getenv("UPGRADE_ID") != args[1] {
		fmt.Fprintf(os.Stderr, "restart of %q, UPGRADE_ID is %q\n", args, os.Getenv("UPGRADE_ID"))
		return 2
	}
	resp, err := http.Post(args[0]+"/?id="+args[1], "", nil)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	fmt.Fprint(os.Stderr, string(body))
	if resp.StatusCode != http.StatusOK {
		return 1
	}
	return 0
}

// restarter receives the HTTP requests of the restart script (see restartWord), and forwards them to the test's goroutine.
type restarter struct {
	url  string
	asks chan restartAsk
}

type restartAsk struct {
	id   string
	done chan string // receives "" on success, or an error message
}

func newRestarter(t testing.TB) *restarter {
	r := &restarter{asks: make(chan restartAsk)}
	ctx, cancel := context.WithCancel(context.Background())
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		a := restartAsk{req.URL.Query().Get("id"), make(chan string, 1)}
		select {
		case r.asks <- a:
		case <-ctx.Done():
			return
		}
		if text := <-a.done; text != "" {
			http.Error(w, text, http.StatusInternalServerError)
		}
	}))
	t.Cleanup(func() {
		cancel()
		srv.Close()
	})
	r.url = srv.URL
	return r
}

// command returns the command line of the restart script, for the --exec flag of "signpost pool upgrade".
func (r *restarter) command() string {
	return strings.Join([]string{os.Args[0], restartWord, r.url, "{id}"}, " ")
}

// upgradeLoad continuously looks up indexed and absent content, at a rate low enough not to starve the indexers of CPU. A response that
// lacks an indexer is normally tolerated, and counted in the field late. However, the test fails if a lookup is inconclusive while an
// indexer is being restarted.
type upgradeLoad struct {
	hits, misses, late atomic.Int64
	restarted          atomic.Pointer[harness.Indexer]
	failed             chan error
	stop               func()
}

// startLoad starts an upgradeLoad with six clients. The argument pause is the interval between the lookups of one client.
func startLoad(t *testing.T, pause time.Duration, frontends []string, known, unknown []multihash.Multihash) *upgradeLoad {
	t.Helper()
	l := &upgradeLoad{failed: make(chan error, 1)}
	ctx, cancel := context.WithCancel(context.Background())
	g := new(errgroup.Group)
	for n := range 6 {
		base := frontends[n%len(frontends)]
		g.Go(func() error {
			tick := time.NewTicker(pause)
			defer tick.Stop()
			for at := n; ctx.Err() == nil; at++ {
				<-tick.C
				mh, status, count := known[at%len(known)], http.StatusOK, &l.hits
				if at/6%2 == 0 {
					mh, status, count = unknown[at%len(unknown)], http.StatusNotFound, &l.misses
				}
				a, err := harness.Get(base+"/multihash/"+mh.B58String(), harness.AsJSON)
				missing := a.Header.Get(find.HeaderPartial)
				if missing != "" && (a.Status == http.StatusOK || l.restarted.Load() == nil) {
					l.late.Add(1)
					continue
				}
				if err == nil && (a.Status != status || missing != "") {
					err = fmt.Errorf("%s at %s: %d, missing %q; want %d", mh.B58String(), base, a.Status, missing, status)
				}
				if err != nil {
					return fmt.Errorf("at %s: %w", time.Now().UTC().Format(time.RFC3339Nano), err)
				}
				count.Add(1)
			}
			return nil
		})
	}
	l.stop = func() {
		cancel()
		if err := g.Wait(); err != nil {
			select {
			case l.failed <- err:
			default:
			}
		}
	}
	t.Cleanup(l.stop)
	return l
}

// startUpgradedPool starts a pool with n indexers on stable ports, two replicas of each chain, and two frontends: one that reads
// a pool file and one that follows the assigner.
func startUpgradedPool(t *testing.T, n int) (p *harness.Pool, frontends []string, ledgers []*harness.Ledger) {
	t.Helper()
	dir := harness.WorkDir(t)
	p = harness.StartPool(t, dir, n, "--replication", "2", "--intents", filepath.Join(dir, "intents.txt"),
		"--listen-admin", harness.FreeAddr(t))
	follower := harness.Spawn(t, dir, "follower", "frontend", "--listen", harness.AnyPort, "--assigner", p.Announce).AwaitReady().HTTP
	for n := range 6 {
		b := harness.NewLedger(t, fmt.Sprint("of an upgrade ", n))
		for range 3 {
			b.Publish(8)
		}
		b.Announce(p.Announce)
		ledgers = append(ledgers, b)
	}
	p.TwoCopies(t, ledgers)
	return p, []string{p.Frontend, follower}, ledgers
}

func indexerByID(t *testing.T, p *harness.Pool, id string) *harness.Indexer {
	t.Helper()
	for _, ix := range p.Indexers {
		if ix.ID == id {
			return ix
		}
	}
	t.Fatalf("a restart of %q, which is none of ours", id)
	return nil
}

// upgradePool starts signpost pool upgrade.
func upgradePool(t testing.TB, p *harness.Pool, name string, flags ...string) *harness.Process {
	t.Helper()
	return harness.Spawn(t, p.Dir, name, append([]string{"pool", "upgrade", "--admin", p.Admin}, flags...)...)
}

// TestUpgradeFailsNoLookup performs a rolling restart of a pool with two replicas and three indexers (six with SIGNPOST_SOAK=1). Meanwhile,
// publishers publish, and clients look up indexed and absent content. The assigner is killed during the first restart. The upgrade command
// is killed during the second restart, and then resumed. No lookup may fail (see upgradeLoad for what is tolerated), no indexer may be
// restarted twice, and each publisher must have the same owners at the end.
func TestUpgradeFailsNoLookup(t *testing.T) {
	t.Parallel()
	indexers, downFor, away, pause := 3, 12*time.Second, time.Second, 80*time.Millisecond
	if harness.Soak() {
		indexers, pause = 6, 25*time.Millisecond
		// Keep each indexer down for longer than the pool would tolerate if the restart had not been declared as maintenance.
		downFor, away = 30*time.Second, 15*time.Second
	}
	p, frontends, ledgers := startUpgradedPool(t, indexers)
	var known []multihash.Multihash
	for _, b := range ledgers {
		for _, a := range b.Ads {
			known = append(known, a.Multihashes...)
		}
	}
	before := placementsOf(t, p)
	unknown := harness.Multihashes("nobody has it", 50)
	harness.Eventually(t, "frontends know who is there", func() error {
		for _, base := range frontends {
			if err := harness.Miss(base, unknown[0], http.StatusNotFound, ""); err != nil {
				return err
			}
		}
		return nil
	})
	load := startLoad(t, pause, frontends, known, unknown)
	r := newRestarter(t)
	flags := []string{"--exec", r.command(), "--down-for", downFor.String(), "--back-within", "40s"}
	cmd := upgradePool(t, p, "upgrade-1", flags...)

	restarts := make(map[string]int)
	var silent int64
	deadline := time.After(10 * time.Minute)
	for over := false; !over; {
		select {
		case a := <-r.asks:
			ix := indexerByID(t, p, a.id)
			restarts[ix.ID]++
			for _, b := range ledgers { // the restarting indexer misses these ads
				b.Publish(8)
				b.Announce(p.Announce)
			}
			if len(restarts) == 1 {
				p.Assigner.Kill()
			}
			load.restarted.Store(ix)
			ix.Stop()
			was := load.misses.Load()
			gone := time.Now()
			harness.Eventually(t, "lookups while it is down", func() error {
				if n := load.misses.Load() - was; n < 20 || time.Since(gone) < away {
					return fmt.Errorf("%d misses", n)
				}
				return nil
			})
			silent += load.misses.Load() - was
			ix.Restart()
			load.restarted.Store(nil) // from now on, a late response from this indexer is tolerated too
			if len(restarts) == 1 {
				p.RestartAssigner(t)
			}
			if len(restarts) == 2 && restarts[ix.ID] == 1 {
				cmd.Signal(syscall.SIGKILL)
				<-cmd.Daemon.Exited()
				a.done <- ""
				cmd = upgradePool(t, p, "upgrade-2", append([]string{"--resume"}, flags[:2]...)...)
				continue
			}
			a.done <- ""
		case <-cmd.Daemon.Exited():
			over = true
		case <-deadline:
			t.Fatalf("not over; %s\n%s", harness.Command(t, "pool", "tasks", "--admin", p.Admin).Stdout, cmd.LogTail())
		}
	}
	if err := cmd.Daemon.Wait(); err != nil {
		t.Fatalf("the upgrade has ended with %v: %s", err, cmd.LogTail())
	}
	load.stop()
	if all := load.hits.Load() + load.misses.Load(); load.late.Load()*50 > all {
		t.Errorf("%d answers lacked an indexer that runs, of %d", load.late.Load(), all)
	}
	select {
	case err := <-load.failed:
		t.Errorf("a lookup failed: %v", err)
	default:
	}
	for _, ix := range p.Indexers {
		if restarts[ix.ID] != 1 {
			t.Errorf("%s was restarted %d times", ix.Name, restarts[ix.ID])
		}
	}
	p.TwoCopies(t, ledgers)
	for _, b := range ledgers {
		b.Want.MustFind(t, p.Frontend, "after the upgrade")
	}
	if after := placementsOf(t, p); fmt.Sprint(before) != fmt.Sprint(after) {
		t.Errorf("publishers have moved: %v, before %v", after, before)
	}
	if out := harness.Command(t, "pool", "tasks", "--admin", p.Admin); !strings.Contains(out.Stdout, "upgrade-1  done") || strings.Count(out.Stdout, "  done") != 1+indexers {
		t.Errorf("tasks: %s%s", out.Stdout, out.Stderr)
	}
	t.Logf("%d hits and %d misses, of these %d while an indexer was down; %d answers lacked one that runs", load.hits.Load(), load.misses.Load(), silent, load.late.Load())
	if load.late.Load() > load.hits.Load()/50 {
		t.Error("more answers lack an indexer than a busy machine explains")
	}
}

// TestUpgradeStopsAtFirstFailure checks that an upgrade stops when the restart of an indexer fails, and that no other upgrade can start
// meanwhile. That indexer paused ingest in preparation for the restart, and must ingest again. The operator can resume the upgrade after
// skipping that indexer, which requires a reason.
func TestUpgradeStopsAtFirstFailure(t *testing.T) {
	t.Parallel()
	p, _, ledgers := startUpgradedPool(t, 3)
	r := newRestarter(t)
	cmd := upgradePool(t, p, "upgrade-1", "--exec", r.command(), "--down-for", "1s", p.Indexers[0].ID, p.Indexers[1].ID)
	a := <-r.asks
	if a.id != p.Indexers[0].ID {
		t.Errorf("the first to be restarted is %s", a.id)
	}
	a.done <- "no such version"
	exit := cmd.Daemon.Wait()
	if log := cmd.Log(); exit == nil || !strings.Contains(log, "no such version") || !strings.Contains(log, "--resume") {
		t.Fatalf("a command that fails: %v\n%s", exit, log)
	}
	if r := harness.Command(t, "pool", "upgrade", "--admin", p.Admin); r.Code != 1 || !strings.Contains(r.Stderr, "upgrade-1 is failed") {
		t.Errorf("another upgrade: %d %s", r.Code, r.Stderr)
	}
	harness.Eventually(t, "the indexer takes content again", func() error {
		if n, err := p.Indexers[0].API().Node(t.Context()); err != nil || n.Frozen {
			return fmt.Errorf("frozen %v, %w", n.Frozen, err)
		}
		return nil
	})
	if r := harness.Command(t, "pool", "tasks", "skip", "--admin", p.Admin, "upgrade-1"); r.Code != 2 {
		t.Errorf("skipped without a reason: %d %s", r.Code, r.Stderr)
	}
	harness.CommandOK(t, "pool", "tasks", "skip", "--admin", p.Admin, "upgrade-1", "--reason", "it gets a new disk")
	cmd = upgradePool(t, p, "upgrade-2", "--resume", "--exec", r.command())
	a = <-r.asks
	if a.id != p.Indexers[1].ID {
		t.Errorf("the second to be restarted is %s", a.id)
	}
	p.Indexers[1].Stop()
	p.Indexers[1].Restart()
	a.done <- ""
	harness.Eventually(t, "the restarted indexer takes content again", func() error {
		if a, err := harness.Get(p.Indexers[1].Find+"/health", ""); err != nil || a.Status != http.StatusOK {
			return fmt.Errorf("%d %s, %w", a.Status, a.Body, err)
		}
		return nil
	})
	cmd.Succeeds()
	out := harness.Command(t, "pool", "tasks", "--admin", p.Admin).Stdout
	for _, want := range []string{"upgrade-1  done", p.Indexers[0].ID + "  skipped", "it gets a new disk", p.Indexers[1].ID + "  done"} {
		if !strings.Contains(out, want) {
			t.Errorf("tasks lack %q:\n%s", want, out)
		}
	}
	for _, b := range ledgers { // the frontend may not have noticed the restarted indexer yet
		harness.Eventually(t, "all is found", func() error { return errors.Join(b.Want.Check(p.Frontend)) })
	}
}
