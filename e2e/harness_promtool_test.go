package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// promtool returns the path of Prometheus's promtool, and fails the test if it is not installed.
func promtool(t testing.TB) string {
	t.Helper()
	found, err := exec.LookPath("promtool")
	if err != nil {
		t.Fatal("no promtool in PATH: `make tools` as root installs Debian's package prometheus, which has it")
	}
	return found
}

// alertsFile returns the path of the alerting rules that operators load into Prometheus.
func alertsFile(t testing.TB) string {
	t.Helper()
	file, err := filepath.Abs("../doc/reference/alerts.yml")
	if err != nil {
		t.Fatal(err)
	}
	return file
}

// alertRule is one rule in alertsFile.
type alertRule struct {
	Alert, Expr         string
	Labels, Annotations map[string]string
}

// code returns the health code that the rule covers.
func (r alertRule) code() string { return r.Annotations["code"] }

// ofCondition reports whether the rule's expression starts with a selector of conditionMetric.
func (r alertRule) ofCondition() bool { return strings.HasPrefix(r.Expr, conditionMetric+"{") }

const conditionMetric = "signpost_health_condition"

func alertRules(t testing.TB) map[string]alertRule {
	t.Helper()
	b, err := os.ReadFile(alertsFile(t))
	if err != nil {
		t.Fatal(err)
	}
	var file struct{ Groups []struct{ Rules []alertRule } }
	if err := yaml.Unmarshal(b, &file); err != nil {
		t.Fatal(err)
	}
	rules := make(map[string]alertRule)
	for _, g := range file.Groups {
		for _, r := range g.Rules {
			rules[r.Alert] = r
		}
	}
	return rules
}

// scrapes holds the metrics of a set of daemons. Each key is a series name with its labels, including those that Prometheus would add.
type scrapes map[string]float64

// scrape reads the metrics of each daemon. The daemons map holds their base URLs by instance name. A daemon that does not respond
// contributes only an "up" series with the value 0.
func scrape(t testing.TB, daemons map[string]string) scrapes {
	t.Helper()
	s := make(scrapes)
	for name, base := range daemons {
		labels := fmt.Sprintf("instance=%q,job=%q", name, "signpost")
		up := "up{" + labels + "}"
		s[up] = 0
		a, err := harness.Get(base+"/metrics/", "")
		if err != nil {
			continue
		}
		s[up] = 1
		for line := range strings.Lines(string(a.Body)) {
			if !strings.HasPrefix(line, "signpost_") {
				continue
			}
			at := strings.LastIndexByte(line, ' ')
			series, text := line[:at], strings.TrimSpace(line[at+1:])
			v, err := strconv.ParseFloat(text, 64)
			if err != nil {
				t.Fatalf("metrics of %s: %q: %v", name, line, err)
			}
			if metric, own, found := strings.Cut(series, "{"); found {
				series = metric + "{" + labels + "," + own
			} else {
				series += "{" + labels + "}"
			}
			s[series] = v
		}
	}
	return s
}

// The simulated timeline: the daemons are healthy until faultAfter, and the alert must fire within firesWithin after that.
const (
	scrapeEvery  = 15 * time.Second
	faultAfter   = 10 * time.Minute
	firesWithin  = 5 * time.Minute
	samplesWell  = int(faultAfter / scrapeEvery)
	samplesAfter = int(firesWithin / scrapeEvery)
)

// fault holds the metrics from before and after a fault was injected, and the time that the fault took to become visible.
type fault struct {
	before, after scrapes
	elapsed       time.Duration
}

// values returns the samples of a series in promtool's notation.
func (f fault) values(series string) string {
	shown := int((f.elapsed + scrapeEvery - 1) / scrapeEvery) // the number of samples before the fault is visible
	before, was := f.before[series]
	after, is := f.after[series]
	var parts []string
	repeat := func(v float64, n int) {
		if n > 0 {
			parts = append(parts, fmt.Sprintf("%s+0x%d", strconv.FormatFloat(v, 'f', -1, 64), n-1))
		}
	}
	missing := func(n int) {
		if n > 0 {
			parts = append(parts, strings.TrimSpace(strings.Repeat("_ ", n)))
		}
	}
	well := samplesWell + shown + 1
	if was {
		repeat(before, well)
	} else {
		missing(well)
	}
	if is {
		repeat(after, samplesAfter)
	} else {
		parts = append(parts, "stale")
	}
	return strings.Join(parts, " ")
}

