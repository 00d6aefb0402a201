package e2e

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// prometheusServer is the base URL of a real Prometheus.
type prometheusServer string

// startPrometheus starts a Prometheus with the rules of alertsFile, and with the scrape configuration in that file's first comment. It
// scrapes the daemons and evaluates the rules every second, and each minute for which a rule waits is shortened to a second.
func startPrometheus(t *testing.T, dir string, daemons ...string) prometheusServer {
	var targets []string
	for _, d := range daemons {
		targets = append(targets, harness.HostPort(d))
	}
	published, err := os.ReadFile(alertsFile(t))
	if err != nil {
		t.Fatal(err)
	}
	rules := regexp.MustCompile(`(for: \d+)m`).ReplaceAllString(string(published), "${1}s")
	rules = strings.Replace(rules, "interval: 30s", "interval: 1s", 1)
	config := "global: {scrape_interval: 1s}\nrule_files: [alerts.yml]\n"
	for line := range strings.Lines(rules) {
		if example, ok := strings.CutPrefix(line, "#   "); ok {
			config += regexp.MustCompile(`\[.*\]`).ReplaceAllString(example, "['"+strings.Join(targets, "', '")+"']")
		}
	}
	for name, content := range map[string]string{"prometheus.yml": config, "alerts.yml": rules} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	at := harness.FreeAddr(t)
	cmd := exec.CommandContext(t.Context(), filepath.Join(filepath.Dir(promtool(t)), "prometheus"), "--web.listen-address", at,
		"--config.file", filepath.Join(dir, "prometheus.yml"), "--storage.tsdb.path", filepath.Join(dir, "prometheus"))
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // Prometheus is killed when the test's context is canceled
	return prometheusServer("http://" + at)
}

// instantSeries is one result of a query. Value has the time and the value.
type instantSeries struct {
	Metric map[string]string
	Value  [2]any
}

func (p prometheusServer) query(expr string) ([]instantSeries, error) {
	var response struct {
		Data struct{ Result []instantSeries }
	}
	a, err := harness.Get(string(p)+"/api/v1/query?query="+url.QueryEscape(expr), "")
	if err != nil || a.Status != http.StatusOK || json.Unmarshal(a.Body, &response) != nil {
		return nil, fmt.Errorf("%s: %s: %v", expr, a.Body, err)
	}
	return response.Data.Result, nil
}

// await waits until an expression has a result.
func (p prometheusServer) await(t *testing.T, expr string) {
	t.Helper()
	harness.Eventually(t, expr, func() error {
		result, err := p.query(expr)
		if err != nil || len(result) > 0 {
			return err
		}
		alerts, _ := p.query("ALERTS")
		return fmt.Errorf("no result; the alerts are %v", alerts)
	})
}

// dashboardQuery is a query of the dashboard, with values in place of Grafana's variables.
type dashboardQuery struct{ title, legend, expr string }

func dashboardQueries() ([]dashboardQuery, error) {
	var board struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr, LegendFormat string }
		}
	}
	b, err := os.ReadFile("../doc/reference/dashboard.json")
	if err = errors.Join(err, json.Unmarshal(b, &board)); err != nil {
		return nil, err
	}
	variables := strings.NewReplacer("$instance", ".*", "$__rate_interval", "20s")
	var queries []dashboardQuery
	for _, panel := range board.Panels {
		for _, q := range panel.Targets {
			queries = append(queries, dashboardQuery{panel.Title, q.LegendFormat, variables.Replace(q.Expr)})
		}
	}
	return queries, nil
}

// dashboard evaluates each query of the dashboard, and returns a line for each series, as "title | legend | value".
func (p prometheusServer) dashboard() (string, error) {
	queries, err := dashboardQueries()
	if err != nil {
		return "", err
	}
	var lines strings.Builder
	for _, q := range queries {
		result, err := p.query(q.expr)
		if err != nil {
			return "", err
		}
		for _, series := range result {
			legend := cmp.Or(q.legend, fmt.Sprint(series.Metric))
			for label, value := range series.Metric {
				legend = strings.ReplaceAll(legend, "{{"+label+"}}", value)
			}
			fmt.Fprintf(&lines, "%s | %s | %s\n", q.title, legend, series.Value[1])
		}
	}
	return lines.String(), nil
}
