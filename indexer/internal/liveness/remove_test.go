package liveness

import (
	"errors"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/store"
)

// openMember returns the world of a member of a pool. Publisher 0 is dead, and publisher 1 responds.
func openMember(t *testing.T, cfg PollConfig) (w *world, dead peer.ID) {
	t.Helper()
	w = openWorldWith(t, t.TempDir(), pollStart, Config{Polling: cfg, Pool: fakePool{}})
	dead = w.publish(0)
	w.dead[dead] = true
	w.publish(1)
	return w, dead
}

// vote returns the member's vote on a publisher, and the request that would end its current role.
func (w *world) vote(id peer.ID) (string, roleops.Forget) {
	w.t.Helper()
	role, _, err := w.store.RoleState(id)
	if err != nil {
		w.t.Fatal(err)
	}
	return w.tracker.Vote(role), roleops.Forget{Publisher: id, Since: role.Time}
}

func TestMemberOnlyHidesUntilThePoolDecides(t *testing.T) {
	t.Parallel()
	w, dead := openMember(t, hourly)
	w.pass(6 * time.Hour)
	vote, request := w.vote(dead)
	if err := w.tracker.RemoveExpired(request); vote != "" || !errors.Is(err, ErrNotExpired) {
		t.Fatalf("before the publisher has expired, the vote is %q and a request results in %v", vote, err)
	}

	w.pass(100 * time.Hour)
	w.expect(0, store.PhaseInactive)
	if vote, _ := w.vote(dead); vote != roleops.ExpiryDue {
		t.Fatalf("the vote is %q, want %q", vote, roleops.ExpiryDue)
	}
	for range 2 {
		if err := w.tracker.RemoveExpired(request); err != nil {
			t.Fatal(err)
		}
	}
	w.expect(0, store.PhaseRemoved)
	if _, keeps := w.store.Assignment(dead); keeps {
		t.Error("the member still has a role for the forgotten publisher")
	}
}

func TestMemberWithdrawsItsVote(t *testing.T) {
	t.Parallel()
	for name, event := range map[string]func(w *world, id peer.ID){
		"the publisher responds":  func(w *world, id peer.ID) { w.tracker.Reached(id, nil) },
		"the publisher announces": func(w *world, id peer.ID) { w.tracker.Announced(peer.AddrInfo{ID: id}) },
		"the publisher is denied": func(w *world, id peer.ID) { w.denied[id] = true },
	} {
		w, dead := openMember(t, hourly)
		w.pass(12 * time.Hour)
		_, request := w.vote(dead)
		event(w, dead)
		if err := w.tracker.RemoveExpired(request); !errors.Is(err, ErrNotExpired) || !w.found(0) {
			t.Errorf("%s: the request results in %v, and the content is stored: %v", name, err, w.found(0))
		}
	}
}

func TestMemberWithoutRemovalNeverVotes(t *testing.T) {
	t.Parallel()
	cfg := hourly
	cfg.RemoveAfter = -1
	w, dead := openMember(t, cfg)
	w.pass(100 * time.Hour)
	if vote, _ := w.vote(dead); vote != "" {
		t.Errorf("the vote is %q, want none", vote)
	}
}

// TestLateRequestDoesNotEndALaterRole delivers a request again after the publisher has got a new role, which would expire too.
func TestLateRequestDoesNotEndALaterRole(t *testing.T) {
	t.Parallel()
	w, dead := openMember(t, hourly)
	w.pass(12 * time.Hour)
	_, request := w.vote(dead)
	if err := w.tracker.RemoveExpired(request); err != nil {
		t.Fatal(err)
	}
	w.pass(time.Hour)
	w.assign(dead, 12*time.Hour)
	if vote, _ := w.vote(dead); vote != roleops.ExpiryDue || !w.tracker.IsInactive(dead) {
		t.Fatalf("the new role has not inherited the silence: the vote is %q, and the state %+v", vote, w.state(dead))
	}
	if err := w.tracker.RemoveExpired(request); !errors.Is(err, ErrNotExpired) {
		t.Errorf("the old request results in %v, want %v", err, ErrNotExpired)
	}
}

func TestMemberReportsAForgottenPublisherThatResponds(t *testing.T) {
	t.Parallel()
	w, dead := openMember(t, hourly)
	w.pass(12 * time.Hour)
	_, request := w.vote(dead)
	if err := w.tracker.RemoveExpired(request); err != nil {
		t.Fatal(err)
	}
	w.pass(50 * time.Hour)
	if returned := w.tracker.Returned(); len(returned) > 0 {
		t.Fatalf("the member reports %v, which does not respond", returned)
	}

	w.dead[dead] = false
	w.clock = w.clock.Add(time.Hour)
	w.settle()
	if returned := w.tracker.Returned(); len(returned) != 1 || returned[0].Publisher.ID != dead || !returned[0].Head.Defined() {
		t.Fatalf("the member reports %v, want the head of %s", returned, dead)
	}
	w.assign(dead, 0)
	if returned := w.tracker.Returned(); len(returned) > 0 || w.tracker.IsGone(dead) {
		t.Errorf("after the assignment, the member reports %v, and the state is %+v", returned, w.state(dead))
	}
}

// removeAsOlderRelease leaves what 79d0f24d leaves of an expired publisher: its progress and role, but no content.
func (w *world) removeAsOlderRelease(id peer.ID, phase store.Phase) {
	w.t.Helper()
	_, removeErr := w.store.RemoveProvider(id)
	_, updateErr := w.store.UpdatePublisherState(id, func(st *store.PublisherState) {
		*st = store.PublisherState{Phase: phase, Removed: w.clock, Tried: w.clock, Removals: 1, Addrs: []string{privateAddr}}
	})
	if err := errors.Join(removeErr, updateErr, w.tracker.load()); err != nil {
		w.t.Fatal(err)
	}
}

