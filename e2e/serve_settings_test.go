package e2e

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestServeWithTheSameSettings starts a pool with the commands that the install page recommends, and reinstalls one of its machines.
func TestServeWithTheSameSettings(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	blocks := blocksFor(t, "../doc/manual/install.md", t.Name())
	token := filepath.Join(dir, "join-token")
	ports := []string{harness.FreeAddr(t), harness.FreeAddr(t), harness.FreeAddr(t)}
	argsOf := func(block, data string) []string {
		placeholders := strings.NewReplacer(
			"/var/lib/signpost", data, "join-token", token, "HOST1", ports[0], "HOST2", ports[1], "HOST3", ports[2],
		)
		return strings.Fields(placeholders.Replace(block))[1:]
	}
	harness.CommandOK(t, argsOf(blocks[0], "")...)
	if r := harness.Command(t, argsOf(blocks[0], "")...); r.Code == 0 || !strings.Contains(r.Stderr, "already exists") {
		t.Errorf("a second new-token: got exit code %d and %q, want a refusal", r.Code, r.Stderr)
	}
	var pool []*harness.Served
	for i, name := range []string{"first", "second", "third"} {
		s := &harness.Served{Dir: filepath.Join(dir, name)}
		local := []string{"--listen", harness.FreeAddr(t), "--listen-pool", ports[i], "--allow-private", "--away-for", "0"}
		s.Process = harness.Spawn(t, dir, name, append(argsOf(blocks[1], s.Dir), local...)...)
		pool = append(pool, s)
	}
	for _, s := range pool {
		s.ReadyLine = s.AwaitReady()
	}
	first := pool[0]
	b := publishAndFind(t, first.HTTP, "early")
	first.AwaitOutput(t, "pool list", append(ports, "the pool would survive")...)

	first.Kill()
	if err := os.RemoveAll(first.Dir); err != nil {
		t.Fatal(err)
	}
	first.Launch()
	first.ReadyLine = first.AwaitReady()
	harness.Eventually(t, "the reinstalled machine finds the content", func() error { return b.Want.Check(first.HTTP) })
	harness.Eventually(t, "misses are conclusive", func() error {
		return harness.Miss(first.HTTP, harness.Multihashes("absent", 1)[0], http.StatusNotFound, "")
	})
}

// TestServeSettingsChangeOnlyDeliberately checks that --allow-private of the first machine survives a failed start that disables it,
// and a join with a settings file in which it has its default.
func TestServeSettingsChangeOnlyDeliberately(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	first := harness.StartServed(t, dir, "first", "--allow-private")
	before := filesIn(t, first.Dir)["members.json"]
	flags := append(first.JoinFlags(), "--allow-private=false", "--replication", "1", "--listen-metrics", first.Pool)
	if r := harness.Command(t, harness.ServeArgs(t, filepath.Join(dir, "second"), flags...)...); !strings.Contains(r.Stderr, "address already in use") {
		t.Fatalf("a start with a busy port: got exit code %d and %q", r.Code, r.Stderr)
	}
	if filesIn(t, first.Dir)["members.json"] != before {
		t.Error("the failed start has changed the pool")
	}

	config := filepath.Join(dir, "signpost.yaml")
	if err := os.WriteFile(config, []byte(harness.CommandOK(t, "config", "show", "serve").Stdout), 0o600); err != nil {
		t.Fatal(err)
	}
	second := harness.StartServed(t, dir, "second", append(first.JoinFlags(), "--config", config)...)
	if strings.Contains(filesIn(t, first.Dir)["members.json"], "allow-private "+second.ID) {
		t.Error("the copied default has become a setting of the pool")
	}
	publishAndFind(t, second.HTTP, "at a private address")
	second.AwaitOutput(t, "health", "the pool would survive")
}
