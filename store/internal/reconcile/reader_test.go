package reconcile_test

import (
	"errors"
	"flag"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/reconcile"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

var items = flag.Int("items", 0, "the size of the context in TestLargeRemovalTakesLinearTime; 0 selects the default")

func newMachine(t *testing.T) (*machine, *chain) {
	return openMachine(t, vfs.NewCrashableMem(), engine.Tuning{}), newChain(0)
}

// wantFound fails the test unless lookups find exactly the given additions of a chain.
func (m *machine) wantFound(c *chain, want ...*ad) {
	m.t.Helper()
	if got := c.matching(m.has); !slices.Equal(got, want) {
		m.t.Fatalf("lookups find %v, want %v", got, want)
	}
}

func (m *machine) wantAddrs(want ...string) {
	m.t.Helper()
	got, _, err := records.On(m.s).Provider(provider)
	if err != nil || !slices.Equal(got.Addrs, want) {
		m.t.Fatalf("the provider has the addresses %v, %v, want %v", got.Addrs, err, want)
	}
}

// storeQuickly gives all waiting additions items without postings, many in each transaction.
func (m *machine) storeQuickly(c *chain) {
	for part := range slices.Chunk(m.backlog(c), 500) {
		_, err := m.Logs.Update("store", c.publisher, func(tx *factlog.Tx) error {
			for _, waiting := range part {
				a := tx.Ad(m.s.KeySecret.AdID(waiting.CID))
				id, err := tx.Rows.NewID()
				tx.WriteItem(facts.Entry{Op: facts.Stored, Ad: a.ID, Context: a.Context, Position: a.Position, Source: a.ID}, id)
				tx.Fail(errors.Join(err, records.AddItem(tx.Rows, c.publisher, a.Body, tx.Clock(), id, 0)))
			}
			return nil
		})
		m.must(err)
	}
}

// TestLargeRemovalTakesLinearTime checks that each transaction kills a bounded number of items, and that the later ones are not slowed
// down by the rows that the earlier ones have deleted.
func TestLargeRemovalTakesLinearTime(t *testing.T) {
	const step = 128
	n := *items
	if n == 0 {
		n = 5000
		if testing.Short() {
			n = 1500
		}
	}
	m, c := openMachine(t, vfs.NewCrashableMem(), engine.Tuning{StepAds: step}), newChain(0)
	for len(c.ads) < n {
		for range 500 {
			c.publish(facts.Addition, "large")
		}
		m.poll(c, c.head, 500)
	}
	m.storeQuickly(c)
	remaining := func() uint64 { return uint64(m.Logs.Segments(c.publisher)[0].Local.N) }

	removal := c.publish(facts.Removal, "large")
	m.poll(c, removal, 1)
	var steps []time.Duration
	for m.hasLocalWork(c) {
		if outcome := m.outcome(c, removal); outcome != facts.Pending || m.checkpoint(c) == removal {
			t.Fatalf("with %d items left, the removal is %s and the checkpoint is %s", remaining(), outcome, m.checkpoint(c))
		}
		before, start := remaining(), time.Now()
		_, err := m.Reconcile(c.publisher)
		m.must(err)
		steps = append(steps, time.Since(start))
		if killed := before - remaining(); killed > step || len(steps) > len(c.ads)/step+1 {
			t.Fatalf("transaction %d has killed %d items, want %d", len(steps), killed, step)
		}
	}
	if counts := m.s.CurrentCounts(); counts.Records > 0 || m.checkpoint(c) != removal {
		t.Errorf("the store counts %+v with the checkpoint at %s, want nothing at %s", counts, m.checkpoint(c), removal)
	}
	// On a busy machine, only the shortest times show the work.
	early, late := slices.Min(steps[:len(steps)/4]), slices.Min(steps[len(steps)*3/4:len(steps)-2])
	t.Logf("%d transactions, which took at least %s in the first quarter and %s in the last", len(steps), early, late)
	if late > 5*early && !testing.Short() {
		t.Error("the transactions have become slower")
	}
}

func TestBackgroundTaskFinishesRemovalAfterRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, c := openMachine(t, vfs.NewCrashableMem(), engine.Tuning{StepAds: 2}), newChain(0)
		for range 9 {
			c.publish(facts.Addition, "context")
		}
		m.settle(c)
		m.poll(c, c.publish(facts.Removal, "context"), 1)
		m.must(m.s.Sync())
		if len(c.matching(m.has)) == 0 {
			t.Fatal("the first transaction has killed all items")
		}

		cfg := storetest.Config(m.fs.CrashClone(vfs.CrashCloneCfg{}))
		cfg.StepAds, cfg.SyncEvery = 2, time.Second
		m = &machine{t: t}
		m.s, m.Reader = storetest.OpenReader(t, cfg)
		time.Sleep(2 * cfg.SyncEvery)
		m.wantFound(c)
		if got := m.checkpoint(c); got != c.head {
			t.Errorf("the checkpoint is %s, want %s", got, c.head)
		}
	})
}

func TestContentAndAddressesReturnWhenTheGapAroundAStaleHeadCloses(t *testing.T) {
	for _, isSkimmed := range []bool{false, true} {
		m, c := newMachine(t)
		stale, _, addition := c.publish(facts.Removal, "context"), c.publish(facts.Neutral, ""), c.publish(facts.Addition, "context")
		stale.Addrs, addition.Addrs = []string{"/old"}, []string{"/new"}
		m.poll(c, addition, 1)
		m.store(c, addition)
		if isSkimmed {
			m.skim(c, stale, facts.Position{}, 1, 1)
		} else {
			m.poll(c, stale, 1)
		}
		m.wantFound(c) // a known weakness: the stale head looks new

		m.settle(c)
		m.wantFound(c, addition)
		m.wantAddrs("/new")
	}
}

