package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestRemediesClearTheirConditions causes the most likely conditions one after another, and does what the printed remedy says. Most remedies
// are read on another machine than the one that they concern.
func TestRemediesClearTheirConditions(t *testing.T) {
	t.Parallel()
	inBothDeployments(t, func(t *testing.T, d *deployment) {
		// An indexer that restarts five times counts as crashing, so two share the faults.
		local, remote := d.indexers[1], d.indexers[2]
		remedyFullDisk(t, d, remote)
		remedyFillingDisk(t, d, local)
		remedyShrunkDenylist(t, d, local)
		remedyPinnedPublisher(t, d, remote)
		remedyGap(t, d, remote)
		remedyRestore(t, d, remote)
		remedyTooFewIndexers(t, d, remote)
		remedyDeadIndexer(t, d, remote)
	}, "--replication", "2", "--grace", "10s")
}

// condition returns the pool's condition with a code, as the operator sees it. It is zero if there is none.
func (d *deployment) condition(t *testing.T, code health.Code) (health.Condition, error) {
	var report health.Report
	r := d.run(t, "health", "--json")
	if err := json.Unmarshal([]byte(r.Stdout), &report); err != nil {
		return health.Condition{}, fmt.Errorf("%w: %s", err, r.Stderr)
	}
	for _, wanted := range []health.Code{code, health.PoolNodeSilent} { // an unresponsive indexer may have any condition
		if i := slices.IndexFunc(report.Conditions, func(c health.Condition) bool { return c.Code == wanted }); i >= 0 {
			return report.Conditions[i], nil
		}
	}
	return health.Condition{}, nil
}

// awaitCondition waits for a condition whose remedy contains a text.
func (d *deployment) awaitCondition(t *testing.T, code health.Code, text string) (c health.Condition) {
	t.Helper()
	harness.Eventually(t, fmt.Sprintf("%s begins, with %q in its remedy", code, text), func() (err error) {
		if c, err = d.condition(t, code); err == nil && (c.Code != code || !strings.Contains(c.Remedy, text)) {
			err = fmt.Errorf("got %v, with the remedy %q", c, c.Remedy)
		}
		return err
	})
	t.Logf("%s: %s", code, c.Remedy)
	if d.operator.Joined() && d.operator.Complete(c.Commands.In(c.Remedy)).String() != c.Remedy {
		t.Errorf("got %q, want the reader's data directory", c.Remedy)
	}
	return c
}

func (d *deployment) awaitCleared(t *testing.T, code health.Code) {
	t.Helper()
	harness.Eventually(t, string(code)+" ends", func() error {
		c, err := d.condition(t, code)
		if c.Code != "" {
			return errors.New(c.String())
		}
		return err
	})
}

// generousLimits has a value for each disk limit at which a test does not reach it.
var generousLimits = map[string]string{"--disk-quota": "1000TiB", "--disk-reserve": "0", "--freeze-at": "-1"}

// relaxLimit checks that a condition's remedy names the limit that has caused it, and no other. It then relaxes only that limit.
func (d *deployment) relaxLimit(t *testing.T, ix *deployedIndexer, code health.Code, cause string) (remedy string) {
	t.Helper()
	remedy = d.awaitCondition(t, code, cause).Remedy
	for limit := range generousLimits {
		if limit != cause && strings.Contains(remedy, limit) {
			t.Errorf("the cause is %s, but the remedy names %s: %s", cause, limit, remedy)
		}
	}
	ix.restartWith(append(ix.Args[len(ix.baseArgs):], cause, generousLimits[cause])...)
	return remedy
}

// remedyFullDisk exceeds two limits. When the first is relaxed, the remedy must name the second.
func remedyFullDisk(t *testing.T, d *deployment, ix *deployedIndexer) {
	ix.restartWith("--freeze-at", "100", "--disk-reserve", "1000TiB", "--disk-quota", "1")
	d.awaitCondition(t, health.Frozen, "--disk-reserve")
	d.relaxLimit(t, ix, health.NoSpace, "--disk-reserve")
	d.awaitCleared(t, health.NoSpace)
	d.relaxLimit(t, ix, health.Frozen, "--disk-quota") // the indexer then resumes automatically
	d.awaitCleared(t, health.Frozen)
}

