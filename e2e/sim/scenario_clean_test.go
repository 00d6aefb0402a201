package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
)

// storesEntries returns a check that all stores together have the given number of entries.
func (w *world) storesEntries(want int) func() error {
	return func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if got := w.storedEntries(); got != want {
			return fmt.Errorf("the stores have %d entries, want %d", got, want)
		}
		return nil
	}
}

// TestCleanFreesATailThatWasStoredAgain moves a chain with lost entries, whose next owner stores the tail again. The former owner also has
// the only replica of the start, and one of its contexts continues in the tail.
func TestCleanFreesATailThatWasStoredAgain(t *testing.T) {
	run(t, "indexers=1 replicas=1 frontends=1", func(w *world) {
		w.do("publish p1 2 100; wait 10s; publish p1 4 100; lose-entries p1 3; extend p1 5 100; wait 20s")
		w.do("at a1 add i2; wait 20s; at a1 move p1 i1 i2; wait 1m")
		w.must(w.storesEntries(1000)())
		w.do("at a1 clean")
		w.within(3*time.Minute, "the duplicates are freed", w.storesEntries(600))
		w.do("withdraw p1 5; settle")
	})
}

// TestCleanFreesDuplicatesOfAnOwner reduces two replicas to one. The owner that remains has the start of the chain, and so does a holder
// that is needed for the middle. The publisher dies before the cleanup.
func TestCleanFreesDuplicatesOfAnOwner(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1", func(w *world) {
		a := w.machine("a1")
		w.do("publish p1 4 100; wait 20s; at a1 replication p1 1")
		a.pin("p1", "i2")
		w.do("wait 30s")
		_, err := w.machine("i1").admin().Close(w.ctx, []peer.ID{w.publisher("p1").id})
		w.must(err)
		w.do("publish p1 2 100; wait 20s; at a1 move p1 i2 i1; wait 30s; publish p1 1 100; wait 20s; die p1")
		w.must(w.storesEntries(1100)())
		w.do("at a1 clean")
		w.within(3*time.Minute, "the duplicates are freed", w.storesEntries(700))
		w.do("settle")
	})
}

// TestCleanFreesALenderAfterAMerge makes an owner borrow what follows a gap, and then merge a replica that has skipped the gap.
func TestCleanFreesALenderAfterAMerge(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1 uncached", func(w *world) {
		w.do("publish p1 5 100; lose-ad p1 first; wait 1m; at a1 freeze i2; at a1 add i3; wait 1m")
		p := w.publisher("p1")
		w.must(w.machine("i1").admin().Skip(w.ctx, p.id, p.chain[0].cid, "the publisher has lost it"))
		w.do("wait 2m; at a1 clean")
		w.within(3*time.Minute, "the duplicates are freed", w.storesEntries(800))
		w.do("settle; probe i1")
	})
}
