package liveness

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/store"
)

// fakeSyncs records the calls that it receives.
type fakeSyncs struct {
	asked     []peer.ID
	askedAt   []string // the addresses of the last poll
	forgotten []peer.ID
	onForget  func(peer.ID)
	begun     map[peer.ID]int
	running   map[peer.ID]bool
}

func (f *fakeSyncs) Notify(info peer.AddrInfo, _ cid.Cid) error {
	f.asked = append(f.asked, info.ID)
	f.askedAt = text.All(info.Addrs)
	return nil
}
func (f *fakeSyncs) Sync(id peer.ID, _ ingest.SyncOptions) error {
	f.begun[id]++
	f.running[id] = true
	return nil
}
func (f *fakeSyncs) Syncing() []peer.ID { return slices.Collect(maps.Keys(f.running)) }
func (f *fakeSyncs) Forget(id peer.ID) {
	f.forgotten = append(f.forgotten, id)
	if f.onForget != nil {
		f.onForget(id)
	}
}

// world simulates the environment of a Tracker: a store, a clock, and publishers that may be dead.
type world struct {
	t       *testing.T
	store   *store.Store
	syncs   *fakeSyncs
	tracker *Tracker
	clock   time.Time
	dead    map[peer.ID]bool
	down    bool // this node's own network is down
}

var hourly = PollConfig{Interval: time.Hour, Retry: time.Hour, DeactivateAfter: 3 * time.Hour, RemoveAfter: 6 * time.Hour, grace: 100 * time.Hour, graceRetry: 10 * time.Hour}

func openWorld(t *testing.T, dir string, clock time.Time) *world {
	t.Helper()
	return openWorldPolling(t, dir, clock, hourly)
}

func openWorldPolling(t *testing.T, dir string, clock time.Time, cfg PollConfig) *world {
	t.Helper()
	st, err := store.Open(store.Config{Dir: dir, MemoryBytes: 32 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := st.Close(); err != nil {
			t.Error(err)
		}
	})
	w := &world{t: t, store: st, clock: clock, dead: make(map[peer.ID]bool),
		syncs: &fakeSyncs{begun: make(map[peer.ID]int), running: make(map[peer.ID]bool)}}
	admit := func(peer.ID) error { return nil }
	w.tracker, err = open(Config{Store: st, Admit: admit, Polling: cfg, Log: slog.New(slog.DiscardHandler)}, func() time.Time { return w.clock })
	if err != nil {
		t.Fatal(err)
	}
	w.tracker.syncs = w.syncs
	return w
}

func testMH(n int) multihash.Multihash { return mustSum([]byte(fmt.Sprint("mh-", n))) }

func mustSum(b []byte) multihash.Multihash {
	mh, err := multihash.Sum(b, multihash.SHA2_256, -1)
	if err != nil {
		panic(err)
	}
	return mh
}

// publish applies one ad of publisher n, which is its own provider.
func (w *world) publish(n int) peer.ID {
	w.t.Helper()
	return w.publishFor(n, peer.ID(fmt.Sprintf("publisher-%05d", n)))
}

// publishFor applies one ad of publisher n for a provider.
func (w *world) publishFor(n int, provider peer.ID) peer.ID {
	w.t.Helper()
	id := peer.ID(fmt.Sprintf("publisher-%05d", n))
	ad := store.Ad{
		AdRef:     store.AdRef{Ad: cid.NewCidV1(cid.Raw, mustSum([]byte(id))), Pos: 1 << 32},
		Publisher: id, Provider: provider, ContextID: []byte(id), Metadata: []byte("m"),
	}
	aw, err := w.store.Begin(ad)
	if err != nil {
		w.t.Fatal(err)
	}
	defer aw.Abort()
	if err := aw.Put([]multihash.Multihash{testMH(n)}); err != nil {
		w.t.Fatal(err)
	}
	_, err = aw.Commit(store.Effect{Kind: store.EffectContent, Verdict: store.Applied,
		Provider: &store.ProviderUpdate{Addrs: []string{"/dns/a"}, PublisherAddrs: []string{"/dns/p/tcp/1/http"}}})
	if err != nil {
		w.t.Fatal(err)
	}
	return id
}

// pass advances the clock by d in steps of half an hour. At each step, it runs all due work and answers the polls.
func (w *world) pass(d time.Duration) {
	w.t.Helper()
	for end := w.clock.Add(d); w.clock.Before(end); w.clock = w.clock.Add(30 * time.Minute) {
		w.settle()
	}
}

// settle runs all due work. It calls Tracker.review repeatedly, because one call may leave work for the next.
func (w *world) settle() {
	for idle := 0; idle < 6; {
		w.syncs.asked = nil
		next := w.tracker.reviewChanged(w.t.Context(), w.clock)
		for _, id := range w.syncs.asked {
			if w.down || w.dead[id] {
				w.tracker.Reached(id, errors.New("no answer"))
			} else {
				w.tracker.Reached(id, nil)
			}
		}
		w.tracker.save()
		if len(w.syncs.asked) > 0 {
			idle = 0
		} else if idle++; next.After(w.clock) {
			return
		}
	}
}

func (w *world) state(id peer.ID) store.PublisherState {
	w.tracker.mu.Lock()
	e := w.tracker.entries[id]
	w.tracker.mu.Unlock()
	if e == nil { // the tracker has no entry for this publisher yet
		return w.tracker.Snapshot()[id]
	}
	return e.st // safe without the lock, because only the test's goroutine changes e.st
}

func (w *world) found(n int) bool {
	w.t.Helper()
	v, err := w.store.Find(testMH(n))
	if err != nil {
		w.t.Fatal(err)
	}
	return len(v) > 0
}

