package harness

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/rig"
)

const (
	// Patience is the timeout for events that normally happen quickly. It allows for a busy machine, on which a fetch can time
	// out and the indexer retries the ad after up to 75 s.
	Patience = 90 * time.Second
	// StopPatience is the timeout for a process to exit. It exceeds the daemons' grace period for requests in flight.
	StopPatience = 40 * time.Second // an indexer may wait 30 seconds for other replicas
	PollEvery    = 50 * time.Millisecond
	// leastPause and mostPause bound the pause between two polls, which is otherwise a tenth of the time waited so far. This backoff keeps
	// the polling from slowing down a long operation.
	leastPause, mostPause = 20 * time.Millisecond, 300 * time.Millisecond
)

// WorkDir creates a temporary directory for a test. The directory is kept if the test fails.
func WorkDir(t testing.TB) string {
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

// ReadyLine is the JSON line that a daemon prints on stdout when it is ready, decoded as a user's script would decode it.
type ReadyLine struct {
	Ready               bool
	ID                  string
	Find, Ingest, Admin string
	HTTP, Page, Metrics string
	Mirror, Pool        string
	P2P                 []string
	Indexers            []ReadyLine
	Assigner, Frontend  *ReadyLine
}

// Process is a running signpost process. Its methods must be called from the test's goroutine.
type Process struct {
	T      testing.TB
	Name   string
	Args   []string
	Stderr string // path of its log
	// Prepare, if set, modifies the command before it is started.
	Prepare func(*exec.Cmd)

	Daemon *rig.Daemon
	Lines  *LineLog
}

// Spawn starts signpost. If the process is still running when the test ends, it is stopped and must exit with code 0.
func Spawn(t testing.TB, dir, name string, args ...string) *Process {
	t.Helper()
	return (&Process{T: t, Name: name, Args: args, Stderr: filepath.Join(dir, name+".log")}).Start()
}

// Start is like Spawn for a process whose fields the caller has filled in.
func (p *Process) Start() *Process {
	p.T.Helper()
	p.Launch()
	p.T.Cleanup(func() {
		if p.Running() {
			p.Signal(syscall.SIGCONT) // a failed test may have left it suspended
			p.Stop()
		}
	})
	return p
}

// Launch starts or restarts the process with p.args.
func (p *Process) Launch() {
	p.T.Helper()
	p.Lines = newLineLog()
	cmd := exec.Command(Binary, p.Args...)
	cmd.Env, cmd.Stdout = CleanEnv(), p.Lines
	if p.Prepare != nil {
		p.Prepare(cmd)
	}
	daemon, err := rig.StartDaemon(p.Name, cmd, p.Stderr)
	if err != nil {
		p.T.Fatal(err)
	}
	p.Daemon = daemon
}

// CleanEnv returns the environment without any inherited SIGNPOST_ settings. It also changes three defaults, which flags can still
// override: indexers do not freeze when the disk is nearly full, responses are not cached, and daemons do not keep serving for a while
// after SIGTERM.
func CleanEnv() []string {
	env := slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "SIGNPOST_") })
	return append(env, "SIGNPOST_FREEZE_AT=-1", "SIGNPOST_CACHE_FOR=0", "SIGNPOST_DRAIN_FOR=0")
}

// Running reports whether the process has yet to exit.
func (p *Process) Running() bool { return p.Daemon.Alive() == nil }

// Await returns the first stdout line, starting at index n, for which want returns true.
func (p *Process) Await(n int, what string, want func(line []byte) bool) []byte {
	p.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), Patience)
	defer cancel()
	for ; ; n++ {
		line, err := p.Lines.wait(ctx, n, p.Daemon)
		if err != nil {
			p.T.Fatalf("%s: no %s on stdout: %v; see %s\n%s", p.Name, what, err, p.Stderr, p.LogTail())
		}
		if want(line) {
			return line
		}
	}
}

// AwaitReady waits for the ready line, which must be the first line on stdout.
func (p *Process) AwaitReady() ReadyLine {
	p.T.Helper()
	line := p.Await(0, "ready line", func([]byte) bool { return true })
	var r ReadyLine
	if err := json.Unmarshal(line, &r); err != nil || !r.Ready || r.ID == "" {
		p.T.Fatalf("%s: ready line %q: %v", p.Name, line, err)
	}
	return r
}

