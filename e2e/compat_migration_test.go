package e2e

import (
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

var migratedAds = flag.Int("migrated-ads", 300,
	"the advertisements of each of the six publishers in TestUpgradeMigratesAPool, with 500 multihashes each")

// upgradeRemedy is part of what a machine says while it waits for the others to be upgraded.
const upgradeRemedy = "stop all machines, upgrade all, and start all"

// olderBinaryForMigration returns the path of a binary that precedes segments, or skips the test.
func olderBinaryForMigration(t *testing.T) string {
	older := os.Getenv(olderEnv)
	if older == "" {
		t.Skip("it needs an older binary in " + olderEnv + "; run make upgrade")
	}
	return older
}

// TestUpgradeMigratesAPool upgrades three machines of signpost serve one at a time, while the publishers do not respond. It abandons the
// first attempt, and kills a machine twice during the migration. The pool must then have two replicas of its content in about the same
// space, and follow the chains again.
func TestUpgradeMigratesAPool(t *testing.T) {
	t.Parallel()
	p := startOlderServePool(t, olderBinaryForMigration(t))
	p.publish(*migratedAds)
	p.awaitReplicas("before the upgrade")

	last := p.machines[2]
	last.Stop()
	p.upgradeAlone(last)
	p.awaitContent("while one machine waits", p.machines[0])
	last.Expect(t, "pool list", 1, upgradeRemedy, p.machines[0].Pool)
	p.stopUnchanged(last)
	last.Prepare = p.useOlder
	last.Launch()
	last.AwaitReady()
	p.publish(2)
	p.awaitReplicas("after going back")

	for _, c := range p.chains {
		c.Gate.Close("head")
	}
	for _, m := range p.machines[1:] {
		m.Stop()
		p.upgradeAlone(m)
	}
	p.machines[0].Stop()
	for _, m := range p.machines[1:] {
		p.mustBeUnchanged(m)
	}
	before, start := p.storeBytes(), time.Now()
	p.machines[0].Prepare = nil
	p.machines[0].Launch()
	p.killAt(last, "converting the store to the current format")
	p.killAt(last, "computed the digests of the old records")
	for _, m := range p.machines {
		harness.Within(t, harness.Indexing, m.Name+" has migrated", func() error { return logContains(m.Process, "migrated this") })
	}
	t.Logf("the migration took %v", time.Since(start))
	p.awaitReplicas("after the upgrade")
	for _, m := range p.machines {
		m.Stop()
	}
	after := p.storeBytes()
	for _, m := range p.machines {
		m.Launch()
	}
	for _, m := range p.machines {
		m.AwaitReady()
	}
	p.awaitReplicas("after a restart")
	t.Logf("the stores had %d bytes, and have %d (%.2f times)", before, after, float64(after)/float64(before))
	if after > before*12/10 {
		t.Errorf("got %d bytes, want at most 1.2 times %d", after, before)
	}

	for i, m := range p.machines {
		m.Kill()
		p.awaitContent("without "+m.Name, p.machines[(i+1)%len(p.machines)])
		m.Launch()
		m.AwaitReady()
	}
	for _, c := range p.chains {
		c.Gate.LetGo()
	}
	p.publish(2)
	p.awaitReplicas("after the publishers have returned")
}

// TestUpgradeWaitsForAllDaemons upgrades a pool of separate daemons, in which one indexer never returns.
func TestUpgradeWaitsForAllDaemons(t *testing.T) {
	t.Parallel()
	p := startOlderPool(t, olderBinaryForMigration(t))
	var ledgers []*harness.Ledger
	for n := range 6 {
		b := harness.NewLedger(t, fmt.Sprint("publisher ", n))
		b.Publish(5)
		b.Publish(5)
		b.Withdraw(0)
		b.Announce(p.Announce)
		ledgers = append(ledgers, b)
	}
	p.TwoCopies(t, ledgers)
	harness.Eventually(t, "the older pool has its replicas", func() error { return p.CheckSurvival(t) })

	gone, upgraded := p.Indexers[0], p.Indexers[1:]
	gone.Kill()
	files := make(map[string]fileDigests)
	for _, ix := range upgraded {
		ix.Kill()
		files[ix.Dir], ix.Prepare = digestFiles(t, ix.Dir), nil
		ix.Launch()
	}
	upgradeTogether(p.Assigner)
	harness.Eventually(t, "the assigner names the missing indexer", func() error {
		return logContains(p.Assigner, "upgraded indexers are waiting for other members")
	})
	for _, ix := range upgraded {
		harness.Eventually(t, ix.Name+" gives the remedy", func() error { return checkWaiting(ix.Process, ix.Find) })
		if got := digestFiles(t, ix.Dir); !maps.Equal(got, files[ix.Dir]) {
			t.Errorf("%s has changed its files while it was waiting", ix.Name)
		}
	}

	harness.WritePool(t, p.Dir, upgraded...)
	upgradeTogether(p.Assigner, p.frontendProcess)
	for _, b := range ledgers {
		b.Publish(5)
		b.Announce(p.Announce)
	}
	for _, b := range ledgers {
		for _, ix := range upgraded {
			harness.Eventually(t, ix.Name+" has all content", func() error { return b.Want.Check(ix.Find) })
		}
	}
	// What the missing indexer had is known only in the terms of the older release, so the operator must give it up. The command fails if
	// no pool map has listed that content.
	result := p.Command(t, "remove", "--accept-loss", "--reason", "it is gone", gone.ID)
	t.Logf("pool remove: %s%s", result.Stdout, result.Stderr)
	for _, b := range ledgers {
		harness.Eventually(t, "the pool finds all content", func() error { return b.Want.Check(p.Frontend) })
	}
}

// olderServePool is a pool of signpost serve whose machines initially run an older binary.
type olderServePool struct {
	t        *testing.T
	useOlder func(*exec.Cmd)
	machines []*harness.Served
	chains   []*harness.Chain
	ads      int           // the additions in each chain
	want     harness.Index // for one multihash of each addition
	files    map[*harness.Served]fileDigests
}

func startOlderServePool(t *testing.T, older string) *olderServePool {
	p := &olderServePool{t: t, want: make(harness.Index), files: make(map[*harness.Served]fileDigests)}
	p.useOlder = func(cmd *exec.Cmd) { cmd.Path = older }
	dir := harness.WorkDir(t)
	for n := range 3 {
		name := fmt.Sprint("m", n+1)
		s := &harness.Served{Dir: filepath.Join(dir, name)}
		flags := append(slices.Clone(fixtureFlags), "--away-for", "0")
		if n > 0 {
			flags = append(flags, p.machines[0].JoinFlags()...)
		}
		s.Process = &harness.Process{T: t, Name: name, Args: harness.ServeArgs(t, s.Dir, flags...), Stderr: s.Dir + ".log"}
		s.Prepare = p.useOlder
		s.ReadyLine = s.Start().AwaitReady()
		p.machines = append(p.machines, s)
	}
	harness.Eventually(t, "all machines are active", func() error {
		if list := p.output(p.machines[0], "pool", "list", "--json"); len(activeMember.FindAllString(list, -1)) < len(p.machines) {
			return fmt.Errorf("got %s", list)
		}
		return nil
	})
	for n := range 6 {
		p.chains = append(p.chains, harness.NewChain(t, fmt.Sprint("publisher ", n)))
	}
	return p
}

var activeMember = regexp.MustCompile(`"State":\s*"active"`)

// output runs a command with the binary and the data directory of a machine.
func (p *olderServePool) output(m *harness.Served, args ...string) string {
	cmd := exec.CommandContext(p.t.Context(), harness.Binary, append(args, "--data", m.Dir)...)
	cmd.Env = harness.CleanEnv()
	if m.Prepare != nil {
		m.Prepare(cmd)
	}
	out, _ := cmd.CombinedOutput() // health has an exit code for warnings
	return string(out)
}

// publish adds contexts to each chain, removes the oldest one that is left, and waits until the pool has that.
func (p *olderServePool) publish(ads int) {
	for _, c := range p.chains {
		for n := p.ads; n < p.ads+ads; n++ {
			context := fmt.Sprint(n)
			mhs := harness.Multihashes(c.ID.String()+context, 500)
			c.Add(context, mhs)
			p.want.With(harness.NewHolding(c.ID, []byte(context), harness.Bitswap), mhs[:1])
		}
		removed := fmt.Sprint(p.ads / 2)
		c.Remove(removed)
		p.want.With("", harness.Multihashes(c.ID.String()+removed, 1))
		c.Announce(p.machines[0].HTTP)
	}
	p.ads += ads
	harness.Within(p.t, harness.Indexing, "the new content is found", func() error { return p.want.Check(p.machines[0].HTTP) })
}

// awaitContent waits until lookups at a machine are conclusive. A wrong answer fails the test immediately.
func (p *olderServePool) awaitContent(when string, m *harness.Served) {
	p.t.Helper()
	harness.Eventually(p.t, "the lookups "+when, func() error {
		err := p.want.CheckBatches(m.HTTP)
		if err != nil && !errors.Is(err, harness.ErrUndecided) {
			p.t.Fatalf("%s: %v", when, err)
		}
		return err
	})
}

func (p *olderServePool) awaitReplicas(when string) {
	p.t.Helper()
	for _, m := range p.machines {
		harness.Eventually(p.t, "the pool has its replicas "+when, func() error {
			if health := p.output(m, "health"); !strings.Contains(health, "the pool would survive") {
				return fmt.Errorf("health says:\n%s", health)
			}
			return nil
		})
		p.awaitContent(when, m)
	}
}

// upgradeAlone starts a stopped machine with the current binary, and waits until it says why it cannot go on.
func (p *olderServePool) upgradeAlone(m *harness.Served) {
	p.t.Helper()
	p.files[m], m.Prepare = digestFiles(p.t, m.Dir), nil
	m.Launch()
	harness.Eventually(p.t, m.Name+" gives the remedy", func() error { return checkWaiting(m.Process, m.HTTP) })
}

func (p *olderServePool) stopUnchanged(m *harness.Served) {
	p.t.Helper()
	m.Stop()
	p.mustBeUnchanged(m)
}

func (p *olderServePool) mustBeUnchanged(m *harness.Served) {
	p.t.Helper()
	if got := digestFiles(p.t, m.Dir); !maps.Equal(got, p.files[m]) {
		p.t.Fatalf("%s has changed its files while it was waiting:\ngot  %x\nwant %x", m.Name, got, p.files[m])
	}
}

// killAt kills and restarts a machine as soon as its log has a text.
func (p *olderServePool) killAt(m *harness.Served, text string) {
	p.t.Helper()
	deadline := time.Now().Add(harness.Indexing)
	for ticks := time.Tick(time.Millisecond); logContains(m.Process, text) != nil; <-ticks {
		if time.Now().After(deadline) {
			p.t.Fatal(logContains(m.Process, text))
		}
	}
	m.Kill()
	m.Launch()
}

// storeBytes returns the size of the files of all stores, none of which may be open.
func (p *olderServePool) storeBytes() (bytes int64) {
	for _, m := range p.machines {
		err := filepath.Walk(filepath.Join(m.Dir, "store"), func(_ string, info fs.FileInfo, err error) error {
			if err == nil && !info.IsDir() {
				bytes += info.Size()
			}
			return err
		})
		if err != nil {
			p.t.Fatal(err)
		}
	}
	return bytes
}

// checkWaiting returns an error unless a daemon's log and its response to a client say that it waits for the upgrade of its pool.
func checkWaiting(daemon *harness.Process, url string) error {
	a, err := harness.Get(url+"/health", "")
	if err != nil || a.Status != http.StatusServiceUnavailable || !strings.Contains(string(a.Body), upgradeRemedy) {
		return fmt.Errorf("got %d %s, %v; want 503 and the remedy", a.Status, a.Body, err)
	}
	return logContains(daemon, upgradeRemedy)
}

func logContains(daemon *harness.Process, text string) error {
	if !strings.Contains(daemon.Log(), text) {
		return fmt.Errorf("the log of %s does not contain %q:\n%s", daemon.Name, text, daemon.LogTail())
	}
	return nil
}

// fileDigests has the hashes of the files in a directory, by path.
type fileDigests map[string][sha256.Size]byte

func digestFiles(t *testing.T, dir string) fileDigests {
	t.Helper()
	digests := make(fileDigests)
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		digests[path] = sha256.Sum256(content)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return digests
}
