package e2e

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

const (
	// outageLimit is how long lookups may fail after a failure begins.
	outageLimit = 5 * time.Second
	// In a soak run, a failure lasts at least failureTime, and lookups continue for at least recoveryTime after it ends.
	failureTime  = 20 * time.Second
	recoveryTime = 10 * time.Second
	// matrixPools is the number of rows (failure scenarios) that are tested concurrently, each on its own pool. A pool of signpost serve
	// uses up to half a CPU, so more would starve each other on two.
	matrixPools = 3
	// detailedFailures is the number of late failures of a row whose responses are logged.
	detailedFailures = 10
)

// TestFailureMatrix checks that a pool in which every component is redundant hides any single failure from clients. Lookups must recover
// while the failure lasts, and must never return a wrong answer. The health report must identify the failed component. After the repair,
// everything that was published must be indexed. The load includes removals, and three faulty publishers.
//
// Each row of the matrix is one failure. A soak run (SIGNPOST_SOAK=1) tests all rows, and prints the figures for
// doc/engineers/failure-matrix.md. In a soak run, lookups may fail only during the first outageLimit of a failure. A normal run tests only
// shortRows, and has no such time limit because it shares the CPUs with other tests.
func TestFailureMatrix(t *testing.T) {
	rows := matrixRows()
	if !harness.Soak() {
		t.Parallel()
		rows = slices.DeleteFunc(rows, func(r matrixRow) bool { return !slices.Contains(shortRows, r.name) })
		if len(rows) != len(shortRows) {
			t.Fatalf("got %d rows for the names %q", len(rows), shortRows)
		}
	}
	lines := make([]string, len(rows))
	pools := make(chan struct{}, matrixPools)
	var running sync.WaitGroup
	for n, row := range rows {
		pools <- struct{}{}
		running.Go(func() {
			defer func() { <-pools }()
			t.Run(row.name, func(t *testing.T) { lines[n] = runMatrixRow(t, row) })
		})
	}
	running.Wait()
	t.Logf("\n| failure | lookups | failed | failed late | wrong | indexed meanwhile | health |\n|---|--:|--:|--:|--:|--:|---|\n%s",
		strings.Join(lines, ""))
}

// matrixRun holds the state of TestFailureMatrix while it tests one row.
type matrixRun struct {
	t    *testing.T
	row  matrixRow
	pool *redundantPool
	load *checkedLoad

	failed, repaired time.Time
	injected         time.Time // when the row had finished causing the failure, which can include a restart
	named            time.Time // when the health report first contained the alarm that the row expects
	indexedMeanwhile int       // advertisements that were both published and reported as indexed during the failure
	logged           map[health.Code]bool
}

// runMatrixRow tests one failure on a new pool, and returns a line for the Markdown table of results.
func runMatrixRow(t *testing.T, row matrixRow) string {
	if row.network {
		harness.NeedNamespaces(t)
	}
	var flags []string
	if row.grace > 0 {
		flags = []string{"--grace", row.grace.String()}
	}
	r := &matrixRun{t: t, row: row, logged: make(map[health.Code]bool)}
	if row.serve {
		r.pool = startRedundantServePool(t, row.smallDisks, flags...)
	} else {
		r.pool = startRedundantPool(t, flags...)
	}
	r.load = startCheckedLoad(r.pool, r.pool.Outside, r.pool.publishers.NetMachine)
	r.warmUp()
	if row.prepare != nil {
		row.prepare(r.pool)
	}

	r.failed = time.Now()
	r.load.setFaulty(true)
	repair := row.inject(r.pool)
	r.injected = time.Now()
	r.observe("during the failure", failureTime+row.grace, r.checkFailure)
	r.indexedMeanwhile = r.load.countIndexedSince(r.failed)

	r.repaired = time.Now()
	r.load.setFaulty(false)
	repair()
	r.observe("after the repair", recoveryTime, r.checkRecovery)
	r.load.stop()
	for _, d := range r.pool.daemons() {
		if !d.Proc.Running() {
			t.Errorf("%s has exited: %v\n%s", d.Name, d.Proc.Daemon.Wait(), d.Proc.LogTail())
		}
	}
	return r.judge()
}

// warmUp waits until the pool has replicated the first publishers and answers lookups. It also adds the faulty publishers.
func (r *matrixRun) warmUp() {
	began := time.Now()
	published := began.Add(firstPublishers * publishEvery)
	harness.Eventually(r.t, "the publishers are replicated", func() error { return r.pool.checkReplicas(firstPublishers) })
	harness.Eventually(r.t, "their first advertisements are indexed", func() error { return r.load.checkIndexed(published) })
	for name, fault := range publisherFaults {
		r.load.addFaultyPublisher(name, fault)
	}
	harness.Eventually(r.t, "the frontend has the fingerprints", r.pool.checkFingerprints)
	harness.Eventually(r.t, "lookups succeed", func() error { return r.load.checkSteady(began) })
	harness.Eventually(r.t, "health names no component that is about to fail", r.checkUnnamed)
}

