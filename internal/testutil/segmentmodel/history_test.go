package segmentmodel

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"testing"

	"github.com/signpost-index/signpost/internal/testutil/race"
	"github.com/signpost-index/signpost/internal/testutil/seedtest"
	"github.com/signpost-index/signpost/internal/testutil/slowtest"
)

var histories = flag.Uint64("histories", 0, "the number of histories, which have consecutive seeds from SIGNPOST_SEED")

func TestHistories(t *testing.T) {
	n := cmp.Or(*histories, slowtest.Size[uint64](20, 100))
	if race.Enabled && *histories == 0 {
		n = 5 // the model has no concurrency
	}
	first := seedtest.Seed(t)
	failed, misordered := 0, 0
	for i := range n {
		w := newWorld(first + i)
		if err := w.run(); err != nil {
			failed++
			if failed <= 10 {
				t.Errorf("SIGNPOST_SEED=%d (%d replicas, unreliable order %t): %v", first+i, w.replicas, w.unreliableOrder, err)
			}
		}
		misordered += count(w.misordered > 0)
	}
	t.Logf("%d of %d histories fail; in %d, an older removal killed an item before the order was known", failed, n, misordered)
}

// TestEachRuleIsNeeded also shows that the checks can fail. A rule has either a scenario, or a search through random histories.
// Each search starts at a seed that is known to fail, so that it is quick. After a change to the histories, copy the seeds that the test
// logs into the table.
func TestEachRuleIsNeeded(t *testing.T) {
	for name, script := range scenarios {
		t.Run(name, func(t *testing.T) {
			defer func() { broken = "" }()
			broken = name
			err := play(script)
			if err == nil {
				t.Fatal("the scenario passes without the rule")
			}
			t.Log(err)
		})
	}
	for _, rule := range []struct {
		name string
		seed uint64
	}{
		{"replay after a copy", 7},
		{"withdraw before a drop", 389},
		{"adopt", 37},
		{"correct positions", 13},
		{"newer item survives", 9},
		{"survivor has its replicas", 73},
	} {
		t.Run(rule.name, func(t *testing.T) {
			defer func() { broken = "" }()
			for seed := rule.seed; seed < rule.seed+3000; seed++ {
				broken = rule.name
				if err := newWorld(seed).run(); err != nil {
					t.Logf("seed %d fails: %v", seed, err)
					return
				}
			}
			t.Error("no history fails without the rule")
		})
	}
}

// TestFoldIgnoresOrder checks that the state is a function of the set of entries.
func TestFoldIgnoresOrder(t *testing.T) {
	first := seedtest.Seed(t)
	for i := range slowtest.Size[uint64](2, 15) {
		w := newWorld(first + i)
		if err := w.run(); err != nil {
			t.Fatal(err)
		}
		entries := slices.Concat(slices.Collect(maps.Values(w.owner().Log))...)
		slices.SortFunc(entries, Entry.compare)
		for n := 0; n <= len(entries); n += 10 {
			prefix := slices.Clone(entries[:n])
			want := Fold(prefix, w.forgotten)
			w.rand.Shuffle(n, func(i, j int) { prefix[i], prefix[j] = prefix[j], prefix[i] })
			if got := Fold(prefix, w.forgotten); !reflect.DeepEqual(got, want) {
				t.Fatalf("SIGNPOST_SEED=%d: %d shuffled entries give %v, want %v", first+i, n, got, want)
			}
		}
	}
}

// run plays a random history.
func (w *world) run() error {
	for range 700 {
		var err error
		switch n := w.rand.IntN(100); {
		case n < 4:
			w.publish()
		case n < 8:
			w.disturb()
		default:
			err = w.losesNothing(w.work)
		}
		if w.now += 100; err == nil && w.rand.IntN(20) == 0 {
			err = w.checkNotFound()
		}
		if err != nil {
			return err
		}
	}
	return w.finish()
}

