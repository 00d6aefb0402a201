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

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// publishAndFind announces new content to url, and waits until lookups at that URL find it.
func publishAndFind(t testing.TB, url, name string) *harness.Ledger {
	t.Helper()
	b := harness.NewLedger(t, name)
	b.Publish(5)
	b.Announce(url)
	harness.Eventually(t, "the content of "+name+" is found", func() error { return b.Want.Check(url) })
	return b
}

func TestServeOpensTheDataOfAStandaloneIndexer(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	ix := harness.StartIndexer(t, dir, "data")
	b := harness.NewLedger(t, "standalone")
	b.Publish(5)
	b.Announce(ix.Ingest)
	harness.UntilIndexed(t, ix.Ingest, b.Head)
	ix.Stop()

	s := harness.StartServed(t, dir, "data", "--allow-private", "--listen-metrics", harness.AnyPort)
	if s.ID != ix.ID {
		t.Errorf("the identity is %s, want %s", s.ID, ix.ID)
	}
	b.Want.MustFind(t, s.HTTP, "immediately after the start")
	if err := harness.Miss(s.HTTP, harness.Multihashes("absent", 1)[0], http.StatusNotFound, ""); err != nil {
		t.Error(err)
	}
	b.WithdrawOldest()
	b.Publish(5)
	b.Announce(s.HTTP)
	harness.Eventually(t, "the chain continues", func() error { return b.Want.Check(s.HTTP) })
	s.AwaitOutput(t, "health", "ok; ")
	s.AwaitOutput(t, "status", b.ID.String())
	s.AwaitOutput(t, "status --state all", b.ID.String())
	harness.CommandOK(t, "store", "compact", "--data", s.Dir)
	harness.CommandOK(t, "snapshot", filepath.Join(dir, "snapshots"), "--data", s.Dir)
	for _, path := range []string{"/metrics", "/frontend/metrics", "/assigner/metrics"} {
		if a := harness.MustGet(t, s.Metrics+path, ""); !strings.Contains(string(a.Body), "signpost_health_condition") {
			t.Errorf("%s has status %d, and no health conditions", path, a.Status)
		}
	}
	if out := harness.Command(t, "health").Stdout; !strings.Contains(out, s.Pool) { // the output may also list the daemons of other tests
		t.Errorf("signpost health without arguments does not list %s:\n%s", s.Pool, out)
	}

	page := harness.Spawn(t, dir, "page", "pool", "page", "--data", s.Dir, "--listen", harness.AnyPort, "--json")
	var printed struct{ Page string }
	page.Await(0, "the URL of the page", func(line []byte) bool { return json.Unmarshal(line, &printed) == nil })
	if a := harness.MustGet(t, printed.Page, "text/html"); a.Status != http.StatusOK || !strings.Contains(string(a.Body), s.Pool) {
		t.Errorf("the pool page has status %d, and does not list %s:\n%s", a.Status, s.Pool, a.Body)
	}
	if home := string(harness.MustGet(t, s.HTTP, "text/html").Body); strings.Contains(home, s.Pool) || !strings.Contains(home, "announce") {
		t.Errorf("the home page must show the announce URL, but not the pool port:\n%s", home)
	}
	for _, path := range []string{"/signpost/v1/pool", "/signpost/v1/roles", "/signpost/members", "/signpost/pool/"} {
		if a := harness.MustGet(t, s.HTTP+path, harness.AsJSON); a.Status != http.StatusNotFound {
			t.Errorf("the public port answers %s with status %d, want 404", path, a.Status)
		}
	}

	// A standalone indexer can still use the data directory afterwards.
	s.Stop()
	b.Want.MustFind(t, harness.StartIndexer(t, dir, "data").Find, "at a standalone indexer again")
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
	dir := harness.WorkDir(t)
	member, other := harness.StartServed(t, dir, "member"), harness.StartServed(t, dir, "other")
	other.Stop()
	harness.StartIndexer(t, dir, "standalone").Stop()
	copyFile := func(from, to string, edit func(string) string) string {
		content, err := os.ReadFile(from)
		if err = errors.Join(err, os.MkdirAll(filepath.Dir(to), 0o700), os.WriteFile(to, []byte(edit(string(content))), 0o600)); err != nil {
			t.Fatal(err)
		}
		return to
	}
	unchanged := func(text string) string { return text }
	oldToken := copyFile(member.TokenFile(), filepath.Join(dir, "old-token"), unchanged)
	harness.CommandOK(t, "pool", "rotate-token", "--data", member.Dir)
	truncated := copyFile(member.TokenFile(), filepath.Join(dir, "truncated"), func(token string) string { return token[:len(token)-5] })
	for _, name := range []string{"identity.key", "index-secret", "join-token", "members.json"} {
		copyFile(filepath.Join(member.Dir, name), filepath.Join(dir, "clone", name), unchanged)
	}
	members := filesIn(t, member.Dir)["members.json"]

	for _, tc := range []struct {
		name, data string
		flags      []string
		want       string
	}{
		{"no token", "new", []string{"--join", member.Pool}, "--join needs --token-file"},
		{"no address", "new", []string{"--token-file", member.TokenFile()}, "add --join"},
		{"a truncated token", "new", []string{"--join", member.Pool, "--token-file", truncated}, "incomplete or mistyped"},
		{"a replaced token", "new", []string{"--join", member.Pool, "--token-file", oldToken}, "it has a newer join token"},
		{"another pool's token", "new", []string{"--join", member.Pool, "--token-file", other.TokenFile()}, "belongs to another pool"},
		{"the public port", "new", []string{"--join", member.HTTP, "--token-file", member.TokenFile()}, "not the pool port"},
		{"an unreachable address", "new", append(member.JoinFlags(), "--advertise", harness.FreeAddr(t)),
			"the pool cannot reach this machine"},
		{"another pool's data", "other", member.JoinFlags(), "has the data of another pool"},
		{"another pool's data and no token", "other", []string{"--join", member.Pool}, "has the data of another pool"},
		{"another index's data", "standalone", member.JoinFlags(), "the secret of another index"},
		{"a clone", "clone", nil, "of the running member at " + member.Pool + ", or a copy of it"},
	} {
		data := filepath.Join(dir, tc.data)
		before := filesIn(t, data)
		r := harness.Command(t, harness.ServeArgs(t, data, tc.flags...)...)
		if r.Code == 0 || !strings.Contains(r.Stderr, tc.want) {
			t.Errorf("%s: got exit code %d and %q, want a failure with %q", tc.name, r.Code, r.Stderr, tc.want)
		}
		if !maps.Equal(before, filesIn(t, data)) || filesIn(t, member.Dir)["members.json"] != members {
			t.Errorf("%s: the attempt has changed the data directory or the pool", tc.name)
		}
	}

	url := member.HTTP
	r := harness.Command(t, "pool", "add", "--data", member.Dir, "find="+url, "ingest="+url, "admin="+url)
	if r.Code == 0 || !strings.Contains(r.Stderr, "join with a token") {
		t.Errorf("pool add: got exit code %d and %q, want a failure that mentions the token", r.Code, r.Stderr)
	}
}

