package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/signpost-index/signpost/internal/text"
)

// Problem is one cause of trouble. The pool page, signpost health and the dashboard count problems.
type Problem struct {
	Condition             // the worst of At, since the earliest
	At        []Condition // also those of other codes that follow from it
}

// follows maps a code to the codes that can cause it.
var follows = map[Code][]Code{NoQuorum: {PoolNodeSilent}, BackendDown: {PoolNodeSilent, NoQuorum}}

// Problems puts together the conditions of any daemons that have one cause, the worst first.
func Problems(conditions []Condition) (all []Problem) {
	conditions = ReportOf(slices.Clone(conditions)).Conditions
	slices.SortStableFunc(conditions, func(x, y Condition) int { return len(follows[x.Code]) - len(follows[y.Code]) })
	for _, c := range conditions {
		n := slices.IndexFunc(all, func(p Problem) bool { // indexers are silent for different reasons
			return p.Code == c.Code && (c.Code != PoolNodeSilent || p.Remedy == c.Remedy) || p.Severity != Info && slices.Contains(follows[c.Code], p.Code)
		})
		if n < 0 {
			n, all = len(all), append(all, Problem{Condition: c})
		}
		p := &all[n]
		if p.At = append(p.At, c); c.Severity.rank() > p.Severity.rank() {
			p.Severity = c.Severity
		}
		if !c.Since.IsZero() && c.Since.Before(p.Since) {
			p.Since = c.Since
		}
		if p.Code == c.Code && p.Remedy != c.Remedy {
			p.Remedy = cmp.Or(c.Code.Since(c.Since).Remedy, p.Remedy)
		}
	}
	slices.SortStableFunc(all, func(x, y Problem) int { return worseFirst(x.Condition, y.Condition) })
	return all
}

// Tally counts problems in words: "1 critical, 2 warnings". It is empty if none needs action.
func Tally(problems map[Severity]int) string {
	said := []string{fmt.Sprintf("%d critical", problems[Critical]), text.Count(problems[Warning], "warning")}
	return strings.Join(slices.DeleteFunc(said, func(s string) bool { return s[0] == '0' }), ", ")
}
