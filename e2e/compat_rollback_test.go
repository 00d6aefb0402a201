package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// olderEnv is the environment variable that holds the path of an older binary. "make rollback" sets it to a binary that cannot open the
// current store format. "make upgrade" sets it to a binary that cannot repair replicas, and "make operations" to the first with serve.
const olderEnv = "SIGNPOST_OLDER_BINARY"

// rollback is a pool on which a test runs the procedure "Go back to an older store format" in doc/reference/versions.md.
type rollback struct {
	*harness.Pool
	t       *testing.T
	older   string
	secret  string
	ledgers []*harness.Ledger
}

// startRollback starts a pool of two indexers that run the current binary, and publishes content to it.
func startRollback(t *testing.T, replication int) *rollback {
	r := &rollback{t: t, older: os.Getenv(olderEnv)}
	if r.older == "" {
		t.Skip("it needs an older binary in " + olderEnv + "; run make rollback")
	}
	r.Pool = &harness.Pool{Dir: harness.WorkDir(t)}
	r.secret = filepath.Join(r.Dir, "index-secret")
	for n := range 2 {
		r.Indexers = append(r.Indexers, harness.StartIndexer(t, r.Dir, fmt.Sprint("newer-", n), "--assigned-only",
			"--index-secret", r.secret))
	}
	r.File = harness.WritePool(t, r.Dir, r.Indexers...)
	r.StartAssigner(t, harness.FreeAddr(t), "--replication", fmt.Sprint(replication), "--intents", filepath.Join(r.Dir, "intents"))
	r.Frontend = harness.Spawn(t, r.Dir, "frontend", "frontend", "--listen", harness.AnyPort, "--assigner", r.Announce,
		"--index-secret", r.secret).AwaitReady().HTTP
	for n := range 4 {
		b := harness.NewLedger(t, fmt.Sprint(t.Name(), n))
		for range 3 {
			b.Publish(8)
		}
		b.WithdrawOldest()
		b.Announce(r.Announce)
		r.ledgers = append(r.ledgers, b)
	}
	r.untilFound(r.Frontend)
	if replication == 2 {
		r.TwoCopies(t, r.ledgers)
	}
	return r
}

func (r *rollback) untilFound(frontend string) {
	r.t.Helper()
	for _, b := range r.ledgers {
		harness.Eventually(r.t, "all content is found", func() error { return b.Want.Check(frontend) })
	}
}

func (r *rollback) spawnOlder(name string, args ...string) *harness.Process {
	r.t.Helper()
	p := &harness.Process{T: r.t, Name: name, Args: args, Stderr: filepath.Join(r.Dir, name+".log")}
	p.Prepare = func(cmd *exec.Cmd) { cmd.Path = r.older }
	return p.Start()
}

// addOlder starts an indexer with the older binary and an empty data directory, and adds it to the pool file.
func (r *rollback) addOlder(name string) {
	r.t.Helper()
	ix := &harness.Indexer{Dir: filepath.Join(r.Dir, name), Extra: []string{"--assigned-only", "--index-secret", r.secret}}
	ix.Process = r.spawnOlder(name, ix.Flags(harness.FreeAddr(r.t), harness.FreeAddr(r.t), harness.FreeAddr(r.t))...)
	ix.ReadyLine = ix.AwaitReady()
	r.Indexers = append(r.Indexers, ix)
	harness.WritePool(r.t, r.Dir, r.Indexers...)
	harness.Eventually(r.t, "the older indexer is active", func() error { return checkActive(r.t, r.Pool, ix) })
}

// removable returns nil if "pool remove --dry-run" succeeds for ix. Operators repeat this check while an indexer drains.
func (r *rollback) removable(ix *harness.Indexer) error {
	if out := harness.Command(r.t, "pool", "remove", ix.Admin, "--dry-run", "--admin", r.Admin); out.Code != 0 {
		return fmt.Errorf("%s\n%s", out.Stderr, r.Command(r.t, "plan").Stdout)
	}
	return nil
}

// findAll checks that "signpost find" succeeds for one CID of each ad that still has content. Operators run this check after they have
// drained one indexer and before they continue with the next.
func (r *rollback) findAll() {
	r.t.Helper()
	args := []string{"find", "--find", r.Frontend}
	for _, b := range r.ledgers {
		for _, ad := range b.Ads {
			if len(ad.Multihashes) > 0 && !ad.Gone {
				args = append(args, harness.Raw(ad.Multihashes[0]).String())
			}
		}
	}
	harness.CommandOK(r.t, args...)
}