// TestServeMachinesStartInAnyOrder starts a machine while the member that it joins through is down. The machine must wait, and join
// when that member starts. Later it must restart and serve lookups while no other member is running.
func TestServeMachinesStartInAnyOrder(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	first := harness.StartServed(t, dir, "first", "--allow-private")
	b := publishAndFind(t, first.HTTP, "early")
	first.Stop()

	second := &harness.Served{Dir: filepath.Join(dir, "second")}
	second.Process = harness.Spawn(t, dir, "second", harness.ServeArgs(t, second.Dir, append(first.JoinFlags(), "--away-for", "0")...)...)
	harness.Eventually(t, "the second machine says why it waits", func() error {
		if !strings.Contains(second.Log(), "connection refused") {
			return errors.New(second.Log())
		}
		return nil
	})
	first.Launch()
	second.ReadyLine = second.AwaitReady()
	second.AwaitOutput(t, "health", "ok; the pool would survive")

	first.Stop()
	second.Stop()
	second.Args = harness.ServeArgs(t, second.Dir, "--away-for", "0") // restart on different ports, and without --join
	second.Launch()
	second.ReadyLine = second.AwaitReady()
	harness.Eventually(t, "the second machine finds the content alone", func() error { return b.Want.Check(second.HTTP) })
	first.Launch()
	first.AwaitOutput(t, "pool list", second.Pool)
	first.AwaitOutput(t, "health", "the pool would survive")
	publishAndFind(t, first.HTTP, "late")
}

