package monitor

import (
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/content/segment"
)

func TestLaggingCursorIsReported(t *testing.T) {
	member := func(id peer.ID, role segment.Role, applied int) pool.Seen {
		report := segment.Report{Role: role, Segments: map[segment.ID]segment.Holding{{Born: 1}: {Applied: uint32(applied)}}}
		facts := &pool.Facts{ID: id}
		facts.Roles = []*admin.PublisherRole{{Publisher: "publisher", Log: &admin.Log{Report: report}}}
		return pool.Seen{Up: true, Facts: facts}
	}
	for _, test := range []struct {
		name              string
		applied           func(second int) int // of the holder; the owner applies 100 entries per second
		isBehind, isStuck bool
	}{
		{"keeps up", func(second int) int { return 100 * (second - 1) }, false, false},
		{"is slow", func(second int) int { return second }, true, false},
		{"has stopped", func(int) int { return 5 }, true, true},
	} {
		var w cursorWatch
		var behind []laggard
		start := time.Now()
		for second := 1; second < 3*int(behindAfter.Seconds()); second++ {
			members := []pool.Seen{member("owner", segment.Owner, 100*second), member("holder", segment.Holder, test.applied(second))}
			behind = w.update(members, start.Add(time.Duration(second)*time.Second))
		}
		if isBehind := len(behind) > 0; isBehind != test.isBehind || isBehind && (behind[0].stuck != test.isStuck || len(behind) != 1) {
			t.Errorf("a holder that %s: got %+v, want behind %t and stuck %t", test.name, behind, test.isBehind, test.isStuck)
		}
	}
}
