package operators

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/judge"
	"github.com/signpost-index/signpost/internal/text"
)

// maxNamed is how many publishers, or events about one, an answer names.
const maxNamed = 20

// PlannedStep is a step of a plan as the API shows it.
type PlannedStep struct {
	Kind      string
	Publisher peer.ID
	Indexer   peer.ID
	From      peer.ID `json:",omitempty"`
	Why       string
}

func planned(s plan.Step) PlannedStep {
	return PlannedStep{s.Kind.String(), s.Publisher, s.Indexer, s.From, string(s.Why)}
}

// PlanPage is the answer of GET /signpost/v1/pool/plan: what the assigner would do
// now.
type PlanPage struct {
	Time  time.Time
	Steps []PlannedStep
	// Underway are the steps begun whose effect the assigner has not seen yet.
	Underway []PlannedStep
	// Unplaced are the publishers without an owner, which no indexer can take now.
	Unplaced int
	// Unread are the members that the assigner waits for before it assigns new
	// publishers.
	Unread int `json:",omitzero"`
}

func (o *Operators) askPlan(*http.Request) (any, error) {
	now := time.Now()
	v := o.Pool.Peek(now)
	d := plan.Decide(v)
	p := PlanPage{Time: now, Steps: []PlannedStep{}, Underway: []PlannedStep{}, Unplaced: d.Unplaced, Unread: v.Unread}
	for _, s := range d.Steps {
		p.Steps = append(p.Steps, planned(s))
	}
	for _, s := range o.Pool.Steps() {
		p.Underway = append(p.Underway, planned(s.Step))
	}
	slices.SortFunc(p.Underway, func(a, b PlannedStep) int { return cmp.Compare(a.Publisher, b.Publisher) })
	return p, nil
}

// Explanation says which indexers have a publisher, why, and what the assigner does
// next.
type Explanation struct {
	Publisher peer.ID
	// Standing says whether clients find all of its content.
	Standing judge.Judgement
	// Wished is how many owners and whole copies the publisher should have. Whole is
	// how many whole copies there are, or -1 if an indexer without the roles API has a
	// part.
	Wished, Whole int
	Places        []Place
	// Steps are what a plan would do now; Waiting says why it does no more.
	Steps   []PlannedStep `json:",omitempty"`
	Waiting string        `json:",omitempty"`
	// Underway are the steps begun whose effect the assigner has not seen yet.
	Underway []PlannedStep  `json:",omitempty"`
	Refused  []pool.Refusal `json:",omitempty"`
	// Events are the last events about the publisher.
	Events []events.Event `json:",omitempty"`
	// Bound are the indexers that the publisher is pinned to.
	Bound []peer.ID `json:",omitempty"`
}

// Place is what one indexer is to a publisher.
type Place struct {
	Indexer   peer.ID
	State     pool.State
	Role      admin.Role
	Continued peer.ID `json:",omitempty"`
	// Plain is true if the indexer has no roles API: what follows is not known of it.
	Plain   bool `json:",omitzero"`
	Ranges  []admin.Range
	Since   time.Time `json:",omitzero"` // of the role
	Mark    string    `json:",omitempty"`
	Height  uint64
	Pending int
	Filling bool    `json:",omitzero"`
	Load    float64 // multihashes a second
	// NeverFetched: the indexer tried it and never got a valid head; LastError says why.
	NeverFetched bool   `json:",omitzero"`
	LastError    string `json:",omitempty"`
}

