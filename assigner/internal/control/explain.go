package control

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/replicas/judge"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// maxListed limits the number of items, such as publishers or events, that a response lists.
const maxListed = 20

// PlannedStep is the API representation of a plan step.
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

// PlanPage is the response to GET /signpost/v1/pool/plan. It lists the steps that the assigner would take now.
type PlanPage struct {
	Time  time.Time
	Steps []PlannedStep
	// Underway lists the dispatched steps whose effect the assigner has not observed yet.
	Underway []PlannedStep
	// Unplaced is the number of publishers that have no owner and that no indexer can accept now.
	Unplaced int
	// Unread is the number of members whose state is still unknown. The assigner waits for them before it assigns new
	// publishers.
	Unread int `json:",omitzero"`
	// Waiting has one sentence for each drain that Steps do not finish. It names a publisher and the cause.
	Waiting []string `json:",omitempty"`
	// Transfers sums up the copies and drops that the indexers have yet to finish.
	Transfers []admin.Transfer `json:",omitempty"`
}

func (ctl *Controller) getPlan(*http.Request) (any, error) {
	now := time.Now()
	v := ctl.Pool.Planner.Peek(now)
	d := plan.Decide(v)
	p := PlanPage{Time: now, Steps: []PlannedStep{}, Underway: []PlannedStep{}, Unplaced: d.Unplaced, Unread: v.Unread}
	p.Transfers = pool.WorkloadOf(d).Transfers
	for _, s := range d.Steps {
		p.Steps = append(p.Steps, planned(s))
	}
	for _, s := range ctl.Pool.Executor.Steps() {
		p.Underway = append(p.Underway, planned(s.Step))
	}
	members := ctl.Pool.Registry.Members(now)
	for _, m := range members {
		if w, waits := d.Waits[m.ID()]; waits {
			cause := ctl.Pool.Planner.DescribeDrain(m.ID(), w, members)
			p.Waiting = append(p.Waiting, fmt.Sprintf("the drain of %s waits for %s", m.Host(), cause))
		} else if content, _ := m.UnassignedContent(); content != "" && m.State == pool.StateDraining {
			p.Waiting = append(p.Waiting, fmt.Sprintf("the drain of %s cannot finish: %s", m.Host(), content))
		}
	}
	slices.SortFunc(p.Underway, func(a, b PlannedStep) int { return cmp.Compare(a.Publisher, b.Publisher) })
	return p, nil
}

// Explanation describes which indexers have a publisher, why, and what the assigner will do next.
type Explanation struct {
	Publisher peer.ID
	// Standing describes whether clients can find all of the publisher's content.
	Standing judge.Judgement
	// Wished is the desired number of owners and of complete replicas. Whole is the actual number of complete replicas.
	Wished, Whole int
	Places        []Place
	// Steps lists what a plan would do now. Waiting explains what prevents further steps.
	Steps   []PlannedStep `json:",omitempty"`
	Waiting string        `json:",omitempty"`
	// Underway lists the dispatched steps whose effect the assigner has not observed yet.
	Underway []PlannedStep  `json:",omitempty"`
	Refused  []pool.Refusal `json:",omitempty"`
	// Events lists the most recent events about the publisher.
	Events []events.Event `json:",omitempty"`
	// Bound are the indexers that the publisher is pinned to.
	Bound []peer.ID `json:",omitempty"`
}

// Place describes one indexer's role and progress for a publisher.
type Place struct {
	Indexer   peer.ID
	State     pool.State
	Role      admin.Role
	Continued peer.ID `json:",omitempty"`
	// Plain is true if the indexer has no roles API and so does not report the fields below.
	Plain   bool      `json:",omitzero"`
	Since   time.Time `json:",omitzero"` // when the indexer got this role
	Mark    string    `json:",omitempty"`
	Height  uint64
	Pending int
	Load    float64 // multihashes per second
	// Reads is true if the indexer reads the chain for all replicas.
	Reads bool `json:",omitzero"`
	// NeverFetched is true if the indexer has tried to fetch the publisher's head, but has never got a valid one.
	// LastError is the cause.
	NeverFetched bool   `json:",omitzero"`
	LastError    string `json:",omitempty"`
}

