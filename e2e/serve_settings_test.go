package e2e

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestServeWithTheSameSettings starts a pool with the commands that the install page recommends, and reinstalls one of its machines.
func TestServeWithTheSameSettings(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	blocks := blocksFor(t, "../doc/manual/install.md", t.Name())
	token := filepath.Join(dir, "join-token")
	ports := []string{freeAddr(t), freeAddr(t), freeAddr(t)}
	argsOf := func(block, data string) []string {
		placeholders := strings.NewReplacer(
			"/var/lib/signpost", data, "join-token", token, "HOST1", ports[0], "HOST2", ports[1], "HOST3", ports[2],
		)
		return strings.Fields(placeholders.Replace(block))[1:]
	}
	commandOK(t, argsOf(blocks[0], "")...)
	if r := command(t, argsOf(blocks[0], "")...); r.code == 0 || !strings.Contains(r.stderr, "already exists") {
		t.Errorf("a second new-token: got exit code %d and %q, want a refusal", r.code, r.stderr)
	}
	var pool []*served
	for i, name := range []string{"first", "second", "third"} {
		s := &served{dir: filepath.Join(dir, name)}
		local := []string{"--listen", freeAddr(t), "--listen-pool", ports[i], "--allow-private", "--away-for", "0"}
		s.process = spawn(t, dir, name, append(argsOf(blocks[1], s.dir), local...)...)
		pool = append(pool, s)
	}
	for _, s := range pool {
		s.readyLine = s.ready()
	}
	first := pool[0]
	b := publishAndFind(t, first.HTTP, "early")
	first.awaitOutput(t, "pool list", append(ports, "the pool would survive")...)

	first.kill()
	if err := os.RemoveAll(first.dir); err != nil {
		t.Fatal(err)
	}
	first.launch()
	first.readyLine = first.ready()
	eventually(t, "the reinstalled machine finds the content", func() error { return b.want.check(first.HTTP) })
	eventually(t, "misses are conclusive", func() error { return miss(first.HTTP, multihashes("absent", 1)[0], http.StatusNotFound, "") })
}

// TestServeSettingsChangeOnlyDeliberately checks that --allow-private of the first machine survives a failed start that disables it,
// and a join with a settings file in which it has its default.
func TestServeSettingsChangeOnlyDeliberately(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	first := startServed(t, dir, "first", "--allow-private")
	before := filesIn(t, first.dir)["members.json"]
	flags := append(first.joinFlags(), "--allow-private=false", "--replication", "1", "--listen-metrics", first.Pool)
	if r := command(t, serveArgs(t, filepath.Join(dir, "second"), flags...)...); !strings.Contains(r.stderr, "address already in use") {
		t.Fatalf("a start with a busy port: got exit code %d and %q", r.code, r.stderr)
	}
	if filesIn(t, first.dir)["members.json"] != before {
		t.Error("the failed start has changed the pool")
	}

	config := filepath.Join(dir, "signpost.yaml")
	if err := os.WriteFile(config, []byte(commandOK(t, "config", "show", "serve").stdout), 0o600); err != nil {
		t.Fatal(err)
	}
	second := startServed(t, dir, "second", append(first.joinFlags(), "--config", config)...)
	if strings.Contains(filesIn(t, first.dir)["members.json"], "allow-private "+second.ID) {
		t.Error("the copied default has become a setting of the pool")
	}
	publishAndFind(t, second.HTTP, "at a private address")
	second.awaitOutput(t, "health", "the pool would survive")
}
