package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

const (
	// blockPatience is the timeout for all commands of one block.
	blockPatience = 30 * time.Second
	markRun       = "<!-- run -->"
	markDaemon    = "<!-- run: daemon -->"
)

// block is a fenced block of shell commands on a page.
type block struct {
	line   int
	daemon bool // whether the block starts a daemon, which runs until all blocks of the page are done
	text   string
}

var fenced = regexp.MustCompile("(?m)^(<!-- .* -->)\n```sh\n((?s:.*?))^```$")

// blocks returns the blocks of a page that are marked to be run. The tests of package doc check that every block has a marker.
func blocks(t *testing.T, page string) (all []block) {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range fenced.FindAllSubmatchIndex(text, -1) {
		mark := string(text[m[2]:m[3]])
		if mark == markRun || mark == markDaemon {
			all = append(all, block{bytes.Count(text[:m[4]], []byte("\n")) + 1, mark == markDaemon, string(text[m[4]:m[5]])})
		}
	}
	return all
}

// blocksFor returns the blocks of a page that a separate make target tests. Such blocks are marked "not run", with a reason that names the
// target. The argument by selects the target, for example "make debian".
func blocksFor(t *testing.T, page, by string) (texts []string) {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range fenced.FindAllStringSubmatch(string(text), -1) {
		if strings.HasPrefix(m[1], "<!-- not run") && strings.Contains(m[1], by) {
			texts = append(texts, m[2])
		}
	}
	if len(texts) == 0 {
		t.Fatalf("%s has no block for %s", page, by)
	}
	return texts
}

// sandbox runs the commands of one page in the environment of a new user: an empty home directory, the usual umask, and a working
// directory that contains only the binary. The names field maps the page's placeholder addresses and names to those of the
// running processes.
type sandbox struct {
	t     *testing.T
	dir   string
	home  string
	names map[string]string
	env   []string // additional environment for all commands
	log   int
	exact bool // whether to run the commands verbatim, without moving their listeners to free ports

	indexerFlags string // replaces "--data DIR" in commands for an indexer; empty under signpost serve
}

