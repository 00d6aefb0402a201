package tracker

import (
	"testing"
	"time"
)

func TestAssignerReportIsEvaluatedOnlyAfterChanges(t *testing.T) {
	now := time.Now()
	report := func(age time.Duration, words string, rough bool) Holdings {
		h := replica("a", now.Add(-age), words)
		h.Rough = rough
		return h
	}
	direct, relayed := report(time.Hour, "p[..]@1", false).sharded(), report(time.Minute, "p[..]@2", true)
	var chosen map[string]Holdings
	round := func(wantHeight uint64) *shards {
		t.Helper()
		chosen = chooseReports(map[string]Holdings{"a": direct}, []Holdings{relayed}, chosen, now)
		if got := chosen["a"].shards.find(relayed.Coverage.Publishers[0].Publisher).Height; got != wantHeight {
			t.Errorf("got height %d, want %d", got, wantHeight)
		}
		return chosen["a"].shards
	}
	first := round(2)
	if round(2) != first {
		t.Error("an unchanged report has new shards")
	}
	relayed = report(time.Minute, "p[..]@3", true)
	round(3)
	direct = report(time.Hour, "p[..]@4", false).sharded()
	round(4)
}
