package reconcile_test

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/testutil/seedtest"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/reconcile"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

var sequences = flag.Uint64("sequences", 0, "the number of sequences in TestHistories and TestPoolHistories; 0 selects the default")

// TestHistories runs random sequences of publications, walks, uploads, operator commands and faults against real stores. oracle_test.go
// has what must hold after each step, and once the readers have no work left. For a long run, use
//
//	go test ./store/internal/reconcile -run TestHistories -sequences 3000 -timeout 0
func TestHistories(t *testing.T) {
	runSequences(t, 40, func(t *testing.T, seed uint64) { newWorld(t, seed).run() })
}

// runSequences calls run for consecutive seeds, each time with its own fake clock.
func runSequences(t *testing.T, usual uint64, run func(t *testing.T, seed uint64)) {
	if testing.Short() {
		usual /= 8
	}
	first := seedtest.Seed(t)
	for seed := first; seed < first+cmp.Or(*sequences, usual); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { run(t, seed) })
		})
	}
}

// world is one history. Each enables only some kinds of event, because the oracle can demand more of a history with fewer faults.
type world struct {
	t        *testing.T
	rand     *rand.Rand
	tuning   engine.Tuning
	contexts int
	events   []func(*member, *source)
	members  []*member
	sources  []*source
	trace    []string

	sharesContext bool // the publishers have a context in common
	isForked      bool
	isDisordered  bool // an advertisement may have been seen later than a successor, because of a stale head or a second reader
}

// member is a machine, and what the test remembers about it.
type member struct {
	*machine
	index   int
	uploads map[*ad]*upload
	// done has the additions that the machine has committed, and the removals that it has read or skimmed.
	done, durable map[*ad]bool
	sealed        segment.Lengths // the segments that it had before its last crash
	written       map[segment.ID]bool
	checkpoints   map[*source]*ad
}

type upload struct {
	*reconcile.Upload
	put int
}

// source is a chain, and what the test remembers about it.
type source struct {
	*chain
	lost    map[*ad]bool // the publisher does not serve them for now
	waived  map[*ad]bool
	skimmed map[*ad]bool
	// unreadAtSkim has, for a skimmed advertisement, those that the machine had not read then.
	unreadAtSkim map[*ad][]*ad
	wasCut       bool // a waiver has ended a walk, or an expiry has deleted a part of the log
}

func pick[T any](rng *rand.Rand, from []T) T { return from[rng.IntN(len(from))] }

func newWorld(t *testing.T, seed uint64) *world {
	rng := rand.New(rand.NewPCG(seed, 0))
	w := &world{t: t, rand: rng, contexts: pick(rng, []int{1, 2, 3, 8}), sharesContext: rng.IntN(2) == 0}
	w.tuning = engine.Tuning{StepAds: pick(rng, []int{1, 2, 256}), SegmentBytes: pick(rng, []uint64{200, 1000, 0})}
	for i := range pick(rng, []int{1, 1, 1, 1, 2, 3}) {
		w.members = append(w.members, &member{
			machine: openMachine(t, vfs.NewCrashableMem(), w.tuning), index: i, uploads: map[*ad]*upload{}, done: map[*ad]bool{},
			durable: map[*ad]bool{}, written: map[segment.ID]bool{}, checkpoints: map[*source]*ad{},
		})
	}
	for i := range pick(rng, []uint64{1, 1, 1, 2}) {
		c := &source{chain: newChain(i), lost: map[*ad]bool{}, waived: map[*ad]bool{}, skimmed: map[*ad]bool{}}
		c.unreadAtSkim = map[*ad][]*ad{}
		w.sources = append(w.sources, c)
		for range 1 + rng.IntN(10) {
			w.publish(nil, c)
		}
	}
	always := func(weight int, event func(*member, *source)) {
		w.events = append(w.events, slices.Repeat([]func(*member, *source){event}, weight)...)
	}
	sometimes := func(weight int, event func(*member, *source)) {
		if rng.IntN(3) == 0 {
			always(weight, event)
		}
	}
	always(14, w.publish)
	always(10, w.poll)
	always(10, w.resume)
	always(30, w.upload)
	always(5, w.reconcile)
	always(2, func(m *member, _ *source) { m.sync() })
	always(1, func(*member, *source) { w.settle() })
	sometimes(5, w.loseBlock)
	sometimes(2, w.fork)
	sometimes(5, w.pollStale)
	sometimes(3, w.reject)
	sometimes(1, w.exclude)
	sometimes(2, w.requeue)
	sometimes(1, w.readmit)
	sometimes(2, w.resync)
	sometimes(1, w.deleteProvider)
	sometimes(1, w.forget)
	sometimes(1, w.expire)
	sometimes(3, w.freezeOrThaw)
	sometimes(1, w.losePower)
	sometimes(1, w.failDisk)
	if len(w.members) > 1 {
		w.isDisordered = true
		always(12, w.follow)
	}
	return w
}