// emptySandbox returns a sandbox with empty home and working directories.
func emptySandbox(t *testing.T) *sandbox {
	t.Helper()
	dir := harness.WorkDir(t)
	s := &sandbox{t: t, dir: filepath.Join(dir, "work"), home: filepath.Join(dir, "home"), names: make(map[string]string)}
	for _, d := range []string{s.dir, s.home} {
		if err := os.MkdirAll(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

// newSandbox returns a sandbox for a page that assumes an existing pool.
func newSandbox(t *testing.T) *sandbox {
	t.Helper()
	s := emptySandbox(t)
	if err := os.Symlink(filepath.Dir(harness.Binary), filepath.Join(s.dir, "bin")); err != nil {
		t.Fatal(err)
	}
	curl, err := exec.LookPath("curl")
	if err != nil {
		t.Fatalf("the pages use curl: %v", err)
	}
	// Wrap curl, so that an HTTP error status makes the command, and thus the test, fail.
	s.script("curl", `exec "`+curl+`" -sS --fail-with-body "$@"`)
	s.names["/etc/signpost"] = filepath.Join(s.home, "etc", "signpost")
	s.names["/var/lib/"] = filepath.Join(s.home, "var") + "/"
	s.indexerFlags = "--admin http://INDEXER:3002"
	return s
}

func (s *sandbox) script(name, text string) {
	s.t.Helper()
	dir := filepath.Join(s.home, "path")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		s.t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+text+"\n"), 0o700); err != nil {
		s.t.Fatal(err)
	}
}

// means records that, for each of the given hosts, the placeholder host:port stands for the real address in the URL base. It does nothing
// if base is empty.
func (s *sandbox) means(base, port string, hosts ...string) {
	if u, err := url.Parse(base); err == nil && u.Host != "" {
		for _, host := range hosts {
			s.names[host+":"+port] = u.Host
		}
	}
}

// learn maps placeholders to the real addresses in the JSON line that a daemon prints when it is ready.
func (s *sandbox) learn(r harness.ReadyLine) {
	if r.Frontend != nil && r.Assigner != nil {
		s.means(r.Frontend.HTTP, "3000", "127.0.0.1", "INDEX", "FRONTEND")
		// Unlike serve, this pool receives announces on a port of their own.
		for _, flag := range []string{"--announce ", "--to "} {
			s.names[flag+"http://INDEX:3000"] = flag + r.Assigner.HTTP
		}
		s.means(r.Assigner.HTTP, "3001", "127.0.0.1", "ASSIGNER")
		s.means(r.Assigner.Admin, "3004", "127.0.0.1", "ASSIGNER")
		r = r.Indexers[0]
		s.means(r.Admin, "3002", "127.0.0.1")
	}
	// The daemon is not an indexer, or the test chose the indexers' addresses in advance.
	if r.Ingest == "" || s.names["10.0.0.2:3000"] != "" {
		return
	}
	hosts := []string{"10.0.0.1"}
	if s.names["INDEXER:3000"] == "" { // keep the mapping if INDEXER already refers to the pool's indexer
		hosts = append(hosts, "INDEXER")
	}
	s.means(r.Find, "3000", hosts...)
	s.means(r.Ingest, "3001", hosts...)
	s.means(r.Admin, "3002", hosts...)
}

var (
	published = regexp.MustCompile(`root (baf\w+)`)
	serving   = regexp.MustCompile(`publisher (12D3KooW\w+) serves at /ip4/([\d.]+)/tcp/(\d+)/`)
	announced = regexp.MustCompile(`announced head (bagu\w+)`)
	listening = regexp.MustCompile(`(--listen[a-z-]*) \S+`)
)

// read maps placeholders to the CIDs, peer ID and address in a publisher's output.
func (s *sandbox) read(out string) {
	if m := published.FindStringSubmatch(out); m != nil {
		s.names["bafy..."], s.names["bafk..."] = m[1], m[1]
	}
	if m := serving.FindStringSubmatch(out); m != nil {
		s.names["12D3KooW..."] = m[1]
		s.names["https://pub.example.com"] = "http://" + m[2] + ":" + m[3]
	}
	if m := announced.FindStringSubmatch(out); m != nil {
		s.names["baguqeera..."] = m[1]
	}
}

var snapshotCommand = regexp.MustCompile(`signpost snapshot .* --data DIR`)

var poolCommand = regexp.MustCompile(`(signpost (?:pool|policy) .*|--whole-pool) --data DIR`)

// forSeparateDaemons rewrites commands that assume "signpost serve" so that they work with separate daemons. It follows "Commands for
// separate daemons" in doc/reference/pools.md. The --data flag needs a join token, which the pools of these tests do not have.
func (s *sandbox) forSeparateDaemons(text string) string {
	text = poolCommand.ReplaceAllString(text, "$1 --admin http://ASSIGNER:3004")
	text = snapshotCommand.ReplaceAllString(text, "$0 --index-secret /etc/signpost/index-secret")
	return strings.ReplaceAll(text, "--data DIR", s.indexerFlags)
}

// expand replaces the placeholders in text.
func (s *sandbox) expand(text string) string {
	if s.indexerFlags != "" {
		text = s.forSeparateDaemons(text)
	}
	names := slices.SortedFunc(maps.Keys(s.names), func(x, y string) int { return len(y) - len(x) })
	var pairs []string
	for _, name := range names {
		pairs = append(pairs, name, s.names[name])
	}
	return strings.NewReplacer(pairs...).Replace(text)
}

// command returns a shell command that runs text with its placeholders replaced.
func (s *sandbox) command(ctx context.Context, text string) *exec.Cmd {
	text = s.expand(text)
	if !s.exact {
		text = listening.ReplaceAllString(text, "$1 127.0.0.1:0")
	}
	cmd := exec.CommandContext(ctx, "sh", "-euc", "umask 022\n"+text)
	cmd.Dir = s.dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	path := filepath.Join(s.home, "path") + ":"
	if s.exact {
		cmd.Env = append(harness.CleanEnv(), "HOME="+s.home, "PATH="+path+os.Getenv("PATH"))
		return cmd
	}
	cmd.Env = append(harness.CleanEnv(), "HOME="+s.home, "PATH="+path+filepath.Dir(harness.Binary)+":"+os.Getenv("PATH"),
		"SIGNPOST_ALLOW_PRIVATE=true", "SIGNPOST_LISTEN_P2P=none")
	for _, name := range []string{"", "_FIND", "_INGEST", "_ADMIN", "_ANNOUNCE"} {
		cmd.Env = append(cmd.Env, "SIGNPOST_LISTEN"+name+"=127.0.0.1:0")
	}
	for name, port := range map[string]string{"FIND": "127.0.0.1:3000", "ANNOUNCE": "127.0.0.1:3001"} {
		if at := s.names[port]; at != "" {
			cmd.Env = append(cmd.Env, "SIGNPOST_"+name+"=http://"+at)
		}
	}
	cmd.Env = append(cmd.Env, s.env...)
	return cmd
}

// run runs a block to completion, and fails the test if the block fails.
func (s *sandbox) run(page string, b block) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), blockPatience)
	defer cancel()
	cmd := s.command(ctx, b.text)
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.t.Fatalf("%s:%d: %v\n%s\n%s", page, b.line, err, b.text, out)
	}
	s.read(string(out))
}

