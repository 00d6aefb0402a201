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
)

// operatedPool is a pool of signpost serve behind HAProxy, with the actions of its operator. It implements loadTarget.
type operatedPool struct {
	*testNetwork
	outside  *netMachine   // the machine of clients and publishers
	spare    []*netMachine // machines that HAProxy lists, but that have not been used yet
	balancer *netDaemon
	binary   string // the release that the operator installs
	load     *checkedLoad
	phases   []phase

	mu      sync.Mutex
	members []*netDaemon // never empty while the load runs; includes those that are down
}

// newOperatedPool creates the given number of machines, and starts HAProxy with the manual's configuration.
func newOperatedPool(t *testing.T, binary string, machines int) *operatedPool {
	p := &operatedPool{testNetwork: newNetwork(t), binary: binary}
	p.outside = p.addMachine("outside")
	config := manualHAProxyConfig(t) + "    log stderr format iso daemon\n    option httplog\n"
	for n := range machines {
		m := p.addMachine(fmt.Sprint("m", n+1))
		p.spare = append(p.spare, m)
		config += fmt.Sprintf("    server %s %s\n", m.name, m.hostPort(netFindPort))
	}
	p.balancer = p.addMachine("balancer").startHAProxy(config)
	t.Cleanup(p.balancer.proc.kill)
	return p
}

func (p *operatedPool) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *operatedPool) entry() *netDaemon { return p.balancer }

func (p *operatedPool) announceURLs() []string { return []string{p.balancer.url(netFindPort)} }

func (p *operatedPool) frontends() []*netDaemon {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.members)
}

func (p *operatedPool) setMembers(members ...*netDaemon) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.members = members
}

// except returns all members but one.
func (p *operatedPool) except(d *netDaemon) []*netDaemon {
	return slices.DeleteFunc(p.frontends(), func(other *netDaemon) bool { return other == d })
}

func (p *operatedPool) dataOf(m *netMachine) string { return filepath.Join(p.dir, m.name) }

// newMachine returns a machine that has not been used yet.
func (p *operatedPool) newMachine() *netDaemon {
	d := &netDaemon{netMachine: p.spare[0]}
	p.spare = p.spare[1:]
	return d
}

// joinFlags returns the flags that join a pool through the given machines, with a copy of the token of the first one.
func (p *operatedPool) joinFlags(members ...*netDaemon) []string {
	token, err := os.ReadFile(filepath.Join(p.dataOf(members[0].netMachine), "join-token"))
	p.must(err)
	file := filepath.Join(p.dir, "join-token")
	p.must(os.WriteFile(file, token, 0o600))
	return joinFlagsWith(file, members)
}

func joinFlagsWith(tokenFile string, machines []*netDaemon) []string {
	flags := []string{"--token-file", tokenFile}
	for _, d := range machines {
		flags = append(flags, "--join", d.hostPort(netPoolPort))
	}
	return flags
}

// launch starts signpost serve without waiting for it. All timeouts are the defaults, except for the grace period.
func (p *operatedPool) launch(d *netDaemon, flags ...string) {
	args := []string{
		"serve", "--data", p.dataOf(d.netMachine), "--allow-private", "--grace", "40s",
		"--store-memory", "64MiB", "--ingest-memory", "32MiB",
	}
	proc := d.spawn(p.binary, append(args, flags...)...)
	d.proc = proc
	p.t.Cleanup(func() {
		if proc.running() {
			proc.kill() // a clean shutdown would only make the test slower
		}
	})
}

// start starts signpost serve, and returns as soon as it is ready.
func (p *operatedPool) start(d *netDaemon, flags ...string) {
	p.t.Helper()
	p.launch(d, flags...)
	p.awaitStatus(d, "/health", http.StatusOK)
}

func (p *operatedPool) awaitStatus(d *netDaemon, path string, want int) {
	p.t.Helper()
	eventually(p.t, fmt.Sprintf("%s answers %s with %d", d.name, path, want), func() error {
		if !d.proc.running() {
			p.t.Fatalf("%s has exited:\n%s", d.name, d.proc.logTail())
		}
		resp, err := p.outside.client.Get(d.url(netFindPort) + path)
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
func (p *operatedPool) stop(d *netDaemon) {
	p.t.Helper()
	d.proc.signal(syscall.SIGTERM)
	p.awaitExit(d)
	d.proc.succeeds()
}

func (p *operatedPool) awaitExit(d *netDaemon) {
	p.t.Helper()
	select {
	case <-d.proc.daemon.Exited():
	case <-time.After(patience):
		p.t.Fatalf("%s has not exited:\n%s", d.name, d.proc.logTail())
	}
}

// add joins a new machine to the pool.
func (p *operatedPool) add() {
	p.t.Helper()
	d := p.newMachine()
	p.start(d, p.joinFlags(p.frontends()...)...)
	p.setMembers(append(p.frontends(), d)...)
}

// command runs a command on a machine, with that machine's data directory.
func (p *operatedPool) command(on *netDaemon, args ...string) (string, error) {
	line := slices.Concat([]string{"netns", "exec", on.namespace, p.binary}, args, []string{"--data", p.dataOf(on.netMachine)})
	cmd := exec.CommandContext(p.t.Context(), "ip", line...)
	var stderr strings.Builder
	cmd.Env, cmd.Stderr = cleanEnv(), &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("signpost %s on %s: %w\n%s%s", strings.Join(args, " "), on.name, err, out, &stderr)
	}
	return string(out), err
}

func (p *operatedPool) mustRun(on *netDaemon, args ...string) string {
	p.t.Helper()
	out, err := p.command(on, args...)
	p.must(err)
	return out
}

// remove removes a member as soon as the pool allows it.
func (p *operatedPool) remove(d *netDaemon) {
	p.t.Helper()
	others := p.except(d)
	within(p.t, 2*patience, d.name+" can be removed", func() error {
		_, err := p.command(others[0], "pool", "remove", d.hostPort(netPoolPort), "--dry-run")
		if err != nil {
			tasks, _ := p.command(others[0], "pool", "plan")
			return fmt.Errorf("%w%s", err, tasks)
		}
		return nil
	})
	p.mustRun(others[0], "pool", "remove", d.hostPort(netPoolPort))
	p.setMembers(others...)
	p.awaitExit(d)
}

// awaitRedundancy waits until the pool reports that it would survive the loss of a machine.
func (p *operatedPool) awaitRedundancy() {
	p.t.Helper()
	within(p.t, 2*patience, "the pool is redundant", func() error {
		out, err := p.command(p.frontends()[0], "health") // the broken publishers cause warnings
		if summary, _, _ := strings.Cut(out, "\n"); !strings.Contains(summary, "; the pool would survive") {
			return errors.Join(errors.New(out), err)
		}
		return nil
	})
}
