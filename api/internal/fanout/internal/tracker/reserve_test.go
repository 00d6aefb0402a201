package tracker

import (
	"slices"
	"testing"
	"time"

	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

func TestFullReplicaAnswersAlone(t *testing.T) {
	for _, tc := range []struct {
		name     string
		replicas int
		change   func(own, other *Holdings)
		want     bool
	}{
		{"another is down", 3, func(_, other *Holdings) { other.silent = true }, true},
		{"another has restarted", 3, func(_, other *Holdings) { other.process = "new" }, true},
		{"fewer replicas than members", 2, func(_, _ *Holdings) {}, false},
		{"it has restarted", 3, func(own, _ *Holdings) { own.process = "new" }, false},
		{"it is damaged", 3, func(own, _ *Holdings) { own.Coverage.Damaged = true }, false},
		{"it lacks a publisher", 3, func(own, _ *Holdings) { own.Coverage.Publishers = nil }, false},
		{"another has a denylist", 3, func(_, other *Holdings) { other.Coverage.Rules = "other" }, false},
		{"another reports no rules", 3, func(_, other *Holdings) { other.Coverage.Rules = "" }, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			now := time.Now()
			var members []*Member
			var reports []Holdings
			for _, name := range []string{"a", "b", "c"} {
				members = append(members, &Member{Name: name, Liveness: new(Liveness)})
				h := replica(name, now, "p:x5")
				h.Coverage.Replicas, h.Coverage.Rules = tc.replicas, "rules"
				reports = append(reports, h)
			}
			before := NewReports(reports).Evaluate(members, new(Coverage), now.Add(-holdings.ReportedAfter))
			tc.change(&reports[0], &reports[2])
			got := NewReports(reports).Evaluate(members, before, now).ReplacedBy("a", members, now)
			if slices.Equal(got, Reserve{"b", "c"}) != tc.want {
				t.Errorf("a replaces %v; want it to replace both others: %t", got, tc.want)
			}
		})
	}
}
