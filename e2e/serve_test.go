package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// served is a daemon on loopback that belongs to a pool with a join token.
type served struct {
	*process
	readyLine
	dir string
}

// serveArgs returns the arguments of signpost serve with free ports.
func serveArgs(t testing.TB, dir string, flags ...string) []string {
	return append([]string{"serve", "--data", dir, "--listen", freeAddr(t), "--listen-pool", freeAddr(t)}, flags...)
}

func startServed(t testing.TB, dir, name string, flags ...string) *served {
	t.Helper()
	s := &served{dir: filepath.Join(dir, name)}
	s.process = spawn(t, dir, name, serveArgs(t, s.dir, append(flags, "--away-for", "0")...)...)
	s.readyLine = s.ready()
	return s
}

func (s *served) tokenFile() string { return filepath.Join(s.dir, "join-token") }

// joinFlags returns the flags that make another daemon join the pool through s.
func (s *served) joinFlags() []string {
	return []string{"--join", s.Pool, "--token-file", s.tokenFile()}
}

// awaitOutput repeatedly runs the signpost command in line with this member's --data, until the output contains all of the texts.
func (s *served) awaitOutput(t testing.TB, line string, texts ...string) {
	t.Helper()
	eventually(t, "the output of "+line, func() error {
		r := command(t, append(strings.Fields(line), "--data", s.dir)...)
		for _, text := range texts {
			if !strings.Contains(r.stdout, text) {
				return fmt.Errorf("it does not contain %q:\n%s%s", text, r.stdout, r.stderr)
			}
		}
		return nil
	})
}

// publishAndFind announces new content to url, and waits until lookups at that URL find it.
func publishAndFind(t testing.TB, url, name string) *ledger {
	t.Helper()
	b := newLedger(t, name)
	b.publish(5)
	b.announce(url)
	eventually(t, "the content of "+name+" is found", func() error { return b.want.check(url) })
	return b
}

func TestServeOpensTheDataOfAStandaloneIndexer(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	ix := startIndexer(t, dir, "data")
	b := newLedger(t, "standalone")
	b.publish(5)
	b.announce(ix.Ingest)
	untilIndexed(t, ix.Ingest, b.head)
	ix.stop()

	s := startServed(t, dir, "data", "--allow-private", "--listen-metrics", anyPort)
	if s.ID != ix.ID {
		t.Errorf("the identity is %s, want %s", s.ID, ix.ID)
	}
	b.want.mustFind(t, s.HTTP, "immediately after the start")
	if err := miss(s.HTTP, multihashes("absent", 1)[0], http.StatusNotFound, ""); err != nil {
		t.Error(err)
	}
	b.withdrawOldest()
	b.publish(5)
	b.announce(s.HTTP)
	eventually(t, "the chain continues", func() error { return b.want.check(s.HTTP) })
	s.awaitOutput(t, "health", "ok; ")
	s.awaitOutput(t, "status", b.id.String())
	s.awaitOutput(t, "status --state all", b.id.String())
	commandOK(t, "store", "compact", "--data", s.dir)
	commandOK(t, "snapshot", filepath.Join(dir, "snapshots"), "--data", s.dir)
	for _, path := range []string{"/metrics", "/frontend/metrics", "/assigner/metrics"} {
		if a := mustGet(t, s.Metrics+path, ""); !strings.Contains(string(a.body), "signpost_health_condition") {
			t.Errorf("%s has status %d, and no health conditions", path, a.status)
		}
	}
	if out := command(t, "health").stdout; !strings.Contains(out, s.Pool) { // the output may also list the daemons of other tests
		t.Errorf("signpost health without arguments does not list %s:\n%s", s.Pool, out)
	}

	page := spawn(t, dir, "page", "pool", "page", "--data", s.dir, "--listen", anyPort, "--json")
	var printed struct{ Page string }
	page.await(0, "the URL of the page", func(line []byte) bool { return json.Unmarshal(line, &printed) == nil })
	if a := mustGet(t, printed.Page, "text/html"); a.status != http.StatusOK || !strings.Contains(string(a.body), s.Pool) {
		t.Errorf("the pool page has status %d, and does not list %s:\n%s", a.status, s.Pool, a.body)
	}
	if home := string(mustGet(t, s.HTTP, "text/html").body); strings.Contains(home, s.Pool) || !strings.Contains(home, "announce") {
		t.Errorf("the home page must show the announce URL, but not the pool port:\n%s", home)
	}
	for _, path := range []string{"/signpost/v1/pool", "/signpost/v1/roles", "/signpost/members", "/signpost/pool/"} {
		if a := mustGet(t, s.HTTP+path, asJSON); a.status != http.StatusNotFound {
			t.Errorf("the public port answers %s with status %d, want 404", path, a.status)
		}
	}

	// A standalone indexer can still use the data directory afterwards.
	s.stop()
	b.want.mustFind(t, startIndexer(t, dir, "data").Find, "at a standalone indexer again")
}

