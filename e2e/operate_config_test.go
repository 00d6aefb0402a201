package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// configFile is the file that a process reads with --config.
type configFile struct {
	t    *testing.T
	path string
}

func (f configFile) set(lines ...string) {
	f.t.Helper()
	if err := os.WriteFile(f.path, []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
		f.t.Fatal(err)
	}
}

// logs waits until a process has logged a line with all of the texts.
func logs(t *testing.T, p *harness.Process, texts ...string) {
	t.Helper()
	harness.Eventually(t, "a line of the log", func() error {
	lines:
		for line := range strings.Lines(p.Log()) {
			for _, text := range texts {
				if !strings.Contains(line, text) {
					continue lines
				}
			}
			return nil
		}
		return fmt.Errorf("no line with %q in\n%s", texts, p.LogTail())
	})
}

// lookups sends n lookups and counts the responses by status code.
func lookups(t *testing.T, url string, n int) map[int]int {
	t.Helper()
	got := make(map[int]int)
	for range n {
		got[harness.MustGet(t, url+"/cid/bafkqaaa", "").Status]++
	}
	return got
}

// TestReloadAppliesChangedSettings checks that SIGHUP applies reloadable settings and logs those that require a restart.
// An invalid file must change nothing, and must not stop the process.
func TestReloadAppliesChangedSettings(t *testing.T) {
	dir := harness.WorkDir(t)
	file := configFile{t, filepath.Join(dir, "signpost.yaml")}
	common := []string{
		"indexer:", "  data: " + filepath.Join(dir, "ix"), "  listen-find: 127.0.0.1:0", "  listen-ingest: 127.0.0.1:0",
		"  listen-admin: 127.0.0.1:0", "  listen-p2p: none", "  store-memory: 128MiB", "  ingest-memory: 128MiB",
	}
	file.set(common...)
	p := harness.Spawn(t, dir, "indexer", "indexer", "--config", file.path)
	at := p.AwaitReady()
	if got := lookups(t, at.Find, 100); got[http.StatusNotFound] != 100 {
		t.Errorf("without a limit: %v", got)
	}

	file.set(append(common, "  client-rate: 0.01", "  log-level: debug", "  freeze-at: 50", "  publisher-ads: 7")...)
	p.Signal(syscall.SIGHUP)
	logs(t, p, "setting changed", "setting=client-rate", "old=0", "new=0.01", "from="+file.path+":9")
	logs(t, p, "setting changed", "setting=log-level", "old=info", "new=debug")
	logs(t, p, "overrides it", "setting=freeze-at", "running=-1", `from="env SIGNPOST_FREEZE_AT"`)
	logs(t, p, "requires a restart", "setting=publisher-ads", "running=0", "new=7")
	logs(t, p, "settings reloaded", "changed=2")
	if got := lookups(t, at.Find, 100); got[http.StatusTooManyRequests] != 90 {
		t.Errorf("with a limit: %v, want 90 refused", got)
	}

	file.set(append(common, "  client-rate: 0", "  log-levle: info")...)
	p.Signal(syscall.SIGHUP)
	logs(t, p, "level=ERROR", "the current ones remain in effect", file.path+":10", "did you mean", "log-level")
	if got := lookups(t, at.Find, 10); got[http.StatusTooManyRequests] != 10 {
		t.Errorf("after a broken file: %v, want all refused", got)
	}

	file.set(common...)
	p.Signal(syscall.SIGHUP)
	logs(t, p, "setting changed", "setting=client-rate", "old=0.01", "new=0", "from=default")
	if got := lookups(t, at.Find, 100); got[http.StatusNotFound] != 100 {
		t.Errorf("without a limit again: %v", got)
	}
}

// TestReloadAtFrontendAndAssigner checks that a frontend and an assigner reload their settings from a shared file.
func TestReloadAtFrontendAndAssigner(t *testing.T) {
	dir := harness.WorkDir(t)
	pool := filepath.Join(dir, "pool.txt")
	configFile{t, pool}.set("find=http://127.0.0.1:1 ingest=http://127.0.0.1:2 admin=http://127.0.0.1:3")
	file := configFile{t, filepath.Join(dir, "signpost.yaml")}
	text := func(level string) []string {
		return []string{
			"assigner:", "  pool: " + pool, "  listen: 127.0.0.1:0", "  listen-admin: none", "  listen-p2p: none", "  log-level: " + level,
			"frontend:", "  pool: " + pool, "  listen: 127.0.0.1:0", "  log-level: " + level,
		}
	}
	file.set(text("info")...)
	for _, role := range []string{"assigner", "frontend"} {
		p := harness.Spawn(t, dir, role, role, "--config", file.path)
		p.AwaitReady()
		file.set(text("debug")...)
		p.Signal(syscall.SIGHUP)
		logs(t, p, "setting changed", "setting=log-level", "old=info", "new=debug")
		logs(t, p, "settings reloaded", "changed=1")
		logs(t, p, "msg=reloaded") // SIGHUP also reloads the pool file, as it does without --config
		file.set(text("info")...)
	}
}

// TestReloadAtDevAndPublish checks that "signpost dev" and "signpost publish" reload their --config file on SIGHUP. Without such a
// file, SIGHUP would terminate them.
func TestReloadAtDevAndPublish(t *testing.T) {
	dir := harness.WorkDir(t)
	file := configFile{t, filepath.Join(dir, "signpost.yaml")}
	text := func(level string) []string {
		return []string{
			"dev:", "  data: " + filepath.Join(dir, "dev"), "  indexers: 1", "  listen: 127.0.0.1:0", "  listen-announce: 127.0.0.1:0", "  listen-p2p: none", "  log-level: " + level,
			"publish:", "  data: " + filepath.Join(dir, "publish"), "  listen: 127.0.0.1:0", "  announce: [none]", "  find: none", "  json: true", "  log-level: " + level,
		}
	}
	file.set(text("info")...)
	dev := harness.Spawn(t, dir, "dev", "dev", "--config", file.path)
	dev.AwaitReady()
	publish := harness.Spawn(t, dir, "publish", "publish", "--config", file.path)
	publish.Event("serving")
	file.set(text("debug")...)
	for _, p := range []*harness.Process{dev, publish} {
		p.Signal(syscall.SIGHUP)
		logs(t, p, "setting changed", "setting=log-level", "old=info", "new=debug")
		logs(t, p, "settings reloaded", "changed=1")
	}
}

// TestReloadWithoutFileKeepsIndexerRunning checks that an indexer without --config survives SIGHUP, and logs that it has nothing
// to reload.
func TestReloadWithoutFileKeepsIndexerRunning(t *testing.T) {
	ix := harness.StartIndexer(t, harness.WorkDir(t), "indexer")
	ix.Signal(syscall.SIGHUP)
	logs(t, ix.Process, "no settings to reload")
	if a := harness.MustGet(t, ix.Find+"/health", ""); a.Status != http.StatusOK {
		t.Errorf("health: %d", a.Status)
	}
}
