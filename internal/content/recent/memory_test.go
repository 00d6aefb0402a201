package recent

import (
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

func hasFiles(t *testing.T, dir string) bool {
	t.Helper()
	synctest.Wait()
	files, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	return len(files) > 0
}

func constantDemand(need Need) func(peer.ID) Demand {
	return func(peer.ID) Demand { return Demand{Need: need} }
}

func TestDemandDecidesWhenBlocksAreWritten(t *testing.T) {
	const never = 24 * time.Hour
	for _, test := range []struct {
		name      string
		demand    func(peer.ID) Demand
		writtenBy time.Duration
	}{
		{"equal", constantDemand(Unneeded), never},
		{"backlog", constantDemand(Backlog), time.Hour},
		{"progressing", func(peer.ID) Demand { return Demand{Expected, time.Now()} }, time.Hour},
		{"stalled", constantDemand(Expected), 12 * time.Second},
		{"down", constantDemand(Needed), time.Second},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dir, started := t.TempDir(), time.Now()
				c, _ := startWithDemand(t, dir, test.demand)
				block := add(c, small, "a", 100)
				if changes, _ := c.Changes(1); len(changes.Publishers) != 1 {
					t.Errorf("got the changes %v, want one", changes)
				}
				for _, age := range []time.Duration{time.Second, 9 * time.Second, 12 * time.Second, 9 * time.Minute, time.Hour} {
					time.Sleep(age - time.Since(started))
					written := age >= test.writtenBy
					if got := hasFiles(t, dir); got != written {
						t.Errorf("after %v, the block is written: %v, want %v", age, got, written)
					}
					if got, want := has(t, c, small, block), written || age < holdFor; got != want {
						t.Errorf("after %v, the block is present: %v, want %v", age, got, want)
					}
				}
			})
		})
	}
}

func TestRestartKeepsOnlyBlocksThatAReplicaLacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		demands := map[peer.ID]Demand{small: {Need: Expected}}
		c, stop := startWithDemand(t, dir, func(publisher peer.ID) Demand { return demands[publisher] })
		lacking, replicated := add(c, small, "a", 100), add(c, large, "b", 100)
		stop()
		c, _ = start(t, dir)
		if !has(t, c, small, lacking) || has(t, c, large, replicated) {
			t.Error("the restart did not keep exactly the block that the other replica lacks")
		}
	})
}

func TestBacklogIsNotWrittenAndEvictsNoLiveBlock(t *testing.T) {
	for _, chains := range []int{1, 50} {
		synctest.Test(t, func(t *testing.T) {
			dir := t.TempDir()
			c, _ := startWithDemand(t, dir, func(publisher peer.ID) Demand {
				if publisher == small {
					return Demand{Expected, time.Now()}
				}
				return Demand{Need: Backlog}
			})
			c.SetLimit(1 << 20)
			live := add(c, small, "a", 400_000)
			chainOf := func(n int) peer.ID { return peer.ID(digest(fmt.Append(nil, n%chains))) }
			var blocks []cid.Cid
			for n := range 50 {
				blocks = append(blocks, add(c, chainOf(n), fmt.Sprintf("%04d", n), 25_000))
			}
			got := [...]bool{has(t, c, small, live), has(t, c, chainOf(0), blocks[0]), has(t, c, chainOf(49), blocks[49]), hasFiles(t, dir)}
			if want := [...]bool{true, false, true, false}; got != want {
				t.Errorf("with %d chains, the live, oldest and newest blocks and any files are present: %v, want %v", chains, got, want)
			}
		})
	}
}

func TestIncompleteDifferenceIsNotWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		c, _ := startWithDemand(t, dir, constantDemand(Expected))
		c.SetLimit(1 << 20)
		for n := range 20 {
			add(c, large, fmt.Sprintf("%04d", n), 50_000)
		}
		if hasFiles(t, dir) {
			t.Error("blocks were written for a stalled replica, although it also lacks evicted ones")
		}
	})
}

func TestWritesWaitForTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		c, _ := start(t, dir)
		c.writeBudget.AllowN(time.Now(), MaxBytes)
		block := add(c, large, "a", 1<<20)
		if hasFiles(t, dir) || !has(t, c, large, block) {
			t.Error("the block did not stay in memory while the budget was used up")
		}
		time.Sleep(tidyEvery)
		if !hasFiles(t, dir) {
			t.Error("the block was not written after the budget had recovered")
		}
	})
}
