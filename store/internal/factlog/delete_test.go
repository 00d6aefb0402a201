package factlog_test

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// The store can delete the rows of a departed publisher between any two steps of the upkeep.
func TestUpkeepEndsIfItsLogIsDeleted(t *testing.T) {
	h := newHistory(storetest.Rand(t))
	for len(h.all) == 0 {
		h.step()
	}
	o := openOwner(t, vfs.NewMem(), 0)
	o.follow(t, translate(beyond(h.all, nil)))
	storetest.Must(t, o.logs.WithdrawLog(publisher), o.logs.DropLog(publisher))
	update := func(change func(*factlog.Tx)) (needsUpkeep bool) {
		_, err := o.logs.Update("change", publisher, func(tx *factlog.Tx) error {
			change(tx)
			return nil
		})
		storetest.Must(t, err, o.logs.View("read", publisher, func(tx *factlog.Tx) error {
			needsUpkeep = tx.NeedsUpkeep()
			return nil
		}))
		return needsUpkeep
	}

	update((*factlog.Tx).Release)
	const maxSteps = 100
	for steps := 0; update((*factlog.Tx).CatchUp); steps++ {
		if steps == maxSteps {
			t.Fatalf("the upkeep has not ended after %d steps", maxSteps)
		}
		storetest.Must(t, o.s.Change("delete", publisher, func(tx *state.Tx) error {
			_, err := o.logs.DeleteIfEmpty(tx, publisher)
			return err
		}))
	}
	if o.logs.Exists(publisher) {
		t.Error("the log still exists, want it to be deleted before the last step")
	}
}