func TestSkimAfterResyncKeepsContentThatFollowsARemoval(t *testing.T) {
	m, c := newMachine(t)
	c.publish(facts.Removal, "reused")
	kept := c.publish(facts.Addition, "reused")
	c.publish(facts.Addition, "removed")
	m.settle(c)
	m.must(m.Resync(c.publisher, false))
	m.skim(c, c.publish(facts.Removal, "removed"), facts.Position{}, 10, 1)
	m.wantFound(c, kept)
}

func TestRepeatedSkimKeepsTheNewestAddresses(t *testing.T) {
	m, c := newMachine(t)
	c.publish(facts.Addition, "context")
	m.settle(c)
	c.publish(facts.Neutral, "").Addrs = []string{"/old"}
	c.publish(facts.Neutral, "").Addrs = []string{"/new"}
	for range 2 {
		m.skim(c, c.head, facts.Position{}, 10, 1)
		m.wantAddrs("/new")
	}
}

func TestRefillAddsToTheExistingItem(t *testing.T) {
	m, c := newMachine(t)
	a := c.publish(facts.Addition, "context")
	m.poll(c, a, 1)
	u, err := m.Begin(c.publisher, a.CID)
	m.must(err)
	m.must(u.Put(a.mhs[:1]), u.Commit()) // as if the other postings had been damaged

	m.must(m.Resync(c.publisher, true))
	m.poll(c, a, 1)
	if backlog := m.backlog(c); len(backlog) != 1 || !backlog[0].IsRefill || len(storetest.Found(t, m.s, a.mhs[0])) != 1 {
		t.Fatalf("the backlog is %+v, want a refill of an item that lookups find", backlog)
	}
	m.settle(c)
	m.wantFound(c, a)
	if got := m.Logs.Segments(c.publisher)[0].Local.N; got != 1 {
		t.Errorf("the store has %d items, want 1", got)
	}
}

func TestResyncFreesTheUploadOfAnAbandonedBranch(t *testing.T) {
	m, c := newMachine(t)
	abandoned := c.publish(facts.Addition, "context")
	m.poll(c, abandoned, 1)
	u, err := m.Begin(c.publisher, abandoned.CID)
	m.must(err)
	m.must(u.PutTo(abandoned.mhs, []byte("cursor")))
	u.Close()
	m.must(m.Resync(c.publisher, false))
	if got := m.s.CurrentCounts().Garbage; got != uint64(len(abandoned.mhs)) {
		t.Errorf("%d postings are garbage, want %d", got, len(abandoned.mhs))
	}
}

func TestRemovalAndUpdateReachAnotherPublishersContent(t *testing.T) {
	m, first := newMachine(t)
	second := newChain(1)
	updated := first.publish(facts.Addition, "updated")
	first.publish(facts.Addition, "removed")
	m.settle(first)
	update := second.publish(facts.Update, "updated")
	second.publish(facts.Removal, "removed")
	m.settle(second)
	m.settle(first)
	m.wantFound(first, updated)
	if got, _ := m.found(updated); got != update.String() {
		t.Errorf("the content has the metadata of %s, want that of %s", got, update)
	}

	again := first.publish(facts.Addition, "removed")
	m.settle(first)
	m.must(m.Resync(second.publisher, false))
	m.settle(second)
	m.wantFound(first, updated, again)
}

func TestExcludeEndsTheWalkAndMovesTheCheckpoint(t *testing.T) {
	m, c := newMachine(t)
	c.publish(facts.Addition, "unread")
	limit, waiting := c.publish(facts.Addition, "read"), c.publish(facts.Addition, "stored")
	m.poll(c, waiting, 2)
	m.must(m.Exclude(c.publisher, limit.CID))
	if unread := m.unread(c); len(unread) > 0 || m.checkpoint(c) != limit || m.outcome(c, limit) != facts.Excluded {
		t.Fatalf("%s is %s, the checkpoint is %s, and %v are unread", limit, m.outcome(c, limit), m.checkpoint(c), unread)
	}
	if _, err := m.Begin(c.publisher, limit.CID); !errors.Is(err, reconcile.ErrNotWanted) {
		t.Errorf("Begin returned %v, want ErrNotWanted", err)
	}
	m.settle(c)
	m.wantFound(c, waiting)
}

func TestStatusIsSettledOnlyWhenDurable(t *testing.T) {
	m, c := newMachine(t)
	a := c.publish(facts.Addition, "context")
	m.poll(c, a, 1)
	m.must(m.s.Sync())
	m.store(c, a)
	for _, want := range []bool{false, true} {
		status, err := m.Status(a.CID)
		if err != nil || status.Outcome != facts.Applied || status.Publisher != c.publisher || status.IsSettled != want {
			t.Errorf("got %+v, %v, want it applied, and settled: %t", status, err, want)
		}
		m.must(m.s.Sync())
	}
}

// A machine without a battery for its clock can start in 1970. Its positions must not look like those of migrated content.
func TestPositionsAreNotInheritedWithAnEarlyClock(t *testing.T) {
	m, c := openMachine(t, vfs.NewCrashableMem(), engine.Tuning{}), newChain(0)
	m.Logs.Now = func() time.Time { return time.Unix(60, 0) }
	c.publish(facts.Addition, "a")
	m.settle(c)
	m.must(m.s.Sync())
	entries, err := m.Logs.EntriesBeyond(c.publisher, nil, 100)
	m.must(err)
	read := entries[slices.IndexFunc(entries, func(e facts.Entry) bool { return e.Op == facts.Read })]
	if ledger, isInherited := rows.LedgerOf(read.Position); isInherited {
		t.Errorf("the position %v is in the ledger %d, want that of a walk", read.Position, ledger)
	}
}
