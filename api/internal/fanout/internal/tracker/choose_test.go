package tracker

import (
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/internal/fanout/internal/tracker/trackertest"
)

func TestAssignerReportIsEvaluatedOnlyAfterChanges(t *testing.T) {
	now := time.Now()
	report := func(age time.Duration, words string, rough bool) Holdings {
		h := replica("a", now.Add(-age), words)
		h.Rough = rough
		return h
	}
	direct, relayed := report(time.Hour, "p:x1", false).sharded(), report(time.Minute, "p:x2", true)
	var chosen map[string]Holdings
	round := func(wantItems uint32) *shards {
		t.Helper()
		chosen = chooseReports(map[string]Holdings{"a": direct}, []Holdings{relayed}, chosen, now)
		if got := chosen["a"].shards.find("p").Log.Segments[trackertest.Segment('x')].Items; got != wantItems {
			t.Errorf("got %d items, want %d", got, wantItems)
		}
		return chosen["a"].shards
	}
	first := round(2)
	if round(2) != first {
		t.Error("an unchanged report has new shards")
	}
	relayed = report(time.Minute, "p:x3", true)
	round(3)
	direct = report(time.Hour, "p:x4", false).sharded()
	round(4)
}