// Explain is plan.Plan for one publisher, in words.
func Explain(v plan.View, p peer.ID) Explanation {
	is := plan.AccountOf(v, p)
	x := Explanation{Publisher: p, Wished: is.Wished, Whole: is.Whole, Bound: is.Bound, Waiting: string(is.Waiting)}
	for _, ix := range v.Indexers {
		if n := slices.IndexFunc(ix.Held, func(h plan.Held) bool { return h.Publisher == p }); n >= 0 {
			h := ix.Held[n]
			x.Places = append(x.Places, Place{
				Indexer: ix.ID, State: stateOf(ix), Role: h.Role, Continued: h.Continued, Plain: ix.Plain,
				Ranges: h.Ranges, Height: h.Height, Filling: h.Filling, Load: h.Load,
			})
		}
	}
	slices.SortFunc(x.Places, func(a, b Place) int { return cmp.Compare(a.Indexer, b.Indexer) })
	for _, s := range plan.Plan(v) {
		if s.Publisher == p {
			x.Steps = append(x.Steps, planned(s))
		}
	}
	return x
}

func stateOf(ix plan.Indexer) pool.State {
	switch {
	case ix.Lost:
		return pool.StateLost
	case ix.Crashing:
		return pool.StateCrashing
	case ix.Resting:
		return pool.StateResting
	case !ix.Reachable:
		return pool.StateDown
	case ix.Draining:
		return pool.StateDraining
	case ix.Frozen:
		return pool.StateFrozen
	case ix.Standby:
		return pool.StateStandby
	}
	return pool.StateActive
}

func (o *Operators) askExplain(hr *http.Request) (any, error) {
	r := &request{Request: hr}
	id := r.publisher()
	if r.err != nil {
		return nil, r.err
	}
	x := o.Explain(id)
	if len(x.Places) == 0 && x.Waiting == "" && len(x.Steps) == 0 {
		return nil, fmt.Errorf("%w: no indexer has publisher %s, and no announce of it has come", admin.ErrNotFound, id)
	}
	return x, nil
}

// Explain is Look, together with what a plan says of the publisher.
func (o *Operators) Explain(id peer.ID) Explanation {
	now := time.Now()
	x, seen := Explain(o.Pool.Peek(now), id), o.Look(id)
	x.Standing, x.Places, x.Events = seen.Standing, seen.Places, seen.Events
	x.Waiting = cmp.Or(x.Waiting, seen.Waiting)
	if x.Whole >= 0 {
		x.Whole = x.Standing.Whole
	}
	for _, s := range o.Pool.Steps() {
		if s.Publisher == id {
			x.Underway = append(x.Underway, planned(s.Step))
		}
	}
	x.Refused = o.Pool.Refusals(id, now)
	switch plan.Reason(x.Waiting) {
	case plan.WaitsUnread, plan.WaitsSource, plan.WaitsTarget, plan.WaitsOwner: // for an indexer
		if silent := o.silent(now); silent != "" {
			x.Waiting += "; " + silent
		}
	}
	return x
}

// Look is what the members say of a publisher, and what happened.
func (o *Operators) Look(id peer.ID) Explanation {
	members := o.Pool.Members(time.Now())
	x := Explanation{Publisher: id, Standing: pool.Standing(members, id)}
	for _, m := range members {
		if m.Facts == nil {
			continue
		}
		r := m.Facts.Role(id)
		if r == nil {
			continue
		}
		x.Places = append(x.Places, Place{
			Indexer: m.ID(), State: m.State, Role: r.Role, Continued: r.Continued, Plain: m.Facts.Plain, Ranges: r.Ranges, Since: r.Since, Mark: r.Mark,
			Height: r.Height, Pending: r.Pending, Filling: r.Filling, Load: r.MultihashesPerSecond, NeverFetched: r.NeverFetched, LastError: r.LastError,
		})
		if r.NeverFetched {
			x.Waiting = "its head could not be fetched yet: " + r.LastError
		}
	}
	slices.SortFunc(x.Places, func(a, b Place) int { return cmp.Compare(a.Indexer, b.Indexer) })
	x.Events, _ = o.Events.Find(events.Query{Publisher: id, Limit: maxNamed})
	return x
}