// TestRemovalByAnOlderReleaseIsCompleted checks that the progress goes too. It would otherwise claim the deleted content.
func TestRemovalByAnOlderReleaseIsCompleted(t *testing.T) {
	t.Parallel()
	for _, phase := range []store.Phase{store.PhaseRemoved, store.PhaseReturning} {
		for _, pool := range []Pool{nil, fakePool{}} {
			w := openWorldWith(t, t.TempDir(), pollStart, Config{Polling: hourly, Pool: pool})
			id := w.publish(0)
			w.removeAsOlderRelease(id, phase)
			w.settle()
			if pool != nil && phase == store.PhaseRemoved { // otherwise the indexer needs no decision
				vote, request := w.vote(id)
				if err := w.tracker.RemoveExpired(request); vote != roleops.ExpiryDue || err != nil {
					t.Fatalf("phase %s: the vote is %q, and the request results in %v", phase, vote, err)
				}
			}
			w.clock = w.clock.Add(time.Hour)
			w.settle()
			_, knowsAds, err := w.store.Newest(id)
			if st := w.state(id); knowsAds || err != nil || st.Removals != 1 {
				t.Errorf("phase %s, pool %v: the store knows ads: %v, error %v, state %+v", phase, pool != nil, knowsAds, err, st)
			}
			if w.tracker.IsGone(id) && len(w.tracker.Returned()) == 0 {
				t.Errorf("phase %s, pool %v: the publisher responds, but is neither indexed nor reported", phase, pool != nil)
			}
		}
	}
}

func TestDepartedPublisherIsPurgedAfterItsLastPoll(t *testing.T) {
	t.Parallel()
	w := openWorld(t, t.TempDir(), pollStart)
	dead := w.publish(0)
	w.dead[dead] = true
	w.publish(1)
	isKnownAfter := func(d time.Duration) bool {
		w.pass(d)
		if err := w.store.Compact(t.Context()); err != nil {
			t.Fatal(err)
		}
		w.tracker.purge(t.Context(), nil)
		states, err := w.store.PublisherStates()
		if err != nil {
			t.Fatal(err)
		}
		_, stored := states[dead]
		_, inMemory := w.tracker.KnownState(dead)
		return stored || inMemory
	}
	if !isKnownAfter(50 * time.Hour) {
		t.Fatal("the publisher was purged while it is still polled")
	}
	if isKnownAfter(60 * time.Hour) {
		t.Errorf("the publisher is still known after its last poll: %+v", w.state(dead))
	}
	w.expect(1, store.PhaseActive)
}

func TestMemberInheritsOnlyPlausibleSilence(t *testing.T) {
	t.Parallel()
	w, dead := openMember(t, hourly)
	w.tracker.Reached(dead, nil)
	w.pass(2 * time.Hour)
	w.tracker.Inherit(dead, 100*time.Hour)
	if w.tracker.IsInactive(dead) {
		t.Fatalf("a publisher that responded two hours ago is hidden: %+v", w.state(dead))
	}
	w.clock = w.clock.Add(2 * time.Hour) // without polls, as if the indexer were down
	w.tracker.Inherit(dead, 100*time.Hour)
	if vote, _ := w.vote(dead); vote == roleops.ExpiryDue || !w.tracker.IsInactive(dead) {
		t.Errorf("after four hours, the vote is %q and the state %+v, want it hidden but not expired", vote, w.state(dead))
	}
}

// A new holder first takes the silence of an owner, which can be shorter than that of the source of its copy.
func TestNewMemberInheritsTheLongestSilence(t *testing.T) {
	t.Parallel()
	w, dead := openMember(t, hourly)
	w.tracker.Assigned(dead, time.Minute)
	w.tracker.Inherit(dead, 100*time.Hour)
	if !w.tracker.IsInactive(dead) {
		t.Errorf("the state is %+v, want the publisher hidden, as it is at the source", w.state(dead))
	}
}

func TestNewMemberInheritsSilenceBeforeItsFirstAttempt(t *testing.T) {
	t.Parallel()
	w, dead := openMember(t, hourly)
	w.tracker.Assigned(dead, 0)
	w.tracker.Inherit(dead, 100*time.Hour)
	if !w.tracker.IsInactive(dead) {
		t.Errorf("the state is %+v, want the publisher hidden, as it is at the source", w.state(dead))
	}
	w.tracker.Reached(dead, nil)
	if w.tracker.IsInactive(dead) {
		t.Errorf("the state is %+v, want the publisher active once it has responded", w.state(dead))
	}
}

// The repair of damaged rows can leave a publisher in the store without a state. The indexer then copies the content from other members.
func TestIndexerWithoutStateInheritsAllSilence(t *testing.T) {
	t.Parallel()
	w := openWorldWith(t, t.TempDir(), pollStart, Config{Polling: hourly})
	dead := w.publish(0)
	w.tracker.Snapshot() // notices the publisher
	w.clock = w.clock.Add(time.Second)
	w.tracker.Reached(dead, errNoResponse)
	w.tracker.Inherit(dead, 100*time.Hour)
	if !w.tracker.IsInactive(dead) {
		t.Errorf("the state is %+v, want the publisher hidden, as it is at the member that has the content", w.state(dead))
	}
}
