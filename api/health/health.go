// Package health says what is wrong with a daemon in words that stay: codes with
// a severity and a remedy each, looked at while it runs, served as JSON and as a
// metric.
//
//	checks of a role ──► Board ──► GET /signpost/v1/health
//	                       │  └──► signpost_health_condition{code, severity}
//	                       └─────► log, when one begins and when it ends
//
// Each daemon decides when a condition holds. The table here and doc/reference/health.md say what the
// code of the condition means, and what the operator does about it.
package health

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/fetch"
	"github.com/signpost-index/signpost/internal/wait"
)

// Path is where a daemon serves its Report: at the admin listener, and a frontend
// at --listen-metrics.
const Path = "/signpost/v1/health"

const (
	// lookEvery is how often a Board looks by itself, for the log.
	lookEvery = 5 * time.Second
	// freshFor is how old what is served may be.
	freshFor = time.Second
)

// Check looks at one condition. Look returns what there is to say of it in words,
// such as which publisher; empty means that all is well. It does no I/O and is
// not called twice at once.
type Check struct {
	Code Code
	Look func(now time.Time) string
}

// Condition is something that is wrong with the daemon now.
type Condition struct {
	Code     Code
	Severity Severity
	Since    time.Time // when it was first seen
	Detail   string    // of now
	Meaning  string
	Remedy   string
	// From is the daemon that reports it, such as "10.0.0.1:3002" or "frontend 10.0.0.9:3000"; empty: the one that was asked.
	From string `json:",omitempty"`
}

// Since is the condition with this code that began at a time.
func (c Code) Since(t time.Time) Condition {
	d, _ := Of(c)
	return Condition{Code: c, Severity: d.Severity, Since: t.UTC().Truncate(time.Second), Meaning: d.Meaning, Remedy: d.Remedy}
}

// Report is the answer of GET Path. Conditions are the worst first.
type Report struct {
	Severity   Severity `json:",omitempty"` // of the worst; empty: there are none
	Conditions []Condition
	// Doubt says why an assigner does not call its pool well even if no condition needs action, such as
	// "Waiting for 3 indexers".
	Doubt string `json:",omitempty"`
}

