package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/testutil/advicetest"
)

// deployment is a pool of three indexers, run by signpost serve or as separate daemons, as one operator sees it. The operator is not on
// the machine of the primary assigner or of the last indexer. No daemon has a default port, and every admin port needs credentials.
type deployment struct {
	dir            string
	indexers       []*deployedIndexer
	announce, find string       // URLs
	operator       advice.Setup // how the operator reaches the pool
	access         []string     // the same, as flags
	indexerToken   string       // the token file of separate indexers
}

// deployedIndexer is the process that runs an indexer of a deployment.
type deployedIndexer struct {
	*harness.Process
	dir, adminURL string
	baseArgs      []string
}

// assignerToken is the admin token of a deployment's separate assigner.
const assignerToken = "the-token-of-the-assigner-0123456789"

// inBothDeployments runs a test against each kind of deployment. The flags must apply to both signpost serve and signpost assigner.
func inBothDeployments(t *testing.T, test func(*testing.T, *deployment), flags ...string) {
	for name, deploy := range map[string]func(*testing.T, ...string) *deployment{"serve": deployServe, "separate": deploySeparate} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, deploy(t, flags...))
		})
	}
}

func deployServe(t *testing.T, flags ...string) *deployment {
	d := &deployment{dir: filepath.Join(harness.WorkDir(t), "the operator's pool")} // commands must quote this path
	if err := os.Mkdir(d.dir, 0o700); err != nil {
		t.Fatal(err)
	}
	machines := harness.StartServePool(t, d.dir, flags...)
	for _, m := range machines {
		d.indexers = append(d.indexers, &deployedIndexer{m.Process, m.Dir, "https://" + m.Pool, m.Args})
	}
	d.announce, d.find = machines[0].HTTP, machines[0].HTTP
	d.operator, d.access = advice.Setup{DataDir: machines[1].Dir}, []string{"--data", machines[1].Dir}
	return d
}

func deploySeparate(t *testing.T, flags ...string) *deployment {
	d := &deployment{dir: harness.WorkDir(t)}
	d.indexerToken = d.writeFile(t, "indexer-token", "the-token-of-the-indexers-0123456789")
	var lines []string
	for i := range 3 {
		ix := d.startSeparateIndexer(t, fmt.Sprint("indexer-", i+1))
		d.indexers = append(d.indexers, &deployedIndexer{ix.Process, ix.Dir, ix.Admin, ix.Args})
		lines = append(lines, harness.PoolLine(ix)+" token-file="+d.indexerToken)
	}
	p := &harness.Pool{Dir: d.dir, File: harness.WritePoolLines(t, d.dir, lines...)}
	p.StartAssigner(t, harness.AnyPort, slices.Concat(flags, []string{
		"--admin-token-file", d.writeFile(t, "assigner-token", assignerToken), "--journal", filepath.Join(d.dir, "journal"),
	})...)
	d.announce = p.Announce
	d.find = harness.Spawn(t, d.dir, "frontend", "frontend", "--listen", harness.AnyPort, "--assigner", p.Announce).AwaitReady().HTTP
	d.operator = advice.Setup{Assigner: p.Admin, TokenFile: d.writeFile(t, "operator-token", assignerToken)}
	d.access = []string{"--admin", p.Admin, "--admin-token-file", d.operator.TokenFile}
	return d
}

func (d *deployment) startSeparateIndexer(t *testing.T, name string) *harness.Indexer {
	return harness.StartIndexer(t, d.dir, name, "--assigned-only", "--away-for", "0",
		"--admin-token-file", d.indexerToken, "--index-secret", filepath.Join(d.dir, "index-secret"))
}

func (d *deployment) writeFile(t *testing.T, name, content string) (path string) {
	t.Helper()
	path = filepath.Join(d.dir, name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// run runs a command about the pool as the operator.
func (d *deployment) run(t *testing.T, args ...string) harness.Result {
	t.Helper()
	return harness.Command(t, slices.Concat(args, d.access)...)
}

func (d *deployment) runOK(t *testing.T, args ...string) harness.Result {
	t.Helper()
	return harness.CommandOK(t, slices.Concat(args, d.access)...)
}

// pageURL returns the URL of the operators' pool page.
func (d *deployment) pageURL(t *testing.T) string {
	if !d.operator.Joined() {
		return d.operator.Assigner + "/"
	}
	var printed struct{ Page string }
	page := harness.Spawn(t, d.dir, "page", "pool", "page", "--data", d.operator.DataDir, "--listen", harness.AnyPort, "--json")
	page.Await(0, "the URL of the page", func(line []byte) bool { return json.Unmarshal(line, &printed) == nil })
	return printed.Page
}

// restartWith starts the indexer with its original flags and the given ones, after stopping it if necessary.
func (ix *deployedIndexer) restartWith(flags ...string) {
	ix.T.Helper()
	if ix.Running() {
		ix.Stop()
	}
	ix.Args = slices.Concat(ix.baseArgs, flags)
	ix.Launch()
	ix.AwaitReady()
}

// paste runs a line in a shell, as an operator who has copied it would.
func paste(t *testing.T, line string) harness.Result {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-c", "exec "+line)
	cmd.Env = append(harness.CleanEnv(), "PATH="+filepath.Dir(harness.Binary))
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); cmd.ProcessState == nil || ctx.Err() != nil {
		t.Fatalf("%s: %v\n%s", line, err, &stderr)
	}
	return harness.Result{Code: cmd.ProcessState.ExitCode(), Stdout: stdout.String(), Stderr: stderr.String()}
}

// suggestedIn returns the commands in a message that contain the given words.
func suggestedIn(message, words string) (lines []string) {
	for _, command := range advicetest.CommandsIn(message) {
		if strings.Contains(command, words) {
			lines = append(lines, command)
		}
	}
	return lines
}

// followAdvice runs the commands in a message that contain the given words. There must be one, and all must succeed.
func followAdvice(t *testing.T, message, words string) {
	t.Helper()
	lines := suggestedIn(message, words)
	if len(lines) == 0 {
		t.Fatalf("no command with %q in:\n%s", words, message)
	}
	for _, line := range lines {
		if r := paste(t, line); r.Code != 0 {
			t.Fatalf("%s: exit code %d\n%s", line, r.Code, r.Stderr)
		}
	}
}
