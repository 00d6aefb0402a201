package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/signpost-index/signpost/e2e/internal/rig"
)

const (
	// patience is the timeout for events that normally happen quickly. It allows for a busy machine, on which a fetch can time
	// out and the indexer retries the ad after up to 75 s.
	patience = 90 * time.Second
	// stopPatience is the timeout for a process to exit. It exceeds the daemons' grace period for requests in flight.
	stopPatience = 40 * time.Second // an indexer may wait 30 seconds for other replicas
	pollEvery    = 50 * time.Millisecond
	// leastPause and mostPause bound the pause between two polls, which is otherwise a tenth of the time waited so far. This backoff keeps
	// the polling from slowing down a long operation.
	leastPause, mostPause = 20 * time.Millisecond, 300 * time.Millisecond
)

// signpost is the path of the binary under test, built by runTests.
var signpost string

// runTests builds the binary, runs the tests, checks for leaked goroutines, and returns the exit code. root is the path of the
// repository.
func runTests(m *testing.M, root string) int {
	if err := useTestBuckets(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	dir, err := os.MkdirTemp("", "signpost-e2e-bin-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	signpost = filepath.Join(dir, "signpost")
	if err := errors.Join(touchSources(root), build(root)); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	code := m.Run()
	client.CloseIdleConnections()
	if code == 0 {
		if err := goleak.Find(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
	}
	return code
}

// soak reports whether the long variants of the tests were requested.
func soak() bool { return os.Getenv("SIGNPOST_SOAK") == "1" }

// useTestBuckets sets the credentials of the tests' S3 servers for this process and its children, and hides the machine's own AWS
// configuration.
func useTestBuckets() error {
	var errs []error
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_REGION": "", "AWS_DEFAULT_REGION": "",
		"AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull,
	} {
		errs = append(errs, os.Setenv(name, value))
	}
	return errors.Join(errs...)
}

// build builds the binary with the same flags as "make dist", except for the version. If SIGNPOST_BENCH_BINARY names a binary,
// the benchmarks measure that one instead.
func build(root string) error {
	if other := os.Getenv("SIGNPOST_BENCH_BINARY"); other != "" {
		if !filepath.IsAbs(other) {
			return fmt.Errorf("SIGNPOST_BENCH_BINARY=%s: give the whole path, as tests run in a directory of their own", other)
		}
		return os.Symlink(other, signpost)
	}
	cmd := exec.Command("go", "build", "-trimpath", "-ldflags", "-s -w", "-o", signpost, "./cmd/signpost")
	cmd.Dir, cmd.Env = root, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build the binary: %w\n%s", err, out)
	}
	return nil
}

// touchSources reads every directory of the module. This tells the go command that these tests depend on sources that they do not
// import, so that it does not reuse a cached result after those sources change.
func touchSources(root string) error {
	return filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && path != root && (strings.HasPrefix(d.Name(), ".") || d.Name() == "bin") {
			return fs.SkipDir
		}
		return err
	})
}

// workDir creates a temporary directory for a test. The directory is kept if the test fails.
func workDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "signpost-e2e-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("data and logs are kept in %s", dir)
			return
		}
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// readyLine is the JSON line that a daemon prints on stdout when it is ready, decoded as a user's script would decode it.
type readyLine struct {
	Ready               bool
	ID                  string
	Find, Ingest, Admin string
	HTTP, Page, Metrics string
	Mirror, Pool        string
	P2P                 []string
	Indexers            []readyLine
	Assigner, Frontend  *readyLine
}

// process is a running signpost process. Its methods must be called from the test's goroutine.
type process struct {
	t      testing.TB
	name   string
	args   []string
	stderr string // path of its log
	// prepare, if set, modifies the command before it is started.
	prepare func(*exec.Cmd)

	daemon *rig.Daemon
	lines  *lineLog
}