func (w *world) run() {
	defer func() {
		if w.t.Failed() {
			w.t.Logf("%d machines, steps of %d, history:\n%s", len(w.members), w.tuning.StepAds, strings.Join(w.trace, "\n"))
		}
	}()
	for range 100 {
		time.Sleep(time.Second)
		m := pick(w.rand, w.members)
		changes := m.s.Changes.Load()
		pick(w.rand, w.events)(m, pick(w.rand, w.sources))
		if m.s.Changes.Load() != changes {
			w.checkStep(m)
		}
	}
	w.settle()
	for _, c := range w.sources {
		if len(c.waived) > 0 {
			w.resync(w.members[0], c)
			w.readmit(w.members[0], c)
			w.settle()
		}
	}
	var chains []*chain
	for _, c := range w.sources {
		chains = append(chains, c.chain)
	}
	for _, m := range w.members {
		m.checkPostings(chains...)
	}
}

func (w *world) log(m *member, format string, args ...any) {
	if m != nil {
		format = fmt.Sprint("machine ", m.index, ": ", format)
	}
	w.trace = append(w.trace, fmt.Sprintf(format, args...))
}

func (w *world) publish(_ *member, c *source) {
	context := fmt.Sprint(string(c.publisher), "/", w.rand.IntN(w.contexts))
	if w.sharesContext && len(w.sources) > 1 && w.rand.IntN(2) == 0 {
		context = sharedContext
	}
	w.log(nil, "publish %s", c.publishRandom(w.rand, context).describe())
}

func (w *world) fork(_ *member, c *source) {
	w.isForked = true
	c.head = pick(w.rand, c.matching(c.head.follows)).previous
	w.publish(nil, c)
}

func (w *world) loseBlock(_ *member, c *source) {
	clear(c.lost)
	c.lost[pick(w.rand, []*ad{c.head, pick(w.rand, c.ads)})] = true
}

// batchSize returns how many advertisements a walk gets in one part. It stops at a lost block.
func (w *world) batchSize(c *source, from *ad) (n int) {
	limit := pick(w.rand, []int{1, 1, 2, 3, 5, 100})
	for a := from; a != nil && n < limit && !c.lost[a]; a = a.previous {
		n++
	}
	return n
}

func (w *world) poll(m *member, c *source) { w.walk(m, c, c.head, facts.Position{}) }

func (w *world) pollStale(m *member, c *source) {
	w.isDisordered = true
	w.walk(m, c, pick(w.rand, c.matching(c.head.follows)), facts.Position{})
}

func (w *world) resume(m *member, c *source) {
	if unread := m.unread(c.chain); len(unread) > 0 {
		next := pick(w.rand, unread)
		w.walk(m, c, c.byCID[next.CID], next.Position)
	}
}

