// Package monitor derives a pool's health report, its metrics, and the data that the API and the pool page show.
//
// Operators see all of the page's data. Other clients see only the fields that are listed in public.go, which redact.go copies for
// them. The page of the public listener also hides addresses (anonymous.go).
package monitor

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner/internal/charts"
	"github.com/signpost-index/signpost/assigner/internal/control"
	"github.com/signpost-index/signpost/assigner/internal/delivery"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/base/memo"
	"github.com/signpost-index/signpost/internal/cluster/checkin"
	"github.com/signpost-index/signpost/internal/cluster/discovery"
	"github.com/signpost-index/signpost/internal/features/metering"
	"github.com/signpost-index/signpost/internal/features/poolpage"
)

// Config holds the dependencies of Monitor.
type Config struct {
	ID peer.ID // the assigner's ID, if it has one
	*control.Controller
	Charts     *charts.Day
	Frontends  *checkin.Reports
	Assigners  func() []discovery.Assigner // returns this assigner, followed by the others
	Board      *health.Board
	Replicas   *ReplicaWatch
	Announces  *delivery.Table
	Following  func() []admin.Followed // may be nil
	Follows    []string                // see PoolPage.Follows
	FollowsAll bool                    // the pool follows another index, and not only some of its providers
	// Counts requests the head of an indexer's metering report. It may be nil.
	Counts func(ctx context.Context, findURL string) (*metering.Report, error)
}

// Monitor builds and caches the data for the pool page. It is safe for concurrent use.
//
// The page is public and refreshes every two seconds, and frontends poll the assigner too. The cache limits the cost of
// building the data to a tenth of one CPU.
type Monitor struct {
	Config
	// dataCache caches the page data. Its key is the time of the plan preview, so a new preview invalidates it.
	dataCache  memo.Last[time.Time, views]
	anonymous  memo.Last[*poolpage.Pool, *anonymousView] // its key is the public view in dataCache
	next       memo.Last[struct{}, preview]
	largest    largestWatch
	networks   networkWatch
	progress   progressWatch
	publishers publisherWatch
}

// views holds two versions of the page data, one for operators and one for the public.
type views struct{ operator, public *poolpage.Pool }

// preview summarizes what a plan would do now.
type preview struct {
	steps   []poolpage.Steps
	omitted int // number of omitted steps
	advice  plan.Advice
}

// New returns the Monitor for a pool.
func New(cfg Config) *Monitor {
	return &Monitor{
		Config:    cfg,
		dataCache: memo.Last[time.Time, views]{Age: time.Second, Rest: 9},
		anonymous: memo.Last[*poolpage.Pool, *anonymousView]{Age: time.Hour},
		next:      memo.Last[struct{}, preview]{Age: 10 * time.Second, Rest: 100},
	}
}

// following returns the state of the external indexes that the pool keeps up with (see assigner.Config.Follow).
func (mon *Monitor) following() []admin.Followed {
	if mon.Following == nil {
		return nil
	}
	return mon.Following()
}

// Handler returns the handler for the pool page of the admin listener. The page shows operators' requests and the plan
// preview only if access is poolpage.Operate.
func (mon *Monitor) Handler(access poolpage.Access) http.Handler {
	operate := access == poolpage.Operate
	cfg := poolpage.Config{
		Access:    access,
		Pool:      func() *poolpage.Pool { return mon.Page(operate) },
		Publisher: func(id peer.ID) *poolpage.Detail { return mon.publisher(id, operate) },
		Find:      func(text string) ([]poolpage.Publisher, bool) { return mon.find(text, operate) },
		Events:    func(about string) []poolpage.Event { return mon.events(about, operate) },
		Chart:     func(name string) poolpage.Chart { return mon.chart(name, operate) },
		History:   func(id peer.ID) []poolpage.Turn { return mon.history(id, operate) },
	}
	if operate {
		cfg.Largest, cfg.Advice = mon.largestProviders, mon.Setup
	}
	return poolpage.Handler(cfg)
}

// Page returns the page data: the operators' view if operate is true, and the public view otherwise.
func (mon *Monitor) Page(operate bool) *poolpage.Pool {
	if !operate {
		return mon.current().public
	}
	if mon.Active() {
		mon.next.Get(struct{}{}, mon.preview)
	}
	return mon.current().operator
}

// current returns the cached page data, including the most recent preview of the plan.
func (mon *Monitor) current() views {
	next, made := mon.next.Kept()
	return mon.dataCache.Get(made, func(now time.Time) (v views) {
		v.operator, v.public = mon.Make(now)
		v.operator.Planned, v.operator.Next, v.operator.MoreNext = !made.IsZero() && !v.operator.Passive, next.steps, next.omitted
		v.operator.Spare = spareOf(next.advice)
		return v
	})
}

// preview runs the planner without executing its steps.
func (mon *Monitor) preview(now time.Time) (p preview) {
	view := mon.Pool.Planner.Peek(now)
	p.advice = plan.Advise(view)
	groups, steps := make(stepGroups), plan.Decide(view).Steps
	for _, s := range steps {
		groups.Add(s)
	}
	p.steps, p.omitted = groups.Largest(len(steps))
	return p
}

// private reports whether events of a kind are visible only to operators. Such events may contain operators' names,
// their reasons, and file paths.
func private(kind string) bool {
	return kind == control.EventOperator || kind == control.EventOverride || kind == control.EventPoolFile
}

