package liveness

import (
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
)

func TestReleasedPublishersThatNeverRespondedDoNotAffectHealth(t *testing.T) {
	t.Parallel()
	w := openWorld(t, t.TempDir(), pollStart)
	w.publish(0)
	for _, id := range []peer.ID{"first", "second", "third"} {
		w.tracker.Assigned(id, 0)
		w.clock = w.clock.Add(time.Second)
		w.tracker.Reached(id, errNoResponse)
	}
	if problem := w.tracker.CheckReachable(w.clock); problem != "" {
		t.Errorf("health: got %q, want no problem", problem)
	}
}

func TestAnotherMembersContactDoesNotHideOwnFailures(t *testing.T) {
	t.Parallel()
	w := openWorld(t, t.TempDir(), pollStart)
	id := w.publish(0)
	w.tracker.Reached(id, nil)
	w.clock = w.clock.Add(time.Second)
	w.tracker.Reached(id, errNoResponse)
	w.clock = w.clock.Add(time.Second)
	w.tracker.ReachedByMember(id)
	if problem := w.tracker.CheckReachable(w.clock); problem == "" {
		t.Error("health: got no problem, want one because the indexer's own attempt has failed")
	}
	w.tracker.Reached(id, nil)
	if problem := w.tracker.CheckReachable(w.clock); problem != "" {
		t.Errorf("health after its own success: got %q, want no problem", problem)
	}
}