// retireFirst drains the first indexer, checks that content is still found, and then removes the indexer from the pool and stops it.
func (r *rollback) retireFirst() {
	r.t.Helper()
	ix := r.Indexers[0]
	harness.CommandOK(r.t, "pool", "drain", ix.Admin, "--admin", r.Admin)
	harness.Eventually(r.t, ix.Name+" can be removed", func() error { return r.removable(ix) })
	r.findAll()
	harness.CommandOK(r.t, "pool", "remove", ix.Admin, "--admin", r.Admin)
	r.Indexers = r.Indexers[1:]
	harness.WritePool(r.t, r.Dir, r.Indexers...)
	ix.Stop()
	r.untilFound(r.Frontend)
}

// TestRollbackToAnOlderStoreFormat replaces every daemon with one that runs the older binary, while no publisher announces. All content
// must still be found after each step, and the resulting pool must ingest new ads.
func TestRollbackToAnOlderStoreFormat(t *testing.T) {
	t.Parallel()
	for _, replication := range []int{1, 2} {
		t.Run(fmt.Sprint("replication=", replication), func(t *testing.T) {
			t.Parallel()
			r := startRollback(t, replication)
			newer := r.Indexers[0]
			for n := range 2 {
				r.addOlder(fmt.Sprint("older-", n))
				r.retireFirst()
			}
			if out, err := exec.Command(r.older, "check", newer.Dir, "--index-secret", r.secret).CombinedOutput(); err == nil {
				t.Fatalf("%s opens the current store format, so this test proves nothing: %s", r.older, out)
			}

			r.Assigner.Stop()
			assigner := r.spawnOlder("older-assigner", "assigner", "--listen", harness.AnyPort, "--listen-admin", harness.AnyPort,
				"--listen-p2p", "none",
				"--pool", r.File, "--poll-interval", "200ms", "--replication", fmt.Sprint(replication),
				"--intents", filepath.Join(r.Dir, "older-intents")).AwaitReady()
			frontend := r.spawnOlder("older-frontend", "frontend", "--listen", harness.AnyPort, "--pool", r.File,
				"--index-secret", r.secret).AwaitReady()
			r.untilFound(frontend.HTTP)
			if replication == 2 {
				r.TwoCopies(t, r.ledgers)
			}
			for _, b := range r.ledgers {
				b.Publish(8)
				b.WithdrawOldest()
				b.Announce(assigner.HTTP)
			}
			r.untilFound(frontend.HTTP)
		})
	}
}

// olderCopies reports whether the older indexers can copy content from other indexers, which those with store format 8 cannot.
func (r *rollback) olderCopies() bool {
	format, err := os.ReadFile(filepath.Join(r.Indexers[len(r.Indexers)-1].Dir, "store", "FORMAT"))
	if err != nil {
		r.t.Fatal(err)
	}
	return !slices.Contains(strings.Fields(string(format)), "8")
}

// TestRollbackKeepsTheContentOfADeadPublisher checks that the older indexers copy what they cannot fetch.
func TestRollbackKeepsTheContentOfADeadPublisher(t *testing.T) {
	t.Parallel()
	r := startRollback(t, 1)
	r.ledgers[0].Leave()
	for n := range 2 {
		r.addOlder(fmt.Sprint("older-", n))
		if !r.olderCopies() {
			t.Skip("the older binary can get content only from publishers")
		}
		r.retireFirst()
	}
}

// TestRollbackWaitsForAStalledPublisher checks that a newer indexer cannot be removed while one of its publishers is stalled,
// if the older binary can get content only from publishers.
func TestRollbackWaitsForAStalledPublisher(t *testing.T) {
	t.Parallel()
	r := startRollback(t, 1)
	stalled := r.ledgers[0]
	reached := stalled.Gate.Close(stalled.Ads[1].CID.String())
	r.addOlder("older-0")
	if r.olderCopies() {
		t.Skip("the older binary copies the content from the newer indexers")
	}
	r.addOlder("older-1")
	newer := r.Indexers[:2]
	for _, ix := range newer {
		harness.CommandOK(t, "pool", "drain", ix.Admin, "--admin", r.Admin)
	}
	stalled.Await(reached)
	harness.Eventually(t, "the other publishers have moved", func() error {
		for _, ix := range newer {
			for _, role := range ix.Roles() {
				if role.Publisher != stalled.ID {
					return fmt.Errorf("%s still has %s", ix.Name, role.Publisher)
				}
			}
		}
		return nil
	})
	if r.removable(newer[0]) == nil && r.removable(newer[1]) == nil {
		t.Fatal("both newer indexers can be removed, although no older one has the content of the stalled publisher")
	}
	r.findAll()
	stalled.Gate.LetGo()
	for _, ix := range newer {
		harness.Eventually(t, ix.Name+" can be removed", func() error { return r.removable(ix) })
	}
	r.untilFound(r.Frontend)
}