// nameMatcher returns a function that reports whether a name contains the search text. The search text may also be
// abbreviated with an ellipsis, in the way that the page abbreviates peer IDs: 12D3…aB3xY9.
func nameMatcher(text string) func(name string) bool {
	begin, end, isCut := strings.Cut(text, "…")
	return func(name string) bool {
		if isCut {
			return strings.HasPrefix(name, begin) && strings.HasSuffix(name, end)
		}
		return strings.Contains(name, text)
	}
}

// find returns the publishers that match the search text, by their peer ID, their display name, or the name of one of
// their indexers. The publishers that most need attention come first.
func (mon *Monitor) find(text string, operate bool) (found []poolpage.Publisher, more bool) {
	has, called := nameMatcher(text), mon.Page(operate).Called
	s := summarizePublishers(mon.Pool.Registry.Members(time.Now()), mon.Admission, func(id peer.ID, indexer string) bool {
		return has(indexer) || has(id.String()) || strings.Contains(strings.ToLower(called[id]), strings.ToLower(text))
	})
	if !operate {
		s.Worst = publicCopy(s.Worst)
	}
	return s.Worst, len(s.Worst) == WorstShown
}

// events returns the events about the indexers and publishers that match the search text, newest first.
func (mon *Monitor) events(about string, operate bool) (shown []poolpage.Event) {
	has, names := nameMatcher(about), mon.Page(operate).Names
	known := make(map[peer.ID]bool)
	is := func(id peer.ID) bool {
		if _, ok := known[id]; !ok {
			known[id] = id != "" && (has(id.String()) || has(names[id]))
		}
		return known[id]
	}
	all, _ := mon.Events.Find(events.Query{})
	for _, e := range slices.Backward(all) {
		if len(shown) == EventsShown {
			break
		}
		if (operate || !private(e.Kind)) && (is(e.Publisher) || is(e.Indexer) || is(e.From)) {
			shown = append(shown, eventOf(e))
		}
	}
	if !operate {
		return publicCopy(shown)
	}
	return shown
}

func eventOf(e events.Event) poolpage.Event {
	return poolpage.Event{
		Time: e.Time, Kind: e.Kind, Publisher: e.Publisher, Indexer: e.Indexer, From: e.From, Text: e.Text, Error: e.Error,
	}
}

// publisher returns the details of a publisher, or nil if it is unknown.
func (mon *Monitor) publisher(id peer.ID, operate bool) *poolpage.Detail {
	if operate {
		d := detailOf(mon.Explain(id))
		if d != nil {
			alone := len(mon.Pool.Registry.Members(time.Now())) == 1
			d.Explained, d.Actions = true, publisherActions(id, mon.Requests.Current(), alone)
		}
		return d
	}
	x := mon.Look(id)
	x.Events = slices.DeleteFunc(x.Events, func(e events.Event) bool { return private(e.Kind) })
	return publicCopy(detailOf(x))
}

func detailOf(x control.Explanation) *poolpage.Detail {
	if len(x.Places) == 0 && x.Waiting == "" && len(x.Steps) == 0 && len(x.Events) == 0 {
		return nil
	}
	d := &poolpage.Detail{
		ID: x.Publisher, Standing: x.Standing, Wished: x.Wished, Whole: x.Whole, Bound: x.Bound, Waiting: x.Waiting,
		Next: stepsOf(x.Steps), Underway: stepsOf(x.Underway),
	}
	for _, p := range x.Places {
		d.Places = append(d.Places, poolpage.Place{
			Node: p.Indexer, State: string(p.State), Role: string(p.Role), Continued: p.Continued, Since: p.Since,
			Height: p.Height, Lag: p.Pending, Rate: p.Load, LastError: p.LastError,
		})
	}
	for _, r := range x.Refused {
		d.Refused = append(d.Refused, fmt.Sprintf("%s refused it: %s", r.Indexer, r.Why))
	}
	for _, e := range slices.Backward(x.Events) {
		d.Events = append(d.Events, eventOf(e))
	}
	return d
}

func stepsOf(steps []control.PlannedStep) (out []poolpage.Steps) {
	for _, s := range steps {
		out = append(out, poolpage.Steps{Kind: s.Kind, Why: s.Why, On: s.Indexer, From: s.From, Total: 1})
	}
	return out
}

// chart returns the named chart.
func (mon *Monitor) chart(name string, operate bool) poolpage.Chart {
	if !operate {
		return publicCopy(mon.Charts.Of(name))
	}
	return mon.Charts.Of(name)
}

// historyShown limits the length of an indexer's state history on the pool page.
const historyShown = 50

// history returns an indexer's state history, newest first.
func (mon *Monitor) history(id peer.ID, operate bool) (turns []poolpage.Turn) {
	until := time.Time{}
	states, _ := mon.Events.Find(events.Query{States: true, Indexer: id, Limit: historyShown})
	for _, e := range slices.Backward(states) {
		t := poolpage.Turn{Since: e.Time, Until: until, State: string(e.State), By: e.By, Reason: e.Reason}
		t.Why = strings.TrimPrefix(strings.TrimPrefix(e.Text, t.State), ": ")
		turns, until = append(turns, t), e.Time
	}
	if !operate {
		return publicCopy(turns)
	}
	return turns
}