func remedyFillingDisk(t *testing.T, d *deployment, ix *deployedIndexer) {
	var disk syscall.Statfs_t
	if err := syscall.Statfs(ix.dir, &disk); err != nil {
		t.Fatal(err)
	}
	used := float64(disk.Blocks - disk.Bfree)
	percent := 100 * used / (used + float64(disk.Bavail))
	ix.restartWith("--disk-reserve", "0", "--freeze-at", fmt.Sprint(min(percent+6, 100)))
	d.relaxLimit(t, ix, health.DiskFilling, "--freeze-at")
	d.awaitCleared(t, health.DiskFilling)
}

func remedyShrunkDenylist(t *testing.T, d *deployment, ix *deployedIndexer) {
	ix.restartWith("--denylist", d.writeFile(t, "denylist", "multihash "+harness.Multihashes("denied", 1)[0].B58String()+"\n"))
	d.writeFile(t, "denylist", "# empty\n")
	var line string
	harness.Eventually(t, "signpost health shows the line to add", func() error {
		out := d.run(t, "health").Stdout
		_, rest, found := strings.Cut(out, "add the line: ")
		if !found {
			return errors.New(out)
		}
		line, _, _ = strings.Cut(rest, "\n")
		return nil
	})
	d.writeFile(t, "denylist", line+"\n")
	d.awaitCleared(t, health.DenylistShrunk)
}

// remedyPinnedPublisher drains and then freezes the only indexer that may have a publisher.
func remedyPinnedPublisher(t *testing.T, d *deployment, ix *deployedIndexer) {
	b := harness.NewLedger(t, "pinned")
	d.publishAt(t, b, ix)
	d.runOK(t, "pool", "drain", ix.adminURL)
	followAdvice(t, d.awaitCondition(t, health.DrainStuck, "undrain").Remedy, "")
	d.awaitCleared(t, health.DrainStuck)

	d.runOK(t, "pool", "freeze", ix.adminURL)
	b.Publish(5)
	b.Announce(d.announce)
	followAdvice(t, d.awaitCondition(t, health.AssignerNoRoom, "unpin").Remedy, "")
	d.awaitCleared(t, health.AssignerNoRoom)

	var page string
	url := d.pageURL(t)
	harness.Eventually(t, "the pool page has the remedy", func() (err error) {
		if page, err = operatorsPage(url, d); err == nil && len(suggestedIn(page, "unfreeze")) == 0 {
			err = errors.New(page)
		}
		return err
	})
	if d.operator.Joined() == strings.Contains(page, "pool file") || d.operator.Joined() != strings.Contains(page, "--join") {
		t.Errorf("the pool page does not say how this pool grows:\n%s", page)
	}
	followAdvice(t, page, "unfreeze")
	d.awaitCleared(t, health.Frozen)
}

