package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
)

// Problem is a group of conditions that have the same root cause. The pool page, the signpost health command and the
// dashboard count problems instead of individual conditions.
//
// This is an implementation detail of Signpost.
type Problem struct {
	// Condition is the root cause. Its Severity is the highest in the group, and its Since is the earliest.
	Condition
	// At lists all conditions in the group: each report of the root cause, and the conditions that result from it.
	At []Condition
}

// possibleCauses lists, for each code, the codes that can cause it. It must not contain a cycle.
var possibleCauses = map[Code][]Code{
	NoQuorum:         {PoolNodeSilent},
	BackendDown:      {PoolNodeSilent, NoQuorum},
	BackendFailing:   {PoolNodeSilent, NoQuorum, BackendDown, Overloaded},
	LookupsFailing:   {PoolNodeSilent, NoQuorum, BackendDown, BackendFailing, Overloaded},
	AssignerSilent:   {AssignerDown},
	NoSpace:          {Frozen},
	AssignerNoRoom:   {Frozen, PoolNodeSilent},
	AnnouncesDropped: {AssignerNoRoom},
	UnderReplicated:  {Frozen, PoolNodeSilent, AssignerNoRoom},
	ReplicaBehind:    {PoolNodeSilent, PublishersUnreachable},
	ZoneAtRisk:       {Frozen, PoolNodeSilent},
	FollowBehind:     {AssignerNoRoom},
	DrainStuck:       {AssignerNoRoom},
}

// sharesMachine lists the codes to which an assigner gives the severity Info if their daemon runs on the machine of a silent indexer.
var sharesMachine = []Code{FrontendDown, AssignerDown, AssignerSilent}

// depth returns the length of the longest chain of causes that leads to code.
func depth(code Code) int {
	longest := 0
	for _, cause := range possibleCauses[code] {
		longest = max(longest, 1+depth(cause))
	}
	return longest
}

// includes reports whether the condition c belongs to the problem. It does if c has the same code as the root cause, or
// if one of the problem's conditions can cause c.
func (p Problem) includes(c Condition) bool {
	if p.Code == c.Code {
		// A different remedy implies a different cause.
		return c.Code != PoolNodeSilent || advice.Shape(p.advice()) == advice.Shape(c.advice())
	}
	if p.Severity == Info && c.Severity != Info {
		return false
	}
	if c.Severity == Info && slices.Contains(sharesMachine, c.Code) {
		return p.Code == PoolNodeSilent
	}
	return slices.ContainsFunc(p.At, func(cause Condition) bool {
		if c.Code == NoSpace && c.From != cause.From { // the two conditions concern different indexers
			return false
		}
		return slices.Contains(possibleCauses[c.Code], cause.Code)
	})
}

// Problems groups the conditions of any number of daemons by cause, and returns the worst problem first.
//
// This is an implementation detail of Signpost.
func Problems(conditions []Condition) (all []Problem) {
	conditions = ReportOf(slices.Clone(conditions)).Conditions
	slices.SortStableFunc(conditions, func(x, y Condition) int { return depth(x.Code) - depth(y.Code) })
	for _, c := range conditions {
		n := slices.IndexFunc(all, func(p Problem) bool { return p.includes(c) })
		if n < 0 {
			n = len(all)
			all = append(all, Problem{Condition: c})
		}
		p := &all[n]
		p.At = append(p.At, c)
		if c.Severity.rank() > p.Severity.rank() {
			p.Severity = c.Severity
		}
		if !c.Since.IsZero() && c.Since.Before(p.Since) {
			p.Since = c.Since
		}
	}
	for i := range all {
		all[i].Remedy, all[i].Commands = all[i].combinedRemedy().Unpack()
	}
	slices.SortStableFunc(all, func(x, y Problem) int { return worseFirst(x.Condition, y.Condition) })
	return all
}

// maxNamedDaemons limits the number of daemons that a combined remedy names for each piece of advice.
const maxNamedDaemons = 3

// combinedRemedy returns one remedy for the most severe reports of the root cause. If they need different things, it says which daemon
// needs what.
func (p Problem) combinedRemedy() advice.Text {
	var shapes []string
	remedies, daemons := make(map[string][]advice.Text), make(map[string][]string) // by shape
	for _, c := range p.At {
		if c.Code != p.Code || c.Severity != p.At[0].Severity {
			continue
		}
		shape := advice.Shape(c.advice())
		if remedies[shape] == nil {
			shapes = append(shapes, shape)
		}
		remedies[shape] = append(remedies[shape], c.advice())
		daemons[shape] = append(daemons[shape], cmp.Or(c.From, "the assigner"))
	}
	if len(shapes) == 1 {
		return advice.Merge(remedies[shapes[0]])
	}
	var clauses []advice.Text
	for _, shape := range shapes {
		named := text.Some(daemons[shape], maxNamedDaemons, ", ")
		clauses = append(clauses, advice.Textf("for %s: %s", named, advice.Merge(remedies[shape])))
	}
	return advice.Concat("; ", clauses...)
}

// Tally formats the number of problems of each severity, as in "1 critical, 2 warnings". It returns "" if no problem
// needs action.
//
// This is an implementation detail of Signpost.
func Tally(problems map[Severity]int) string {
	said := []string{fmt.Sprintf("%d critical", problems[Critical]), text.Count(problems[Warning], "warning")}
	return strings.Join(slices.DeleteFunc(said, func(s string) bool { return s[0] == '0' }), ", ")
}