// spawn starts signpost. If the process is still running when the test ends, it is stopped and must exit with code 0.
func spawn(t testing.TB, dir, name string, args ...string) *process {
	t.Helper()
	return (&process{t: t, name: name, args: args, stderr: filepath.Join(dir, name+".log")}).start()
}

// start is like spawn for a process whose fields the caller has filled in.
func (p *process) start() *process {
	p.t.Helper()
	p.launch()
	p.t.Cleanup(func() {
		if p.running() {
			p.signal(syscall.SIGCONT) // a failed test may have left it suspended
			p.stop()
		}
	})
	return p
}

// launch starts or restarts the process with p.args.
func (p *process) launch() {
	p.t.Helper()
	p.lines = newLineLog()
	cmd := exec.Command(signpost, p.args...)
	cmd.Env, cmd.Stdout = cleanEnv(), p.lines
	if p.prepare != nil {
		p.prepare(cmd)
	}
	daemon, err := rig.StartDaemon(p.name, cmd, p.stderr)
	if err != nil {
		p.t.Fatal(err)
	}
	p.daemon = daemon
}

// cleanEnv returns the environment without any inherited SIGNPOST_ settings. It also changes three defaults, which flags can still
// override: indexers do not freeze when the disk is nearly full, responses are not cached, and daemons do not keep serving for a while
// after SIGTERM.
func cleanEnv() []string {
	env := slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "SIGNPOST_") })
	return append(env, "SIGNPOST_FREEZE_AT=-1", "SIGNPOST_CACHE_FOR=0", "SIGNPOST_DRAIN_FOR=0")
}

// running reports whether the process has yet to exit.
func (p *process) running() bool { return p.daemon.Alive() == nil }

// await returns the first stdout line, starting at index n, for which want returns true.
func (p *process) await(n int, what string, want func(line []byte) bool) []byte {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	for ; ; n++ {
		line, err := p.lines.wait(ctx, n, p.daemon)
		if err != nil {
			p.t.Fatalf("%s: no %s on stdout: %v; see %s\n%s", p.name, what, err, p.stderr, p.logTail())
		}
		if want(line) {
			return line
		}
	}
}

// ready waits for the ready line, which must be the first line on stdout.
func (p *process) ready() readyLine {
	p.t.Helper()
	line := p.await(0, "ready line", func([]byte) bool { return true })
	var r readyLine
	if err := json.Unmarshal(line, &r); err != nil || !r.Ready || r.ID == "" {
		p.t.Fatalf("%s: ready line %q: %v", p.name, line, err)
	}
	return r
}

// event waits for the first event with this name in the output of "publish --json".
func (p *process) event(name string) map[string]any {
	p.t.Helper()
	var e map[string]any
	p.await(0, "event "+name, func(line []byte) bool {
		e = nil
		return json.Unmarshal(line, &e) == nil && e["event"] == name
	})
	return e
}

// events returns the events of this name printed so far.
func (p *process) events(name string) []map[string]any {
	var out []map[string]any
	for _, line := range p.lines.all() {
		var e map[string]any
		if json.Unmarshal(line, &e) == nil && e["event"] == name {
			out = append(out, e)
		}
	}
	return out
}

func (p *process) signal(s syscall.Signal) {
	p.t.Helper()
	if err := p.daemon.Signal(s); err != nil {
		p.t.Fatalf("%s: signal %v: %v", p.name, s, err)
	}
}

// kill kills the process with SIGKILL and waits for it to exit.
func (p *process) kill() {
	p.t.Helper()
	p.signal(syscall.SIGKILL)
	<-p.daemon.Exited()
}

// stop sends SIGTERM and checks that the process exits with code 0.
func (p *process) stop() {
	p.t.Helper()
	// Close the client's idle connections first. A client with many workers usually has a few that it has never used, and a server that is
	// shutting down waits several seconds for those.
	client.CloseIdleConnections()
	p.signal(syscall.SIGTERM)
	p.succeeds()
}

