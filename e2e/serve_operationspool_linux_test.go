package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// operatedPool is a pool of signpost serve behind HAProxy, with the actions of its operator. It implements loadTarget.
type operatedPool struct {
	*harness.TestNetwork
	outside  *harness.NetMachine   // the machine of clients and publishers
	spare    []*harness.NetMachine // machines that HAProxy lists, but that have not been used yet
	balancer *harness.NetDaemon
	binary   string // the release that the operator installs
	load     *checkedLoad
	phases   []phase

	mu      sync.Mutex
	members []*harness.NetDaemon // never empty while the load runs; includes those that are down
}

// newOperatedPool creates the given number of machines, and starts HAProxy with the manual's configuration.
func newOperatedPool(t *testing.T, binary string, machines int) *operatedPool {
	p := &operatedPool{TestNetwork: harness.NewNetwork(t), binary: binary}
	p.outside = p.AddMachine("outside")
	config := manualHAProxyConfig(t) + "    log stderr format iso daemon\n    option httplog\n"
	for n := range machines {
		m := p.AddMachine(fmt.Sprint("m", n+1))
		p.spare = append(p.spare, m)
		config += fmt.Sprintf("    server %s %s\n", m.Name, m.HostPort(harness.NetFindPort))
	}
	p.balancer = startHAProxy(p.AddMachine("balancer"), config)
	t.Cleanup(p.balancer.Proc.Kill)
	// HAProxy sends requests to every server until its first check.
	harness.Eventually(t, "HAProxy has checked all machines", func() error {
		if !strings.Contains(p.balancer.Proc.Log(), "has no server available") {
			return errors.New(p.balancer.Proc.LogTail())
		}
		return nil
	})
	return p
}

func (p *operatedPool) must(err error) {
	p.T.Helper()
	if err != nil {
		p.T.Fatal(err)
	}
}

func (p *operatedPool) entry() *harness.NetDaemon { return p.balancer }

func (p *operatedPool) announceURLs() []string { return []string{p.balancer.URL(harness.NetFindPort)} }

func (p *operatedPool) frontends() []*harness.NetDaemon {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.members)
}

func (p *operatedPool) setMembers(members ...*harness.NetDaemon) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.members = members
}

// except returns all members but one.
func (p *operatedPool) except(d *harness.NetDaemon) []*harness.NetDaemon {
	return slices.DeleteFunc(p.frontends(), func(other *harness.NetDaemon) bool { return other == d })
}

func (p *operatedPool) dataOf(m *harness.NetMachine) string { return filepath.Join(p.Dir, m.Name) }

// newMachine returns a machine that has not been used yet.
func (p *operatedPool) newMachine() *harness.NetDaemon {
	d := &harness.NetDaemon{NetMachine: p.spare[0]}
	p.spare = p.spare[1:]
	return d
}

// joinFlags returns the flags that join a pool through the given machines, with a copy of the token of the first one.
func (p *operatedPool) joinFlags(members ...*harness.NetDaemon) []string {
	token, err := os.ReadFile(filepath.Join(p.dataOf(members[0].NetMachine), "join-token"))
	p.must(err)
	file := filepath.Join(p.Dir, "join-token")
	p.must(os.WriteFile(file, token, 0o600))
	return joinFlagsWith(file, members)
}

func joinFlagsWith(tokenFile string, machines []*harness.NetDaemon) []string {
	flags := []string{"--token-file", tokenFile}
	for _, d := range machines {
		flags = append(flags, "--join", d.HostPort(netPoolPort))
	}
	return flags
}

// launch starts signpost serve without waiting for it. All timeouts are the defaults, except for the grace period.
func (p *operatedPool) launch(d *harness.NetDaemon, flags ...string) {
	args := []string{
		"serve", "--data", p.dataOf(d.NetMachine), "--allow-private", "--grace", "40s",
		"--store-memory", "64MiB", "--ingest-memory", "32MiB",
	}
	proc := d.Spawn(p.binary, append(args, flags...)...)
	d.Proc = proc
	p.T.Cleanup(func() {
		if proc.Running() {
			proc.Kill() // a clean shutdown would only make the test slower
		}
	})
}

