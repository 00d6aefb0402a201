package liveness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/testutil/storefill"
	"github.com/signpost-index/signpost/store"
)

const (
	privateAddr = "/ip4/10.0.0.7/tcp/1/http"
	publicAddr  = "/dns/publisher.example.com/tcp/443/https"
)

var errNoResponse = errors.New("no response")

// fakeSyncs records the calls that it receives.
type fakeSyncs struct {
	mu      sync.Mutex // guards asked and askedAt, which the polls of removed publishers write concurrently
	asked   []peer.ID
	askedAt []string // the addresses of the last poll

	forgotten []peer.ID
	onForget  func(peer.ID)
}

func (f *fakeSyncs) Notify(info peer.AddrInfo, _ cid.Cid) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.asked = append(f.asked, info.ID)
	f.askedAt = text.All(info.Addrs)
	return nil
}

func (f *fakeSyncs) Syncing() []peer.ID { return nil }

func (f *fakeSyncs) Forget(id peer.ID) {
	f.forgotten = append(f.forgotten, id)
	if f.onForget != nil {
		f.onForget(id)
	}
}

// fakePool is a pool whose other members have the publishers in the map, at the given addresses.
type fakePool map[peer.ID]string

func (p fakePool) Fetches(peer.ID) bool { return true }

func (p fakePool) PublisherAddrs() map[peer.ID]string { return p }

// world simulates the environment of a Tracker: a store, a clock, and publishers that may be dead.
type world struct {
	t       *testing.T
	store   *store.Store
	syncs   *fakeSyncs
	tracker *Tracker
	clock   time.Time
	addrs   map[peer.ID]string // the publishers that are not at privateAddr
	dead    map[peer.ID]bool
	denied  map[peer.ID]bool
	down    []string // the addresses that this node's own network cannot reach
}

var hourly = PollConfig{
	Interval: time.Hour, Retry: time.Hour, DeactivateAfter: 3 * time.Hour, RemoveAfter: 6 * time.Hour,
	grace: 100 * time.Hour, graceRetry: 10 * time.Hour,
}

func openWorld(t *testing.T, dir string, clock time.Time) *world {
	t.Helper()
	return openWorldWith(t, dir, clock, Config{Polling: hourly})
}

// openWorldWith opens a world with the Polling, Pool and Resolver of cfg.
func openWorldWith(t *testing.T, dir string, clock time.Time, cfg Config) *world {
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
	w := &world{
		t: t, store: st, clock: clock, syncs: &fakeSyncs{},
		addrs: make(map[peer.ID]string), dead: make(map[peer.ID]bool), denied: make(map[peer.ID]bool),
	}
	cfg.Store, cfg.Head, cfg.Log = st, w.head, slog.New(slog.DiscardHandler)
	cfg.Admit = func(id peer.ID) error {
		if _, assigned := st.Assignment(id); w.denied[id] || cfg.Pool != nil && !assigned {
			return errors.New("not admitted")
		}
		return nil
	}
	w.tracker, err = open(cfg, func() time.Time { return w.clock })
	if err != nil {
		t.Fatal(err)
	}
	w.tracker.syncs = w.syncs
	return w
}

func (w *world) addrOf(id peer.ID) string { return cmp.Or(w.addrs[id], privateAddr) }

// reach returns the result of a request to a publisher.
func (w *world) reach(id peer.ID) error {
	if w.dead[id] || slices.Contains(w.down, w.addrOf(id)) {
		return errNoResponse
	}
	return nil
}

// head implements Config.Head.
func (w *world) head(_ context.Context, info peer.AddrInfo) (cid.Cid, multiaddr.Multiaddr, error) {
	return testCID(string(info.ID)), multiaddr.StringCast(w.addrOf(info.ID)), w.reach(info.ID)
}

func testMH(n int) multihash.Multihash { return mustSum(fmt.Sprint("mh-", n)) }

func testCID(of string) cid.Cid { return cid.NewCidV1(cid.Raw, mustSum(of)) }

func mustSum(of string) multihash.Multihash {
	mh, err := multihash.Sum([]byte(of), multihash.SHA2_256, -1)
	if err != nil {
		panic(err)
	}
	return mh
}

func publisherID(n int) peer.ID { return peer.ID(fmt.Sprintf("publisher-%05d", n)) }

// publish applies one ad of publisher n, which is its own provider.
func (w *world) publish(n int) peer.ID {
	w.t.Helper()
	return w.publishFor(n, publisherID(n))
}

// publishAt is like publish, for a publisher at the given address.
func (w *world) publishAt(n int, addr string) peer.ID {
	w.t.Helper()
	w.addrs[publisherID(n)] = addr
	return w.publish(n)
}

// publishFor applies one ad of publisher n for a provider. A member of a pool first becomes the publisher's owner.
func (w *world) publishFor(n int, provider peer.ID) peer.ID {
	w.t.Helper()
	id := publisherID(n)
	if w.tracker.pool != nil {
		w.assign(id, 0)
	}
	chain := storefill.NewChain(id, provider)
	chain.Addrs = []string{"/dns/a"}
	chain.Add(w.t, w.store.Reader, string(id), "m", testMH(n))
	if err := w.store.SetPublisherAddrs(id, []string{w.addrOf(id)}); err != nil {
		w.t.Fatal(err)
	}
	return id
}

// assign makes the indexer the owner of a publisher that another member has found to be unresponsive for the given time.
func (w *world) assign(id peer.ID, silent time.Duration) {
	w.t.Helper()
	if err := errors.Join(w.store.Open([]peer.ID{id}, w.clock)...); err != nil {
		w.t.Fatal(err)
	}
	w.tracker.Assigned(id, silent)
}

// pass advances the clock by d in steps of half an hour. At each step, it runs all due work and answers the polls.
func (w *world) pass(d time.Duration) {
	w.t.Helper()
	for end := w.clock.Add(d); w.clock.Before(end); w.clock = w.clock.Add(30 * time.Minute) {
		w.settle()
	}
}

// settle runs all due work. It reviews the publishers repeatedly, because one pass may leave work for the next.
func (w *world) settle() {
	for idle := 0; idle < 3; idle++ {
		w.syncs.asked = nil
		next := w.tracker.reviewChanged(w.t.Context(), w.clock)
		w.tracker.background.Wait()
		for _, id := range w.syncs.asked {
			w.tracker.Reached(id, w.reach(id))
		}
		w.tracker.save()
		if len(w.syncs.asked) > 0 || !next.After(w.clock) {
			idle = 0
		}
	}
}

func (w *world) state(id peer.ID) store.PublisherState {
	st, _ := w.tracker.KnownState(id)
	return st
}

func (w *world) found(n int) bool {
	w.t.Helper()
	v, err := w.store.Find(testMH(n))
	if err != nil {
		w.t.Fatal(err)
	}
	return len(v) > 0
}

// expect checks the phase of publisher n, and that the store has its content unless it is removed.
func (w *world) expect(n int, want store.Phase) {
	w.t.Helper()
	st := w.state(publisherID(n))
	if found := w.found(n); st.Phase != want || found == (want == store.PhaseRemoved) {
		w.t.Errorf("publisher %d is %s after %v of silence, and its content is stored: %v; want %s", n, st.Phase, st.Silent, found, want)
	}
}
