// Package pages has what the API and the pool page show of a pool: to operators all of it, and
// to strangers what public.go lists.
package pages

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner/internal/announces"
	"github.com/signpost-index/signpost/assigner/internal/charts"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/operators"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/assigner/page"
	"github.com/signpost-index/signpost/internal/assigners"
	"github.com/signpost-index/signpost/internal/frontends"
	"github.com/signpost-index/signpost/internal/memo"
)

// Config of Pages.
type Config struct {
	ID peer.ID // the assigner's, if it has one
	*operators.Operators
	Charts    *charts.Day
	Frontends *frontends.Reports
	Assigners func() []assigners.Assigner // returns this assigner, followed by the others
	Board     *health.Board
	Replicas  *ReplicaWatch
	Announces *announces.Table
}

// Pages makes the pool page, and keeps what it was last made from: the page is public, and
// asks every two seconds, and frontends ask too. That takes a tenth of a processor at most. It is safe for concurrent use.
type Pages struct {
	Config
	data memo.Last[time.Time, views] // by when next was made
	next memo.Last[struct{}, preview]
}

// views are the data of the pool page, for operators and for strangers.
type views struct{ full, open *page.Pool }

// preview is what a plan would do.
type preview struct {
	steps  []page.Steps
	more   int // steps that are left out
	advice plan.Advice
}

// New returns the pages of a pool.
func New(cfg Config) *Pages {
	return &Pages{
		Config: cfg,
		data:   memo.Last[time.Time, views]{Age: time.Second, Rest: 9},
		next:   memo.Last[struct{}, preview]{Age: 10 * time.Second, Rest: 100},
	}
}

// Handler serves the pool page. Only with page.Operate it has what operators asked for,
// and what a plan would do.
func (ps *Pages) Handler(access page.Access) http.Handler {
	operate := access == page.Operate
	return page.Handler(page.Config{
		Access:    access,
		Pool:      func() *page.Pool { return ps.Page(operate) },
		Publisher: func(id peer.ID) *page.Detail { return ps.publisher(id, operate) },
		Find:      func(text string) ([]page.Publisher, bool) { return ps.find(text, operate) },
		Events:    func(about string) []page.Event { return ps.events(about, operate) },
		Chart:     ps.Charts.Of,
		History:   func(id peer.ID) []page.Turn { return ps.turns(id, operate) },
	})
}

// Page is the pool as its page shows it to operators or to strangers.
func (ps *Pages) Page(operate bool) *page.Pool {
	if !operate {
		return ps.current().open
	}
	if ps.Active() {
		ps.next.Get(struct{}{}, ps.preview)
	}
	return ps.current().full
}

// current are the views, with the last preview.
func (ps *Pages) current() views {
	next, made := ps.next.Kept()
	return ps.data.Get(made, func(now time.Time) (v views) {
		v.full, v.open = ps.Make(now)
		v.full.Planned, v.full.Next, v.full.MoreNext = !made.IsZero() && !v.full.Passive, next.steps, next.more
		v.full.Spare = spareOf(next.advice)
		return v
	})
}

// preview finds out what moves next.
func (ps *Pages) preview(now time.Time) (p preview) {
	view := ps.Pool.Peek(now)
	p.advice = plan.Advise(view)
	groups, steps := make(stepGroups), plan.Plan(view)
	for _, s := range steps {
		groups.Add(s)
	}
	p.steps, p.more = groups.Largest(len(steps))
	return p
}

// private tells whether events of a kind are for operators only: these may name operators, their
// reasons, and files.
func private(kind string) bool {
	return kind == operators.EventOperator || kind == operators.EventOverride || kind == operators.EventPoolFile
}

// part reports whether names have a text in them. The text may be cut in the middle, as
// the page cuts peer IDs: 12D3…aB3xY9.
func part(text string) func(name string) bool {
	begin, end, isCut := strings.Cut(text, "…")
	return func(name string) bool {
		if isCut {
			return strings.HasPrefix(name, begin) && strings.HasSuffix(name, end)
		}
		return strings.Contains(name, text)
	}
}