// filesIn returns the content of the files directly in a directory, by name.
func filesIn(t *testing.T, dir string) map[string]string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	files := map[string]string{".": fmt.Sprint(err)}
	for _, e := range entries {
		content, _ := os.ReadFile(filepath.Join(dir, e.Name())) // empty for a directory
		files[e.Name()] = string(content)
	}
	return files
}

func TestServeRefusesToJoin(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	member, other := startServed(t, dir, "member"), startServed(t, dir, "other")
	other.stop()
	startIndexer(t, dir, "standalone").stop()
	copyFile := func(from, to string, edit func(string) string) string {
		content, err := os.ReadFile(from)
		if err = errors.Join(err, os.MkdirAll(filepath.Dir(to), 0o700), os.WriteFile(to, []byte(edit(string(content))), 0o600)); err != nil {
			t.Fatal(err)
		}
		return to
	}
	unchanged := func(text string) string { return text }
	oldToken := copyFile(member.tokenFile(), filepath.Join(dir, "old-token"), unchanged)
	commandOK(t, "pool", "rotate-token", "--data", member.dir)
	truncated := copyFile(member.tokenFile(), filepath.Join(dir, "truncated"), func(token string) string { return token[:len(token)-5] })
	for _, name := range []string{"identity.key", "index-secret", "join-token", "members.json"} {
		copyFile(filepath.Join(member.dir, name), filepath.Join(dir, "clone", name), unchanged)
	}
	members := filesIn(t, member.dir)["members.json"]

	for _, tc := range []struct {
		name, data string
		flags      []string
		want       string
	}{
		{"no token", "new", []string{"--join", member.Pool}, "--join needs --token-file"},
		{"no address", "new", []string{"--token-file", member.tokenFile()}, "add --join"},
		{"a truncated token", "new", []string{"--join", member.Pool, "--token-file", truncated}, "incomplete or mistyped"},
		{"a replaced token", "new", []string{"--join", member.Pool, "--token-file", oldToken}, "it has a newer join token"},
		{"another pool's token", "new", []string{"--join", member.Pool, "--token-file", other.tokenFile()}, "belongs to another pool"},
		{"the public port", "new", []string{"--join", member.HTTP, "--token-file", member.tokenFile()}, "not the pool port"},
		{"an unreachable address", "new", append(member.joinFlags(), "--advertise", freeAddr(t)), "the pool cannot reach this machine"},
		{"another pool's data", "other", member.joinFlags(), "has the data of another pool"},
		{"another pool's data and no token", "other", []string{"--join", member.Pool}, "has the data of another pool"},
		{"another index's data", "standalone", member.joinFlags(), "the secret of another index"},
		{"a clone", "clone", nil, "of the running member at " + member.Pool + ", or a copy of it"},
	} {
		data := filepath.Join(dir, tc.data)
		before := filesIn(t, data)
		r := command(t, serveArgs(t, data, tc.flags...)...)
		if r.code == 0 || !strings.Contains(r.stderr, tc.want) {
			t.Errorf("%s: got exit code %d and %q, want a failure with %q", tc.name, r.code, r.stderr, tc.want)
		}
		if !maps.Equal(before, filesIn(t, data)) || filesIn(t, member.dir)["members.json"] != members {
			t.Errorf("%s: the attempt has changed the data directory or the pool", tc.name)
		}
	}

	url := member.HTTP
	r := command(t, "pool", "add", "--data", member.dir, "find="+url, "ingest="+url, "admin="+url)
	if r.code == 0 || !strings.Contains(r.stderr, "join with a token") {
		t.Errorf("pool add: got exit code %d and %q, want a failure that mentions the token", r.code, r.stderr)
	}
}