// start starts the daemon of a block. It waits until the daemon prints its ready line or, for a publisher, until its content is indexed.
func (s *sandbox) start(page string, b block) {
	s.t.Helper()
	s.log++
	name := filepath.Join(s.dir, fmt.Sprintf("daemon-%d.log", s.log))
	log, err := os.Create(name)
	if err != nil {
		s.t.Fatal(err)
	}
	defer log.Close()
	cmd := s.command(context.Background(), "exec "+strings.TrimSpace(b.text))
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	s.t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		select {
		case <-ended:
		case <-time.After(harness.StopPatience):
			s.t.Errorf("%s:%d: did not end", page, b.line)
			_ = cmd.Process.Kill()
			<-ended
		}
	})
	harness.Eventually(s.t, fmt.Sprintf("%s:%d: up", page, b.line), func() error {
		select {
		case err := <-ended:
			ended <- err
			out, _ := os.ReadFile(name)
			s.t.Fatalf("%s:%d: ended: %v\n%s\n%s", page, b.line, err, b.text, out)
		default:
		}
		out, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		if r, ok := readyIn(out); ok {
			s.learn(r)
			return nil
		}
		if bytes.Contains(out, []byte("serving until interrupted")) {
			s.read(string(out))
			return nil
		}
		return fmt.Errorf("it has said:\n%s", out)
	})
}

// readyIn finds and decodes the ready line in a daemon's output.
func readyIn(out []byte) (r harness.ReadyLine, ok bool) {
	for line := range bytes.Lines(out) {
		if bytes.HasPrefix(line, []byte(`{"ready":true`)) && bytes.HasSuffix(line, []byte("\n")) && json.Unmarshal(line, &r) == nil {
			return r, true
		}
	}
	return r, false
}

// poolPages are the pages for operators. The first page starts a pool, and the commands of the other pages use that pool.
var poolPages = []string{
	"../doc/reference/poolfile.md", "../doc/reference/pools.md", "../doc/manual/pool.md", "../doc/manual/upgrade.md",
	"../doc/manual/recovery.md",
}

