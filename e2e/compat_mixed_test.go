package e2e

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestUpgradeRefusesAMixedPool upgrades one of two machines, which keep one replica. The upgraded machine must give the remedy, and neither
// may deny content of the other. Once the operator has followed the remedy, both find everything.
func TestUpgradeRefusesAMixedPool(t *testing.T) {
	t.Parallel()
	older := os.Getenv(olderEnv)
	if older == "" {
		t.Skip("it needs an older binary in " + olderEnv + "; run make upgrade")
	}
	dir := harness.WorkDir(t)
	start := func(name string, flags ...string) *harness.Served {
		s := &harness.Served{Dir: filepath.Join(dir, name)}
		flags = append(flags, "--allow-private", "--replication", "1", "--cache-for", "0", "--away-for", "0")
		s.Process = &harness.Process{T: t, Name: name, Args: harness.ServeArgs(t, s.Dir, flags...), Stderr: s.Dir + ".log"}
		s.Prepare = func(cmd *exec.Cmd) { cmd.Path = older }
		s.ReadyLine = s.Start().AwaitReady()
		return s
	}
	first := start("first")
	second := start("second", first.JoinFlags()...)
	var ledgers []*harness.Ledger
	for n := range 6 {
		ledgers = append(ledgers, publishAndFind(t, first.HTTP, fmt.Sprint("publisher ", n)))
	}

	second.Stop()
	second.Prepare = nil
	second.Launch()
	isInconclusive := false
	harness.Eventually(t, "the upgraded machine gives the remedy", func() error {
		for _, s := range []*harness.Served{first, second} {
			for _, b := range ledgers {
				a, _ := harness.Get(s.HTTP+"/multihash/"+b.Ads[0].Multihashes[0].B58String(), "")
				if a.Status == http.StatusNotFound {
					t.Fatalf("%s denies the content of %s", s.Name, b.ID)
				}
				isInconclusive = isInconclusive || s == second && a.Status == http.StatusServiceUnavailable
			}
		}
		if !strings.Contains(second.Log(), "stop all machines, upgrade all, and start all") || !isInconclusive {
			return fmt.Errorf("got the log:\n%s", second.LogTail())
		}
		return nil
	})

	upgradeTogether(first.Process, second.Process)
	for _, s := range []*harness.Served{first, second} {
		for _, b := range ledgers {
			harness.Eventually(t, s.Name+" finds all content", func() error { return b.Want.Check(s.HTTP) })
		}
	}
}
