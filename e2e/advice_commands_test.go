package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
)

// refusedByDaemon matches the errors of commands that have reached the right daemon, but whose object does not exist in this test,
// or is still busy with the previous command.
var refusedByDaemon = regexp.MustCompile(`no indexer "\w+" in the pool|no request|there is no (upgrade|reindex)|no task|no drain|` +
	`advertisement is not (waiting|rejected)|provider not found|already in the pool|no indexer reports lost postings|` + admin.ErrBusy.Error())

// TestSuggestedCommandsConnect runs every command that Signpost can suggest, and those in the text of the pages about faults.
func TestSuggestedCommandsConnect(t *testing.T) {
	t.Parallel()
	inBothDeployments(t, func(t *testing.T, d *deployment) {
		b, remote, stranger := harness.NewLedger(t, "advised"), d.indexers[2], harness.NewChain(t, "a stranger").ID.String()
		d.publishAt(t, b, remote)
		fill := strings.NewReplacer(
			" PUBLISHER", " "+b.ID.String(), " PEERID", " "+b.ID.String(), " CID", " "+b.Head.String(),
			" PROVIDER", " "+stranger, " INDEXER", " "+stranger, " COPIES", " 1", " COMMAND", " true",
			" HOST:PORT", " "+harness.HostPort(remote.adminURL), "=URL", "="+remote.adminURL,
		)
		check := func(line string) {
			line = fill.Replace(line)
			r := paste(t, line)
			reportsProblems := strings.HasPrefix(line, "signpost health") && r.Code < 3 && r.Stderr == ""
			if r.Code != 0 && !reportsProblems && (r.Code != 1 || !refusedByDaemon.MatchString(r.Stderr)) {
				t.Errorf("%s: exit code %d\n%s", line, r.Code, r.Stderr)
			}
		}

		atRemote := []string{"--admin", remote.adminURL, "--admin-token-file", d.indexerToken}
		if d.operator.Joined() {
			atRemote = slices.Concat(atRemote[:2], d.access)
		}
		followAdvice(t, harness.CommandOK(t, append([]string{"ad", "resync", b.ID.String()}, atRemote...)...).Stderr, "status")
		followAdvice(t, d.run(t, "pool", "drain", stranger).Stderr, "pool list")

		for _, line := range inlineCommands(t, "manual/troubleshooting.md", "reference/health.md") {
			// The pages say that separate daemons need other flags in place of these.
			general := strings.NewReplacer(" --admin HOST:PORT", "", " --data DIR", "").Replace(line)
			switch {
			case general == line:
				t.Errorf("%q lacks --data DIR", line)
			case d.operator.Joined():
				check(strings.Replace(line, "--data DIR", "--data "+text.Shell(d.operator.DataDir), 1))
			case strings.HasPrefix(line, "signpost pool "):
				check(general + " " + strings.Join(d.access, " "))
			default:
				check(general + " " + strings.Join(atRemote, " "))
			}
		}

		// The commands for the whole pool come first in the catalog, and some of them block the publisher.
		for _, c := range slices.Backward(advice.Catalog()) {
			switch {
			case c == advice.Join, c == advice.JoinWithQuota, c == advice.PoolAddWithToken: // see TestRemediesClearTheirConditions
			case c == advice.PoolAdd && d.operator.Joined():
			case c == advice.Quarantine, c == advice.QuarantineWithSecret, c == advice.RotateToken: // see below
			default:
				check(d.operator.Complete(advice.AtIndexer(c.With(), remote.adminURL, d.indexerToken)).String())
			}
		}
		remote.Kill()
		if d.operator.Joined() {
			check(advice.RotateToken.With(d.operator.DataDir).String())
			check(advice.Quarantine.With(remote.dir).String())
		} else {
			check(advice.QuarantineWithSecret.With(remote.dir, filepath.Join(d.dir, "index-secret")).String())
		}
	})
}

// publishAt pins a publisher to one indexer, and waits until lookups find its new content.
func (d *deployment) publishAt(t *testing.T, b *harness.Ledger, ix *deployedIndexer) {
	t.Helper()
	d.runOK(t, "pool", "assign", b.ID.String(), ix.adminURL)
	b.Publish(5)
	b.Announce(d.announce)
	harness.Eventually(t, "the content is found", func() error { return b.Want.Check(d.find) })
}

// inlineCommands returns the commands in the running text of pages below doc. It omits those that need no access to a pool.
func inlineCommands(t *testing.T, pages ...string) (lines []string) {
	t.Helper()
	local := regexp.MustCompile(`^signpost (serve|health|health URL|health --codes|config check)$`)
	for _, page := range pages {
		content, err := os.ReadFile("../doc/" + page)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range regexp.MustCompile("`(signpost\\s[^`]+)`").FindAllStringSubmatch(string(content), -1) {
			if line := strings.Join(strings.Fields(match[1]), " "); !local.MatchString(line) && !slices.Contains(lines, line) {
				lines = append(lines, line)
			}
		}
	}
	return lines
}