// TestServeMachinesStartInAnyOrder starts a machine while the member that it joins through is down. The machine must wait, and join
// when that member starts. Later it must restart and serve lookups while no other member is running.
func TestServeMachinesStartInAnyOrder(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	first := startServed(t, dir, "first", "--allow-private")
	b := publishAndFind(t, first.HTTP, "early")
	first.stop()

	second := &served{dir: filepath.Join(dir, "second")}
	second.process = spawn(t, dir, "second", serveArgs(t, second.dir, append(first.joinFlags(), "--away-for", "0")...)...)
	eventually(t, "the second machine says why it waits", func() error {
		if !strings.Contains(second.log(), "connection refused") {
			return errors.New(second.log())
		}
		return nil
	})
	first.launch()
	second.readyLine = second.ready()
	second.awaitOutput(t, "health", "ok; the pool would survive")

	first.stop()
	second.stop()
	second.args = serveArgs(t, second.dir, "--away-for", "0") // restart on different ports, and without --join
	second.launch()
	second.readyLine = second.ready()
	eventually(t, "the second machine finds the content alone", func() error { return b.want.check(second.HTTP) })
	first.launch()
	first.awaitOutput(t, "pool list", second.Pool)
	first.awaitOutput(t, "health", "the pool would survive")
	publishAndFind(t, first.HTTP, "late")
}

// TestSeparateDaemonsJoin replaces the only machine of a pool with separate daemons.
func TestSeparateDaemonsJoin(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	first := startServed(t, dir, "first", "--allow-private", "--replication", "1")
	b := publishAndFind(t, first.HTTP, "early")
	token := filepath.Join(dir, "token")
	copyToken := func(from *served) {
		content, err := os.ReadFile(from.tokenFile())
		if err = errors.Join(err, os.WriteFile(token, content, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	copyToken(first)
	start := func(role string, flags ...string) *served {
		s := &served{dir: filepath.Join(dir, role)}
		if role != "frontend" {
			flags = append(flags, "--data", s.dir, "--listen-pool", freeAddr(t), "--listen-p2p", "none")
		}
		s.process = spawn(t, dir, role, append([]string{role, "--join", first.Pool, "--token-file", token}, flags...)...)
		s.readyLine = s.ready()
		return s
	}
	ix := start("indexer", "--away-for", "0")
	assigner := start("assigner", "--listen", anyPort)
	frontend := start("frontend", "--listen", anyPort)
	ix.awaitOutput(t, "pool list", ix.Pool, "primary assigner  "+assigner.Pool)

	commandOK(t, "pool", "drain", first.Pool, "--data", ix.dir)
	eventually(t, "the first machine is removed", func() error {
		if r := command(t, "pool", "remove", first.Pool, "--data", ix.dir); r.code != 0 {
			return errors.New(r.stderr)
		}
		return nil
	})
	<-first.daemon.Exited()
	if r := command(t, first.args...); r.code != 2 || !strings.Contains(r.stderr, "was removed from the pool") {
		t.Errorf("a start of the removed machine gives exit code %d and %q", r.code, r.stderr)
	}
	eventually(t, "the content has moved", func() error { return b.want.check(frontend.HTTP) })

	commandOK(t, "pool", "rotate-token", "--data", ix.dir)
	copyToken(ix)
	publishAndFind(t, frontend.HTTP, "through the frontend")
	b.publish(5)
	b.announce(assigner.HTTP)
	eventually(t, "an announce at the assigner is indexed", func() error { return b.want.check(frontend.HTTP) })
	ix.awaitOutput(t, "health", "ok; ")
}

func TestFollowOnly(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	followed := startServed(t, dir, "followed", "--allow-private")
	wanted, unwanted := publishAndFind(t, followed.HTTP, "wanted"), publishAndFind(t, followed.HTTP, "unwanted")
	flags := []string{"--allow-private", "--follow", followed.HTTP, "--follow-only", wanted.id.String()}
	s, ix := startServed(t, dir, "serve", flags...), startIndexer(t, dir, "indexer", flags...)
	s.awaitOutput(t, "pool list", "1 caught up", "1 excluded")
	for _, url := range []string{s.HTTP, ix.Find} {
		eventually(t, "the wanted content is found", func() error { return wanted.want.check(url) })
		if err := miss(url, unwanted.ads[0].mhs[0], http.StatusNotFound, ""); err != nil {
			t.Error(err)
		}
	}
}
