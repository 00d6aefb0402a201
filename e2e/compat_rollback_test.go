package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// olderEnv is the environment variable that holds the path of an older binary. "make rollback" sets it to a binary that cannot open the
// current store format. "make upgrade" sets it to a binary that cannot repair replicas, and "make operations" to the first with serve.
const olderEnv = "SIGNPOST_OLDER_BINARY"

// rollback is a pool on which a test runs the procedure "Go back to an older store format" in doc/reference/versions.md.
type rollback struct {
	*pool
	t       *testing.T
	older   string
	secret  string
	ledgers []*ledger
}

// startRollback starts a pool of two indexers that run the current binary, and publishes content to it.
func startRollback(t *testing.T, replication int) *rollback {
	r := &rollback{t: t, older: os.Getenv(olderEnv)}
	if r.older == "" {
		t.Skip("it needs an older binary in " + olderEnv + "; run make rollback")
	}
	r.pool = &pool{dir: workDir(t)}
	r.secret = filepath.Join(r.dir, "index-secret")
	for n := range 2 {
		r.indexers = append(r.indexers, startIndexer(t, r.dir, fmt.Sprint("newer-", n), "--assigned-only", "--index-secret", r.secret))
	}
	r.file = writePool(t, r.dir, r.indexers...)
	r.startAssigner(t, freeAddr(t), "--replication", fmt.Sprint(replication), "--intents", filepath.Join(r.dir, "intents"))
	r.frontend = spawn(t, r.dir, "frontend", "frontend", "--listen", anyPort, "--assigner", r.announce, "--index-secret", r.secret).ready().HTTP
	for n := range 4 {
		b := newLedger(t, fmt.Sprint(t.Name(), n))
		for range 3 {
			b.publish(8)
		}
		b.withdrawOldest()
		b.announce(r.announce)
		r.ledgers = append(r.ledgers, b)
	}
	r.untilFound(r.frontend)
	if replication == 2 {
		r.twoCopies(t, r.ledgers)
	}
	return r
}

func (r *rollback) untilFound(frontend string) {
	r.t.Helper()
	for _, b := range r.ledgers {
		eventually(r.t, "all content is found", func() error { return b.want.check(frontend) })
	}
}

func (r *rollback) spawnOlder(name string, args ...string) *process {
	r.t.Helper()
	p := &process{t: r.t, name: name, args: args, stderr: filepath.Join(r.dir, name+".log")}
	p.prepare = func(cmd *exec.Cmd) { cmd.Path = r.older }
	return p.start()
}

// addOlder starts an indexer with the older binary and an empty data directory, and adds it to the pool file.
func (r *rollback) addOlder(name string) {
	r.t.Helper()
	ix := &indexer{dir: filepath.Join(r.dir, name), extra: []string{"--assigned-only", "--index-secret", r.secret}}
	ix.process = r.spawnOlder(name, ix.flags(freeAddr(r.t), freeAddr(r.t), freeAddr(r.t))...)
	ix.readyLine = ix.ready()
	r.indexers = append(r.indexers, ix)
	writePool(r.t, r.dir, r.indexers...)
	eventually(r.t, "the older indexer is active", func() error { return r.checkActive(r.t, ix) })
}

// removable returns nil if "pool remove --dry-run" succeeds for ix. Operators repeat this check while an indexer drains.
func (r *rollback) removable(ix *indexer) error {
	if out := command(r.t, "pool", "remove", ix.Admin, "--dry-run", "--admin", r.admin); out.code != 0 {
		return fmt.Errorf("%s\n%s", out.stderr, r.command(r.t, "plan").stdout)
	}
	return nil
}

// findAll checks that "signpost find" succeeds for one CID of each ad that still has content. Operators run this check after they have
// drained one indexer and before they continue with the next.
func (r *rollback) findAll() {
	r.t.Helper()
	args := []string{"find", "--find", r.frontend}
	for _, b := range r.ledgers {
		for _, ad := range b.ads {
			if len(ad.mhs) > 0 && !ad.gone {
				args = append(args, raw(ad.mhs[0]).String())
			}
		}
	}
	commandOK(r.t, args...)
}