// Event waits for the first event with this name in the output of "publish --json".
func (p *Process) Event(name string) map[string]any {
	p.T.Helper()
	var e map[string]any
	p.Await(0, "event "+name, func(line []byte) bool {
		e = nil
		return json.Unmarshal(line, &e) == nil && e["event"] == name
	})
	return e
}

// Events returns the events of this name printed so far.
func (p *Process) Events(name string) []map[string]any {
	var out []map[string]any
	for _, line := range p.Lines.All() {
		var e map[string]any
		if json.Unmarshal(line, &e) == nil && e["event"] == name {
			out = append(out, e)
		}
	}
	return out
}

// Signal sends a signal to the process.
func (p *Process) Signal(s syscall.Signal) {
	p.T.Helper()
	if err := p.Daemon.Signal(s); err != nil {
		p.T.Fatalf("%s: signal %v: %v", p.Name, s, err)
	}
}

// Kill kills the process with SIGKILL and waits for it to exit.
func (p *Process) Kill() {
	p.T.Helper()
	p.Signal(syscall.SIGKILL)
	<-p.Daemon.Exited()
}

// Stop sends SIGTERM and checks that the process exits with code 0.
func (p *Process) Stop() {
	p.T.Helper()
	// Close the client's idle connections first. A client with many workers usually has a few that it has never used, and a server that is
	// shutting down waits several seconds for those.
	Client.CloseIdleConnections()
	p.Signal(syscall.SIGTERM)
	p.Succeeds()
}

// Succeeds waits for the process to exit and checks that its exit code is 0.
func (p *Process) Succeeds() {
	p.T.Helper()
	select {
	case <-p.Daemon.Exited():
	case <-time.After(StopPatience):
		// SIGQUIT makes the Go runtime write all stacks to the log.
		_ = p.Daemon.Signal(syscall.SIGQUIT)
		<-p.Daemon.Exited()
		p.T.Errorf("%s has not ended after %v; see %s", p.Name, StopPatience, p.Stderr)
		return
	}
	if err := p.Daemon.Wait(); err != nil {
		p.T.Errorf("%s ended with %v, want status 0; see %s\n%s", p.Name, err, p.Stderr, p.LogTail())
	}
}

// Log returns everything that the process has written to stderr.
func (p *Process) Log() string {
	p.T.Helper()
	b, err := os.ReadFile(p.Stderr)
	if err != nil {
		p.T.Fatal(err)
	}
	return string(b)
}

// LogTail returns the end of the process's log.
func (p *Process) LogTail() string {
	const tail = 2 << 10
	log := p.Log()
	return log[max(0, len(log)-tail):]
}

// Result is the exit code and output of a command.
type Result struct {
	Code           int
	Stdout, Stderr string
}

// Command runs signpost and waits for it to exit.
func Command(t testing.TB, args ...string) Result {
	t.Helper()
	return commandOf(t, Binary, args...)
}

// commandOf is like Command for another binary.
func commandOf(t testing.TB, binary string, args ...string) Result {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 2*Patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Env = CleanEnv()
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) || ctx.Err() != nil {
		t.Fatalf("signpost %s: %v\n%s", strings.Join(args, " "), errors.Join(err, ctx.Err()), stderr.String())
	}
	return Result{cmd.ProcessState.ExitCode(), stdout.String(), stderr.String()}
}

// CommandOK is like Command, but fails the test unless the exit code is 0.
func CommandOK(t testing.TB, args ...string) Result {
	t.Helper()
	r := Command(t, args...)
	if r.Code != 0 {
		t.Fatalf("signpost %s: status %d\n%s", strings.Join(args, " "), r.Code, r.Stderr)
	}
	return r
}

// Eventually polls check until it returns nil, and fails the test if that takes longer than Patience. Polling is necessary
// because the processes under test send no notifications.
func Eventually(t testing.TB, what string, check func() error) {
	t.Helper()
	Within(t, Patience, what, check)
}

// Within is like Eventually with a custom timeout.
func Within(t testing.TB, limit time.Duration, what string, check func() error) {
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