// Config is what a Board is made of. Logger and Registerer may be nil.
type Config struct {
	Checks []Check
	// Served returns the Report that is served in place of the Board's own. It may be nil.
	Served func(now time.Time) Report
	// Deprecated: use Served.
	Reported   func(now time.Time) []Condition
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Board keeps the conditions that are present. It is safe for concurrent use.
type Board struct {
	cfg Config
	now func() time.Time

	mu      sync.Mutex // guards what is below, and Look is called under it
	looked  time.Time
	present map[Code]Condition
}

// New returns a Board. It panics if a check has a code that is not defined, or one
// that another has.
func New(cfg Config) *Board {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	b := &Board{cfg: cfg, now: time.Now, present: make(map[Code]Condition)}
	seen := make(map[Code]bool)
	for _, c := range b.cfg.Checks {
		if _, ok := Of(c.Code); !ok || seen[c.Code] {
			panic("health: code " + c.Code + " is not defined, or checked twice")
		}
		seen[c.Code] = true
	}
	if cfg.Registerer != nil {
		cfg.Registerer.MustRegister(b)
	}
	return b
}

// Run checks all conditions again and again until ctx ends, and logs those that begin
// or end.
func (b *Board) Run(ctx context.Context) error {
	for range wait.Ticks(ctx, lookEvery) {
		b.Report()
	}
	return nil
}

// Report has the conditions that are present, or were a second ago.
func (b *Board) Report() Report {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now := b.now(); b.looked.IsZero() || now.Sub(b.looked) >= freshFor {
		b.look(now)
	}
	return ReportOf(slices.AppendSeq(make([]Condition, 0, len(b.present)), maps.Values(b.present)))
}

// ReportOf sorts conditions, the worst first.
func ReportOf(conditions []Condition) Report {
	slices.SortStableFunc(conditions, worseFirst)
	r := Report{Conditions: conditions}
	if len(conditions) > 0 {
		r.Severity = conditions[0].Severity
	}
	return r
}

func worseFirst(x, y Condition) int {
	if d := y.Severity.rank() - x.Severity.rank(); d != 0 {
		return d
	}
	at := func(c Condition) int {
		return slices.IndexFunc(definitions, func(d Definition) bool { return d.Code == c.Code })
	}
	return cmp.Or(at(x)-at(y), cmp.Compare(x.From, y.From))
}

// look calls the checks. The caller holds mu.
func (b *Board) look(now time.Time) {
	b.looked = now
	for _, check := range b.cfg.Checks {
		detail := check.Look(now)
		c, was := b.present[check.Code]
		switch {
		case detail != "" && !was:
			c = check.Code.Since(now)
			b.cfg.Logger.Log(context.Background(), levels[c.Severity], "condition begins", "code", c.Code, "severity", c.Severity, "detail", detail, "remedy", c.Remedy)
		case detail == "" && was:
			delete(b.present, check.Code)
			b.cfg.Logger.Info("condition is over", "code", check.Code, "elapsed", now.Sub(c.Since).Round(time.Second))
			continue
		case detail == "":
			continue
		}
		c.Detail = detail
		b.present[check.Code] = c
	}
}

// levels are those of severities in the log. Info has that of its name.
var levels = map[Severity]slog.Level{Critical: slog.LevelError, Warning: slog.LevelWarn}

// ServeHTTP serves the Report at Path.
func (b *Board) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !api.Method(w, r, http.MethodGet) {
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	said := b.Report()
	if b.cfg.Served != nil {
		said = b.cfg.Served(b.now())
	} else if b.cfg.Reported != nil {
		said = ReportOf(append(said.Conditions, b.cfg.Reported(b.now())...))
	}
	api.JSON(w, http.StatusOK, said)
}

// Beside serves the Board at Path and h at every other path.
func (b *Board) Beside(h http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle(Path, b)
	mux.Handle("/", h)
	return mux
}

// maxReport bounds an answer. That of an assigner has the conditions of all its indexers.
const maxReport = 16 << 20

// Ask asks the daemon at baseURL for its Report. token is sent if it is not empty.
// An answer that is no success is an *api.StatusError.
func Ask(ctx context.Context, hc *http.Client, baseURL, token string) (r Report, err error) {
	s, err := fetch.At(baseURL, hc, token)
	if err == nil {
		_, err = s.Do(ctx, fetch.Ask{Path: Path, Limit: maxReport}, &r)
	}
	return r, err
}

// String is a Condition in one line.
func (c Condition) String() string {
	return strings.TrimSpace(fmt.Sprintf("%s (%s): %s", c.Code, c.Severity, c.Detail))
}

var conditionDesc = prometheus.NewDesc("signpost_health_condition", "1 while a condition is present, by code and severity. signpost health URL prints its details and the remedy.", []string{"code", "severity"}, nil)

// Describe and Collect make a Board a prometheus.Collector: each code it checks is
// a series.
func (b *Board) Describe(ch chan<- *prometheus.Desc) { ch <- conditionDesc }

// Collect gives the conditions as they are now.
func (b *Board) Collect(ch chan<- prometheus.Metric) {
	present := b.Report().Conditions
	for _, check := range b.cfg.Checks {
		d, _ := Of(check.Code)
		v := 0.0
		if slices.ContainsFunc(present, func(c Condition) bool { return c.Code == d.Code }) {
			v = 1
		}
		ch <- prometheus.MustNewConstMetric(conditionDesc, prometheus.GaugeValue, v, string(d.Code), string(d.Severity))
	}
}

// Growth tells how much counters have grown lately. It is for one Check, which is not called twice at once.
type Growth struct {
	Within   time.Duration // after so long without growth it begins anew
	Counters []prometheus.Collector

	grew         time.Time // last
	before, last float64   // what the counters had before they grew, and have now
}

// Lately returns by how much the counters have grown since they last stood still for the time Within. What they
// had when it is first called does not count.
func (g *Growth) Lately(now time.Time) float64 {
	sum := 0.0
	for _, c := range g.Counters {
		sum += Sum(c)
	}
	switch {
	case g.grew.IsZero():
		g.grew, g.before = now, sum
	case now.Sub(g.grew) >= g.Within:
		g.before = g.last
	}
	if sum > g.last {
		g.grew, g.last = now, sum
	}
	return sum - g.before
}

// Sum adds up the counters and gauges of a collector.
func Sum(c prometheus.Collector) float64 {
	ch := make(chan prometheus.Metric)
	go func() {
		defer close(ch)
		c.Collect(ch)
	}()
	sum := 0.0
	for m := range ch {
		var out dto.Metric
		if m.Write(&out) == nil {
			sum += out.GetCounter().GetValue() + out.GetGauge().GetValue()
		}
	}
	return sum
}

// Said is a Check's Look: what has grown lately, in words with one verb for the
// number.
func (g *Growth) Said(format string) func(now time.Time) string {
	return func(now time.Time) string {
		by := g.Lately(now)
		if by == 0 {
			return ""
		}
		return fmt.Sprintf(format, by)
	}
}

// Alone says in words that no peer is connected on gossip.
func Alone(peers int) string {
	if peers > 0 {
		return ""
	}
	return "no peer on the announce topic"
}