// retireFirst drains the first indexer, checks that content is still found, and then removes the indexer from the pool and stops it.
func (r *rollback) retireFirst() {
	r.t.Helper()
	ix := r.indexers[0]
	commandOK(r.t, "pool", "drain", ix.Admin, "--admin", r.admin)
	eventually(r.t, ix.name+" can be removed", func() error { return r.removable(ix) })
	r.findAll()
	commandOK(r.t, "pool", "remove", ix.Admin, "--admin", r.admin)
	r.indexers = r.indexers[1:]
	writePool(r.t, r.dir, r.indexers...)
	ix.stop()
	r.untilFound(r.frontend)
}

// TestRollbackToAnOlderStoreFormat replaces every daemon with one that runs the older binary, while no publisher announces. All content
// must still be found after each step, and the resulting pool must ingest new ads.
func TestRollbackToAnOlderStoreFormat(t *testing.T) {
	t.Parallel()
	for _, replication := range []int{1, 2} {
		t.Run(fmt.Sprint("replication=", replication), func(t *testing.T) {
			t.Parallel()
			r := startRollback(t, replication)
			newer := r.indexers[0]
			for n := range 2 {
				r.addOlder(fmt.Sprint("older-", n))
				r.retireFirst()
			}
			if out, err := exec.Command(r.older, "check", newer.dir, "--index-secret", r.secret).CombinedOutput(); err == nil {
				t.Fatalf("%s opens the current store format, so this test proves nothing: %s", r.older, out)
			}

			r.assigner.stop()
			assigner := r.spawnOlder("older-assigner", "assigner", "--listen", anyPort, "--listen-admin", anyPort, "--listen-p2p", "none",
				"--pool", r.file, "--poll-interval", "200ms", "--replication", fmt.Sprint(replication),
				"--intents", filepath.Join(r.dir, "older-intents")).ready()
			frontend := r.spawnOlder("older-frontend", "frontend", "--listen", anyPort, "--pool", r.file, "--index-secret", r.secret).ready()
			r.untilFound(frontend.HTTP)
			if replication == 2 {
				r.twoCopies(t, r.ledgers)
			}
			for _, b := range r.ledgers {
				b.publish(8)
				b.withdrawOldest()
				b.announce(assigner.HTTP)
			}
			r.untilFound(frontend.HTTP)
		})
	}
}

// olderCopies reports whether the older indexers can copy content from other indexers, which those with store format 8 cannot.
func (r *rollback) olderCopies() bool {
	format, err := os.ReadFile(filepath.Join(r.indexers[len(r.indexers)-1].dir, "store", "FORMAT"))
	if err != nil {
		r.t.Fatal(err)
	}
	return !slices.Contains(strings.Fields(string(format)), "8")
}

// TestRollbackKeepsTheContentOfADeadPublisher checks that the older indexers copy what they cannot fetch.
func TestRollbackKeepsTheContentOfADeadPublisher(t *testing.T) {
	t.Parallel()
	r := startRollback(t, 1)
	r.ledgers[0].leave()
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
	reached := stalled.gate.close(stalled.ads[1].cid.String())
	r.addOlder("older-0")
	if r.olderCopies() {
		t.Skip("the older binary copies the content from the newer indexers")
	}
	r.addOlder("older-1")
	newer := r.indexers[:2]
	for _, ix := range newer {
		commandOK(t, "pool", "drain", ix.Admin, "--admin", r.admin)
	}
	stalled.await(reached)
	eventually(t, "the other publishers have moved", func() error {
		for _, ix := range newer {
			for _, role := range ix.roles() {
				if role.Publisher != stalled.id {
					return fmt.Errorf("%s still has %s", ix.name, role.Publisher)
				}
			}
		}
		return nil
	})
	if r.removable(newer[0]) == nil && r.removable(newer[1]) == nil {
		t.Fatal("both newer indexers can be removed, although no older one has the content of the stalled publisher")
	}
	r.findAll()
	stalled.gate.letGo()
	for _, ix := range newer {
		eventually(t, ix.name+" can be removed", func() error { return r.removable(ix) })
	}
	r.untilFound(r.frontend)
}