// TestExpiryOfManyPublishersSurvivesKill kills the node while it is removing expired publishers. More than maxRemovals publishers
// expire, so the tracker needs several passes to remove them. After the restart, each publisher must have been removed exactly once,
// or kept because it has returned. With SIGNPOST_SOAK=1, a thousand publishers expire.
func TestExpiryOfManyPublishersSurvivesKill(t *testing.T) {
	const returning, killAfter = 50, 137
	silent := maxRemovals + 50
	if os.Getenv("SIGNPOST_SOAK") != "" {
		silent = 1000
	}
	alive := silent + 1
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
		if w.state(id).Phase != store.PhaseRemoved {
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

// TestDowntimeExcludesOwnOutage checks that no publisher expires while this node can reach none of them. A dead publisher
// expires once the others respond again.
func TestDowntimeExcludesOwnOutage(t *testing.T) {
	w := openWorld(t, filepath.Join(t.TempDir(), "a"), pollStart)
	dead := w.publish(0)
	live := []peer.ID{w.publish(1), w.publish(2)}
	w.dead[dead] = true
	w.pass(3 * time.Hour)
	w.down = true
	w.pass(100 * time.Hour)
	for _, id := range append(live, dead) {
		if st := w.state(id); st.Phase != store.PhaseActive {
			t.Errorf("%s: %s while the network was down", id, st.Phase)
		}
	}
	w.down = false
	w.pass(12 * time.Hour)
	if st := w.state(dead); st.Phase != store.PhaseRemoved || w.found(0) {
		t.Errorf("dead: %+v", st)
	}
	for n, id := range live {
		if st := w.state(id); st.Phase != store.PhaseActive || !w.found(n+1) {
			t.Errorf("%s: %+v", id, st)
		}
	}
}

// TestDowntimeCountsUntilReachablePublishersArePolledAgain checks that a dead publisher's downtime keeps accumulating between the polls of
// the reachable publishers. The first interval does not count, because no publisher is polled during it.
func TestDowntimeCountsUntilReachablePublishersArePolledAgain(t *testing.T) {
	cfg := hourly
	cfg.Retry, cfg.DeactivateAfter, cfg.RemoveAfter = time.Minute, -1, -1
	w := openWorldPolling(t, filepath.Join(t.TempDir(), "a"), pollStart, cfg)
	dead := w.publish(0)
	w.dead[dead] = true
	w.publish(1)
	w.publish(2)
	const minutes = 5 * 60
	for range minutes {
		w.clock = w.clock.Add(time.Minute)
		w.settle()
	}
	if st := w.state(dead); st.Silent < (minutes-60-10)*time.Minute {
		t.Errorf("after %d minutes of silence of one of three: %+v", minutes, st)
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
		if st.Phase != store.PhaseRemoved || !slices.Equal(st.Addrs, []string{"/dns/p/tcp/1/http"}) || !st.LastAd.Defined() || len(w.store.PublisherAddrs(id)) > 0 {
			t.Fatalf("%s: %+v", id, st)
		}
	}
	if !slices.Contains(w.syncs.forgotten, gone) {
		t.Error("tries of a removed publisher go on")
	}
	w.dead[back] = false
	w.pass(12 * time.Hour)
	if st := w.state(back); st.Phase != store.PhaseReturning || w.syncs.begun[back] != 1 {
		t.Fatalf("answered a poll: %s, %d reindexes", st.Phase, w.syncs.begun[back])
	}
	if !w.tracker.IsGone(back) {
		t.Error("announces of what was applied before are passed over")
	}
	// After a restart in the middle of the reindex, the tracker starts the reindex again.
	if err := w.store.Close(); err != nil {
		t.Fatal(err)
	}
	w = openWorld(t, dir, w.clock)
	w.dead[gone] = true
	w.settle()
	if w.syncs.begun[back] != 1 {
		t.Fatalf("%d reindexes after a restart", w.syncs.begun[back])
	}
	delete(w.syncs.running, back)
	w.settle()
	if st := w.state(back); st.Phase != store.PhaseActive || w.tracker.IsGone(back) || st.Removals != 1 {
		t.Errorf("indexed again: %+v", st)
	}
	w.pass(100 * time.Hour)
	if st := w.state(gone); st.Phase != store.PhaseRemoved || len(st.Addrs) > 0 {
		t.Errorf("after the grace: %+v", st)
	}
	w.tracker.Reached(gone, nil) // simulate an announce from the removed publisher
	if st := w.state(gone); st.Phase != store.PhaseReturning {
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
	w.dead[back], w.dead[gone] = true, true
	w.syncs.onForget = func(id peer.ID) {
		if id == back && w.state(back).Phase == store.PhaseRemoved {
			if w.state(gone).Phase == store.PhaseRemoved {
				t.Error("both are removed before one returns")
			}
			w.dead[back] = false
			w.tracker.Reached(back, nil)
		}
	}
	w.pass(12 * time.Hour)
	if a, b := w.state(back).Phase, w.state(gone).Phase; a != store.PhaseReturning || b != store.PhaseRemoved {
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
	_, err := w.store.SetAnnounced(store.Announced{Publisher: id, Head: testCID(t, "head"), Addrs: []string{moved}, Time: w.clock})
	w.tracker.save()
	if err := errors.Join(err, w.tracker.load()); err != nil {
		t.Fatal(err)
	}
	w.pass(2 * time.Hour)
	if !slices.Contains(w.syncs.askedAt, moved) {
		t.Errorf("polled at %v, want %s", w.syncs.askedAt, moved)
	}
}

func testCID(t *testing.T, of string) cid.Cid {
	t.Helper()
	c, err := cid.NewPrefixV1(cid.Raw, multihash.SHA2_256).Sum([]byte(of))
	if err != nil {
		t.Fatal(err)
	}
	return c
}