// walk reads or skims a part of a chain. The position is zero for a head.
func (w *world) walk(m *member, c *source, from *ad, at facts.Position) {
	var ads []*ad
	switch n := w.batchSize(c, from); {
	case n == 0 && at.IsZero():
		w.log(m, "stop at the head %s", from)
		m.must(m.StopAt(c.publisher, from.CID))
	case n == 0:
	case !m.s.Takes(c.publisher) && !m.endsWalk(c.chain, from) && w.rand.IntN(4) > 0:
		w.log(m, "skim up to %d from %s, head: %t", 2*n, from, at.IsZero())
		ads = m.skim(c.chain, from, at, 2*n, 1+w.rand.IntN(n))
		unread := c.matching(func(a *ad) bool { return !m.endsWalk(c.chain, a) })
		for _, a := range ads {
			c.skimmed[a], c.unreadAtSkim[a] = true, unread
		}
	case at.IsZero():
		w.log(m, "read up to %d from the head %s", n, from)
		ads = m.poll(c.chain, from, n)
	default:
		w.log(m, "read up to %d from %s", n, from)
		ads = m.record(c.chain, m.fetch(c.chain, from, n), false)
	}
	for _, a := range ads {
		m.done[a] = m.done[a] || a.Kind == facts.Removal
	}
}

// upload takes one step of an upload: it begins, adds a multihash, gives up or commits.
func (w *world) upload(m *member, c *source) {
	candidates := c.matching(func(a *ad) bool { return m.uploads[a] != nil })
	if backlog := m.backlog(c.chain); len(backlog) > 0 && len(candidates) < 3 {
		candidates = append(candidates, c.byCID[pick(w.rand, backlog).CID])
	}
	if len(candidates) == 0 {
		return
	}
	a := pick(w.rand, candidates)
	u := m.uploads[a]
	var err error
	switch {
	case u == nil:
		u = &upload{}
		u.Upload, err = m.Begin(c.publisher, a.CID)
		w.log(m, "begin %s: %v", a, err)
		if err == nil {
			u.put, m.uploads[a] = len(u.Cursor), u
		}
	case w.rand.IntN(10) == 0:
		w.log(m, "abandon %s", a)
		m.closeUpload(a)
	case u.put < len(a.mhs) && w.rand.IntN(2) == 0:
		u.put++
		if w.rand.IntN(3) == 0 {
			err = u.Put(a.mhs[u.put-1 : u.put])
		} else {
			err = u.PutTo(a.mhs[u.put-1:u.put], make([]byte, u.put))
		}
		w.log(m, "put %d of %s: %v", u.put, a, err)
	default:
		err = u.Put(a.mhs[u.put:])
		if err == nil {
			err = u.Commit()
		}
		w.log(m, "commit %s: %v", a, err)
		m.done[a] = m.done[a] || err == nil
		m.closeUpload(a)
	}
	for _, expected := range []error{reconcile.ErrNotWanted, engine.ErrConflict, engine.ErrFrozen, engine.ErrFailed} {
		if errors.Is(err, expected) {
			m.closeUpload(a)
			return
		}
	}
	m.must(err)
}

func (m *member) closeUpload(a *ad) {
	if u := m.uploads[a]; u != nil {
		u.Close()
		delete(m.uploads, a)
	}
}

func (w *world) reconcile(m *member, c *source) {
	if m.hasLocalWork(c.chain) {
		w.log(m, "reconcile")
		_, err := m.Reconcile(c.publisher)
		m.must(err)
	}
}

func (m *member) sync() {
	m.must(m.s.Sync())
	m.durable = maps.Clone(m.done)
}

func (w *world) follow(m *member, c *source) {
	other := pick(w.rand, w.members)
	other.sync()
	w.log(m, "follow machine %d: %d entries", other.index, m.follow(c.chain, other.machine, 1+w.rand.IntN(20)))
}

