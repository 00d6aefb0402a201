package liveness

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store"
)

// TestExpiryOfManyPublishersSurvivesKill kills the node while it is removing expired publishers. More than maxRemovals publishers
// expire, so the tracker needs several passes to remove them. After the restart, each publisher must have been removed exactly once,
// or kept because it has returned. With SIGNPOST_SOAK=1, a thousand publishers expire.
func TestExpiryOfManyPublishersSurvivesKill(t *testing.T) {
	const returning, killAfter = 50, 137
	silent := maxRemovals + 50
	if os.Getenv("SIGNPOST_SOAK") != "" {
		silent = 1000
	}
	const alive = 1
	w := openWorld(t, filepath.Join(t.TempDir(), "a"), pollStart)
	var ids []peer.ID
	for n := range silent + alive {
		id := w.publish(n)
		ids = append(ids, id)
		w.dead[id] = n < silent
	}
	w.pass(6 * time.Hour)
	for _, id := range ids[:silent] {
		if st := w.state(id); st.Phase != store.PhaseInactive || st.Removals > 0 {
			t.Fatalf("%s before its time: %+v", id, st)
		}
	}
	// Simulate a kill after some of the removals. A store checkpoint has the same content that a kill would leave.
	killed := filepath.Join(t.TempDir(), "killed")
	removed := 0
	w.syncs.onForget = func(id peer.ID) {
		if len(w.store.PublisherAddrs(id)) > 0 {
			return // the publisher's retries are being cancelled, but it is not being removed
		}
		if removed++; removed == killAfter {
			if err := w.store.Checkpoint(killed); err != nil {
				t.Fatal(err)
			}
		}
	}
	w.pass(3 * time.Hour)
	if removed != silent {
		t.Fatalf("%d removed, want %d", removed, silent)
	}

	again := openWorld(t, killed, w.clock)
	again.dead = w.dead
	before := 0
	for _, id := range ids {
		before += int(again.state(id).Removals)
	}
	if before != killAfter {
		t.Fatalf("%d were removed when the node was killed, want %d", before, killAfter)
	}
	for _, id := range ids[silent-returning : silent] { // these publishers return, and announce before they are polled
		again.dead[id] = false
		again.tracker.Reached(id, nil)
	}
	again.pass(10 * time.Hour)
	for n, id := range ids {
		st := again.state(id)
		want := store.PhaseActive
		if n < silent-returning {
			want = store.PhaseRemoved
		}
		if times := uint64(want / store.PhaseRemoved); st.Phase != want || st.Removals != times || again.found(n) != (times == 0) {
			t.Errorf("%s: %s, removed %d times, found %v; want %s", id, st.Phase, st.Removals, again.found(n), want)
		}
		if _, _, known, err := again.store.ProviderEntry(id); err != nil || known != (want == store.PhaseActive) {
			t.Errorf("%s is in the registry: %v, %v", id, known, err)
		}
	}
}

// TestReturnAndGrace checks that a removed publisher is polled occasionally during the grace period, and is indexed again if it
// responds, even across a restart. After the grace period, the tracker remembers only that it was removed.
func TestReturnAndGrace(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a")
	w := openWorld(t, dir, pollStart)
	back, gone := w.publish(0), w.publish(1)
	for n := range 4 {
		w.publish(2 + n)
	}
	w.dead[back], w.dead[gone] = true, true
	w.pass(12 * time.Hour)
	for _, id := range []peer.ID{back, gone} {
		st := w.state(id)
		if st.Phase != store.PhaseRemoved || !slices.Equal(st.Addrs, []string{privateAddr}) || !st.LastAd.Defined() {
			t.Fatalf("%s: %+v", id, st)
		}
	}
	if !slices.Contains(w.syncs.forgotten, gone) {
		t.Error("tries of a removed publisher go on")
	}
	if err := w.store.Close(); err != nil {
		t.Fatal(err)
	}
	w = openWorld(t, dir, w.clock)
	w.dead[gone] = true
	w.pass(2 * time.Hour)
	if st := w.state(back); st.Phase != store.PhaseActive || st.Removals != 1 {
		t.Errorf("the publisher that has responded to a poll has the state %+v; want active", st)
	}
	if _, knowsAds, err := w.store.Newest(back); knowsAds || err != nil {
		t.Errorf("the store knows ads of the removed chain (error %v), so it would not index them again", err)
	}
	w.pass(100 * time.Hour)
	if st := w.state(gone); st.Phase != store.PhaseRemoved || len(st.Addrs) > 0 {
		t.Errorf("after the grace: %+v", st)
	}
	w.tracker.Reached(gone, nil) // simulate an announce from the removed publisher
	if st := w.state(gone); st.Phase != store.PhaseActive {
		t.Errorf("returned after the grace: %+v", st)
	}
}

