package health

import (
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/internal/base/advice"
)

// TestProblemsAreGroupedByCause checks that conditions with a common cause count as one problem. This applies when several daemons
// report the same condition, and when one condition leads to others.
func TestProblemsAreGroupedByCause(t *testing.T) {
	of := func(code Code) Condition { return code.Since(time.Now()) }
	starting, refusing := of(PoolNodeSilent), of(PoolNodeSilent)
	starting.Severity, starting.Remedy, refusing.Remedy = Info, "wait", "give it a token"
	otherDisk := of(NoSpace)
	otherDisk.From = "another indexer"
	sameMachine := of(FrontendDown)
	sameMachine.Severity = Info
	for _, c := range []struct {
		conditions   []Condition
		tally, codes string
	}{
		{nil, "", ""},
		{[]Condition{of(GossipAlone)}, "", "gossip-alone"},
		{[]Condition{of(Frozen), of(DiskFilling), of(Frozen), otherDisk}, "1 critical, 2 warnings", "no-space disk-filling frozen"},
		{[]Condition{of(AnnouncesDropped), of(AssignerNoRoom), of(NoSpace), of(Frozen), of(Frozen)}, "1 critical", "frozen"},
		{[]Condition{of(AnnouncesDropped), of(Frozen)}, "2 warnings", "frozen announces-dropped"},
		{[]Condition{of(BackendDown), of(BackendDown), of(PoolNodeSilent)}, "1 warning", "pool-node-silent"},
		{[]Condition{of(BackendDown), of(NoQuorum), of(PoolNodeSilent)}, "1 critical", "pool-node-silent"},
		{[]Condition{of(BackendDown), of(NoQuorum)}, "1 critical", "no-quorum"},
		{[]Condition{of(BackendDown), starting}, "1 warning", "backend-down pool-node-silent"},
		{[]Condition{sameMachine, of(PoolNodeSilent)}, "1 warning", "pool-node-silent"},
		{[]Condition{of(PoolNodeSilent), refusing}, "2 warnings", "pool-node-silent pool-node-silent"},
	} {
		count, told := make(map[Severity]int), 0
		var codes []string
		for _, p := range Problems(c.conditions) {
			count[p.Severity]++
			codes, told = append(codes, string(p.Code)), told+len(p.At)
		}
		if Tally(count) != c.tally || strings.Join(codes, " ") != c.codes || told != len(c.conditions) {
			t.Errorf("%v: %q, %v with %d conditions; want %q, %s", c.conditions, Tally(count), codes, told, c.tally, c.codes)
		}
	}
}

func TestProblemKeepsTheCommandForEachIndexer(t *testing.T) {
	at := func(from string, code Code, command advice.Command) Condition {
		c := Condition{Code: code, From: from}
		c.Remedy, c.Commands = advice.Textf("run %s", command.With(from)).Unpack()
		return c
	}
	problems := Problems([]Condition{
		at("a:1", Frozen, advice.PoolUnfreeze),
		at("b:1", Frozen, advice.PoolUnfreeze),
		{Code: Frozen, From: "c:1", Remedy: "raise --disk-quota"},
		at("d:1", PoolNodeSilent, advice.PoolRemove),
		at("e:1", PoolNodeSilent, advice.PoolRemove),
	})
	if len(problems) != 2 {
		t.Fatalf("got %d problems, want 2", len(problems))
	}
	for i, want := range []string{
		"for a:1, b:1: run signpost pool unfreeze a:1; signpost pool unfreeze b:1; for c:1: raise --disk-quota",
		"run signpost pool remove d:1; signpost pool remove e:1",
	} {
		if got := problems[i].Remedy; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
