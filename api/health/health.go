// Package health reports the problems of a daemon as conditions. Each condition has a stable code, a severity and a
// remedy. [Ask] fetches the conditions of a daemon.
//
// Inside a daemon, a Board evaluates the conditions periodically, and exposes them as JSON, as a metric and in the log:
//
//	checks of a role ──► Board ──► GET /signpost/v1/health
//	                       │  └──► signpost_health_condition{code, severity}
//	                       └─────► log, when a condition starts or ends
//
// Each daemon decides when a condition is present. [Definitions] and doc/reference/health.md give the meaning and
// remedy of each code. Conditions with a common cause can be grouped.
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

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
)

// Path is where a daemon serves its Report. A frontend serves it at --listen-metrics, and other daemons on their admin
// listener.
const Path = "/signpost/v1/health"

const (
	// checkInterval is the interval at which Run evaluates the checks, so that changes are logged.
	checkInterval = 5 * time.Second
	// freshFor is how long the results of the checks are cached.
	freshFor = time.Second
)

// Check evaluates one condition. Look returns the details, such as the affected publisher, or "" if the condition is
// not present. Look must not do I/O, and is never called concurrently.
//
// This is an implementation detail of Signpost.
type Check struct {
	Code Code
	Look func(now time.Time) string
	// Harmless, if not nil, is called while the condition is present. If it returns true, the condition has the severity Info.
	Harmless func() bool
}

// Condition is a current problem of a daemon.
type Condition struct {
	Code     Code
	Severity Severity
	Since    time.Time // when the condition was first seen
	Detail   string    // from the latest check
	Meaning  string
	Remedy   string
	// Commands identifies the commands in Remedy, so that the signpost command can add the flags that its user needs. It is opaque.
	//
	// This is an implementation detail of Signpost.
	Commands advice.Commands `json:",omitempty"`
	// From is the reporting daemon, such as "10.0.0.1:3002" or "frontend 10.0.0.9:3000". It is empty for the daemon
	// that was queried.
	From string `json:",omitempty"`
}

// Since returns a Condition with the code c and the start time t.
//
// This is an implementation detail of Signpost.
func (c Code) Since(t time.Time) Condition {
	d, _ := Of(c)
	condition := Condition{Code: c, Severity: d.Severity, Since: t.UTC().Truncate(time.Second), Meaning: d.Meaning}
	condition.Remedy, condition.Commands = d.advice().Unpack()
	return condition
}

func (c Condition) advice() advice.Text { return c.Commands.In(c.Remedy) }

// Report is the response to GET /signpost/v1/health. Conditions are sorted with the most severe first.
type Report struct {
	Severity   Severity `json:",omitempty"` // the highest severity; empty if there are no conditions
	Conditions []Condition
	// Doubt is set by an assigner that does not consider its pool healthy, even though no condition needs action. It
	// gives the reason, for example "Waiting for 3 indexers".
	Doubt string `json:",omitempty"`
	// Survival is set by an assigner. It says whether the pool would survive the loss of any one indexer or, if the
	// indexers have zones, of any one zone. If not, it says why.
	Survival string `json:",omitempty"`
	// Needed is set by an assigner whose pool has run out of room, or is about to. Adding these machines gives it enough.
	Needed *Machines `json:",omitempty"`
}