// finish lets the pool settle with the publisher as broken as it happens to be, with a healthy one, after a requeue, and after a resync.
func (w *world) finish() error {
	w.steps, w.forgotten = nil, 0 // an expiry can be lost with the disks that knew of it
	for _, m := range w.members {
		m.down, m.side = false, 0
		w.forgotten = max(w.forgotten, m.Forgotten)
	}
	if err := w.settle(); err != nil {
		return fmt.Errorf("with the publisher as it is: %w", err)
	}
	if err := w.checkRemovals(); err != nil {
		return err
	}
	clear(w.destroyed)
	clear(w.purged)
	w.pub.dead = false
	clear(w.pub.lostAds)
	clear(w.pub.lostEntries)
	if err := w.settle(); err != nil {
		return fmt.Errorf("with a healthy publisher: %w", err)
	}
	if err := w.checkAnswers(false); err != nil {
		return err
	}
	if waived := w.waived(w.owner()); len(waived) > 0 {
		for _, id := range waived[:(len(waived)+1)/2] { // the resync cancels the others
			w.owner().write(Entry{Op: Requeued, Ad: Ad{ID: id}})
		}
		if err := w.settle(); err != nil {
			return fmt.Errorf("after a requeue: %w", err)
		}
		if err := w.checkAnswers(false); err != nil {
			return fmt.Errorf("after a requeue: %w", err)
		}
	}
	w.owner().write(Entry{Op: Reset})
	if err := w.settle(); err != nil {
		return fmt.Errorf("after a resync: %w", err)
	}
	return w.checkAnswers(true)
}

// owner returns the owner that reads while the pool settles.
func (w *world) owner() *member {
	if i := slices.IndexFunc(w.members, func(m *member) bool { return m.Owner && !m.draining && m.Room() > 0 }); i >= 0 {
		return w.members[i]
	}
	return nil
}

// copies returns the number of items of each advertisement on all disks, apart from those that are to be forgotten.
func (w *world) copies() map[AdID]int {
	n := map[AdID]int{}
	for _, m := range w.members {
		for name, item := range m.Items {
			if name.Segment.Born > w.forgotten {
				for _, id := range w.content(item) {
					n[id]++
				}
			}
		}
	}
	return n
}

// mayLose reports whether the protocol is allowed to delete the last item of an advertisement.
func (w *world) mayLose(id AdID) bool {
	p := w.pub
	switch {
	case w.purged[id]:
		return true
	case p.removals(id, func(r AdID) bool { return w.seen[r] && !p.precedes(r, id) }):
		return true
	case w.destroyed[id] >= w.replicas: // all machines that had made a promise may have broken it
		return true
	case (w.unreliableOrder || w.reverted || !p.precedes(id, p.head)) && p.removals(id, func(r AdID) bool { return w.seen[r] }):
		// No link connects the item with an older removal whose head was seen later. If the item is on the current branch,
		// checkAnswers requires that it returns.
		w.misordered += count(p.precedes(id, p.head))
		return true
	}
	return false
}

// losesNothing checks that a step of the protocol deletes no live content from its last disk.
func (w *world) losesNothing(step func()) error {
	before := w.copies()
	step()
	after := w.copies()
	for id := range before {
		if after[id] == 0 && !w.mayLose(id) {
			return fmt.Errorf("the last item of advertisement %d was deleted", id)
		}
	}
	return w.violation
}

// knownMigrated reports whether an item is migrated, and the log has its ledger. If that was lost with all owners, the content is
// stored a second time.
func knownMigrated(c Chain, item Entry) bool {
	return item.Migrated() && c.Ledgers[item.Migration.Source.Ledger] != nil
}

// checkStore checks that a reader may store an addition.
func (w *world) checkStore(m *member, id AdID) error {
	if slices.Contains(w.waived(m), id) {
		return fmt.Errorf("waived advertisement %d is stored", id)
	}
	c := m.fold()
	for name, item := range c.Items {
		if knownMigrated(c, item) && !m.Missing[name] && slices.Contains(w.content(item), id) {
			return fmt.Errorf("migrated advertisement %d is stored a second time", id)
		}
	}
	return nil
}

// checkNotFound checks that a frontend does without a machine only if the others have its live content.
func (w *world) checkNotFound() error {
	all := reports(w.members)
	for i, absent := range w.members {
		if !Covers(slices.Delete(slices.Clone(all), i, i+1), all[i]) {
			continue
		}
		copies := w.copies()
		for name, item := range absent.Items {
			if name.Segment.Born > w.forgotten {
				for _, id := range w.content(item) {
					copies[id]--
				}
			}
		}
		for id, n := range copies {
			if n == 0 && !w.mayLose(id) {
				return fmt.Errorf("advertisement %d would be not found without machine %d", id, i)
			}
		}
	}
	return nil
}