// clean has surplus freed, by steps of the plans to come.
func (o *Operators) clean(r *request) (Done, error) {
	dry := r.yes("dry-run", true)
	if r.err != nil {
		return Done{}, r.err
	}
	steps := plan.Surplus(o.Pool.Peek(time.Now()))
	if !dry {
		o.Pool.Clean()
		return Done{Text: fmt.Sprintf("%d parts of chains are freed that others hold too", len(steps))}, nil
	}
	var names []string
	for _, s := range steps {
		names = append(names, fmt.Sprintf("%s on %s", s.Publisher, s.Indexer))
	}
	said := fmt.Sprintf("%d parts of chains would be freed: %s", len(steps), text.Some(names, maxNamed, ", "))
	return Done{DryRun: true, Text: strings.TrimSuffix(said, ": ")}, nil
}

func (o *Operators) askAdvice(*http.Request) (any, error) {
	advice := plan.Advise(o.Pool.Peek(time.Now()))
	if m, ok := o.Pool.Find("", advice.Indexer); ok && advice.Indexer != "" {
		advice.Admin = m.Admin
	}
	return advice, nil
}

// silentNamed is how many indexers a condition names.
const silentNamed = 5

// Checks are the health conditions of the pool.
func (o *Operators) Checks() []health.Check {
	return []health.Check{
		{Code: health.PoolNodeSilent, Look: o.silent},
		{Code: health.PoolFileStale, Look: o.Roster.Stale},
		{Code: health.AssignerNoRoom, Look: o.noRoom},
		{Code: health.PoolMapFailed, Look: o.Pool.WriteFailures},
		{Code: health.DrainStuck, Look: o.stuck},
	}
}

// silent says in words which members cannot be read, or only between two crashes.
// Those that are still starting are left out.
func (o *Operators) silent(now time.Time) string {
	var names []string
	broken := []pool.State{pool.StateCrashing, pool.StateLost, pool.StateStandalone, pool.StateRefusing}
	for _, s := range o.Pool.Members(now) {
		if slices.Contains(broken, s.State) || !s.Joins && (s.State == pool.StateDown || s.State == pool.StateUnknown) {
			names = append(names, s.Trouble())
		}
	}
	return text.Some(names, silentNamed, "; ")
}

// noRoom counts the publishers that no indexer can accept, and gives the states of the indexers. It names pinned
// publishers, because adding an indexer does not help them.
func (o *Operators) noRoom(now time.Time) string {
	last := o.Pool.Outcome()
	if last.Unplaced == 0 {
		return ""
	}
	members := o.Pool.Members(now)
	states := text.Tally(members, func(s pool.Seen) string { return string(s.State) })
	said := []string{fmt.Sprintf("%s, such as %s", text.Count(last.Unplaced, "publisher"), last.Homeless[0])}
	said = append(said, "indexers: "+cmp.Or(states, "none"))
	for _, id := range last.Homeless {
		pins := o.Requests.Current().PinnedTo(id)
		var pinned []string
		for _, s := range members {
			if slices.Contains(s.Preset, id) || slices.Contains(pins, s.ID()) {
				pinned = append(pinned, s.Name()+" is "+string(s.State))
			}
		}
		if len(pinned) > 0 {
			said = append(said, fmt.Sprintf("%s is pinned, and %s: unpin it with signpost pool assign %[1]s", id, strings.Join(pinned, ", ")))
		}
	}
	return strings.Join(said, "; ")
}

// stuck describes the drains that cannot finish.
func (o *Operators) stuck(now time.Time) string {
	for _, m := range o.Pool.Members(now) {
		if content := m.UnassignedContent(); content != "" && m.State == pool.StateDraining && m.Publishers() == 0 {
			return fmt.Sprintf("indexer %s: %s", m.Name(), content)
		}
	}
	publishers, some, drains := 0, "", o.Pool.Outcome().Stuck
	for id, n := range drains {
		publishers += n
		some = max(some, id.String())
	}
	if publishers == 0 {
		return ""
	}
	return fmt.Sprintf("%s at %s, such as %s", text.Count(publishers, "publisher"), text.Count(len(drains), "indexer"), some)
}
