package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// emptyWhileHealthy matches the dashboard's queries that have no result in a new and healthy pool of signpost serve. They show
// problems, forecasts, and the filters of separate frontends.
var emptyWhileHealthy = regexp.MustCompile(`state="unknown"|health_condition.* == 1|and on \(backend\)|_publisher_lag_seconds|` +
	`^sum.*backend_failures|freeze_forecast|pool_full|signpost_filter_`)

func TestPrometheusWatchesServePool(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	var machines []*harness.Served
	var disks, targets []string
	for _, name := range []string{"first", "second", "third"} {
		disk := smallDisk(t, filepath.Join(dir, name+"-disk"), 256<<20)
		flags := []string{"--allow-private", "--listen-metrics", harness.AnyPort, "--freeze-at", "80", "--disk-reserve", "8MiB",
			"--away-for", "0"}
		if len(machines) > 0 {
			flags = append(flags, machines[0].JoinFlags()...)
		}
		s := &harness.Served{Dir: filepath.Join(disk, "data")}
		s.Process = harness.Spawn(t, dir, name, harness.ServeArgs(t, s.Dir, flags...)...)
		s.ReadyLine = s.AwaitReady()
		machines, disks, targets = append(machines, s), append(disks, disk), append(targets, s.Metrics)
	}
	first, second, third := machines[0], machines[1], machines[2]
	prometheus := startPrometheus(t, dir, targets...)
	prometheus.await(t, "sum(up) == 3")
	for n, s := range machines {
		publishAndFind(t, s.HTTP, fmt.Sprint("watched ", n))
		if a := harness.MustGet(t, s.Metrics+"/assigner/metrics", ""); a.Status != http.StatusOK {
			t.Errorf("/assigner/metrics of %s has status %d, want 200", s.Name, a.Status)
		}
	}
	// A frozen machine causes an alert only if it cannot hand a publisher off, so one publisher must be on all machines.
	busy := harness.NewChain(t, "busy")
	harness.CommandOK(t, "pool", "replication", busy.ID.String(), "3", "--data", first.Dir)
	// Rates need activity between two scrapes.
	repeat(t, time.Second, func(n int) {
		busy.Add(fmt.Sprint(n), harness.Multihashes(fmt.Sprint("busy ", n), 1))
		_ = message.NewSender(harness.Client).Send(t.Context(), first.HTTP, busy.Announced()) // the next announce compensates for a failure
	})
	repeat(t, 500*time.Millisecond, func(n int) {
		key := harness.Raw(harness.Multihashes(fmt.Sprint("absent ", n), 1)[0]).String()
		for _, path := range []string{"/cid/", "/routing/v1/providers/"} {
			_, _ = harness.Get(second.HTTP+path+key, "") // it only creates traffic
		}
	})

	prometheus.await(t, `sum(signpost_assigner_survives_indexer_loss) == 2 unless on () count_over_time(ALERTS[5s])`)
	queries, err := dashboardQueries()
	if err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, "the dashboard has data", func() error {
		var errs []error
		for _, q := range queries {
			result, err := prometheus.query(q.expr)
			if err == nil && len(result) == 0 && !emptyWhileHealthy.MatchString(q.expr) {
				err = fmt.Errorf("%s: no result for %s", q.title, q.expr)
			}
			errs = append(errs, err)
		}
		return errors.Join(errs...)
	})

	// The main panels must show the lookups of Kubo, which does not use the find API.
	for _, q := range queries {
		if q.title == "Lookups" || q.title == "Lookup latency" {
			prometheus.await(t, "("+strings.ReplaceAll(q.expr, "signpost_find_request_seconds", "absent")+") > 0")
		}
	}

	fires := func(alert string, at *harness.Served) {
		t.Helper()
		prometheus.await(t, fmt.Sprintf(`ALERTS{alertstate="firing", alertname=%q, instance=%q}`, alert, harness.HostPort(at.Metrics)))
	}
	// With one machine dead and one full, every publisher lacks a replica.
	third.Kill()
	_, free := fileSystem(t, disks[1])
	if err := os.WriteFile(filepath.Join(disks[1], "unrelated"), make([]byte, free-4<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	fires("SignpostDown", third)
	fires("SignpostPoolNodeSilent", first)
	fires("SignpostBackendDown", second)
	fires("SignpostFrozen", second)
	fires("SignpostNoSpace", second)
	fires("SignpostUnderReplicated", first)
	fires("SignpostWouldNotSurvive", first)
	prometheus.await(t, "signpost_fanout_backend_failures_total > 0")
	prometheus.await(t, "signpost_indexer_freeze_forecast_seconds == 0")
}