// exchange gives all machines the same durable logs, and reports whether that took any entries. It surrounds the commands of an
// operator, so that the oracle knows their order.
func (w *world) exchange() (copied bool) {
	for _, from := range w.members {
		from.sync()
		for _, m := range w.members {
			for _, c := range w.sources {
				for m != from && m.follow(c.chain, from.machine, 1000) > 0 {
					copied = true
				}
			}
		}
	}
	for _, m := range w.members {
		m.sync()
	}
	return copied
}

func (w *world) reject(m *member, c *source) {
	w.exchange()
	defer w.exchange()
	waiting := slices.Concat(m.unread(c.chain), m.backlog(c.chain))
	if len(waiting) == 0 {
		return
	}
	a := c.byCID[pick(w.rand, waiting).CID]
	c.wasCut = c.wasCut || !m.endsWalk(c.chain, a)
	kept, err := m.Reject(c.publisher, a.CID, "policy")
	w.log(m, "reject %s: kept: %t, %v", a, kept, err)
	if errors.Is(err, reconcile.ErrNotWanted) && m.hasLocalWork(c.chain) {
		return
	}
	m.must(err)
	if !kept {
		c.waived[a] = true
	}
}

func (w *world) exclude(m *member, c *source) {
	w.exchange()
	defer w.exchange()
	waiting := slices.Concat(m.unread(c.chain), m.backlog(c.chain))
	if len(waiting) == 0 {
		return
	}
	top := pick(w.rand, waiting)
	w.log(m, "exclude %s", c.byCID[top.CID])
	m.must(m.Exclude(c.publisher, top.CID))
	c.wasCut = true
	for a := range m.waivers(c) {
		isBelow := func(x reconcile.Waiting) bool { return x.CID == a.CID && !top.Position.Before(x.Position) }
		if !c.waived[a] && !slices.ContainsFunc(waiting, isBelow) && !w.isDisordered && !w.isForked {
			w.t.Fatalf("%s has been excluded, but was not waiting at or below the limit", a)
		}
		c.waived[a] = true
	}
}

func (w *world) requeue(m *member, c *source) {
	w.exchange()
	defer w.exchange()
	waived := c.matching(func(a *ad) bool { return c.waived[a] || a.Kind == facts.Unverified })
	if len(waived) == 0 {
		return
	}
	a := pick(w.rand, waived)
	err := m.Requeue(c.publisher, a.CID)
	w.log(m, "requeue %s: %v", a, err)
	if !errors.Is(err, reconcile.ErrNotWaived) {
		m.must(err)
		delete(c.waived, a)
	}
}

func (w *world) readmit(m *member, c *source) {
	w.exchange()
	defer w.exchange()
	rejected := c.matching(func(a *ad) bool {
		status, err := m.StatusIn(c.publisher, a.CID)
		m.must(err)
		return status.Outcome == facts.Rejected && status.Reason == "policy"
	})
	w.log(m, "readmit %v", rejected)
	n, err := m.Readmit(w.t.Context(), c.publisher, func(reason string) bool { return reason == "policy" })
	if err != nil || n != len(rejected) {
		w.t.Fatalf("Readmit returned %d, %v, want %d", n, err, len(rejected))
	}
	for _, a := range rejected {
		delete(c.waived, a)
	}
}

func (w *world) resync(m *member, c *source) {
	time.Sleep(time.Second)
	w.exchange()
	defer w.exchange()
	refill := w.rand.IntN(2) == 0
	w.log(m, "resync %s, refill: %t", string(c.publisher), refill)
	m.must(m.Resync(c.publisher, refill))
	skippedGaps := m.inLog(c, func(a *factlog.Ad) bool {
		return a.Waiver != nil && a.Waiver.EndsWalk && a.Waiver.Outcome == facts.Rejected
	})
	maps.DeleteFunc(c.waived, func(a *ad, _ bool) bool { return !skippedGaps[a] })
	clear(c.skimmed)
}