// operatorsPage returns the HTML of the pool page, with its entities decoded.
func operatorsPage(url string, d *deployment) (string, error) {
	req, err := http.NewRequest(http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	if !d.operator.Joined() {
		req.Header.Set("Authorization", "Bearer "+assignerToken)
	}
	resp, err := harness.Client.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return html.UnescapeString(string(body)), err
}

// remedyGap takes the remedy from the indexer's log. The assigner blames the publisher, and asks for no action.
func remedyGap(t *testing.T, d *deployment, ix *deployedIndexer) {
	c, lost := harness.NewChain(t, "has a gap"), harness.NewChain(t, "is not served")
	c.Head = lost.Add("lost", harness.Multihashes("lost", 1))
	c.Add("above", harness.Multihashes("above the gap", 5))
	d.runOK(t, "pool", "assign", c.ID.String(), ix.adminURL)
	c.Announce(d.announce)
	d.awaitCondition(t, health.PublisherGap, "")
	logged := regexp.MustCompile(`code=publisher-gap .* remedy=(".*")`).FindStringSubmatch(ix.Log())
	if logged == nil {
		t.Fatalf("the log has no remedy:\n%s", ix.LogTail())
	}
	remedy, _ := strconv.Unquote(logged[1])
	followAdvice(t, remedy, "ad skip")
	d.awaitCleared(t, health.PublisherGap)
	d.runOK(t, "pool", "assign", c.ID.String())
}

// remedyRestore marks the indexer as restored from a snapshot, while a publisher without another replica is gone.
func remedyRestore(t *testing.T, d *deployment, ix *deployedIndexer) {
	b := harness.NewLedger(t, "is gone")
	d.publishAt(t, b, ix)
	ix.Stop()
	b.Leave()
	if err := os.WriteFile(filepath.Join(ix.dir, "restored"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	ix.restartWith()
	followAdvice(t, d.awaitCondition(t, health.StoreRestored, "mark-whole").Remedy, "")
	d.awaitCleared(t, health.StoreRestored)
	d.runOK(t, "pool", "assign", b.ID.String())
}

// TestAlertsLeadToAWorkingRemedy runs signpost health without an address, as the alert rules advise. It runs alone, because that
// command calls every daemon on the machine.
func TestAlertsLeadToAWorkingRemedy(t *testing.T) { inBothDeployments(t, remedyFromAlert) }

func remedyFromAlert(t *testing.T, d *deployment) {
	ix := d.indexers[2]
	d.runOK(t, "pool", "freeze", ix.adminURL)
	var remedy string
	harness.Eventually(t, "signpost health finds the daemon", func() error {
		var daemons []struct {
			PID int
			health.Report
		}
		r := harness.Command(t, "health", "--json", "--admin-token-file", d.indexerToken)
		if err := json.Unmarshal([]byte(r.Stdout), &daemons); err != nil {
			return fmt.Errorf("%w: %s", err, r.Stderr)
		}
		for _, daemon := range daemons {
			for _, c := range daemon.Conditions {
				if daemon.PID == ix.Daemon.PID() && c.Code == health.Frozen {
					remedy = c.Remedy
					return nil
				}
			}
		}
		return errors.New(r.Stdout)
	})
	followAdvice(t, remedy, "")
	d.awaitCleared(t, health.Frozen)
}

// remedyTooFewIndexers freezes two of the three indexers, adds one, and then unfreezes both.
func remedyTooFewIndexers(t *testing.T, d *deployment, ix *deployedIndexer) {
	d.runOK(t, "pool", "freeze", d.indexers[0].adminURL)
	d.runOK(t, "pool", "freeze", ix.adminURL)
	line := suggestedIn(d.awaitCondition(t, health.UnderReplicated, "signpost ").Remedy, "")[0]
	if d.operator.Joined() {
		args := strings.Fields(line)[1:]
		args[slices.Index(args, "NEW_DIR")] = filepath.Join(d.dir, "added")
		args = append(args, "--listen", harness.AnyPort, "--listen-pool", harness.FreeAddr(t))
		added := &harness.Process{T: t, Name: "added", Args: args, Stderr: filepath.Join(d.dir, "added.log")}
		added.Prepare = func(cmd *exec.Cmd) { cmd.Dir = d.dir }
		d.writeFile(t, "join-token", filesIn(t, ix.dir)["join-token"])
		added.Start().AwaitReady()
		t.Cleanup(added.Kill)
	} else {
		added := d.startSeparateIndexer(t, "added")
		fill := strings.NewReplacer("find=URL ingest=URL admin=URL", harness.PoolLine(added), "=FILE", "="+d.indexerToken)
		followAdvice(t, fill.Replace(line), "pool add")
	}
	d.awaitCleared(t, health.UnderReplicated)
	followAdvice(t, d.run(t, "health").Stdout, "unfreeze")
	d.awaitCleared(t, health.Frozen)
}

func remedyDeadIndexer(t *testing.T, d *deployment, ix *deployedIndexer) {
	ix.Kill()
	followAdvice(t, d.awaitCondition(t, health.PoolNodeSilent, "remove it with").Remedy, "")
	d.awaitCleared(t, health.PoolNodeSilent)
}