// observe calls check every second until it succeeds. In a soak run, observe does not return before the duration atLeast has passed. A
// timeout fails the test but does not abort it, so that the row still appears in the table of results.
func (r *matrixRun) observe(phase string, atLeast time.Duration, check func() error) {
	began := time.Now()
	for range time.Tick(time.Second) {
		err := check()
		if err == nil && (!harness.Soak() || time.Since(began) >= atLeast) {
			return
		}
		if err != nil && time.Since(began) > harness.Patience {
			r.t.Errorf("%s, after %v: %v", phase, harness.Patience, err)
			return
		}
	}
}

// names reports whether an alarm has the row's health code and mentions one of the components in row.named.
func (r *matrixRun) names(alarm health.Condition) bool {
	mentioned := func(c component) bool { return r.pool.daemon(c).NamedIn(alarm.From + " " + alarm.Detail) }
	return alarm.Code == r.row.code && slices.ContainsFunc(r.row.named, mentioned)
}

// checkFailure records the current alarms. It returns nil once the health report has identified the failure and the pool works despite
// the failure.
func (r *matrixRun) checkFailure() error {
	alarms, _ := r.pool.alarms() // ignore the error, because the failed component may be an assigner
	for _, alarm := range alarms {
		if !r.logged[alarm.Code] {
			r.logged[alarm.Code] = true
			r.t.Logf("after %.0f s: %s %v", time.Since(r.failed).Seconds(), alarm.From, alarm)
		}
		if r.named.IsZero() && r.names(alarm) {
			r.named = time.Now()
		}
	}
	errs := []error{r.load.checkSteady(r.injected), r.load.checkRemoved(r.injected)}
	if r.row.code != "" && r.named.IsZero() {
		errs = append(errs, fmt.Errorf("health reports %v, want %s for one of %q", alarms, r.row.code, r.row.named))
	}
	if r.load.countIndexedSince(r.injected) == 0 {
		errs = append(errs, errors.New("no new advertisement is reported as indexed"))
	}
	return errors.Join(errs...)
}

// checkRecovery returns nil once the pool has caught up with the publishers, and the health report no longer blames the repaired component.
func (r *matrixRun) checkRecovery() error {
	return errors.Join(r.load.checkSteady(r.repaired), r.load.checkIndexed(r.repaired), r.load.checkRemoved(r.repaired),
		r.pool.checkFingerprints(), r.checkUnnamed())
}

// checkUnnamed returns nil if both assigners respond, and neither reports the alarm that the row expects during its failure.
func (r *matrixRun) checkUnnamed() error {
	alarms, err := r.pool.alarms()
	if n := slices.IndexFunc(alarms, r.names); n >= 0 {
		return fmt.Errorf("health reports %s %v", alarms[n].From, alarms[n])
	}
	return err
}

// judge checks the results of the lookups, and returns a line for the Markdown table of results.
func (r *matrixRun) judge() string {
	var lookups, failed, late, wrong int
	limit := cmp.Or(r.row.outage, outageLimit)
	lateBySecond := make(map[string]int)
	for _, result := range r.load.resultsSince(time.Time{}) {
		after := result.sent.Sub(r.failed)
		if result.wrong != "" {
			wrong++
			r.t.Errorf("wrong answer to a lookup at %s: %s\n%s", clockTime(result.sent), result.wrong, result.detail)
		}
		if after < 0 {
			continue
		}
		lookups++
		if result.failure == "" {
			continue
		}
		failed++
		if after >= limit {
			late++
			if late <= detailedFailures {
				r.t.Logf("failed lookup at %s: %s", clockTime(result.sent), result.detail)
			}
			lateBySecond[fmt.Sprintf("second %3d: %s", int(after.Seconds()), result.failure)]++
		}
	}
	r.t.Logf("failure at %s, repair %.1f s later", clockTime(r.failed), r.repaired.Sub(r.failed).Seconds())
	kinds := slices.Sorted(maps.Keys(lateBySecond))
	for _, kind := range kinds[:min(len(kinds), 20)] {
		r.t.Logf("%s (%d lookups)", kind, lateBySecond[kind])
	}
	if late > 0 && harness.Soak() {
		r.t.Errorf("%d lookups failed later than %v after the failure, want none", late, limit)
	}
	named := "–"
	if !r.named.IsZero() {
		named = fmt.Sprintf("`%s` after %.0f s", r.row.code, r.named.Sub(r.failed).Seconds())
	}
	return fmt.Sprintf("| %s | %d | %d | %d | %d | %d | %s |\n", r.row.name, lookups, failed, late, wrong, r.indexedMeanwhile, named)
}