func (ctl *Controller) getExplain(hr *http.Request) (any, error) {
	r := &request{Request: hr}
	id := r.publisher()
	if r.err != nil {
		return nil, r.err
	}
	x := ctl.Explain(id)
	if len(x.Places) == 0 && x.Waiting == "" && len(x.Steps) == 0 && ctl.Admission(id) == (judge.Admission{}) {
		return nil, fmt.Errorf("%w: no indexer has publisher %s, and no announce from it has arrived", admin.ErrNotFound, id)
	}
	return x, nil
}

// Explain describes a publisher by combining the members' reports (see Controller.Look) with the planner's next steps.
func (ctl *Controller) Explain(id peer.ID) Explanation {
	now := time.Now()
	x, v := ctl.Look(id), ctl.Pool.Planner.Peek(now)
	account := plan.AccountOf(v, id)
	x.Wished, x.Whole, x.Bound = account.Wished, x.Standing.Whole, account.Bound
	x.Waiting = cmp.Or(string(account.Waiting), x.Waiting)
	for _, s := range plan.Decide(v).Steps {
		if s.Publisher == id {
			x.Steps = append(x.Steps, planned(s))
		}
	}
	for _, s := range ctl.Pool.Executor.Steps() {
		if s.Publisher == id {
			x.Underway = append(x.Underway, planned(s.Step))
		}
	}
	x.Refused = ctl.Pool.Executor.Refusals(id, now)
	switch plan.Reason(x.Waiting) {
	case plan.WaitsUnread, plan.WaitsTarget:
		// The publisher is waiting for an indexer, so add the list of unusable indexers to the explanation.
		if silent := ctl.unusableMembers(now); silent != "" {
			x.Waiting += "; " + silent
		}
	}
	return x
}

// Admission returns what the assigner knows about a peer apart from the members' reports.
func (ctl *Controller) Admission(id peer.ID) (a judge.Admission) {
	if ctl.Followed != nil {
		a = ctl.Followed(id)
	}
	a.Denied = ctl.Requests.Policy().Denies(id)
	return a
}

// Look returns the members' reports and the recent events for a publisher. It does not run the planner.
func (ctl *Controller) Look(id peer.ID) Explanation {
	members := ctl.Pool.Registry.Members(time.Now())
	x := Explanation{Publisher: id, Standing: pool.Standing(members, id, ctl.Admission(id))}
	for _, m := range members {
		if m.Facts == nil {
			continue
		}
		r := m.Facts.Role(id)
		if r == nil {
			continue
		}
		x.Places = append(x.Places, Place{
			Indexer: m.ID(), State: m.State, Role: r.Role, Continued: r.Continued,
			Plain: m.Facts.Plain, Since: r.Since, Mark: r.Mark,
			Height: r.Height, Pending: r.Pending,
			Load: r.MultihashesPerSecond, NeverFetched: r.NeverFetched, LastError: r.LastError,
			Reads: m.Up && r.Log != nil && r.Log.Duty == placement.Read,
		})
		if r.NeverFetched {
			x.Waiting = "the publisher's head has not been fetched yet: " + r.LastError
		}
	}
	slices.SortFunc(x.Places, func(a, b Place) int { return cmp.Compare(a.Indexer, b.Indexer) })
	x.Events, _ = ctl.Events.Find(events.Query{Publisher: id, Limit: maxListed})
	return x
}

func (ctl *Controller) getAdvice(*http.Request) (any, error) {
	advice := plan.Advise(ctl.Pool.Planner.Peek(time.Now()))
	if m, ok := ctl.Pool.Registry.Find("", advice.Indexer); ok && advice.Indexer != "" {
		advice.Admin = m.Admin
	}
	return advice, nil
}