// start starts signpost serve, and returns as soon as it is ready.
func (p *operatedPool) start(d *harness.NetDaemon, flags ...string) {
	p.T.Helper()
	p.launch(d, flags...)
	p.awaitStatus(d, "/health", http.StatusOK)
}

func (p *operatedPool) awaitStatus(d *harness.NetDaemon, path string, want int) {
	p.T.Helper()
	harness.Eventually(p.T, fmt.Sprintf("%s answers %s with %d", d.Name, path, want), func() error {
		if !d.Proc.Running() {
			p.T.Fatalf("%s has exited:\n%s", d.Name, d.Proc.LogTail())
		}
		resp, err := p.outside.Client.Get(d.URL(harness.NetFindPort) + path)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != want {
			return errors.New(resp.Status)
		}
		return nil
	})
}

// stop stops a machine as systemd does.
func (p *operatedPool) stop(d *harness.NetDaemon) {
	p.T.Helper()
	d.Proc.Signal(syscall.SIGTERM)
	p.awaitExit(d)
	d.Proc.Succeeds()
}

func (p *operatedPool) awaitExit(d *harness.NetDaemon) {
	p.T.Helper()
	select {
	case <-d.Proc.Daemon.Exited():
	case <-time.After(harness.Patience):
		p.T.Fatalf("%s has not exited:\n%s", d.Name, d.Proc.LogTail())
	}
}

// add joins a new machine to the pool.
func (p *operatedPool) add() {
	p.T.Helper()
	d := p.newMachine()
	p.start(d, p.joinFlags(p.frontends()...)...)
	p.setMembers(append(p.frontends(), d)...)
}

// command runs a command on a machine, with that machine's data directory.
func (p *operatedPool) command(on *harness.NetDaemon, args ...string) (string, error) {
	line := slices.Concat([]string{"netns", "exec", on.Namespace, p.binary}, args, []string{"--data", p.dataOf(on.NetMachine)})
	cmd := exec.CommandContext(p.T.Context(), "ip", line...)
	var stderr strings.Builder
	cmd.Env, cmd.Stderr = harness.CleanEnv(), &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("signpost %s on %s: %w\n%s%s", strings.Join(args, " "), on.Name, err, out, &stderr)
	}
	return string(out), err
}

func (p *operatedPool) mustRun(on *harness.NetDaemon, args ...string) string {
	p.T.Helper()
	out, err := p.command(on, args...)
	p.must(err)
	return out
}

// remove removes a member as soon as the pool allows it.
func (p *operatedPool) remove(d *harness.NetDaemon) {
	p.T.Helper()
	others := p.except(d)
	harness.Within(p.T, 2*harness.Patience, d.Name+" can be removed", func() error {
		_, err := p.command(others[0], "pool", "remove", d.HostPort(netPoolPort), "--dry-run")
		if err != nil {
			tasks, _ := p.command(others[0], "pool", "plan")
			return fmt.Errorf("%w%s", err, tasks)
		}
		return nil
	})
	p.mustRun(others[0], "pool", "remove", d.HostPort(netPoolPort))
	p.setMembers(others...)
	p.awaitExit(d)
}

// awaitRedundancy waits until the pool reports that it would survive the loss of a machine.
func (p *operatedPool) awaitRedundancy() {
	p.T.Helper()
	harness.Within(p.T, 2*harness.Patience, "the pool is redundant", func() error {
		out, err := p.command(p.frontends()[0], "health") // the broken publishers cause warnings
		if summary, _, _ := strings.Cut(out, "\n"); !strings.Contains(summary, "; the pool would survive") {
			return errors.Join(errors.New(out), err)
		}
		return nil
	})
}