func (w *world) deleteProvider(m *member, _ *source) {
	w.exchange()
	defer w.exchange()
	w.log(m, "delete the provider")
	found, wasRemoving := make(map[*source][]*ad), make(map[*source]bool)
	for _, c := range w.sources {
		found[c], wasRemoving[c] = c.matching(m.has), m.hasLocalWork(c.chain)
	}
	m.must(m.DeleteProvider(w.t.Context(), provider))
	for _, c := range w.sources {
		for _, a := range found[c] {
			if !wasRemoving[c] || m.waivers(c)[a] { // an unfinished removal may have come first
				c.waived[a] = true
			}
		}
		if left := c.matching(m.has); len(left) > 0 {
			w.t.Fatalf("lookups still find %v", left)
		}
		if len(w.members) > 1 {
			maps.Copy(c.waived, m.waivers(c)) // the items of other machines in the same contexts
		}
	}
	clear(m.done)
}

func (w *world) forget(_ *member, c *source) {
	w.exchange()
	defer w.exchange()
	w.log(nil, "forget %s", string(c.publisher))
	for _, m := range w.members {
		m.must(m.Forget(w.t.Context(), c.publisher))
		if left := c.matching(m.has); len(left) > 0 || len(m.Logs.Segments(c.publisher)) > 0 {
			w.t.Fatalf("lookups still find %v, and the log has the segments %v", left, m.Logs.Segments(c.publisher))
		}
		clear(m.done)
	}
	clear(c.waived)
	clear(c.skimmed)
}

// expire voids the older segments of a log, as if a reader had written the newer ones during the vote.
func (w *world) expire(m *member, c *source) {
	w.exchange()
	defer w.exchange()
	segments := m.Logs.Segments(c.publisher)
	if len(segments) == 0 {
		return
	}
	last := w.rand.IntN(len(segments))
	w.log(nil, "expire %d of %d segments of %s", last+1, len(segments), string(c.publisher))
	for _, m := range w.members {
		_, err := m.Logs.Update("expire", c.publisher, func(tx *factlog.Tx) error {
			tx.Forget(segments[last].ID.Born)
			return nil
		})
		m.must(err)
		m.catchUp(c.chain)
		clear(m.done)
	}
	c.waived, c.wasCut, w.isDisordered = m.waivers(c), true, true
}

func (w *world) freezeOrThaw(m *member, c *source) {
	freeze := m.s.Takes(c.publisher)
	w.log(m, "frozen: %t", freeze)
	m.setFrozen(freeze)
}

func (w *world) losePower(m *member, _ *source) {
	w.log(m, "lose power")
	m.machine = openMachine(w.t, m.diskAfterPowerLoss(w.rand), w.tuning)
	clear(m.uploads)
	w.restarted(m)
}

// failDisk makes the store lose what is not durable. Its uploads stay open, and must fail.
func (w *world) failDisk(m *member, _ *source) {
	w.log(m, "the disk fails")
	m.failAndRecover()
	w.restarted(m)
}

func (w *world) restarted(m *member) {
	m.done, m.sealed = maps.Clone(m.durable), segment.Lengths{}
	for _, c := range w.sources {
		lengths := m.Logs.Lengths(c.publisher)
		for id := range m.written {
			m.sealed[id] = max(m.sealed[id], lengths[id])
		}
		m.catchUp(c.chain)
		m.checkpoints[c] = m.checkpoint(c.chain)
	}
}

// settle ends all faults, lets the readers finish, and checks the result.
func (w *world) settle() {
	w.log(nil, "settle")
	for _, m := range w.members {
		m.setFrozen(false)
		for a := range m.uploads {
			m.closeUpload(a)
		}
	}
	for round, worked := 0, true; worked; round++ {
		if round == 20 {
			w.t.Fatal("the readers keep giving each other work")
		}
		worked = false
		for _, m := range w.members {
			for _, c := range w.sources {
				time.Sleep(time.Second)
				worked = m.settle(c.chain) || worked
			}
			worked = w.exchange() || worked
		}
	}
	for _, m := range w.members {
		m.must(storetest.Sound(m.s))
		w.checkSettled(m)
	}
}