// inputSeries is a series with its samples in promtool's notation.
type inputSeries struct {
	Series string `json:"series"`
	Values string `json:"values"`
}

// firing is an expected alert with its labels and annotations.
type firing struct {
	Labels      map[string]string `json:"exp_labels"`
	Annotations map[string]string `json:"exp_annotations"`
}

// fires uses promtool to evaluate the alerting rules on the metrics from before and after the fault. No alert may fire before the fault.
// The argument want maps alert names to instances: five minutes after the fault, each of these alerts must fire for exactly those
// instances.
func (f fault) fires(t *testing.T, dir string, want map[string][]string) {
	t.Helper()
	if f.elapsed > firesWithin-time.Minute {
		t.Fatalf("the fault was seen after %s only", f.elapsed)
	}
	type check struct {
		At     string   `json:"eval_time"`
		Alert  string   `json:"alertname"`
		Alerts []firing `json:"exp_alerts"`
	}
	var series []inputSeries
	names := maps.Clone(f.before)
	maps.Copy(names, f.after)
	for _, name := range slices.Sorted(maps.Keys(names)) {
		if v := names[name]; v-v == 0 { // neither infinite nor NaN
			series = append(series, inputSeries{name, f.values(name)})
		}
	}
	var checks []check
	rules := alertRules(t)
	for _, name := range slices.Sorted(maps.Keys(rules)) {
		checks = append(checks, check{At: faultAfter.String(), Alert: name, Alerts: []firing{}})
	}
	for _, name := range slices.Sorted(maps.Keys(want)) {
		rule, ok := rules[name]
		if !ok {
			t.Fatalf("there is no alert %s", name)
		}
		c := check{At: (faultAfter + firesWithin).String(), Alert: name, Alerts: []firing{}}
		for _, instance := range want[name] {
			labels := maps.Clone(rule.Labels)
			labels["instance"], labels["job"] = instance, "signpost"
			if rule.ofCondition() {
				labels["code"] = rule.code()
			}
			c.Alerts = append(c.Alerts, firing{labels, rule.Annotations})
		}
		checks = append(checks, c)
	}
	if err := testRules(t, dir, map[string]any{"input_series": series, "alert_rule_test": checks}); err != nil {
		t.Error(err)
	}
}

// checkNoAlert returns an error if an alert would fire in a lasting state, in which the gauges keep their values, and the counters keep
// growing as they did between two scrapes.
func checkNoAlert(t *testing.T, dir string, before, after scrapes) error {
	var series []inputSeries
	for name, v := range after {
		var growth float64
		if strings.Contains(name, "_total{") {
			growth = max(v-before[name], 0)
		}
		if v-v == 0 { // neither infinite nor NaN
			series = append(series, inputSeries{name, fmt.Sprintf("%f+%fx%d", v, growth, samplesWell)})
		}
	}
	check := map[string]any{"expr": "ALERTS", "eval_time": faultAfter.String(), "exp_samples": []any{}}
	return testRules(t, dir, map[string]any{"input_series": series, "promql_expr_test": []any{check}})
}

// testRules runs one of promtool's test groups against the alerting rules.
func testRules(t *testing.T, dir string, group map[string]any) error {
	t.Helper()
	group["interval"] = scrapeEvery.String()
	// promtool expects a YAML file, and accepts JSON because it is a subset of YAML.
	b, err := json.MarshalIndent(map[string]any{
		"rule_files":          []string{alertsFile(t)},
		"evaluation_interval": "30s",
		"tests":               []any{group},
	}, "", " ")
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, strings.ReplaceAll(t.Name(), "/", "-")+".test.yml")
	if err := os.WriteFile(file, b, 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(promtool(t), "test", "rules", file).CombinedOutput(); err != nil {
		return fmt.Errorf("promtool test rules %s: %w\n%s", file, err, bytes.TrimSpace(out[:min(len(out), 8<<10)]))
	}
	return nil
}