// find has the publishers with a text in their peer ID or name, or in the name of an indexer that has
// them: those that need a look first.
func (ps *Pages) find(text string, operate bool) (found []page.Publisher, more bool) {
	has, called := part(text), ps.Page(operate).Called
	s := stand(ps.Pool.Members(time.Now()), func(id peer.ID, indexer string) bool {
		return has(indexer) || has(id.String()) || strings.Contains(strings.ToLower(called[id]), strings.ToLower(text))
	})
	return s.Worst, len(s.Worst) == WorstShown
}

// events are those about indexers or publishers with a text in their name or peer ID, the
// newest first.
func (ps *Pages) events(about string, operate bool) (shown []page.Event) {
	has, names := part(about), ps.Page(operate).Names
	known := make(map[peer.ID]bool)
	is := func(id peer.ID) bool {
		if _, ok := known[id]; !ok {
			known[id] = id != "" && (has(id.String()) || has(names[id]))
		}
		return known[id]
	}
	all, _ := ps.Events.Find(events.Query{})
	for _, e := range slices.Backward(all) {
		if len(shown) == EventsShown {
			break
		}
		if (operate || !private(e.Kind)) && (is(e.Publisher) || is(e.Indexer) || is(e.From)) {
			shown = append(shown, eventOf(e))
		}
	}
	return shown
}

func eventOf(e events.Event) page.Event {
	return page.Event{Time: e.Time, Kind: e.Kind, Publisher: e.Publisher, Indexer: e.Indexer, From: e.From, Text: e.Text, Error: e.Error}
}

// publisher is what is known of a publisher, or nil.
func (ps *Pages) publisher(id peer.ID, operate bool) *page.Detail {
	if operate {
		d := detailOf(ps.Explain(id))
		if d != nil {
			d.Explained, d.Actions = true, publisherActions(id, ps.Requests.Current())
		}
		return d
	}
	x := ps.Look(id)
	x.Events = slices.DeleteFunc(x.Events, func(e events.Event) bool { return private(e.Kind) })
	d := detailOf(x)
	if d != nil {
		*d = forStrangers(*d)
	}
	return d
}

func detailOf(x operators.Explanation) *page.Detail {
	if len(x.Places) == 0 && x.Waiting == "" && len(x.Steps) == 0 && len(x.Events) == 0 {
		return nil
	}
	d := &page.Detail{
		ID: x.Publisher, Standing: x.Standing, Wished: x.Wished, Whole: x.Whole, Bound: x.Bound, Waiting: x.Waiting,
		Next: stepsOf(x.Steps), Underway: stepsOf(x.Underway),
	}
	for _, p := range x.Places {
		d.Places = append(d.Places, page.Place{
			Node: p.Indexer, State: string(p.State), Role: string(p.Role), Continued: p.Continued, Since: p.Since,
			Height: p.Height, Lag: p.Pending, Filling: p.Filling, Rate: p.Load, LastError: p.LastError,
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

func stepsOf(steps []operators.PlannedStep) (out []page.Steps) {
	for _, s := range steps {
		out = append(out, page.Steps{Kind: s.Kind, Why: s.Why, On: s.Indexer, From: s.From, Total: 1})
	}
	return out
}

// turnsShown is how many states of an indexer the pool page shows.
const turnsShown = 50

// turns are the states that an indexer was in, the newest first.
func (ps *Pages) turns(id peer.ID, operate bool) (turns []page.Turn) {
	until := time.Time{}
	states, _ := ps.Events.Find(events.Query{States: true, Indexer: id, Limit: turnsShown})
	for _, e := range slices.Backward(states) {
		t := page.Turn{Since: e.Time, Until: until, State: string(e.State), By: e.By, Reason: e.Reason}
		t.Why = strings.TrimPrefix(strings.TrimPrefix(e.Text, t.State), ": ")
		turns, until = append(turns, t), e.Time
	}
	if !operate {
		return forStrangers(turns)
	}
	return turns
}