// TestDocPoolIsRunAsThePagesSay runs the commands of poolPages as an operator would. The pool has three indexers, the last of
// which joins later.
func TestDocPoolIsRunAsThePagesSay(t *testing.T) {
	t.Parallel()
	s := newSandbox(t)
	s.names["/var/backups/"] = filepath.Join(s.home, "backups") + "/"
	s.names["sudo -u signpost "], s.names[" -o signpost"] = "", "" // the test machine has no user named signpost
	s.indexerFlags = "--admin http://10.0.0.1:3002 --admin-token-file /etc/signpost/admin-token"
	s.script("sleep", "exec /bin/sleep 0.2")
	for _, at := range []string{"ASSIGNER:3001", "ASSIGNER:3004", "FRONTEND:3000"} {
		s.names[at] = harness.FreeAddr(t)
		s.names["127.0.0.1"+at[strings.Index(at, ":"):]] = s.names[at]
	}
	s.script("signpost", `case "$1" in pool) export SIGNPOST_ADMIN=http://`+s.names["ASSIGNER:3004"]+`; esac; exec "`+harness.Binary+`" "$@"`)
	listen := map[string][]string{
		"signpost assigner": {"SIGNPOST_LISTEN=" + s.names["ASSIGNER:3001"], "SIGNPOST_LISTEN_ADMIN=" + s.names["ASSIGNER:3004"]},
		"signpost frontend": {"SIGNPOST_LISTEN=" + s.names["FRONTEND:3000"]},
	}
	hosts := []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}
	for _, host := range hosts {
		for _, port := range []string{"3000", "3001", "3002"} {
			s.names[host+":"+port] = harness.FreeAddr(t)
		}
	}
	for _, page := range poolPages {
		for _, b := range blocks(t, page) {
			each := hosts[:1]
			if strings.Contains(b.text, "/etc/signpost/indexer.env") { // the block must run once for each indexer
				each = hosts
			}
			for n, host := range each {
				b := b
				b.text = strings.NewReplacer(hosts[0], host, "indexer.env", fmt.Sprintf("indexer-%d.env", n), "signpost-indexer", fmt.Sprintf("signpost-indexer-%d", n)).Replace(b.text)
				if !b.daemon {
					s.run(page, b)
					continue
				}
				s.env = []string{"SIGNPOST_LISTEN_FIND=" + s.names[host+":3000"], "SIGNPOST_LISTEN_INGEST=" + s.names[host+":3001"]}
				for part, at := range listen {
					if strings.Contains(b.text, part) {
						s.env = at
					}
				}
				s.start(page, b)
				s.env = nil
			}
		}
		if page == poolPages[0] {
			s.publish(t)
		}
	}
}

// TestDocCommandsRun checks that the commands of each page succeed when they are run from top to bottom. The pages assume an
// existing pool, which the test starts.
func TestDocCommandsRun(t *testing.T) {
	t.Parallel()
	pages, err := filepath.Glob("../doc/*/*.md")
	if err != nil {
		t.Fatal(err)
	}
	pages = slices.DeleteFunc(pages, func(page string) bool { return slices.Contains(poolPages, page) })
	dir := harness.WorkDir(t)
	pool := harness.Spawn(t, dir, "dev", "dev", "--data", filepath.Join(dir, "data"), "--indexers", "1",
		"--listen", harness.AnyPort, "--listen-announce", harness.AnyPort, "--listen-p2p", "none").AwaitReady()
	secret := filepath.Join(dir, "data", "index-secret")
	for _, page := range pages {
		all := blocks(t, page)
		if begin, end, typed := typedLines(t, page); typed {
			all = slices.DeleteFunc(all, func(b block) bool { return b.line >= begin && b.line < end })
		}
		if len(all) == 0 {
			continue
		}
		t.Run(filepath.Base(page), func(t *testing.T) {
			s := newSandbox(t)
			if !slices.ContainsFunc(all, func(b block) bool { return strings.Contains(b.text, "> /etc/signpost/index-secret") }) {
				s.names["/etc/signpost/index-secret"] = secret // use the secret of the existing pool
			}
			s.learn(pool)
			s.publish(t)
			for _, b := range all {
				if b.daemon {
					s.start(page, b)
				} else {
					s.run(page, b)
				}
			}
		})
	}
}

// publish starts a publisher with one file. Some pages look up content, but do not start a publisher of their own.
func (s *sandbox) publish(t *testing.T) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "a.txt")
	if err := os.WriteFile(file, []byte("a picture of "+t.Name()), 0o600); err != nil {
		t.Fatal(err)
	}
	s.start("(before the page)", block{daemon: true, text: "signpost publish " + file + " --data " + filepath.Join(t.TempDir(), "publisher")})
}