// Config configures a Board. Logger and Registerer may be nil.
//
// This is an implementation detail of Signpost.
type Config struct {
	Checks []Check
	// Served, if not nil, returns the Report that the HTTP handler sends instead of the Board's own Report.
	Served     func(now time.Time) Report
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Board tracks the current conditions of a daemon. It is safe for concurrent use.
//
// This is an implementation detail of Signpost.
type Board struct {
	cfg      Config
	setup    advice.Setup
	remedies map[Code]func() advice.Text
	now      func() time.Time

	mu        sync.Mutex // guards the fields below; held while calling Check.Look
	checkedAt time.Time
	present   map[Code]Condition
}

// New returns a Board. It panics if a check has an undefined or duplicate code.
//
// This is an implementation detail of Signpost.
func New(cfg Config) *Board { return NewOn(advice.Setup{}, nil, cfg) }

// NewOn is like New, for a daemon with the given setup. While a condition is present, its function in remedies is called after each
// check, and a result that is not empty replaces the remedy of the code. NewOn is internal to Signpost, and may change.
//
// This is an implementation detail of Signpost.
func NewOn(setup advice.Setup, remedies map[Code]func() advice.Text, cfg Config) *Board {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	b := &Board{cfg: cfg, setup: setup, remedies: remedies, now: time.Now, present: make(map[Code]Condition)}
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

// Run evaluates the checks periodically until ctx is done, and logs each condition when it starts and when it ends.
func (b *Board) Run(ctx context.Context) error {
	for range wait.Ticks(ctx, checkInterval) {
		b.Report()
	}
	return nil
}

// Report returns the current conditions. The result may be up to a second old.
func (b *Board) Report() Report {
	b.mu.Lock()
	defer b.mu.Unlock()
	if now := b.now(); b.checkedAt.IsZero() || now.Sub(b.checkedAt) >= freshFor {
		b.runChecks(now)
	}
	return ReportOf(slices.AppendSeq(make([]Condition, 0, len(b.present)), maps.Values(b.present)))
}

// ReportOf sorts conditions in place, the most severe first, and returns them as a Report.
//
// This is an implementation detail of Signpost.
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

// runChecks runs all checks and updates b.present. The caller must hold b.mu.
func (b *Board) runChecks(now time.Time) {
	b.checkedAt = now
	for _, check := range b.cfg.Checks {
		detail := check.Look(now)
		c, was := b.present[check.Code]
		switch {
		case detail != "" && !was:
			c = check.Code.Since(now)
			c.Severity = check.severity()
			b.cfg.Logger.Log(context.Background(), levels[c.Severity], "condition begins",
				"code", c.Code, "severity", c.Severity, "detail", detail, "remedy", b.remedy(check.Code))
		case detail == "" && was:
			delete(b.present, check.Code)
			b.cfg.Logger.Info("condition ends", "code", check.Code, "elapsed", now.Sub(c.Since).Round(time.Second))
			continue
		case detail == "":
			continue
		}
		c.Severity, c.Detail = check.severity(), detail
		c.Remedy, c.Commands = b.remedy(check.Code).Unpack()
		b.present[check.Code] = c
	}
}

// severity returns the current severity of the check's condition, which must be present.
func (c Check) severity() Severity {
	if c.Harmless != nil && c.Harmless() {
		return Info
	}
	d, _ := Of(c.Code)
	return d.Severity
}

func (b *Board) remedy(code Code) advice.Text {
	d, _ := Of(code)
	if specific := b.remedies[code]; specific != nil {
		return cmp.Or(specific(), d.advice())
	}
	return d.advice()
}

// levels maps severities to log levels. Info maps to the zero value, slog.LevelInfo.
var levels = map[Severity]slog.Level{Critical: slog.LevelError, Warning: slog.LevelWarn}

// ServeHTTP serves the Report at Path.
func (b *Board) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if b.setup.Joined() {
		b.serve(w, r, b.setup.WithoutPaths())
		return
	}
	b.serve(w, r, advice.Setup{}) // the client knows best how it has reached this admin port
}

func (b *Board) serve(w http.ResponseWriter, r *http.Request, reader advice.Setup) {
	if !api.Method(w, r, http.MethodGet) {
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	said := b.Report()
	if b.cfg.Served != nil {
		said = b.cfg.Served(b.now())
	}
	said.Conditions = slices.Clone(said.Conditions)
	for i := range said.Conditions {
		c := &said.Conditions[i]
		c.Remedy, c.Commands = reader.Complete(c.advice()).Unpack()
	}
	api.JSON(w, http.StatusOK, said)
}

// Beside returns a handler that serves the Board's Report at Path, and passes requests for all other paths to h.
func (b *Board) Beside(h http.Handler) http.Handler {
	mux := http.NewServeMux()
	// This is not the admin port, so suggested commands must name that.
	mux.HandleFunc(Path, func(w http.ResponseWriter, r *http.Request) { b.serve(w, r, b.setup.WithoutPaths()) })
	mux.Handle("/", h)
	return mux
}

// maxReport limits the size of a response. An assigner's report includes the conditions of all its indexers.
const maxReport = 16 << 20

// Ask fetches the Report of the daemon at baseURL. The token is sent unless it is empty. An unsuccessful response
// results in an *api.StatusError.
func Ask(ctx context.Context, hc *http.Client, baseURL, token string) (r Report, err error) {
	s, err := fetch.At(baseURL, hc, token)
	if err == nil {
		_, err = s.Do(ctx, fetch.Ask{Path: Path, Limit: maxReport}, &r)
	}
	return r, err
}

// String formats c as a single line.
func (c Condition) String() string {
	return strings.TrimSpace(fmt.Sprintf("%s (%s): %s", c.Code, c.Severity, c.Detail))
}

var conditionDesc = prometheus.NewDesc("signpost_health_condition",
	"1 while a condition is present, by code and severity. signpost health URL prints its details and the remedy.",
	[]string{"code", "severity"}, nil)

// Describe implements prometheus.Collector. A Board exports one series for each code that it checks.
func (b *Board) Describe(ch chan<- *prometheus.Desc) { ch <- conditionDesc }

// Collect implements prometheus.Collector.
func (b *Board) Collect(ch chan<- prometheus.Metric) {
	present := b.Report().Conditions
	for _, check := range b.cfg.Checks {
		d, _ := Of(check.Code)
		v, severity := 0.0, d.Severity
		if i := slices.IndexFunc(present, func(c Condition) bool { return c.Code == d.Code }); i >= 0 {
			v, severity = 1, present[i].Severity
		}
		ch <- prometheus.MustNewConstMetric(conditionDesc, prometheus.GaugeValue, v, string(d.Code), string(severity))
	}
}

// Alone returns the detail of the GossipAlone condition, or "" if any gossip peer is connected.
//
// This is an implementation detail of Signpost.
func Alone(peers int) string {
	if peers > 0 {
		return ""
	}
	return "no peer on the announce topic"
}
