package e2e

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// manualReader follows one page of the manual on a pool of signpost serve. It also does what the text between the commands asks for.
type manualReader struct {
	*sandbox
	page     string
	machines []*harness.Served // those on which commands run
	leaving  *harness.Served   // the machine that a page may remove
	turn     int
	outputs  []string // of the commands so far

	restored     []string // data directories that are restored from the pool's backup, and not in use yet
	restoredPool *harness.Served
}

func newManualReader(t *testing.T, page string, machines []*harness.Served) *manualReader {
	s := newSandbox(t)
	r := &manualReader{sandbox: s, page: page, machines: machines, leaving: machines[2]}
	first := machines[0]
	s.indexerFlags = ""
	s.env = []string{"SIGNPOST_STORE_MEMORY=64MiB", "SIGNPOST_INGEST_MEMORY=64MiB"}
	s.script("sleep", "exec /bin/sleep 0.5")
	s.means(first.HTTP, "3000", "127.0.0.1", "INDEX", "FRONTEND", "OLD")
	s.means(machines[1].HTTP, "3001", "127.0.0.1")
	s.means(machines[1].HTTP, "3000", "NEW")
	s.publish(t)
	for name, value := range map[string]string{
		"https://cid.contact": first.HTTP, "MEMBER:3002": first.Pool, "INDEXER": first.Pool, "HOST:PORT": first.Pool,
		"10.0.0.3:3002": r.leaving.Pool, "GONE:3002": r.leaving.Pool, "LEAKED:3002": r.leaving.Pool,
		"PEERID": s.names["12D3KooW..."], "PROVIDER": s.names["12D3KooW..."], "PUBLISHER...": harness.NewChain(t, "delegate").ID.String(),
		"--token-file join-token":    "--token-file " + first.TokenFile(),
		"/etc/signpost/index-secret": filepath.Join(first.Dir, "index-secret"),
		"/var/backups/":              filepath.Join(s.home, "backups") + "/",
		"/var/lib/signpost-":         filepath.Join(s.home, "signpost-"),
		"sudo -u signpost ":          "", " -o signpost": "", // the test machine has no such user
	} {
		s.names[name] = value
	}
	r.mustRun(block{text: "mkdir doc; echo text > doc/page; echo bafy... > cids.txt"})
	return r
}

var (
	startsDaemon = regexp.MustCompile(`^(bin/)?signpost (serve|indexer|assigner|frontend|dev)\b`)
	urlHost      = regexp.MustCompile(`\w://([^/:\s]+)`)
)

// follow runs one command on the next machine.
func (r *manualReader) follow(b block) {
	r.t.Logf("%s:%d: %s", filepath.Base(r.page), b.line, b.text)
	has := func(text string) bool { return strings.Contains(b.text, text) }
	if strings.Contains(r.expand(b.text), r.leaving.Pool) {
		r.machines = r.machines[:2]
	}
	r.turn++
	machine := r.machines[r.turn%len(r.machines)]
	r.useData(machine.Dir)
	for _, m := range urlHost.FindAllStringSubmatch(r.expand(b.text), -1) {
		if m[1] != "127.0.0.1" {
			r.t.Fatalf("%s:%d: no local server stands in for %s", r.page, b.line, m[1])
		}
	}
	switch {
	case has("HOST1,HOST2,HOST3"):
		r.foundPool(b)
	case startsDaemon.MatchString(b.text):
		r.startDaemon(b)
	case b.daemon:
		r.start(r.page, b)
	case has("pool page"):
		page := r.spawn(b.text + " --listen " + harness.AnyPort)
		page.Await(0, "URL of the page", func(line []byte) bool { return bytes.Contains(line, []byte("http://")) })
	case has("pool upgrade"):
		r.upgrade(b)
	case has("pool reindex"):
		b.text += " INDEXER" // by default it selects the damaged indexers, and this pool has none
		r.mustRun(b)
	case has("restore FOLDER"):
		r.restoreTwoMachines(b)
	case has("signpost health"):
		// The exit codes 1 and 2 report conditions, which some pages cause on purpose.
		if out, _ := r.try(b.text); !strings.Contains(out, "survive") {
			r.t.Errorf("%s:%d: %s does not report on the pool:\n%s", r.page, b.line, b.text, out)
		}
	default:
		r.prepare(b, machine)
		r.mustRun(b)
	}
}

// prepare creates the situation that the manual describes for a command.
func (r *manualReader) prepare(b block, machine *harness.Served) {
	has := func(text string) bool { return strings.Contains(b.text, text) }
	switch {
	case has("remove GONE"):
		r.leaving.Kill()
		r.awaitSuccess(b.text + " --dry-run")
	case has("remove MISSING"):
		r.useData(r.restoredPool.Dir)
		r.awaitSuccess(b.text + " --dry-run")
	case has("pool undrain"):
		r.mustRun(block{text: "signpost pool drain INDEXER --data DIR"})
	case has("signpost snapshot"):
		r.names["./identity.key"] = filepath.Join(machine.Dir, "identity.key")
	case has("signpost restore"):
		r.useData(r.newDataDir())
	case b.text == "signpost publish --wait":
		r.mustRun(block{text: "signpost publish ./doc --wait"})
	}
}

func (r *manualReader) useData(dir string) {
	r.names["--data DIR"], r.names["/var/lib/signpost"], r.names["~/.signpost/index"] = "--data "+dir, dir, dir
}