// TestSeparateDaemonsJoin replaces the only machine of a pool with separate daemons.
func TestSeparateDaemonsJoin(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	first := harness.StartServed(t, dir, "first", "--allow-private", "--replication", "1")
	b := publishAndFind(t, first.HTTP, "early")
	token := filepath.Join(dir, "token")
	copyToken := func(from *harness.Served) {
		content, err := os.ReadFile(from.TokenFile())
		if err = errors.Join(err, os.WriteFile(token, content, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	copyToken(first)
	start := func(role string, flags ...string) *harness.Served {
		s := &harness.Served{Dir: filepath.Join(dir, role)}
		if role != "frontend" {
			flags = append(flags, "--data", s.Dir, "--listen-pool", harness.FreeAddr(t), "--listen-p2p", "none")
		}
		s.Process = harness.Spawn(t, dir, role, append([]string{role, "--join", first.Pool, "--token-file", token}, flags...)...)
		s.ReadyLine = s.AwaitReady()
		return s
	}
	ix := start("indexer", "--away-for", "0", "--allow-private")
	assigner := start("assigner", "--listen", harness.AnyPort)
	frontend := start("frontend", "--listen", harness.AnyPort)
	ix.AwaitOutput(t, "pool list", ix.Pool, "primary assigner  "+assigner.Pool)

	harness.CommandOK(t, "pool", "drain", first.Pool, "--data", ix.Dir)
	harness.Eventually(t, "the first machine is removed", func() error {
		if r := harness.Command(t, "pool", "remove", first.Pool, "--data", ix.Dir); r.Code != 0 {
			return errors.New(r.Stderr)
		}
		return nil
	})
	<-first.Daemon.Exited()
	if r := harness.Command(t, first.Args...); r.Code != 2 || !strings.Contains(r.Stderr, "was removed from the pool") {
		t.Errorf("a start of the removed machine gives exit code %d and %q", r.Code, r.Stderr)
	}
	harness.Eventually(t, "the content has moved", func() error { return b.Want.Check(frontend.HTTP) })

	harness.CommandOK(t, "pool", "rotate-token", "--data", ix.Dir)
	copyToken(ix)
	publishAndFind(t, frontend.HTTP, "through the frontend")
	b.Publish(5)
	b.Announce(assigner.HTTP)
	harness.Eventually(t, "an announce at the assigner is indexed", func() error { return b.Want.Check(frontend.HTTP) })
	ix.AwaitOutput(t, "health", "ok; ")
}

func TestFollowOnly(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	followed := harness.StartServed(t, dir, "followed", "--allow-private")
	wanted, unwanted := publishAndFind(t, followed.HTTP, "wanted"), publishAndFind(t, followed.HTTP, "unwanted")
	flags := []string{"--allow-private", "--follow", followed.HTTP, "--follow-only", wanted.ID.String()}
	s, ix := harness.StartServed(t, dir, "serve", flags...), harness.StartIndexer(t, dir, "indexer", flags...)
	s.AwaitOutput(t, "pool list", "1 caught up", "1 excluded")
	for _, url := range []string{s.HTTP, ix.Find} {
		harness.Eventually(t, "the wanted content is found", func() error { return wanted.Want.Check(url) })
		harness.Eventually(t, "a miss is conclusive after the initial sync", func() error {
			return harness.Miss(url, unwanted.Ads[0].Multihashes[0], http.StatusNotFound, "")
		})
	}
}
