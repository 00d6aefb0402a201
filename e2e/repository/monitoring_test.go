package repository

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/signpost-index/signpost/api/health"
)

// alert is a rule of reference/alerts.yml.
type alert struct {
	Alert, Expr, For    string
	Labels, Annotations map[string]string
}

func readAlerts(t *testing.T) []alert {
	t.Helper()
	b, err := os.ReadFile("reference/alerts.yml")
	if err != nil {
		t.Fatal(err)
	}
	var file struct{ Groups []struct{ Rules []alert } }
	if err := yaml.Unmarshal(b, &file); err != nil {
		t.Fatal(err)
	}
	var all []alert
	for _, g := range file.Groups {
		all = append(all, g.Rules...)
	}
	return all
}

var bareHealth = regexp.MustCompile(`signpost health($|[,;]| [a-z])`)

// TestAlertsMatchHealthCodes compares alerts.yml with the health codes. Each alert's severity, meaning, remedy
// and documentation link must match those of its code.
func TestAlertsMatchHealthCodes(t *testing.T) {
	ofCode := make(map[health.Code]alert)
	for _, a := range readAlerts(t) {
		code, doc := health.Code(a.Annotations["code"]), a.Annotations["doc"]
		if a.Annotations["summary"] == "" || a.Annotations["remedy"] == "" || a.For == "" {
			t.Errorf("%s: no summary, remedy or time", a.Alert)
		}
		if strings.Contains(bareHealth.ReplaceAllString(a.Annotations["remedy"], ""), "signpost ") {
			t.Errorf("%s: only signpost health works without flags that depend on the deployment", a.Alert)
		}
		if code == "" {
			if a.Alert != "SignpostDown" { // a daemon cannot report that it is down
				t.Errorf("%s names no health code", a.Alert)
			}
			continue
		}
		if _, ok := health.Of(code); !ok || doc != "doc/reference/health.md#"+string(code) {
			t.Errorf("%s: code %q, doc %q: want a health code and its paragraph", a.Alert, code, doc)
		}
		if expr, _, _ := strings.Cut(a.Expr, " unless "); expr == fmt.Sprintf(`signpost_health_condition{code="%s"} == 1`, code) {
			ofCode[code] = a
		}
	}
	for _, d := range health.Definitions() {
		a, ok := ofCode[d.Code]
		if ok != (d.Severity != health.Info) {
			t.Errorf("%s, which is %s, has an alert: %v", d.Code, d.Severity, ok)
		}
		if ok && (a.Labels["severity"] != string(d.Severity) || a.Annotations["summary"] != d.Meaning || a.Annotations["remedy"] != d.Remedy) {
			t.Errorf("%s: severity, summary or remedy of %s are not those of the code: %+v", a.Alert, d.Code, a)
		}
	}
}

var (
	usedMetric = regexp.MustCompile(`\bsignpost_[a-z0-9_]+`)
	// ofHistogram matches the suffixes that Prometheus appends to the name of a histogram.
	ofHistogram = regexp.MustCompile(`_(bucket|sum|count)$`)
)

// checkMetrics checks that every metric that expr uses is in made, the list of metrics that Signpost exports.
func checkMetrics(t *testing.T, made []string, where, expr string) {
	t.Helper()
	for _, m := range usedMetric.FindAllString(expr, -1) {
		if !slices.Contains(made, m) && !slices.Contains(made, ofHistogram.ReplaceAllString(m, "")) {
			t.Errorf("%s uses %s, which nothing makes", where, m)
		}
	}
}

func TestAlertsAndDashboardUseMetricsThatExist(t *testing.T) {
	made := metricNames(t)
	for _, a := range readAlerts(t) {
		checkMetrics(t, made, a.Alert, a.Expr)
	}
	b, err := os.ReadFile("reference/dashboard.json")
	if err != nil {
		t.Fatal(err)
	}
	var board struct {
		UID, Title string
		Panels     []struct {
			Title, Type string
			Targets     []struct{ Expr string }
		}
		Templating struct {
			List []struct{ Name, Query string }
		}
	}
	if err := json.Unmarshal(b, &board); err != nil {
		t.Fatal(err)
	}
	if board.UID == "" || board.Title == "" || len(board.Panels) < 20 {
		t.Fatalf("this is no dashboard: %q with %d panels", board.Title, len(board.Panels))
	}
	for _, p := range board.Panels {
		if p.Type != "row" && len(p.Targets) == 0 {
			t.Errorf("panel %q shows nothing", p.Title)
		}
		for _, q := range p.Targets {
			if !strings.Contains(q.Expr, "$instance") {
				t.Errorf("panel %q is not of the daemons that were chosen: %s", p.Title, q.Expr)
			}
			if regexp.MustCompile(`le=~?"[0-9]+"`).MatchString(q.Expr) {
				t.Errorf("panel %q is empty on Prometheus 3, which writes a whole bound as 1800.0: %s", p.Title, q.Expr)
			}
			checkMetrics(t, made, "panel "+p.Title, q.Expr)
		}
	}
	for _, v := range board.Templating.List {
		checkMetrics(t, made, "variable "+v.Name, v.Query)
	}
}