func (r *manualReader) newDataDir() string {
	r.log++
	return filepath.Join(r.home, fmt.Sprint("machine-", r.log))
}

func (r *manualReader) try(text string) (string, error) {
	ctx, cancel := context.WithTimeout(r.t.Context(), 2*harness.Patience)
	defer cancel()
	out, err := r.command(ctx, text).CombinedOutput()
	return string(out), err
}

func (r *manualReader) mustRun(b block) {
	out, err := r.try(b.text)
	if err != nil {
		r.t.Errorf("%s:%d: %s: %v\n%s", r.page, b.line, b.text, err, out)
	}
	r.outputs = append(r.outputs, out)
}

func (r *manualReader) awaitSuccess(text string) {
	harness.Eventually(r.t, text, func() error {
		if out, err := r.try(text); err != nil {
			return errors.New(out)
		}
		return nil
	})
}

// spawn starts a command in the background, and kills it when the test ends.
func (r *manualReader) spawn(text string) *harness.Process {
	shell := r.command(context.Background(), "exec "+text)
	p := &harness.Process{T: r.t, Name: text, Stderr: r.newDataDir() + ".log", Prepare: func(cmd *exec.Cmd) {
		cmd.Path, cmd.Args, cmd.Dir, cmd.Env = shell.Path, shell.Args, shell.Dir, shell.Env
	}}
	p.Launch()
	r.t.Cleanup(func() {
		if p.Running() {
			p.Kill()
		}
	})
	return p
}

// startDaemon starts a daemon as on a further machine, whose data directory is empty or restored.
func (r *manualReader) startDaemon(b block) {
	s := &harness.Served{Dir: r.newDataDir()}
	isRestored := len(r.restored) > 0
	if isRestored {
		s.Dir, r.restored = r.restored[0], r.restored[1:]
	}
	r.useData(s.Dir)
	if strings.Contains(b.text, "signpost serve") || strings.Contains(b.text, "--join") { // the pool port replaces three others
		b.text = "env SIGNPOST_LISTEN_ADMIN= SIGNPOST_LISTEN_FIND= SIGNPOST_LISTEN_INGEST= SIGNPOST_LISTEN_POOL=" + harness.AnyPort + " " + b.text
	}
	s.Process = r.spawn(b.text)
	s.ReadyLine = s.AwaitReady()
	r.means(s.Admin, "3002", "127.0.0.1")
	if isRestored && r.restoredPool == nil {
		r.restoredPool = s
		r.names["MEMBER:3002"], r.names["--token-file join-token"] = s.Pool, "--token-file "+s.TokenFile()
	}
}

// foundPool runs the same command on three new machines, with the token that the page has created.
func (r *manualReader) foundPool(b block) {
	addresses := []string{harness.FreeAddr(r.t), harness.FreeAddr(r.t), harness.FreeAddr(r.t)}
	text := strings.NewReplacer("HOST1,HOST2,HOST3", strings.Join(addresses, ","), "join-token", "./join-token").Replace(b.text)
	var machines []*harness.Served
	for _, address := range addresses {
		dir := r.newDataDir()
		r.useData(dir)
		machines = append(machines, &harness.Served{Dir: dir, Process: r.spawn("env SIGNPOST_LISTEN_POOL=" + address + " " + text)})
	}
	machines[0].AwaitActive(r.t, len(machines))
	for _, m := range machines {
		m.Kill()
	}
}

// restoreTwoMachines restores two of the three snapshots that the previous command has listed. The third machine is MISSING.
func (r *manualReader) restoreTwoMachines(b block) {
	list := slices.Collect(strings.Lines(r.outputs[len(r.outputs)-1]))
	if len(list) != 3 {
		r.t.Fatalf("got the snapshots %q, want three", list)
	}
	for _, line := range list[:2] {
		fields, dir := strings.Fields(line), r.newDataDir()
		r.names["SNAPSHOT"], r.names["FOLDER"] = fields[0], fields[len(fields)-1]
		r.useData(dir)
		r.mustRun(b)
		r.restored = append(r.restored, dir)
	}
	r.names["MISSING"] = strings.Replace(strings.Fields(list[2])[1], ":", ".not-restored.invalid:", 1)
}

// upgrade runs a rolling upgrade, with a script in place of ssh that asks the test to restart a machine.
func (r *manualReader) upgrade(b block) {
	if !strings.Contains(b.text, "--exec") {
		return // the sentence only introduces the command
	}
	r.script("ssh", `touch "$HOME/$UPGRADE_ID"; while [ -e "$HOME/$UPGRADE_ID" ]; do sleep 1; done`)
	upgrade, restarts := r.spawn(b.text), 0
	harness.Within(r.t, 3*harness.Patience, "the upgrade ends", func() error {
		for _, m := range r.machines {
			request := filepath.Join(r.home, m.ID)
			if _, err := os.Stat(request); err == nil {
				m.Stop()
				m.Launch()
				restarts++
				return cmp.Or(os.Remove(request), errors.New("a machine is restarting"))
			}
		}
		if upgrade.Running() {
			return errors.New(upgrade.Log())
		}
		return nil
	})
	upgrade.Succeeds()
	if restarts != len(r.machines) {
		r.t.Errorf("got %d restarts, want %d", restarts, len(r.machines))
	}
}