// settle runs the protocol without faults until it has nothing to do. The operator only adds the machines that it asks for.
func (w *world) settle() error {
	for range 400 {
		var steps []Step
		busy := false
		err := w.losesNothing(func() {
			for _, m := range w.members {
				w.catchUp(m)
			}
			steps = w.plan(w.members[0])
			for _, step := range steps {
				w.deliver(step)
			}
			for _, m := range w.members {
				m.Ask(machines(w.members, m), w.replicas)
				m.Delete()
			}
			if reader := w.owner(); reader != nil {
				w.catchUp(reader)
				before := reader.LogLengths()
				for _, m := range w.members {
					reader.Adopt(m.Machine)
				}
				w.plan(reader)
				for n := 0; n < 8 && w.read(reader); n++ {
				}
				busy = !before.Contains(reader.LogLengths())
			}
		})
		if w.now += 100; err != nil {
			return err
		}
		if slices.Contains(steps, Step{Verb: Grow}) {
			w.addMachine()
		}
		if len(steps) == 0 && !busy {
			return w.checkReplicas()
		}
	}
	return errors.New("the pool does not settle")
}

// checkReplicas checks that everything is stored exactly as often as configured, and that all drains have ended.
func (w *world) checkReplicas() error {
	c := w.owner().fold()
	replicas, ordinary, migrated := map[Name]int{}, map[AdID]int{}, map[AdID]bool{}
	for _, m := range w.members {
		for name, item := range m.Items {
			replicas[name]++
			for _, id := range w.content(item) {
				ordinary[id] += count(!item.Migrated())
				migrated[id] = migrated[id] || knownMigrated(c, item)
			}
			if item.Migrated() && w.lastWrite[name] <= w.forgotten {
				return fmt.Errorf("the migrated advertisements %v have survived an expiry", w.content(item))
			}
		}
	}
	for name, n := range replicas {
		if n != w.replicas {
			return fmt.Errorf("item %v has %d replicas, want %d", name, n, w.replicas)
		}
	}
	for id, n := range ordinary { // stores that have divided a context differently keep several migrated items
		if n > w.replicas*count(!migrated[id]) {
			return fmt.Errorf("advertisement %d has a duplicate", id)
		}
	}
	all := reports(w.members)
	for i, m := range w.members {
		if m.draining && (m.Owner || len(m.Items) > 0) {
			return fmt.Errorf("machine %d is not drained", i)
		}
		if w.replicas > 1 && !Covers(slices.Delete(slices.Clone(all), i, i+1), all[i]) {
			return fmt.Errorf("lookups would fail without machine %d", i)
		}
	}
	return nil
}

// checkRemovals checks that no removal in the log has left content behind, even if the publisher is dead.
func (w *world) checkRemovals() error {
	c, p := w.owner().fold(), w.pub
	for id := range w.copies() {
		follows := func(r AdID) bool { _, read := c.Ads[r]; return read && p.precedes(id, r) && p.precedes(r, p.head) }
		if p.removals(id, follows) && !w.unreliableOrder && !w.reverted && !w.overlapped {
			return fmt.Errorf("advertisement %d is found, although its removal has been read", id)
		}
	}
	return nil
}

// checkAnswers compares the disks with the result of applying the chain from its oldest advertisement to its head. Until a
// resync, a removal on an abandoned branch may still hold, as it does in storetheindex. A waived addition may be absent.
func (w *world) checkAnswers(resynced bool) error {
	p, copies, waived := w.pub, w.copies(), w.waived(w.owner())
	ordered := !w.unreliableOrder && !w.reverted // the pool can tell which of two branches is newer
	newest := map[int]AdID{}
	for _, ad := range p.ads[1:] {
		current := p.precedes(ad.ID, p.head)
		if current && ad.Kind != Remove {
			newest[ad.Context] = ad.ID
		}
		if ad.Kind != Add {
			continue
		}
		removed := p.removals(ad.ID, func(r AdID) bool { return r > ad.ID && p.precedes(r, p.head) && (current || ordered) })
		if !current && !resynced && w.overlapped {
			continue // the old store may have seen the abandoned branch after the pool saw the removal
		}
		doubtful := !resynced && p.removals(ad.ID, func(r AdID) bool { return !p.precedes(r, p.head) && (r > ad.ID || !ordered) })
		switch {
		case removed && copies[ad.ID] > 0:
			return fmt.Errorf("removed advertisement %d is found", ad.ID)
		case current && !removed && !doubtful && !slices.Contains(waived, ad.ID) && copies[ad.ID] == 0:
			return fmt.Errorf("advertisement %d is not found", ad.ID)
		}
	}
	for _, m := range w.members {
		for context, e := range m.Metadata {
			if e.Metadata != newest[context] && p.precedes(e.Metadata, p.head) {
				return fmt.Errorf("context %d has the metadata of advertisement %d instead of %d", context, e.Metadata, newest[context])
			}
		}
	}
	return nil
}
