package reconcile_test

import (
	"errors"
	"math"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/reconcile"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// TestDamagedEntryFailsWithoutAPanic damages each entry of a log in turn. The store then follows another reader, and reads the chain.
func TestDamagedEntryFailsWithoutAPanic(t *testing.T) {
	failures := 0
	for i, isDamaged := 0, true; isDamaged; i++ {
		synctest.Test(t, func(t *testing.T) {
			m := openMachine(t, vfs.NewCrashableMem(), engine.Tuning{})
			other := openMachine(t, vfs.NewCrashableMem(), engine.Tuning{})
			c := newChain(0)
			c.publish(facts.Addition, "removed")
			c.publish(facts.Addition, "updated")
			m.settle(c)
			waiting := c.publish(facts.Addition, "waiting")
			m.poll(c, c.head, 100)
			c.publish(facts.Removal, "removed")
			c.publish(facts.Update, "updated").Addrs = []string{"/dns/new"}
			other.settle(c)
			other.must(other.s.Sync())
			have := m.Logs.Lengths(c.publisher)
			entries, err := other.Logs.EntriesBeyond(c.publisher, have, math.MaxInt32)
			other.must(err)

			isDamaged = m.damageEntry(i)
			u, beginErr := m.Begin(c.publisher, waiting.CID)
			if beginErr == nil {
				beginErr = errors.Join(u.Put(waiting.mhs), u.Commit())
				u.Close()
			}
			_, followErr := m.Follow(c.publisher, have, entries, nil)
			_, recordErr := m.Record(reconcile.Walk{Publisher: c.publisher, Ads: advertisements([]*ad{c.head}), FromHead: true})
			_, reconcileErr := m.Reconcile(c.publisher)
			if err := errors.Join(beginErr, followErr, recordErr, reconcileErr); err != nil {
				failures++
				if !isDamaged || !errors.Is(err, rows.ErrCorrupt) {
					t.Errorf("entry %d: got %v, want ErrCorrupt if it is damaged", i, err)
				}
			}
		})
	}
	if failures == 0 {
		t.Error("no operation has read a damaged entry")
	}
}

func TestReportFromMemoryEqualsTheDurableOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, c := openMachine(t, vfs.NewCrashableMem(), engine.Tuning{}), newChain(0)
		c.publish(facts.Addition, "kept")
		c.publish(facts.Addition, "removed")
		m.settle(c)
		c.publish(facts.Removal, "removed")
		m.settle(c)
		m.must(m.s.Sync())
		want, err := m.Logs.Report(c.publisher)
		m.must(err)
		want.Open = segment.ID{}
		if got := m.Logs.ReportFromMemory(c.publisher); !got.HasItems() || !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}

// damageEntry overwrites the row of the entry with the given index, and reports whether there is one.
func (m *machine) damageEntry(index int) (exists bool) {
	m.must(m.s.UpdateWithoutPuts(func(t *state.Tx) error {
		var keys [][]byte
		err := engine.ScanPrefix(t.Batch, []byte{rows.PrefixEntry}, func(k, _ []byte) error {
			keys = append(keys, slices.Clone(k))
			return nil
		})
		if exists = index < len(keys); !exists || err != nil {
			return err
		}
		return t.Set(keys[index], []byte{0xff})
	}))
	return exists
}
