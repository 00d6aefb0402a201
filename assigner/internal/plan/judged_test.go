package plan

import (
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// judged returns the state that publisher p would have if one indexer were removed from v. The parameter "without" is that indexer's ID. If
// restarts is true, the indexer stays in v, but is treated as unresponsive, as during a restart.
func judged(v View, p, without peer.ID, restarts bool) judge.Judgement {
	var readings []judge.Reading
	for _, ix := range v.Indexers {
		h := ix.held(p)
		if h == nil || ix.ID == without && !restarts || ix.Lost {
			continue
		}
		silent := !ix.Reachable || ix.ID == without
		readings = append(readings, judge.Reading{Indexer: ix.ID, Silent: silent, Frozen: ix.Frozen, PublisherRole: admin.PublisherRole{
			Publisher: p, Role: h.Role, Ranges: h.Ranges, Height: h.Height, Top: h.Top, Unsure: h.Unsure, Mark: h.Mark,
		}})
	}
	return judge.Publisher(readings, v.Unread)
}

// TestSafetyChecksNeverHideContent checks the safety conditions on random views. Content that clients could find must still be found
// after any removal, restart or release that the planner allows.
func TestSafetyChecksNeverHideContent(t *testing.T) {
	r, checked := seeded(t), 0
	for range soak(20_000, 1_000_000) {
		v := randomView(r)
		hides := func(what string, p, without peer.ID, restarts bool) {
			if before := judged(v, p, "", false); before.State.Found() {
				checked++
				if after := judged(v, p, without, restarts); !after.State.Found() {
					t.Fatalf("%s hides content of %s: %+v, before %+v, in %+v", what, p, after, before, v)
				}
			}
		}
		plain := false
		for i := range v.Indexers {
			plain = plain || v.Indexers[i].Plain
		}
		if plain { // skip views with an indexer that lacks the roles API, because such an indexer does not report its content
			continue
		}
		for _, s := range Plan(v) {
			if s.Kind == Release && s.Why != ReasonStale {
				hides("a release by "+s.Indexer.String(), s.Publisher, s.Indexer, false)
			}
		}
		for _, ix := range v.Indexers {
			needing, lacking := setOf(Needing(v, ix.ID)), setOf(newTally(v).lackingCopies(ix.ID, 1, 0))
			for _, h := range ix.Held {
				if !needing[h.Publisher] {
					hides("the removal of "+ix.ID.String(), h.Publisher, ix.ID, false)
				}
				if !lacking[h.Publisher] {
					hides("the restart of "+ix.ID.String(), h.Publisher, ix.ID, true)
				}
			}
		}
	}
	if checked < 100 {
		t.Errorf("only %d cases were checked", checked)
	}
}