// TestProvidersOfAReturnedPublisherStay uses a provider with two dead publishers. The first publisher is removed, but returns before
// the second is removed. The provider must not be removed.
func TestProvidersOfAReturnedPublisherStay(t *testing.T) {
	w := openWorld(t, filepath.Join(t.TempDir(), "a"), pollStart)
	const shared = peer.ID("provider")
	back, gone := w.publishFor(0, shared), w.publishFor(1, shared)
	for n := range 4 {
		w.publish(2 + n)
	}
	w.dead[back] = true
	w.pass(12 * time.Hour)
	if st := w.state(back); st.Phase != store.PhaseRemoved {
		t.Fatalf("the first dead publisher is %s; want removed", st.Phase)
	}
	w.dead[back], w.dead[gone] = false, true
	w.tracker.Reached(back, nil)
	w.publishFor(0, shared) // the indexer reads its chain again
	w.pass(12 * time.Hour)
	if a, b := w.state(back).Phase, w.state(gone).Phase; a != store.PhaseActive || b != store.PhaseRemoved {
		t.Fatalf("the publisher that returned is %s, the other one %s", a, b)
	}
	if _, _, known, err := w.store.ProviderEntry(shared); err != nil || !known || !w.found(0) {
		t.Errorf("provider known %v, its content found %v, %v", known, w.found(0), err)
	}
}

// TestPollingIsBounded checks that at most maxPolls polls are in progress at a time.
func TestPollingIsBounded(t *testing.T) {
	w := openWorld(t, filepath.Join(t.TempDir(), "a"), pollStart)
	for n := range 3 * maxPolls {
		w.publish(n)
	}
	w.settle()
	w.clock = w.clock.Add(2 * time.Hour)
	for range 3 {
		w.tracker.review(t.Context(), w.clock)
	}
	if n := len(w.syncs.asked); n != maxPolls {
		t.Errorf("%d polls under way, want %d", n, maxPolls)
	}
	w.clock = w.clock.Add(pollTimeout)
	w.tracker.review(t.Context(), w.clock)
	if n := len(w.syncs.asked); n != 2*maxPolls {
		t.Errorf("%d polls after those nothing was heard of were given up, want %d", n, 2*maxPolls)
	}
}

// TestEveryPublisherIsPolledUnderOverload lets only one round of polls run in each retry interval.
func TestEveryPublisherIsPolledUnderOverload(t *testing.T) {
	const rounds = 3
	w := openWorld(t, t.TempDir(), pollStart)
	for n := range rounds * maxPolls {
		w.dead[w.publish(n)] = true
	}
	w.settle()
	polled := make(map[peer.ID]bool)
	for range rounds {
		w.clock = w.clock.Add(hourly.Retry)
		w.syncs.asked = nil
		w.tracker.review(t.Context(), w.clock)
		w.tracker.background.Wait()
		for _, id := range w.syncs.asked {
			polled[id] = true
			w.tracker.Reached(id, errNoResponse)
		}
	}
	if len(polled) != rounds*maxPolls {
		t.Errorf("%d publishers were polled, want all %d", len(polled), rounds*maxPolls)
	}
}

func TestPollingOfOnePublisherIsKept(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a")
	w := openWorld(t, dir, pollStart)
	a, b := w.publish(0), w.publish(1)
	if known, err := w.tracker.SetPolling(a, -1, time.Minute); err != nil || !known {
		t.Fatal(known, err)
	}
	if known, err := w.tracker.SetPolling("nobody", 0, 0); err != nil || known {
		t.Error("polling of a publisher not known was set", err)
	}
	w.dead[a], w.dead[b] = true, true
	w.pass(5 * time.Hour)
	if st := w.state(a); st.PollInterval != -1 || !st.Tried.IsZero() || w.state(b).Tried.IsZero() {
		t.Errorf("polled: %+v", st)
	}
	if err := w.store.Close(); err != nil {
		t.Fatal(err)
	}
	again := openWorld(t, dir, w.clock)
	if st := again.state(a); st.PollInterval != -1 || st.PollRetry != time.Minute {
		t.Errorf("after a restart: %+v", st)
	}
}

// TestPollsTryTheLastAnnouncedAddressAlsoAfterARestart checks that polls keep trying an announced address. The address may not work
// yet when it is announced, and the publisher may never announce again.
func TestPollsTryTheLastAnnouncedAddressAlsoAfterARestart(t *testing.T) {
	const moved = "/dns/moved.example/tcp/80/http"
	dir, start := t.TempDir(), time.Now()
	w := openWorld(t, dir, start)
	id := w.publish(1)
	w.dead[id] = true
	w.pass(2 * time.Hour)
	_, err := w.store.SetAnnounced(store.Announced{Publisher: id, Head: testCID("head"), Addrs: []string{moved}, Time: w.clock})
	w.tracker.save()
	if err := errors.Join(err, w.tracker.load()); err != nil {
		t.Fatal(err)
	}
	w.pass(2 * time.Hour)
	if !slices.Contains(w.syncs.askedAt, moved) {
		t.Errorf("polled at %v, want %s", w.syncs.askedAt, moved)
	}
}