// succeeds waits for the process to exit and checks that its exit code is 0.
func (p *process) succeeds() {
	p.t.Helper()
	select {
	case <-p.daemon.Exited():
	case <-time.After(stopPatience):
		// SIGQUIT makes the Go runtime write all stacks to the log.
		_ = p.daemon.Signal(syscall.SIGQUIT)
		<-p.daemon.Exited()
		p.t.Errorf("%s has not ended after %v; see %s", p.name, stopPatience, p.stderr)
		return
	}
	if err := p.daemon.Wait(); err != nil {
		p.t.Errorf("%s ended with %v, want status 0; see %s\n%s", p.name, err, p.stderr, p.logTail())
	}
}

// log returns everything that the process has written to stderr.
func (p *process) log() string {
	p.t.Helper()
	b, err := os.ReadFile(p.stderr)
	if err != nil {
		p.t.Fatal(err)
	}
	return string(b)
}

func (p *process) logTail() string {
	const tail = 2 << 10
	log := p.log()
	return log[max(0, len(log)-tail):]
}

// result is the exit code and output of a command.
type result struct {
	code           int
	stdout, stderr string
}

// command runs signpost and waits for it to exit.
func command(t testing.TB, args ...string) result {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 2*patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, signpost, args...)
	cmd.Env = cleanEnv()
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) || ctx.Err() != nil {
		t.Fatalf("signpost %s: %v\n%s", strings.Join(args, " "), errors.Join(err, ctx.Err()), stderr.String())
	}
	return result{cmd.ProcessState.ExitCode(), stdout.String(), stderr.String()}
}

// commandOK is like command, but fails the test unless the exit code is 0.
func commandOK(t testing.TB, args ...string) result {
	t.Helper()
	r := command(t, args...)
	if r.code != 0 {
		t.Fatalf("signpost %s: status %d\n%s", strings.Join(args, " "), r.code, r.stderr)
	}
	return r
}

// eventually polls check until it returns nil, and fails the test if that takes longer than patience. Polling is necessary
// because the processes under test send no notifications.
func eventually(t testing.TB, what string, check func() error) {
	t.Helper()
	within(t, patience, what, check)
}

// within is like eventually with a custom timeout.
func within(t testing.TB, limit time.Duration, what string, check func() error) {
	t.Helper()
	for began := time.Now(); ; {
		err := check()
		if err == nil {
			return
		}
		waited := time.Since(began)
		if waited > limit {
			t.Fatalf("not within %v: %s: %v", limit, what, err)
		}
		time.Sleep(min(max(waited/10, leastPause), mostPause))
	}
}

// lineLog collects the lines of a stream and lets readers wait for the next.
type lineLog struct {
	mu    sync.Mutex
	lines [][]byte
	rest  []byte        // the start of the next line
	more  chan struct{} // closed and replaced whenever output arrives, to wake up readers
}

func newLineLog() *lineLog { return &lineLog{more: make(chan struct{})} }

// Write implements io.Writer.
func (l *lineLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	parts := bytes.Split(slices.Concat(l.rest, b), []byte("\n"))
	last := len(parts) - 1
	l.lines, l.rest = append(l.lines, parts[:last]...), parts[last]
	close(l.more)
	l.more = make(chan struct{})
	return len(b), nil
}

// wait blocks until the writer has printed line n, and returns it.
func (l *lineLog) wait(ctx context.Context, n int, writer *rig.Daemon) ([]byte, error) {
	for {
		ended := writer.Alive()
		l.mu.Lock()
		lines, more := l.lines, l.more
		l.mu.Unlock()
		if n < len(lines) {
			return lines[n], nil
		}
		if ended != nil {
			return nil, ended
		}
		select {
		case <-more:
		case <-writer.Exited():
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// all returns the lines so far, including an unfinished one.
func (l *lineLog) all() [][]byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	lines := slices.Clone(l.lines)
	if len(l.rest) > 0 {
		lines = append(lines, l.rest)
	}
	return lines
}
