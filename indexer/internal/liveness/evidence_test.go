package liveness

import (
	"context"
	"net/netip"
	"testing"
	"time"

	"github.com/signpost-index/signpost/store"
)

// TestDowntimeExcludesOwnOutage checks that no publisher expires while this node can reach none of them. A dead publisher
// expires once the others respond again.
func TestDowntimeExcludesOwnOutage(t *testing.T) {
	t.Parallel()
	w := openWorld(t, t.TempDir(), pollStart)
	w.dead[w.publish(0)] = true
	w.publish(1)
	w.pass(3 * time.Hour)
	w.down = []string{privateAddr}
	w.pass(100 * time.Hour)
	w.expect(0, store.PhaseActive)
	w.expect(1, store.PhaseActive)

	w.down = nil
	w.pass(12 * time.Hour)
	w.expect(0, store.PhaseRemoved)
	w.expect(1, store.PhaseActive)
}

// localNames is a Resolver that knows only one name, which has a private address.
type localNames struct{}

func (localNames) LookupNetIP(_ context.Context, _, host string) ([]netip.Addr, error) {
	if host != "inside.example.com" {
		return nil, errNoResponse
	}
	return []netip.Addr{netip.MustParseAddr("10.0.0.8")}, nil
}

// TestLocalPublisherIsNoEvidenceForTheUplink takes the uplink down for 30 days, with the default timers. The local publisher that keeps
// responding is evidence only for the other local publisher.
func TestLocalPublisherIsNoEvidenceForTheUplink(t *testing.T) {
	t.Parallel()
	for _, local := range []string{privateAddr, "/dns/localhost/tcp/1/http", "/dns/inside.example.com/tcp/1/http"} {
		w := openWorldWith(t, t.TempDir(), pollStart, Config{Resolver: localNames{}})
		w.publishAt(0, local)
		w.dead[w.publishAt(1, local)] = true
		w.publishAt(2, publicAddr)
		w.dead[w.publishAt(3, publicAddr)] = true
		w.down = []string{publicAddr}
		w.pass(30 * day)
		for n, want := range []store.Phase{store.PhaseActive, store.PhaseRemoved, store.PhaseActive, store.PhaseActive} {
			w.expect(n, want)
		}
		if w.tracker.CheckReachable(w.clock) == "" {
			t.Errorf("with a local publisher at %s, the health check passes although the uplink is down", local)
		}

		w.down = nil
		w.pass(7 * day)
		w.expect(3, store.PhaseActive)
		w.pass(9 * day)
		w.expect(2, store.PhaseActive)
		w.expect(3, store.PhaseRemoved)
	}
}

// TestPublishersExpireAfterMostHaveLeft checks that one responding publisher is enough evidence, and that health then recovers.
func TestPublishersExpireAfterMostHaveLeft(t *testing.T) {
	t.Parallel()
	const departed = 20
	w := openWorld(t, t.TempDir(), pollStart)
	for n := range departed {
		w.dead[w.publish(n)] = true
	}
	w.publish(departed)
	w.pass(8 * time.Hour)
	for n := range departed {
		w.expect(n, store.PhaseRemoved)
	}
	w.expect(departed, store.PhaseActive)
	if problem := w.tracker.CheckReachable(w.clock); problem != "" {
		t.Errorf("the health check fails: %s", problem)
	}
}

// TestDowntimeCountsBetweenPollsOfOtherPublishers checks that a dead publisher's downtime keeps accumulating, although the reachable
// publishers are polled far less often.
func TestDowntimeCountsBetweenPollsOfOtherPublishers(t *testing.T) {
	t.Parallel()
	cfg := hourly
	cfg.Retry, cfg.DeactivateAfter, cfg.RemoveAfter = time.Minute, -1, -1
	w := openWorldWith(t, t.TempDir(), pollStart, Config{Polling: cfg})
	dead := w.publish(0)
	w.dead[dead] = true
	w.publish(1)
	const minutes = 5 * 60
	for range minutes {
		w.clock = w.clock.Add(time.Minute)
		w.settle()
	}
	if st := w.state(dead); st.Silent < (minutes-5)*time.Minute {
		t.Errorf("after %d minutes, the silence is %v", minutes, st.Silent)
	}
}

// TestPublishersOfOtherMembersAreEvidence uses a member whose only publisher is dead.
func TestPublishersOfOtherMembersAreEvidence(t *testing.T) {
	t.Parallel()
	others := fakePool{}
	w := openWorldWith(t, t.TempDir(), pollStart, Config{Polling: hourly, Pool: others})
	w.dead[w.publish(0)] = true
	w.pass(12 * time.Hour)
	w.expect(0, store.PhaseActive)

	others[publisherID(1)] = privateAddr
	w.pass(5 * time.Hour)
	w.expect(0, store.PhaseInactive)
}
